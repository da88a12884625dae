//! The files of a partition, and their formats.

pub(crate) mod aborted;
pub(crate) mod checked;
pub(crate) mod checkpoint;
pub(crate) mod flushed;
pub(crate) mod index;
pub(crate) mod lazy_file;
pub(crate) mod listing;
pub(crate) mod producers;
pub(crate) mod received;
pub(crate) mod seek;
pub(crate) mod segment;
pub(crate) mod snapshot;
pub(crate) mod source;
pub(crate) mod walk;
