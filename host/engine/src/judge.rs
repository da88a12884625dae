//! The interface of everything that judges requests.

use verbatim_contract::{Description, Position, Replica};

use crate::judged::Judged;
use crate::registry::Awaited;
use crate::review::review;
use crate::watch::Findings;
use crate::{Call, Denied, Failure, Misconfigured, Partition, RefusedRecord, Stamp};

/// Judges Produce requests. Each append thread has its own judge and calls it synchronously.
pub trait Judge<P: Partition> {
    /// Returns the module's description of itself.
    fn describe(&self) -> &Description;

    /// Judges one partition's part of a request. Takes the partition by value and returns it with the
    /// verdict, even after a trap.
    fn judge(&mut self, call: Call, partition: P) -> Judged<P>;

    /// Lets a rule judge the data records that an accepted request would append. Pass the result of [`Self::judge`] of an
    /// admission module, or that of the previous rule. Returns a denied request unchanged. If this judge is not a
    /// rule, the request fails.
    fn review(&mut self, judged: Judged<P>) -> Judged<P> {
        review(judged, false, |call, partition| of_other_kind(false, self.describe(), call, partition))
    }

    /// Returns the records that a rule refused when it last denied a request. They belong to the batch that the refusal
    /// names.
    fn refused_records(&self) -> Vec<RefusedRecord> {
        Vec::new()
    }

    /// Returns the offset delta of the record on which a rule trapped in its last call, unless an automatic rollback may
    /// still bring a version that stores it.
    fn trapped_on(&self) -> Option<i32> {
        None
    }

    /// Decides whether `replica`, whose log ends at `replica_end`, may join the in-sync set of a partition at
    /// `position` (R41b).
    ///
    /// # Errors
    /// Returns the reason if the replica may not join.
    fn may_join(&mut self, replica: &Replica, replica_end: i64, position: &Position)
    -> Result<(), NotJoined>;

    /// Switches to the module currently in service, if modules can be swapped, and returns its stamp.
    /// [`Self::judge`] does this automatically. Call it first for decisions that depend on the module, such
    /// as those of [`Poison`](crate::Poison).
    fn follow(&mut self) -> Option<Stamp> {
        None
    }

    /// Asks the module that judged last whether it accepts these keys of a topic. Pass all keys that the
    /// module reads, as for [`Module::check_configuration`](crate::Module::check_configuration).
    ///
    /// # Errors
    /// Returns the module's explanation of an invalid key, or the reason why the module failed.
    fn check_configuration(&self, keys: &[(String, String)]) -> Result<(), Misconfigured> {
        let _ = keys;
        Ok(())
    }

    /// Returns the schema for lack of which the last review has refused its request. Judge it again after the wait.
    #[doc(hidden)]
    fn awaited(&self) -> Option<Awaited> {
        None
    }

    /// Takes what the last call has to tell the operator.
    #[doc(hidden)]
    fn take_findings(&mut self) -> Findings {
        Findings::default()
    }

    /// Returns the largest size that the module's memory has had, in bytes, or 0 if this is unknown.
    fn memory_bytes(&self) -> usize {
        0
    }

    /// Returns the stamp of the module that judged last, if modules can be swapped.
    fn judged_by(&self) -> Option<Stamp> {
        None
    }
}

/// Fails a call that a rule got instead of an admission module, or the reverse.
pub(crate) fn of_other_kind<P>(
    is_rule: bool,
    described: &Description,
    call: Call,
    partition: P,
) -> Judged<P> {
    let (kind, property) = if is_rule { ("a rule", "produce.rules") } else { ("no rule", "produce.module") };
    let text = format!("it is {kind}, so a topic must select it by {property}, module=`{}`", described.name);
    Judged { call, partition, verdict: Err(Denied::Failed(Failure::Start { text })) }
}

/// The reason why a replica does not join the in-sync set.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotJoined {
    /// The replica may not join, for this reason.
    #[error("{0}")]
    Refused(String),
    /// The module that makes the decision failed.
    #[error(transparent)]
    Failed(#[from] Failure),
}

/// Applies the host's own rule if the module does not decide about membership (R41b, KIP-320). A replica may
/// not join if it is marked offline, or if its log ends below the start of the current epoch or below the
/// high watermark.
///
/// # Errors
/// Returns the reason if the replica may not join.
pub fn may_join(replica: &Replica, replica_end: i64, position: &Position) -> Result<(), String> {
    if !replica.online {
        return Err(format!("replica {} is offline, online=`false`", replica.id));
    }
    if let Some(entry) = position.last_entry.filter(|entry| replica_end < entry.start) {
        let id = replica.id;
        let epoch = entry.epoch;
        let start = entry.start;
        return Err(format!(
            "replica {id} ends below the start {start} of epoch {epoch}, end=`{replica_end}`"
        ));
    }
    if replica_end < position.high_watermark {
        let id = replica.id;
        let high_watermark = position.high_watermark;
        return Err(format!(
            "replica {id} ends below the high watermark {high_watermark}, end=`{replica_end}`"
        ));
    }
    Ok(())
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use verbatim_contract::EpochEntry;

    use super::*;

    #[test]
    fn a_replica_joins_once_it_is_online_and_caught_up() {
        let position = Position {
            start: 0,
            end: 60,
            high_watermark: 50,
            stable_offset: 50,
            last_entry: Some(EpochEntry { epoch: 3, start: 40 }),
            epoch_before_end: 3,
            shown_epoch: 3,
        };
        let replica = |online| Replica { id: 2, in_sync: false, online };
        assert_eq!(may_join(&replica(true), 50, &position), Ok(()));
        for (online, end, expected) in
            [(false, 60, "offline"), (true, 39, "epoch 3"), (true, 49, "watermark 50")]
        {
            let reason = may_join(&replica(online), end, &position).unwrap_err();
            assert!(reason.contains(expected), "{reason}");
        }
    }
}
