//! The file of a module: where it comes from, what it declares, and what is wrong with it.

pub(crate) mod declaration;
pub(crate) mod problems;
pub(crate) mod reading;
