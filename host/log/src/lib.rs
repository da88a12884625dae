//! The log of one partition on disk, in Kafka's segment format, with epochs, producers, transactions and
//! recovery.
//!
//! One thread owns a [`Log`]. It applies the changes of judged requests ([`Log::apply`]), makes them durable
//! ([`Log::flush`]), and decides when clients may read them ([`Log::set_high_watermark`]). Any number of
//! [`LogReader`]s read concurrently. This folder's README describes the file formats, when data becomes
//! durable, and how a start recovers.
//!
//! A partition's folder contains its segments (`.log`, `.index`, `.timeindex`, `.txnindex`, `.snapshot`, and
//! `.received` if the log keeps digests of received batches), `leader-epoch-checkpoint`,
//! `partition.metadata`, `verbatim.facts` and `verbatim.source`.
//!
//! The log does not judge batches. It stores them unchanged and refuses only changes that would make its own
//! files inconsistent. [`folder`] provides functions for a whole data folder (its lock, its format version,
//! checked files), [`dump`] lists a partition folder without opening it, and [`repair`] repairs a damaged
//! one.

pub mod dump;
pub mod folder;
pub mod repair;

mod commit;
mod config;
mod error;
mod format;
mod former;
mod io;
mod log;
mod read;
mod recover;
mod state;
mod view;
mod write;

pub use commit::{Commit, Placed};
pub use config::Config;
pub use error::{ApplyError, LogError, ReadError};
pub use format::aborted::AbortedTransaction;
#[doc(hidden)]
pub use former::{Flush, SourcePosition};
pub use io::{DiskIo, File, Io, Lock, read_full, write_all};
pub use read::reader::{Fetched, Inflate, LogReader, TimestampHit};
pub use recover::open::Recovery;
pub use recover::overlay::Overlay;
pub use state::Log;
pub use view::View;
pub use write::compact::{Compaction, Deflate, Pass};
pub use write::deferred_sync::DeferredSync;
pub use write::retain::{Reason, Removed, RemovedSegment, Retention};

// The names of earlier releases.
#[doc(hidden)]
pub use self::DeferredSync as Together;
