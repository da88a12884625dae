//! Applies a rule to a request that an admission module has accepted.
//!
//! The rule gets a call of its own, whose batches are those that the plan would append. It therefore never sees a damaged,
//! misplaced or repeated batch, and it sees the changes of the rules before it.

use bytes::Bytes;
use verbatim_batch::HEADER_LEN;

use crate::{Call, Denied, Incoming, Judged, Partition, Placed, Plan};

/// The maximum number of refused records that are reported for a request.
pub const MAX_REFUSED_RECORDS: usize = 100;

/// A record that a rule has refused (KIP-467).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RefusedRecord {
    /// The record's offset minus that of its batch. In the batch of a producer, this is the record's index.
    pub offset_delta: i32,
    /// The rule's message.
    pub message: String,
}

impl RefusedRecord {
    /// Creates the refusal of the record with this offset delta.
    #[must_use]
    pub fn new(offset_delta: i32, message: String) -> Self {
        Self { offset_delta, message }
    }
}

/// Lets `rule` judge the batches of an accepted request, and adds its changes to the plan.
pub(crate) fn review<P: Partition>(judged: Judged<P>, rule: impl FnOnce(Call, P) -> Judged<P>) -> Judged<P> {
    let Judged { call, mut partition, verdict } = judged;
    let mut plan = match verdict {
        Ok(plan) if !plan.appends.is_empty() => plan,
        verdict => return Judged { call, partition, verdict },
    };
    let batches = plan.appends.iter().map(|placed| as_stored(&call, placed)).collect();
    let own = Call { policy: call.policy.clone(), entries: Vec::new(), batches, ..call };
    partition.start_over();
    let Judged { partition, verdict, .. } = rule(own, partition);
    let verdict = match verdict {
        Ok(reviewed) => {
            for (placed, Placed { header, head, payload, .. }) in
                plan.appends.iter_mut().zip(reviewed.appends)
            {
                (placed.header, placed.head, placed.payload) = (header, head, payload);
            }
            Ok(plan)
        }
        Err(Denied::Refused(mut refusal)) => {
            let placed = refusal.batch.and_then(|place| plan.appends.get(usize::try_from(place).ok()?));
            refusal.batch = placed.map(|placed| placed.index);
            Err(Denied::Refused(refusal))
        }
        Err(failed) => Err(failed),
    };
    Judged { call, partition, verdict }
}

/// Returns the result of a rule's own call, of which only the batches count.
pub(crate) fn plan_of(call: &Call, appends: Vec<Placed>) -> Plan {
    let position = call.position;
    Plan {
        cut: None,
        entries: Vec::new(),
        end: appends.last().and_then(|last| last.header.next_offset()).unwrap_or(position.end),
        appends,
        duplicates: Vec::new(),
        start: position.start,
        shown_epoch: position.shown_epoch,
        source: None,
        may_be_old: false,
    }
}

/// Returns a batch as it would be stored. Copies it only if it differs from the received one.
fn as_stored(call: &Call, placed: &Placed) -> Incoming {
    let is_same = |batch: &&Incoming| {
        let parts = batch.bytes.split_at_checked(HEADER_LEN);
        parts.is_some_and(|(head, payload)| head == placed.head && std::ptr::eq(payload, &*placed.payload))
    };
    let received = usize::try_from(placed.index).ok().and_then(|index| call.batches.get(index));
    let copy = || Incoming::new(Bytes::from([&placed.head[..], &placed.payload].concat()));
    received.filter(is_same).cloned().unwrap_or_else(copy)
}
