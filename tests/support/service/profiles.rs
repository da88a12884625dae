//! The restrictions of each service. `docs/design/direct.md` describes their effects.

use super::{Rate, Strangers, redpanda};
use std::ops::RangeInclusive;
use verbatim_protocol::{ApiKey, ErrorCode};

const POLICY: &str = "cleanup.policy";
const INVALID: Verdict = Verdict::Refuse(ErrorCode::InvalidConfig.number());
const VIOLATION: Verdict = Verdict::Refuse(ErrorCode::PolicyViolation.number());

/// The most milliseconds that a 64-bit number of nanoseconds can hold.
const LONGEST: &str = "9223372036854";
const REDPANDA_DEFAULTS: &[(&str, &str)] = &[
    ("max.compaction.lag.ms", LONGEST),
    ("message.timestamp.before.max.ms", LONGEST),
    ("delete.retention.ms", "-1"),
];
/// The configs without an effect in Redpanda 24.3. Later versions have the first five.
const IGNORED_IN_24: &[&str] = &[
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "max.compaction.lag.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.after.max.ms",
    "min.insync.replicas",
    "unclean.leader.election.enable",
    "segment.index.bytes",
    "segment.jitter.ms",
    "index.interval.bytes",
    "flush.messages",
    "file.delete.delay.ms",
    "preallocate",
];
const IGNORED: &[&str] = IGNORED_IN_24.split_at(5).1;

/// The topic configs that the guide to MSK's Express brokers lists.
const OF_EXPRESS: [&str; 11] = [
    POLICY,
    "compression.type",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
];

/// The treatment of a config's new value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// It is stored.
    Accept,
    /// This value is stored instead.
    Store(String),
    /// The request succeeds, but nothing is stored.
    Ignore,
    /// The request for the topic fails with this error code.
    Refuse(i16),
}

/// The treatment of ACLs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Acls {
    /// The brokers answer.
    Kafka,
    /// If the brokers have no authorizer, ACLs are stored all the same, and have no effect.
    AlwaysStored,
    /// They can be listed, but neither created nor deleted.
    Fixed,
}

/// The differences from Apache Kafka. The default has none.
#[derive(Debug, Clone)]
pub struct Profile {
    /// Judges a name, a new value unless the config is reset, and the old value unless the topic is new.
    pub rule: fn(&str, Option<&str>, Option<&str>) -> Verdict,
    /// The configs that are not reported.
    pub hidden: &'static [&'static str],
    /// Returns true for the configs of brokers that are reported.
    pub shows_broker_config: fn(&str) -> bool,
    /// The values that are reported for configs without an override.
    pub defaults: &'static [(&'static str, &'static str)],
    /// True if a refused write with `acks=0` does not close its connection.
    pub keeps_connections: bool,
    /// True if topics get the configs of their creation again every two seconds.
    pub resets_configs: bool,
    /// The keys of all APIs with their lowest and highest versions, if the service has a table of its own.
    pub table: Option<&'static [(i16, i16, i16)]>,
    /// The keys of the APIs that are not offered.
    pub absent: Vec<i16>,
    /// The highest versions of APIs.
    pub versions: &'static [(ApiKey, i16)],
    /// The lowest versions of APIs.
    pub lowest_versions: &'static [(ApiKey, i16)],
    /// True if too new a version of ApiVersions closes the connection, like that of any other API.
    pub closes_at_new_greeting: bool,
    /// True if the relay accepts any login of one step, before brokers that have none.
    pub has_own_login: bool,
    /// The limit on new connections.
    pub connections: Option<Rate>,
    /// The longest session of a group's member.
    pub session_max_ms: i32,
    /// The treatment of producer ids that another cluster has assigned.
    pub strangers: Strangers,
    /// The treatment of ACLs.
    pub acls: Acls,
    /// The topics that clients may create, but neither configure, trim nor delete.
    pub protected: &'static [&'static str],
    /// The APIs that are offered but refused: WriteTxnMarkers, DeleteRecords, DescribeProducers, or DescribeConfigs for brokers.
    pub denied: &'static [ApiKey],
    /// The APIs that succeed without an effect: WriteTxnMarkers or DeleteRecords.
    pub dropped: &'static [ApiKey],
    /// True if the beginning of a transaction takes an offset.
    pub opens_transactions: bool,
    /// The number of transactional producers that get NOT_COORDINATOR, as they do at a new cluster.
    pub early_transactions: usize,
    /// True if followers answer only consumers with a rack.
    pub needs_rack: bool,
    /// The text before the cluster id.
    pub id_prefix: &'static str,
}

impl Default for Profile {
    fn default() -> Self {
        Self {
            rule: |_, _, _| Verdict::Accept,
            hidden: &[],
            shows_broker_config: |_| true,
            defaults: &[],
            keeps_connections: false,
            resets_configs: false,
            table: None,
            absent: Vec::new(),
            versions: &[],
            lowest_versions: &[],
            closes_at_new_greeting: false,
            has_own_login: false,
            connections: None,
            session_max_ms: i32::MAX,
            strangers: Strangers::Accepted,
            acls: Acls::Kafka,
            protected: &[],
            denied: &[],
            dropped: &[],
            opens_transactions: false,
            early_transactions: 0,
            needs_rack: false,
            id_prefix: "",
        }
    }
}

impl Profile {
    /// Imitates Redpanda as of July 2026.
    pub fn redpanda() -> Self {
        Self {
            rule: |name, value, _| match name {
                _ if IGNORED.contains(&name) || (name, value) == ("delete.retention.ms", Some("-1")) => {
                    Verdict::Ignore
                }
                _ if REDPANDA_DEFAULTS.contains(&(name, LONGEST))
                    && number(value) > number(Some(LONGEST)) =>
                {
                    Verdict::Store(LONGEST.to_owned())
                }
                _ => Verdict::Accept,
            },
            hidden: IGNORED,
            defaults: REDPANDA_DEFAULTS,
            shows_broker_config: |name| redpanda::BROKER_CONFIGS.contains(&name),
            table: Some(redpanda::APIS),
            session_max_ms: redpanda::SESSION_MAX_MS,
            acls: Acls::AlwaysStored,
            protected: redpanda::PROTECTED,
            opens_transactions: true,
            needs_rack: true,
            id_prefix: "redpanda.",
            ..Self::default()
        }
    }

    /// Imitates Redpanda 24.3, which has no topic ids and fewer configs.
    pub fn redpanda_24() -> Self {
        let mut later = Self::redpanda();
        later.absent.extend(50..=ApiKey::DescribeCluster.number());
        Self {
            rule: |name, value, old| {
                if IGNORED_IN_24.contains(&name) {
                    Verdict::Ignore
                } else {
                    (Self::redpanda().rule)(name, value, old)
                }
            },
            hidden: IGNORED_IN_24,
            versions: &[
                (ApiKey::Produce, 7),
                (ApiKey::Fetch, 11),
                (ApiKey::ListOffsets, 4),
                (ApiKey::Metadata, 8),
                (ApiKey::OffsetCommit, 8),
                (ApiKey::OffsetFetch, 7),
                (ApiKey::FindCoordinator, 3),
                (ApiKey::ListGroups, 4),
                (ApiKey::CreateTopics, 6),
                (ApiKey::DeleteTopics, 5),
                (ApiKey::InitProducerId, 3),
            ],
            ..later
        }
    }

    /// Imitates a Basic cluster of Confluent Cloud.
    pub fn confluent() -> Self {
        Self {
            rule: |name, value, old| match (name, number(value)) {
                (POLICY, _) if old == Some("delete") && value.is_some_and(|value| value.contains(',')) => {
                    INVALID
                }
                ("compression.type" | "min.cleanable.dirty.ratio", _)
                | ("segment.bytes", Some(..52_428_800))
                | ("max.message.bytes", Some(8_388_609..))
                | ("delete.retention.ms", Some(60_566_400_001..)) => VIOLATION,
                _ => Verdict::Accept,
            },
            denied: &[ApiKey::WriteTxnMarkers],
            connections: Some(Rate::Delayed(80)),
            ..Self::default()
        }
    }

    /// Imitates Amazon MSK with IAM on its smallest brokers. Any login stands for IAM.
    pub fn msk_small() -> Self {
        Self { connections: Some(Rate::Refused(4)), has_own_login: true, ..Self::default() }
    }

    /// Imitates Amazon MSK with IAM on Express brokers, without its login.
    pub fn msk_express() -> Self {
        Self {
            rule: |name, value, _| match (name, number(value)) {
                ("max.compaction.lag.ms", Some(..604_800_000)) => INVALID,
                _ if OF_EXPRESS.contains(&name) => Verdict::Accept,
                _ => INVALID,
            },
            connections: Some(Rate::Refused(100)),
            ..Self::default()
        }
    }

    /// Imitates Amazon MSK Serverless, without its login.
    pub fn msk_serverless() -> Self {
        Self {
            rule: |name, value, old| match name {
                POLICY if old.is_none() => Verdict::Accept,
                "max.message.bytes" if number(value) <= Some(8 << 20) => Verdict::Accept,
                "compression.type"
                | "message.timestamp.difference.max.ms"
                | "message.timestamp.type"
                | "retention.bytes"
                | "retention.ms" => Verdict::Accept,
                _ => INVALID,
            },
            defaults: &[("retention.bytes", "268435456000")],
            connections: Some(Rate::Refused(100)),
            denied: &[ApiKey::WriteTxnMarkers],
            ..Self::default()
        }
    }

    /// Imitates WarpStream.
    pub fn warpstream() -> Self {
        Self {
            rule: |name, value, old| match old.filter(|_| name == POLICY) {
                Some(old) if old.contains("compact") != value.unwrap_or_default().contains("compact") => {
                    INVALID
                }
                _ => Verdict::Accept,
            },
            ..Self::default()
        }
    }

    /// Imitates Strimzi's topic operator.
    pub fn strimzi() -> Self {
        Self { resets_configs: true, ..Self::default() }
    }

    /// Imitates the lack of ACL requests in YDB.
    pub fn ydb() -> Self {
        Self {
            absent: [ApiKey::DescribeAcls, ApiKey::CreateAcls, ApiKey::DeleteAcls].map(ApiKey::number).into(),
            ..Self::default()
        }
    }

    /// Imitates the authorizer that Aiven has published.
    pub fn aiven() -> Self {
        Self { acls: Acls::Fixed, ..Self::default() }
    }

    /// Returns the versions of an API that pass the relay, which may be none.
    pub(super) fn offered(&self, key: i16) -> RangeInclusive<i16> {
        let row = match self.table {
            Some(table) => table.iter().copied().find(|row| row.0 == key),
            None => Some((key, 0, i16::MAX)),
        };
        let (_, lowest, highest) = row.filter(|_| !self.absent.contains(&key)).unwrap_or((key, 0, -1));
        let among =
            |limits: &[(ApiKey, i16)]| limits.iter().find(|one| one.0.number() == key).map(|one| one.1);
        lowest.max(among(self.lowest_versions).unwrap_or(0))
            ..=highest.min(among(self.versions).unwrap_or(i16::MAX))
    }
}

fn number(value: Option<&str>) -> Option<i64> {
    value?.parse().ok()
}
