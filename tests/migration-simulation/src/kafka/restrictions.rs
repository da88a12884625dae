//! The ways in which a managed service differs from Apache Kafka.

use verbatim_fakes::Random;
use verbatim_protocol::ErrorCode;

use super::configs::DEFAULTS;
use super::{Cluster, Configs, require};
use crate::scenario::pick;
use crate::system::{Ms, now};

const POLICY: &str = "cleanup.policy";
/// Configs with their lowest and highest values.
const BOUNDS: [(&str, i64, i64); 8] = [
    ("delete.retention.ms", 0, 86_400_000),
    ("max.compaction.lag.ms", 1, 9_223_372_036_854),
    ("max.message.bytes", 0, 2 << 20),
    ("message.timestamp.after.max.ms", 0, 9_223_372_036_854),
    ("retention.ms", 1, 2_000_000_000),
    ("retention.ms", -1, 700_000_000),
    ("segment.bytes", 50 << 20, 1 << 30),
    ("segment.ms", 600_000, 31_536_000_000),
];
/// The time for which a partition uses up the controller's quota.
const PARTITION_COST: Ms = 100;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Restriction {
    /// No request may name this config.
    Refused(&'static str),
    /// Only the creation of a topic may.
    Fixed(&'static str),
    Ignored(&'static str),
    /// Values beyond the bounds are refused.
    Limited((&'static str, i64, i64)),
    /// The nearest value within them is stored.
    Clamped((&'static str, i64, i64)),
    /// `delete` cannot become `compact,delete`.
    NoStepToBoth,
    FixedCompaction,
    NoDeleteRecords,
    NoTransactions,
    /// The beginning of a transaction takes an offset.
    TwoOffsets,
    /// WriteTxnMarkers succeeds, and writes nothing.
    DroppedMarkers,
    NoBrokerConfigs,
    FollowersNeedRack,
    NoFollowers,
    MutationQuota,
    /// A refused write with `acks=0` does not close its connection.
    KeptConnections,
}

impl Restriction {
    pub(crate) fn new(random: &mut Random) -> Self {
        let name = pick(random, DEFAULTS).0;
        let bounds = pick(random, &BOUNDS);
        let of_configs = [
            Self::Refused(name),
            Self::Fixed(name),
            Self::Ignored(name),
            Self::Limited(bounds),
            Self::Clamped(bounds),
        ];
        let others = [
            Self::Fixed(POLICY),
            Self::NoStepToBoth,
            Self::FixedCompaction,
            Self::NoDeleteRecords,
            Self::NoTransactions,
            Self::TwoOffsets,
            Self::DroppedMarkers,
            Self::NoBrokerConfigs,
            Self::FollowersNeedRack,
            Self::NoFollowers,
            Self::MutationQuota,
        ];
        if random.one_in(2) { pick(random, &of_configs) } else { pick(random, &others) }
    }

    /// Returns true if no topic may be refused because of it alone.
    pub(crate) const fn is_harmless(self) -> bool {
        matches!(
            self,
            Self::NoStepToBoth
                | Self::DroppedMarkers
                | Self::NoBrokerConfigs
                | Self::FollowersNeedRack
                | Self::NoFollowers
                | Self::MutationQuota
        )
    }

    /// Returns the override that is stored instead of `value`. A new topic has no configs `before`.
    fn stored(
        self,
        name: &str,
        value: Option<String>,
        before: Option<&Configs>,
    ) -> Result<Option<String>, ErrorCode> {
        let number = value.as_ref().and_then(|value| value.parse::<i64>().ok());
        let step = before.filter(|_| name == POLICY).map(|before| {
            [before.get(POLICY), value.as_ref()].map(|policy| policy.map_or("delete", String::as_str))
        });
        let is_refused = match self {
            Self::Ignored(meant) if meant == name => return Ok(None),
            Self::Clamped((meant, min, max)) if meant == name => {
                // A negative duration is unlimited.
                return Ok(number.map(|number| {
                    if number < min.min(0) { max } else { number.clamp(min, max) }.to_string()
                }));
            }
            Self::Refused(meant) => meant == name,
            Self::Fixed(meant) => meant == name && before.is_some(),
            Self::Limited((meant, min, max)) => {
                meant == name && number.is_some_and(|number| !(min..=max).contains(&number))
            }
            Self::NoStepToBoth => step.is_some_and(|[from, to]| from == "delete" && to.contains(',')),
            Self::FixedCompaction => {
                step.is_some_and(|[from, to]| from.contains("compact") != to.contains("compact"))
            }
            _ => false,
        };
        require(!is_refused, ErrorCode::PolicyViolation).map(|()| value)
    }
}

impl Cluster {
    pub(crate) fn has(&self, restriction: Restriction) -> bool {
        self.restrictions.contains(&restriction)
    }

    /// Returns the overrides of a topic after these changes.
    pub(super) fn configured(
        &self,
        before: Option<&Configs>,
        changes: impl Iterator<Item = (String, Option<String>)>,
    ) -> Result<Configs, ErrorCode> {
        let mut configs = before.cloned().unwrap_or_default();
        for (name, value) in changes {
            match self.restrictions.iter().try_fold(value, |value, one| one.stored(&name, value, before))? {
                Some(value) => configs.insert(name, value),
                None => configs.remove(&name),
            };
        }
        let is_known = |name: &String| DEFAULTS.iter().any(|(known, _)| known == name);
        require(configs.keys().all(is_known), ErrorCode::InvalidConfig).map(|()| configs)
    }

    /// Charges the controller's quota, also for a validation.
    pub(super) fn charge(&mut self, partitions: i32) -> Result<(), ErrorCode> {
        require(self.throttle_time() == 0, ErrorCode::ThrottlingQuotaExceeded)?;
        if self.has(Restriction::MutationQuota) {
            self.throttled_until = now() + Ms::from(partitions) * PARTITION_COST;
        }
        Ok(())
    }

    pub(super) fn throttle_time(&self) -> i32 {
        (self.throttled_until - now()).max(0).try_into().unwrap()
    }
}
