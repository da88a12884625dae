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

mod aborted;
mod append;
mod boot;
mod checked;
mod checksums;
mod commit;
mod compact;
mod compare;
mod config;
mod cut;
mod error;
mod facts;
mod flushed;
mod former;
mod index;
mod io;
mod log;
mod missing;
mod open;
mod overlay;
mod parked;
mod producers;
mod publish;
mod reader;
mod received;
mod retain;
mod roll;
mod scan;
mod seek;
mod segment;
mod settle;
mod snapshot;
mod source;
mod together;
mod view;
mod walk;

pub use commit::{Commit, Placed};
pub use compact::{Compaction, Deflate, Pass};
pub use config::Config;
pub use error::{ApplyError, LogError, ReadError};
#[doc(hidden)]
pub use former::{Flush, SourcePosition};
pub use io::{DiskIo, File, Io, Lock, read_full, write_all};
pub use log::{Log, Recovery};
pub use overlay::Overlay;
pub use reader::{Fetched, Inflate, LogReader, TimestampHit};
pub use retain::{Reason, Removed, RemovedSegment, Retention};
pub use together::Together;
pub use view::{AbortedTransaction, View};
