//! Every admission rule for normal and exact topics, in plain Rust.
//!
//! [`ExactMirroring`] judges one partition's part of a Produce request. It compiles natively and into the
//! module of the same name, and keeps no state. `normal.rs` and `exact.rs` list the rules of each mode from
//! top to bottom, one line per rule, in the order in which they are judged. Rule numbers (R4, R19) refer to
//! `docs/specification/rules.md`, which defines each rule; numbers in brackets are Kafka error codes.
#![no_std]

extern crate alloc;

mod base_state;
mod case;
mod control;
mod epochs;
mod exact;
mod framing;
mod header;
mod history;
mod membership;
mod normal;
mod producers;
pub mod records;
mod refuse;
mod replicas;
mod request;
mod rewind;
mod stored;
mod tag;

use alloc::string::String;

use verbatim_contract::{
    Batch, Callbacks, Configuration, Description, EpochEntry, Membership, Policy, Position, ProducePath,
    Refusal, Replica, Request,
};

use crate::case::Case;

/// The maximum number of batches for a partition in one request to an exact topic (R12a).
pub const MAX_BATCHES: usize = 4096;

/// The largest accepted leader epoch (R27). A promotion needs one more.
pub const MAX_LEADER_EPOCH: i32 = i32::MAX - 1;

/// The policy of the module `exact-mirroring`. Normal topics follow Apache Kafka's own rules. Exact topics
/// accept what a follower must accept, with stricter checks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ExactMirroring;

impl ProducePath for ExactMirroring {
    fn produce(
        &self,
        policy: &Policy,
        position: &Position,
        request: &Request,
        entries: &[EpochEntry],
        batches: &[Batch],
        callbacks: &mut dyn Callbacks,
    ) -> Result<(), Refusal> {
        let case = Case { policy, position, request, entries, batches };
        if policy.exact { exact::produce(&case, callbacks) } else { normal::produce(&case, callbacks) }
    }

    fn describe(&self) -> Description {
        Description {
            name: String::from("exact-mirroring"),
            version: String::from(env!("CARGO_PKG_VERSION")),
            supports_exact: true,
            supports_normal: true,
            rewrites: false,
        }
    }
}

impl Membership for ExactMirroring {
    fn may_join(&self, replica: &Replica, replica_end: i64, position: &Position) -> Result<(), String> {
        membership::may_join(replica, replica_end, position)
    }
}

/// This policy has no configuration keys.
impl Configuration for ExactMirroring {}
