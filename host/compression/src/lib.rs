//! Kafka's compression codecs for record batches, with bounded memory.
//!
//! [`Inflater`] returns a batch's records in pieces, [`inflate`] returns them all at once, and [`deflate`]
//! compresses them. A payload can *declare* any length, window or block size; memory is allocated only within
//! the limit and only as far as the payload's actual bytes can fill it. Invalid input leads to an
//! [`InflateError`], never to a panic.
//!
//! The crate accepts the same input as Kafka's own Java client, so all clients can read an accepted batch:
//!
//! | codec | written | read | after the end |
//! |---|---|---|---|
//! | gzip | one member, level 6 | any number of members | data that is not a member is ignored, as in Java |
//! | snappy | Java's framing, blocks of 32 KiB | the same (also several consecutive streams), or one raw block | 1 to 3 bytes are ignored, as in Java |
//! | lz4 | one frame, independent blocks of 64 KiB | one frame of independent blocks, without dictionary | ignored, as in Java |
//! | zstd | one frame, level 3 | any number of frames, including skippable ones, without dictionary | corrupt |
//!
//! Memory use, in addition to the returned data: gzip needs a few KiB, lz4 one block (at most 4 MiB), snappy
//! one block (at most the limit), and zstd the part of its window that records fill (2 MiB by default, up to
//! the limit at level 22).
//!
//! Bytes that readers skip can contain anything. [`Inflater::has_hidden_bytes`] detects them.
//!
//! There are three differences from the Java client (version 4.4). The last two concern damaged input only:
//!
//! - An incorrect lz4 content checksum is not an error, because releases of Kafka disagree on its definition,
//!   and the batch's own checksum covers the bytes.
//! - A gzip header with reserved flags is refused.
//! - An incomplete zstd frame after a whole one is refused. Java ignores it in some cases, depending on its
//!   buffers.

mod deflate;
mod error;
mod gzip;
mod inflate;
mod lz4;
mod snappy;
mod zstd;

pub use deflate::{DeflateError, deflate, deflate_zstd};
pub use error::InflateError;
pub use inflate::{DEFAULT_LIMIT_BYTES, Inflater, PIECE_MAX_BYTES, inflate};
