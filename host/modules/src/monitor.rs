//! What operators see of modules: metrics, a section of the status page, and events in the log.

pub(crate) mod events;
pub(crate) mod metrics;
pub(crate) mod section;
pub(crate) mod watched;
