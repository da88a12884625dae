//! The module `redact`: masks or drops records by key, header or JSON field, as `docs/rules/redact.md` describes.
//!
//! The module first judges all rules of `exact-mirroring`. It then reads the batches that would be appended,
//! one at a time. It hands a batch back by `rewrite` if one of its records must be masked or dropped, and
//! appends it unchanged otherwise. The remaining records keep offset, leader epoch and timestamp, so a
//! redacted batch looks like a compacted one.

mod batch;
mod json;
mod names;
mod paths;
mod rules;

use verbatim_kit::{
    Batch, BufferedRecords, Callbacks, Configuration, Description, EpochEntry, ExactMirroring, Membership,
    Placement, Policy, Position, ProducePath, Reason, Refusal, Replica, Request, description, refuse,
};

use batch::Redacted;
use rules::Rules;

/// The maximum size of a batch's inflated records if the topic has redaction rules. It is a quarter of the
/// memory that a host gives a module, because redaction holds the records twice.
pub const BATCH_BYTES_MAX: usize = 16 << 20;

/// Kafka's error code for a request that a topic's policy forbids.
const POLICY_VIOLATION: u16 = 44;

/// The policy of the module `redact`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Redact;

verbatim_kit::module!(Redact, membership, configuration);

impl ProducePath for Redact {
    fn produce(
        &self,
        policy: &Policy,
        position: &Position,
        request: &Request,
        entries: &[EpochEntry],
        batches: &[Batch],
        log: &mut dyn Callbacks,
    ) -> Result<(), Refusal> {
        let Some(rules) = Rules::read(|key| log.config(key))? else {
            return ExactMirroring.produce(policy, position, request, entries, batches, log);
        };
        // Records can be read only once. On an exact topic they are validated while they are redacted, batch
        // by batch, so that only one batch is in memory. A normal topic has one batch per request.
        let standard = Policy { validate_records: !policy.exact, ..policy.clone() };
        let mut log = BufferedRecords::new(log, BATCH_BYTES_MAX);
        let (verdict, placements) = log
            .hold_appends(|log| ExactMirroring.produce(&standard, position, request, entries, batches, log));
        log.too_large().map_or(verdict, |index| Err(batch::too_large(index)))?;
        for (index, placement) in placements {
            let place = usize::try_from(index).ok().and_then(|index| batches.get(index));
            let Some(batch) = place else { continue };
            redact(&rules, policy, (index, batch), placement, &mut log)?;
        }
        Ok(())
    }

    fn describe(&self) -> Description {
        Description { rewrites: true, ..description!() }
    }
}

impl Membership for Redact {
    fn may_join(&self, replica: &Replica, replica_end: i64, position: &Position) -> Result<(), String> {
        ExactMirroring.may_join(replica, replica_end, position)
    }
}

impl Configuration for Redact {
    fn check(&self, keys: &[(String, String)]) -> Result<(), String> {
        rules::check(keys).map_err(|refusal| refusal.text)
    }
}

/// Settles one of the batches to append.
fn redact(
    rules: &Rules,
    policy: &Policy,
    (index, batch): (u32, &Batch),
    placement: Placement,
    log: &mut BufferedRecords<'_>,
) -> Result<(), Refusal> {
    if batch.header.record_count == 0 {
        log.append(index, placement);
        return Ok(());
    }
    let plain = log.take(index, BATCH_BYTES_MAX)?;
    let redacted = if batch.header.attributes.is_control() {
        batch::validate_marker(index, batch, &plain)?;
        Redacted::Untouched
    } else {
        batch::redact(rules, index, batch, &plain)?
    };
    match redacted {
        Redacted::Untouched => log.append(index, placement),
        Redacted::Records { .. } if !policy.may_rewrite => return Err(may_not_rewrite(index)),
        Redacted::Records { records, max_timestamp } => {
            let largest = max_timestamp.filter(|_| !placement.log_append_time);
            let max_timestamp = largest.unwrap_or(placement.max_timestamp);
            log.rewrite(index, Placement { max_timestamp, ..placement }, records);
        }
    }
    Ok(())
}

fn may_not_rewrite(index: u32) -> Refusal {
    let expectation =
        "the batch has records to redact, but the topic was not created with produce.at.offset.rewrite=allow";
    let refusal = refuse(Reason::Other(POLICY_VIOLATION), expectation, "produce.at.offset.rewrite", "refuse");
    refusal.of_batch(index)
}
