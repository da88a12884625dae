//! What masks mean, whatever the format of a record is.

pub(crate) mod evolution;
pub(crate) mod keys;
pub(crate) mod output;
pub(crate) mod plan;
pub(crate) mod shape;
pub(crate) mod states;
