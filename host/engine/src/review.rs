//! Applies a rule to a request that an admission module has accepted.
//!
//! The rule gets a call of its own, whose batches are those that the plan would append. It therefore never sees a damaged,
//! misplaced or repeated batch, and it sees the changes of the modules before it. Only the bundled validators do not see the masks of
//! `redact`, because a schema describes what producers send.

use std::collections::BTreeMap;

use bytes::Bytes;
use verbatim_batch::{Codec, HEADER_LEN, Header, OVERHEAD_LEN, Records};

use crate::guarded::{caught, unreadable};
use crate::rewrite::sealed;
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
pub(crate) fn review<P: Partition>(
    judged: Judged<P>,
    is_validator: bool,
    mut rule: impl FnMut(Call, P) -> Judged<P>,
) -> Judged<P> {
    let Judged { call, mut partition, verdict } = judged;
    let mut plan = match verdict {
        Ok(plan) if !plan.appends.is_empty() => plan,
        verdict => return Judged { call, partition, verdict },
    };
    let mut ask = |batches, validate_records, mut partition: P| {
        let policy = verbatim_contract::Policy { validate_records, ..call.policy.clone() };
        let call = Call { policy, entries: Vec::new(), batches, ..call };
        match caught(|| partition.start_over()) {
            Ok(()) => rule(call, partition),
            Err(panic) => Judged { call, partition, verdict: Err(unreadable(&panic)) },
        }
    };
    let originals = match caught(|| is_validator.then(|| unmasked(&call, &plan, &mut partition))) {
        Ok(originals) => originals.flatten(),
        Err(panic) => return Judged { call, partition, verdict: Err(unreadable(&panic)) },
    };
    let stored = || plan.appends.iter().map(|placed| as_stored(&call, placed)).collect();
    let own = match originals {
        None => ask(stored(), true, partition),
        Some(originals) => match ask(originals, true, partition) {
            // Its changes of the originals would undo the masks, so it masks the stored records too, without validating them.
            own if has_changes(&own) => ask(stored(), false, own.partition),
            own => own,
        },
    };
    let verdict = match (has_changes(&own), own.verdict) {
        (false, Ok(_)) => Ok(plan),
        (true, Ok(reviewed)) => {
            for (placed, Placed { header, head, payload, .. }) in
                plan.appends.iter_mut().zip(reviewed.appends)
            {
                placed.header = header;
                placed.head = head;
                placed.payload = payload;
            }
            Ok(Plan { is_revised: true, ..plan })
        }
        (_, Err(Denied::Refused(mut refusal))) => {
            let placed = refusal.batch.and_then(|place| plan.appends.get(usize::try_from(place).ok()?));
            refusal.batch = placed.map(|placed| placed.index);
            Err(Denied::Refused(refusal))
        }
        (_, failed) => failed,
    };
    Judged { call, partition: own.partition, verdict }
}

fn has_changes<P>(judged: &Judged<P>) -> bool {
    judged
        .verdict
        .iter()
        .flat_map(|plan| &plan.appends)
        .any(|placed| replaced(&judged.call, placed).is_some())
}

/// Returns the received batch if other records take its place.
pub(crate) fn replaced<'a>(call: &'a Call, placed: &Placed) -> Option<&'a Incoming> {
    let batch = call.batches.get(usize::try_from(placed.index).ok()?)?;
    let payload = batch.bytes.get(HEADER_LEN..).unwrap_or_default();
    (!std::ptr::eq(payload, &*placed.payload) && *payload != placed.payload).then_some(batch)
}

/// Returns the remaining records as the producer has sent them, if `redact` has changed some and no rule has.
fn unmasked(call: &Call, plan: &Plan, partition: &mut dyn Partition) -> Option<Vec<Incoming>> {
    let is_changed = plan.appends.iter().any(|placed| replaced(call, placed).is_some());
    if plan.is_revised || !is_changed || partition.keys("redact").is_empty() {
        return None;
    }
    let original = |placed: &Placed| {
        let stored = as_stored(call, placed);
        let Some(received) = replaced(call, placed) else { return Some(stored) };
        let sent = partition.inflated(placed.index, received).ok()?;
        let left = partition.inflated(placed.index, &stored).ok()?;
        let left = BTreeMap::from_iter(by_offset(&left));
        let records =
            Vec::from_iter(by_offset(&sent).filter_map(|(delta, bytes)| left.get(&delta).map(|_| bytes)))
                .concat();
        let header = Header {
            attributes: placed.header.attributes.with_codec(Codec::None),
            batch_length: i32::try_from(HEADER_LEN - OVERHEAD_LEN + records.len()).ok()?,
            ..placed.header
        };
        Some(Incoming::new([&sealed(header, &records).to_bytes()[..], &records].concat().into()))
    };
    plan.appends.iter().map(original).collect()
}

/// Returns the offset delta and the bytes of each record.
pub(crate) fn by_offset(plain: &[u8]) -> impl Iterator<Item = (i32, &[u8])> {
    let mut records = Records::new(plain, i32::MAX);
    std::iter::from_fn(move || {
        let before = records.rest();
        let record = records.next()?.ok()?;
        Some((record.offset_delta, before.get(..before.len() - records.rest().len())?))
    })
}

/// Returns a batch of a rule's own call as it is.
pub(crate) fn unchanged(index: u32, batch: &Incoming) -> Placed {
    let header = batch.facts.header;
    let payload = batch.bytes.slice(HEADER_LEN.min(batch.bytes.len())..);
    Placed { index, header, head: header.to_bytes(), payload, received: None }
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
        is_revised: false,
        may_be_old: false,
    }
}

/// Returns a batch with the records and the decoded header that would be stored. Copies it only if its records have changed.
pub(crate) fn as_stored(call: &Call, placed: &Placed) -> Incoming {
    let received = usize::try_from(placed.index).ok().and_then(|index| call.batches.get(index));
    let same = received.filter(|_| replaced(call, placed).is_none()).map(|batch| batch.bytes.clone());
    Incoming::sealed(
        placed.header,
        same.unwrap_or_else(|| Bytes::from([&placed.head[..], &placed.payload].concat())),
    )
}
