//! Defines all problems of partitions with their states, reasons and remedies.

mod classify;

use uuid::Uuid;
use verbatim_batch::Header;
use verbatim_client::cluster::{Partition, id_text};
use verbatim_client::exact_producer::{AlignError, EpochEnd};

use super::state::{RESTORED, State};
use crate::inventory::{self, Item, ReasonCode};
use crate::verify::{BatchHeader, Difference};

/// The numbers of consecutive failures, and of denials, after which a mirror with `once` gives up a partition or topic.
const ONCE_FAILURES_MAX: u32 = 8;
const ONCE_DENIALS_MAX: u32 = 4;
/// The same for stalls, each of which takes at least half a minute.
const ONCE_STALLS_MAX: u32 = 2;

const GRANT: &str = "Grant this user Read, Describe and DescribeConfigs on the topic at the source. At the target, it also needs \
    Create, Write, Alter and AlterConfigs on it, and ClusterAction on the cluster; with --direct, the dry run lists what it needs.";

/// The reason why a partition cannot continue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum PartitionError {
    /// A permanent problem that requires an operator.
    Fatal(FatalError),
    /// A temporary problem; try again after a pause.
    Retriable(RetriableError),
    /// Source and copy must be compared again.
    Realign(String),
}

/// A temporary problem.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RetriableError {
    pub(super) reason: String,
    /// The remedy, if it is known.
    pub(super) remedy: Option<String>,
    /// True if a permission is missing.
    pub(super) is_denied: bool,
    /// True if the attempt has spent its time waiting for data that the leader withholds.
    pub(super) is_stall: bool,
}

impl From<String> for RetriableError {
    fn from(reason: String) -> Self {
        Self { reason, remedy: None, is_denied: false, is_stall: false }
    }
}

impl RetriableError {
    /// Returns the item of a topic with this problem.
    pub(super) fn item(&self, topic: &str) -> Item {
        let state = if self.is_denied { inventory::State::Denied } else { inventory::State::Unknown };
        let mut item = Item::topic(topic, state).because(&self.reason);
        item.remedy.clone_from(&self.remedy);
        item
    }

    /// Returns the halt if a mirror with `once` gives up after this number of consecutive failures. A new permission needs
    /// only a moment to reach all brokers.
    pub(super) fn final_after(&self, failures: u32) -> Option<FatalError> {
        let fatal = FatalError { is_denied: self.is_denied, ..FatalError::gave_up(failures, &self.reason) };
        match self.is_denied {
            true => (failures >= ONCE_DENIALS_MAX).then_some(FatalError { remedy: GRANT, ..fatal }),
            false if self.is_stall => (failures >= ONCE_STALLS_MAX).then_some(fatal),
            false => (failures >= ONCE_FAILURES_MAX).then_some(fatal),
        }
    }
}

/// A permanent state with its reason and remedy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct FatalError {
    pub(super) state: State,
    pub(super) reason: String,
    pub(super) remedy: &'static str,
    pub(super) code: Option<ReasonCode>,
    /// The first offset at which the target reports other bytes than those that were sent. Another
    /// mirror may have written them, and the source may have been compacted since. This is checked before the
    /// partition stops.
    pub(super) differs_at: Option<i64>,
    /// True if a permission is missing.
    pub(super) is_denied: bool,
    /// True if the partition continues once its topic passes the supervisor's checks again.
    pub(super) may_heal: bool,
    /// True if the copy has keys that the source has deleted.
    pub(super) has_missed_tombstones: bool,
}

/// The cluster that received a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Source,
    Target,
}

impl FatalError {
    fn new(state: State, reason: String) -> Self {
        let code = (state == State::SourceRecreated).then_some(ReasonCode::NameUnavailable);
        Self {
            state,
            reason,
            remedy: remedy(state),
            code,
            differs_at: None,
            is_denied: false,
            may_heal: false,
            has_missed_tombstones: false,
        }
    }

    pub(super) fn with_code(self, code: ReasonCode) -> Self {
        Self { code: Some(code), ..self }
    }

    /// Returns the item of a topic with this problem.
    pub(super) fn item(&self, topic: &str) -> Item {
        let state = if self.is_denied { inventory::State::Denied } else { inventory::State::Failed };
        Item { code: self.code, ..Item::topic(topic, state).because(&self.reason).remedy(self.remedy) }
    }

    pub(super) fn data_lost(end: i64, source_start: i64) -> Self {
        let reason = format!(
            "the source deleted offsets that were not copied: its log start is {source_start}, the copy ends at {end}"
        );
        Self::new(State::SourceDataLost, reason)
    }

    pub(super) fn recreated(before: Uuid, now: Uuid) -> Self {
        Self::other_copy(&id_text(before), &id_text(now))
    }

    /// Describes a topic without an id whose batches show that it is not the copied one.
    pub(super) fn replaced(finding: &str) -> Self {
        let reason = format!("the source's topic was deleted and created again, {RESTORED}: {finding}");
        Self::new(State::SourceRecreated, reason).with_code(ReasonCode::SourceReplaced)
    }

    pub(super) fn other_copy(copied: &str, now: &str) -> Self {
        let reason = format!(
            "the copy was made from topic id {copied}, but the source's topic with this name has topic id \
             {now}"
        );
        Self::new(State::SourceRecreated, reason)
    }

    /// Describes a topic with the copy's new name that is the copy of another topic.
    pub(super) fn copy_of_another(copy: &str, copied: &str, topic: &str, id: &str) -> Self {
        let reason = format!(
            "the target's topic {copy} is a copy of topic id {copied}, the source's topic {topic} has topic id {id}"
        );
        let remedy = "Give the copy another name (--rename). If the source's topic was re-created, delete the \
            copy, then start the mirror again.";
        Self { remedy, ..Self::new(State::SourceRecreated, reason) }
    }

    /// Describes a copy that cannot have the configured name.
    pub(super) fn not_renamed(reason: impl Into<String>) -> Self {
        let remedy = "Correct --rename, or exclude one of the topics (--exclude).";
        Self { remedy, ..Self::failed(reason) }.with_code(ReasonCode::NameUnavailable)
    }

    /// Describes a chosen `min.insync.replicas` with which a standalone host would refuse every write.
    pub(super) fn too_few_replicas(wanted: i32) -> Self {
        Self::not_taken(format!(
            "min.insync.replicas={wanted} is not possible at a standalone host, which has one replica"
        ))
    }

    pub(super) fn too_many_partitions(count: i32, max: i32) -> Self {
        let reason = format!("the topic has {count} partitions, the maximum for a copy is {max}");
        Self { remedy: "Exclude the topic (--exclude).", ..Self::failed(reason) }
    }

    pub(super) fn deleted(id: Uuid) -> Self {
        let which =
            if id.is_nil() { String::new() } else { format!(", which had topic id {},", id_text(id)) };
        let reason = format!("the source's topic{which} is deleted");
        let remedy = "Keep the copy, promote it or delete it. Then start the mirror again, so that it forgets \
            the topic.";
        // A broker that has just started may not know the topic.
        Self { remedy, may_heal: true, ..Self::new(State::SourceRecreated, reason) }
            .with_code(ReasonCode::SourceDeleted)
    }

    pub(super) fn truncated(to: i64, end: i64, last_epoch: i32, source: EpochEnd) -> Self {
        let reason = format!(
            "the source was truncated: the first truncated offset is {to}, the copy continues to {end} under \
             leader epoch {last_epoch}, the source's epoch there is {} and ends at {}",
            source.epoch, source.end
        );
        Self::new(State::SourceTruncated, reason)
    }

    pub(super) fn apart(why: AlignError, end: i64, last_epoch: i32) -> Self {
        let why = match why {
            AlignError::UnknownToSource => "the source does not know this leader epoch",
            AlignError::NothingInCommon => "source and copy have no common history",
            AlignError::Contradiction => "a side returned a leader epoch above the requested one",
        };
        Self::new(State::Diverged, format!("the copy ends at {end} under leader epoch {last_epoch}: {why}"))
    }

    /// Describes different batches at the same position.
    pub(super) fn differs(difference: &Difference) -> Self {
        let describe = |header: Option<&BatchHeader>| {
            header.map_or_else(
                || "none".to_owned(),
                |header| {
                    let BatchHeader { base_offset, records, leader_epoch, crc, .. } = header;
                    format!(
                        "offset {base_offset} (records {records}, leader epoch {leader_epoch}, crc {crc})"
                    )
                },
            )
        };
        let Difference { what, batches, .. } = difference;
        let source = describe(batches.source.as_deref());
        let copy = describe(batches.target.as_deref());
        let reason = format!(
            "the source does not contain the copied data: {what}; batch of the source: {source}; batch of \
             the copy (target): {copy}"
        );
        Self::new(State::Diverged, reason)
    }

    /// Describes a leader epoch without data at the end of the copy that begins later at the source, although
    /// this is still the source's current epoch.
    pub(super) fn epochs_restarted(epoch: i32, end: i64, source_begins: i64) -> Self {
        let reason = format!(
            "leader epoch {epoch} begins at offset {end} in the copy and at {source_begins} at the source, \
             which seems to have been restored from a backup and to assign the same epochs again"
        );
        Self::new(State::Diverged, reason)
    }

    pub(super) fn overlaps(header: &Header, end: i64) -> Self {
        let last = header.last_offset().unwrap_or(header.base_offset);
        let reason = format!(
            "the source's batch from {} to {last} overlaps the copy, which ends at {end} at a batch boundary",
            header.base_offset
        );
        Self::new(State::Diverged, reason)
    }

    pub(super) fn not_exact(reason: impl Into<String>) -> Self {
        Self::new(State::TargetNotExact, reason.into())
    }

    /// Describes a broker that does not have the partition, or not as a copy.
    fn no_copy(reason: String) -> Self {
        Self { may_heal: true, ..Self::not_exact(reason) }
    }

    /// Describes a target without exact topics, such as Apache Kafka.
    pub(super) fn not_a_host(seen: &str) -> Self {
        Self {
            remedy: "Add --direct to copy into this cluster as an ordinary client. For an exact copy, use the address of a \
                host as --target, also in a cluster that it has joined; `verbatim serve` starts one.",
            ..Self::not_exact(format!("the target is not a Verbatim host: {seen}"))
        }
    }

    /// Describes an ordinary topic of Apache Kafka. The target may still be a host, in a cluster with ordinary topics.
    pub(super) fn ordinary_topic(topic: &str, property: &str) -> Self {
        Self {
            remedy: "If the topic was promoted, exclude it (--exclude). Otherwise, use the address of a host as --target, not \
                that of another broker, or add --direct. If a client has created the topic too early, and kafka-get-offsets.sh shows that it \
                is empty, delete it: a running mirror then creates the copy.",
            ..Self::not_exact(format!(
                "the target is not a Verbatim host, or has an ordinary topic: {topic} has no config {property}"
            ))
        }
    }

    /// Describes a target that refuses a topic with the configured configs.
    pub(super) fn not_taken(reason: impl Into<String>) -> Self {
        Self {
            remedy: "Correct the --target-config named in the reason, or mirror into a Verbatim host that \
                supports it.",
            ..Self::not_exact(reason)
        }
    }

    /// Describes a copy that was created with another permission to rewrite records.
    pub(super) fn other_permission(topic: &str, found: &str, wanted: &str) -> Self {
        let name = verbatim_protocol::topic_properties::REWRITE;
        let reason = format!(
            "the target's topic {topic} has {name}={found}, expected {wanted}, which can only be set \
             for a new topic"
        );
        Self {
            remedy: "Delete the copy so that the mirror creates it again, or remove this config from \
                --target-config.",
            ..Self::failed(reason)
        }
    }

    /// Describes a copy with a missing or different config that determines the stored records.
    pub(super) fn other_rule(topic: &str, key: &str, found: Option<&str>, wanted: &str) -> Self {
        let has = found.map_or_else(|| format!("does not set {key}"), |found| format!("has {key}={found}"));
        let reason =
            format!("the target's topic {topic} {has}, expected {key}={wanted}; nothing is copied into it");
        Self {
            remedy: "Set the config at the host of an exact copy (kafka-configs.sh --alter --add-config), which only \
                affects records that are copied from then on; or delete the copy to start again, if earlier \
                records must not remain; or change --target-config.",
            ..Self::failed(reason)
        }
    }

    pub(super) fn failed(reason: impl Into<String>) -> Self {
        Self::new(State::Failed, reason.into())
    }

    pub(super) fn corrupt(partition: &Partition, offset: i64) -> Self {
        let reason =
            format!("{partition}: the source repeatedly sends a damaged batch at or after offset {offset}");
        Self {
            remedy: "Check the source's disks, and make an intact replica the leader.",
            ..Self::failed(reason)
        }
    }

    pub(super) fn no_epochs() -> Self {
        Self {
            remedy: "Mirror from a cluster that reports leader epochs (Apache Kafka 2.1 or later).",
            ..Self::failed("the source reports no leader epoch, leader_epoch=-1, expected 0 or above")
        }
    }

    pub(super) fn no_epoch_ends() -> Self {
        let reason =
            "the source does not support OffsetForLeaderEpoch, so its leader epochs cannot be copied";
        Self { reason: reason.to_owned(), ..Self::no_epochs() }
    }

    pub(super) fn gave_up(failures: u32, last: &str) -> Self {
        Self::failed(format!("{failures} consecutive attempts failed: {last}"))
    }

    /// Describes a write that the target's policy refuses. The refusal ends with the deciding config, as
    /// `name=value`. Only a new copy can permit the rewriting of records.
    fn policy(message: String) -> Self {
        let is_rewriting = message.contains(&format!("{}=", verbatim_protocol::topic_properties::REWRITE));
        let fatal = Self::not_exact(message);
        let remedy =
            "Delete the copy, then start again with --target-config produce.at.offset.rewrite=allow.";
        if is_rewriting { Self { remedy, ..fatal } } else { fatal }
    }

    /// Describes a copy that may keep keys which the source has deleted.
    pub(super) fn missed_tombstones(finding: &str) -> Self {
        let remedy = "Delete the copy and start the mirror again. To accept that deleted keys remain, start it with \
            --on-data-lost skip.";
        let reason =
            format!("the source may have cleaned away tombstones before they were copied: {finding}");
        Self { remedy, has_missed_tombstones: true, ..Self::new(State::SourceDataLost, reason) }
    }

    /// Describes records of the source that the promoted copy lacks.
    pub(super) fn stranded(from: i64) -> Self {
        let remedy = "Stop the producers at the source, for example by denying Write there. Then read these records at the \
            source and produce them to the promoted topic.";
        let reason = format!(
            "records from offset {from} on have reached the source, but not the copy before its promotion"
        );
        Self { remedy, ..Self::new(State::Diverged, reason) }
    }

    fn too_large(message: String) -> Self {
        Self {
            remedy: "Restart the target with a larger --exact-batch-bytes-max, then restart the mirror.",
            ..Self::failed(message)
        }
    }
}

/// Returns the default remedy for a state.
const fn remedy(state: State) -> &'static str {
    match state {
        State::SourceDataLost => {
            "Start the mirror again with --on-data-lost skip to continue after the gap, or delete the copy first to \
             copy everything from the beginning. In both cases the copy loses its older records, so save any that you need."
        }
        State::SourceRecreated => {
            "To copy the new topic, delete the copy and start the mirror again. To keep the copy, start the \
             mirror with another name for the new one (--rename)."
        }
        State::SourceTruncated => {
            "The copy may contain the only remaining copy of data that the source lost: save the data that \
             you need. Then start the mirror again with --on-divergence follow, which truncates the copy as \
             well."
        }
        State::Diverged => {
            "Compare both sides with `verbatim verify` and decide which one is correct. To copy the source \
             again, delete the copy and start the mirror again."
        }
        State::TargetNotExact => {
            "Mirror into a topic that was created by the mirror on a Verbatim host, or exclude this one \
             (--exclude). If another topic is in the way and you delete it, a running mirror creates the copy."
        }
        State::Failed => "Remove the cause named in the reason, then restart the mirror.",
        State::SourceUnreachable => {
            "Make the source reachable again, and the copy continues. If the source is lost, stop the mirror \
             and promote the copy."
        }
        State::TargetUnreachable => "Make the target reachable again, and the copy continues.",
        State::Waiting => {
            "The mirror keeps trying. If the problem persists, check the cluster named in the reason."
        }
        State::Paused => "Start the mirror without the pattern that pauses it.",
        State::Aligning | State::Mirroring | State::CaughtUp => "",
    }
}

/// Returns the remedy for a state without a specific one.
pub(super) fn remedy_of(state: State) -> Option<String> {
    Some(remedy(state)).filter(|text| !text.is_empty()).map(str::to_owned)
}

impl PartitionError {
    /// Creates a temporary problem without a specific remedy.
    pub(super) fn retriable(reason: impl Into<String>) -> Self {
        Self::Retriable(RetriableError::from(reason.into()))
    }

    /// Creates a permanent problem with the state [`State::Failed`].
    pub(super) fn failed(reason: impl Into<String>, remedy: &'static str) -> Self {
        Self::Fatal(FatalError { remedy, ..FatalError::failed(reason) })
    }
}

#[cfg(test)]
mod tests;
