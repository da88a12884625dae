//! Opens a log, and completes or undoes what a crash has interrupted.

pub(crate) mod boot;
pub(crate) mod checksums;
pub(crate) mod missing;
pub(crate) mod open;
pub(crate) mod overlay;
