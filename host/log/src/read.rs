//! Reads a log: concurrently with its owner, or to compare batches for it.

pub(crate) mod compare;
pub(crate) mod reader;
