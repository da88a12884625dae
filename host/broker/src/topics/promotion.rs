//! Turns copies into ordinary topics.
//!
//! [`checks`] finds the obstacles. A standalone host then completes the promotion at once ([`standalone`]). In a cluster, a request
//! only records it ([`begin`]); the reconciler asks [`plan`] what is due, and runs these [`steps`]. The part that writes to a log
//! belongs to the append threads, in `partition/promote.rs`.

mod begin;
mod checks;
pub(crate) mod plan;
mod standalone;
mod steps;

pub(crate) use self::begin::Requested;
pub(super) use self::steps::Progress;
