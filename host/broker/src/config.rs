//! The configuration of the host. Topic configs are in `catalogue/properties.rs`.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use verbatim_metadata::Endpoint;
use verbatim_net::client::Security;
use verbatim_net::server::Listener;
use verbatim_net::server::{self, ConfigError, Protection, Server};

use crate::throttle;

/// The longest metadata that older versions of OffsetFetch can return.
const METADATA_BYTES_MAX: usize = 32_767;
/// The time without a request after which a connection to a member of a cluster can be replaced by a new one. Followers fetch more often.
const REPLACED_AFTER: Duration = Duration::from_secs(5);

/// Determines when an append is acknowledged and readable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Deserialize, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum FlushPolicy {
    /// After it is durable. One flush serves all waiting requests (group commit).
    Always,
    /// After it is written. The log is flushed every [`Config::flush_interval`].
    Interval,
    /// After it is written. The operating system decides when it becomes durable.
    Never,
}

/// The Kafka cluster that a host joins as a broker.
#[derive(Clone, Debug)]
pub struct Join {
    /// Addresses of any brokers of the cluster.
    pub brokers: Vec<String>,
    /// Addresses of the controllers. Only required for Kafka 3.8 and older, whose brokers do not report them.
    pub controllers: Vec<String>,
    /// The encryption and authentication of connections to brokers.
    pub security: Security,
    /// The encryption and authentication of connections to controllers.
    pub controller_security: Security,
}

/// The configs of the authorizer, which allows clients only the operations that ACLs permit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Authorizer {
    /// Principals that may perform all operations, such as `User:admin` (Kafka's `super.users`).
    pub super_users: Vec<String>,
    /// Whether everything is allowed on resources without any ACL (Kafka's `allow.everyone.if.no.acl.found`).
    pub allow_everyone_if_no_acl_found: bool,
}

/// The configuration of a host.
#[derive(Clone, Debug)]
pub struct Config {
    /// The data folder, which contains all partitions and the catalogue. It is created if it does not exist.
    pub data: PathBuf,
    /// The addresses to listen on. There must be at least one.
    pub listen: Vec<Listener>,
    /// This node's id.
    pub node_id: i32,
    /// The address of the HTTP endpoint with `/metrics`, `/healthz` and `/readyz`. `None` disables it.
    pub metrics_listen: Option<SocketAddr>,
    /// The encryption of that endpoint. SASL does not apply to it.
    pub metrics_protection: Protection,
    /// Determines when an append is acknowledged and readable.
    pub flush: FlushPolicy,
    /// The interval between flushes with [`FlushPolicy::Interval`].
    pub flush_interval: Duration,
    /// The time after which an idle producer is removed (Kafka's `producer.id.expiration.ms`).
    pub producer_id_expiration: Duration,
    /// The interval at which segments are checked for retention (Kafka's `log.retention.check.interval.ms`).
    /// `Duration::MAX` disables the check.
    pub retention_check_interval: Duration,
    /// The time that a new group waits for more members before its first generation (Kafka's
    /// `group.initial.rebalance.delay.ms`).
    pub group_initial_rebalance_delay: Duration,
    /// The time that committed offsets of a group without members are kept (Kafka's
    /// `offsets.retention.minutes`).
    pub group_offsets_retention: Duration,
    /// Whether a metadata request creates missing topics (Kafka's `auto.create.topics.enable`).
    pub auto_create_topics: bool,
    /// The number of partitions of a new topic if the request specifies none (Kafka's `num.partitions`).
    pub default_partitions: u32,
    /// The number of append threads. The default is the number of processors.
    pub append_threads: Option<usize>,
    /// The cluster to join. The default is a standalone host.
    pub join: Option<Join>,
    /// The authorizer. Without one, clients may perform all operations. A host in a cluster has one if the other brokers do.
    pub authorizer: Option<Authorizer>,
    /// The limits for clients and memory.
    pub limits: Limits,
}

impl Config {
    /// Returns the default configuration for a data folder and a listening address.
    #[must_use]
    pub fn new(data: PathBuf, listen: SocketAddr) -> Self {
        Self {
            data,
            listen: vec![Listener::new(listen)],
            node_id: 1,
            metrics_listen: None,
            metrics_protection: Protection::default(),
            flush: FlushPolicy::Always,
            flush_interval: Duration::from_secs(1),
            producer_id_expiration: Duration::from_secs(86_400),
            retention_check_interval: Duration::from_secs(300),
            group_initial_rebalance_delay: Duration::from_secs(3),
            group_offsets_retention: Duration::from_secs(604_800),
            auto_create_topics: false,
            default_partitions: 1,
            append_threads: None,
            join: None,
            authorizer: None,
            limits: Limits::default(),
        }
    }

    /// Returns the addresses that other brokers and clients connect to.
    pub(crate) fn endpoints(&self) -> Vec<Endpoint> {
        let endpoint = |listener: &Listener| {
            let own = || (listener.address.ip().to_string(), listener.address.port());
            let (host, port) = listener.advertise.clone().unwrap_or_else(own);
            Endpoint { name: listener.name(), host, port, protocol: listener.protection.protocol().number() }
        };
        self.listen.iter().map(endpoint).collect()
    }

    /// Checks that intervals are positive, that there is at least one append thread, the listeners ([`Listener::check`]), and the limits ([`Limits::check`]).
    ///
    /// # Errors
    /// Returns a [`ConfigError`] that names field, value and expectation.
    pub fn check(&self) -> Result<(), ConfigError> {
        let intervals = [
            ("flush_interval", self.flush_interval),
            ("retention_check_interval", self.retention_check_interval),
            ("group_offsets_retention", self.group_offsets_retention),
        ];
        if let Some((field, value)) = intervals.into_iter().find(|(_, interval)| interval.is_zero()) {
            return Err(ConfigError::new(field, format!("{value:?}"), "above 0"));
        }
        if let Some(threads) = self.append_threads.filter(|threads| *threads == 0) {
            return Err(ConfigError::new("append_threads", threads, "1 or more"));
        }
        let most = self.limits.partitions_max;
        if !(1..=most).contains(&self.default_partitions) {
            let expected = format!("1 to {most}");
            return Err(ConfigError::new("default_partitions", self.default_partitions, expected));
        }
        Listener::check(&self.listen)?;
        self.limits.check()
    }

    /// Creates a server without an address. Any client of a cluster may connect to a member and then remain idle, which must keep
    /// neither followers nor other clients out.
    pub(crate) fn server(&self) -> Result<Server, ConfigError> {
        let mut server = Server::new(self.limits.server())?;
        if self.join.is_some() {
            server.replace_idle_connections(REPLACED_AFTER);
        }
        Ok(server)
    }
}

/// The limits for clients and memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The maximum size of a request in bytes.
    pub request_bytes_max: usize,
    /// The maximum number of connections.
    pub connections_max: usize,
    /// The maximum number of connections from one address (Kafka's `max.connections.per.ip`).
    pub connections_per_ip_max: usize,
    /// The maximum number of in-flight requests per connection. At this limit, the host stops reading from
    /// the connection.
    pub in_flight_requests_per_connection_max: usize,
    /// The maximum size of a connection's in-flight requests in bytes. At this limit, the host stops reading
    /// from the connection.
    pub in_flight_bytes_per_connection_max: usize,
    /// The maximum size in bytes of all in-flight requests and of all pending responses except Fetch.
    pub in_flight_bytes_max: usize,
    /// The time in milliseconds within which a new connection must send its first request.
    pub handshake_ms_max: u64,
    /// The time in milliseconds after which an idle connection is closed (Kafka's `connections.max.idle.ms`).
    pub idle_ms_max: u64,
    /// The time in milliseconds within which a peer must transfer the next part of a request or response: 16
    /// KiB, or a sixteenth of it if that is more.
    pub stall_ms_max: u64,
    /// The maximum size of a batch on an exact topic in bytes (R12). A normal topic has `max.message.bytes`.
    pub exact_batch_bytes_max: usize,
    /// The maximum decompressed size of a batch whose records are validated.
    pub inflate_bytes_max: usize,
    /// The maximum number of requests that wait for one append thread.
    pub append_queue_max: usize,
    /// The maximum size of the records in one Fetch response, regardless of the request.
    pub fetch_bytes_max: usize,
    /// The maximum size of the records in all pending Fetch responses. If this budget is exhausted, a
    /// response contains a single batch.
    pub fetch_buffered_bytes_max: usize,
    /// The maximum wait of a Fetch request in milliseconds, regardless of the request.
    pub fetch_wait_ms_max: u64,
    /// The maximum number of fetch sessions (Kafka's `max.incremental.fetch.session.cache.slots`). Further
    /// clients are served without a session.
    pub fetch_sessions_max: usize,
    /// The maximum number of partitions in all fetch sessions. Each takes about 300 bytes of memory.
    pub fetch_session_partitions_max: usize,
    /// The maximum number of consumer groups with members.
    pub groups_max: usize,
    /// The maximum number of members of a group (Kafka's `group.max.size`).
    pub group_members_max: usize,
    /// The minimum session timeout of a member in milliseconds (Kafka's `group.min.session.timeout.ms`).
    pub group_session_ms_min: u64,
    /// The maximum session timeout of a member in milliseconds (Kafka's `group.max.session.timeout.ms`).
    pub group_session_ms_max: u64,
    /// The maximum memory for the members of all groups in bytes: names, subscriptions and assignments.
    pub group_members_bytes_max: usize,
    /// The maximum memory for the committed offsets of all groups in bytes. Each offset takes about 160 bytes
    /// plus its metadata, and each group about 800 bytes.
    pub group_offsets_bytes_max: usize,
    /// The maximum size of the metadata of a committed offset in bytes (Kafka's `offset.metadata.max.bytes`).
    pub group_offset_metadata_bytes_max: usize,
    /// The maximum number of partitions in the metrics. Each takes about 1 KiB of text.
    pub metrics_partitions_max: usize,
    /// The time in milliseconds after which the host is reported as not alive if an append thread is still
    /// working on the same request or flush.
    pub append_stall_ms_max: u64,
    /// The maximum number of partitions of a topic.
    pub partitions_max: u32,
    /// The minimum segment size. On a normal topic, `segment.bytes` cannot be set to a lower value. On an
    /// exact topic, a lower value copied from the source has the effect of this one. Only tests need to
    /// reduce it.
    pub segment_bytes_min: u32,
    /// The maximum throttle time in milliseconds after failures of a module.
    pub throttle_ms_max: i32,
}

impl Limits {
    /// Checks that timeouts, queue lengths and group limits are positive and consistent, that every client
    /// can read the metadata of committed offsets, and that the connection limits are consistent: the largest
    /// request must fit into the in-flight limit of a connection, and twice that limit into the limit of all
    /// connections.
    ///
    /// # Errors
    /// Returns a [`ConfigError`] that names field, value and expectation.
    pub fn check(&self) -> Result<(), ConfigError> {
        // Checked here because the server uses other names for some of these fields.
        let count = |count: usize| u64::try_from(count).unwrap_or(u64::MAX);
        let counts = [
            ("handshake_ms_max", self.handshake_ms_max),
            ("idle_ms_max", self.idle_ms_max),
            ("stall_ms_max", self.stall_ms_max),
            ("append_queue_max", count(self.append_queue_max)),
            ("groups_max", count(self.groups_max)),
            ("group_members_max", count(self.group_members_max)),
            ("group_session_ms_min", self.group_session_ms_min),
            ("group_members_bytes_max", count(self.group_members_bytes_max)),
            ("group_offsets_bytes_max", count(self.group_offsets_bytes_max)),
        ];
        if let Some((field, count)) = counts.into_iter().find(|(_, count)| *count == 0) {
            return Err(ConfigError::new(field, count, "1 or more"));
        }
        let shortest = self.group_session_ms_min;
        let longest = self.group_session_ms_max;
        if longest < shortest {
            let expected = format!("at least group_session_ms_min, {shortest}");
            return Err(ConfigError::new("group_session_ms_max", longest, expected));
        }
        if self.group_offset_metadata_bytes_max > METADATA_BYTES_MAX {
            let bytes = self.group_offset_metadata_bytes_max;
            let expected = format!("at most {METADATA_BYTES_MAX}");
            return Err(ConfigError::new("group_offset_metadata_bytes_max", bytes, expected));
        }
        self.server().check()
    }

    /// Returns the limits that the server enforces.
    pub(crate) fn server(&self) -> server::Config {
        server::Config {
            connections_max: self.connections_max,
            connections_per_ip_max: self.connections_per_ip_max,
            in_flight_requests_per_connection_max: self.in_flight_requests_per_connection_max,
            request_bytes_max: self.request_bytes_max,
            in_flight_bytes_per_connection_max: self.in_flight_bytes_per_connection_max,
            in_flight_bytes_max: self.in_flight_bytes_max,
            handshake_max: Duration::from_millis(self.handshake_ms_max),
            idle_max: Duration::from_millis(self.idle_ms_max),
            stall_max: Duration::from_millis(self.stall_ms_max),
            mute_max: throttle::mute(self.throttle_ms_max),
            ..server::Config::default()
        }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            request_bytes_max: 104_857_600,
            connections_max: 1_000,
            connections_per_ip_max: 2_147_483_647,
            in_flight_requests_per_connection_max: 64,
            in_flight_bytes_per_connection_max: 134_217_728,
            in_flight_bytes_max: 268_435_456,
            handshake_ms_max: 10_000,
            idle_ms_max: 600_000,
            stall_ms_max: 30_000,
            exact_batch_bytes_max: 67_108_864,
            inflate_bytes_max: 67_108_864,
            append_queue_max: 512,
            fetch_bytes_max: 57_671_680,
            fetch_buffered_bytes_max: 268_435_456,
            fetch_wait_ms_max: 30_000,
            fetch_sessions_max: 1_000,
            fetch_session_partitions_max: 200_000,
            groups_max: 10_000,
            group_members_max: 1_000,
            group_session_ms_min: 6_000,
            group_session_ms_max: 1_800_000,
            group_members_bytes_max: 67_108_864,
            group_offsets_bytes_max: 134_217_728,
            group_offset_metadata_bytes_max: 4_096,
            metrics_partitions_max: 20_000,
            append_stall_ms_max: 30_000,
            partitions_max: 10_000,
            segment_bytes_min: 1 << 20,
            throttle_ms_max: i32::try_from(verbatim_engine::MAX_THROTTLE_MS).unwrap_or(i32::MAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_configs_are_named() {
        let default = Config::new(PathBuf::new(), SocketAddr::from(([127, 0, 0, 1], 0)));
        assert_eq!(default.check(), Ok(()));
        let limited = |change: fn(&mut Limits)| {
            let mut config = default.clone();
            change(&mut config.limits);
            config
        };
        let cases = [
            (Config { flush_interval: Duration::ZERO, ..default.clone() }, "flush_interval must be above 0"),
            (
                Config { retention_check_interval: Duration::ZERO, ..default.clone() },
                "retention_check_interval must be above 0",
            ),
            (
                Config { group_offsets_retention: Duration::ZERO, ..default.clone() },
                "group_offsets_retention must be above 0",
            ),
            (
                Config { default_partitions: 0, ..default.clone() },
                "default_partitions must be 1 to 10000, default_partitions=`0`",
            ),
            (Config { append_threads: Some(0), ..default.clone() }, "append_threads must be 1 or more"),
            (limited(|limits| limits.groups_max = 0), "groups_max must be 1 or more"),
            (limited(|limits| limits.group_members_max = 0), "group_members_max must be 1 or more"),
            (limited(|limits| limits.group_session_ms_min = 0), "group_session_ms_min must be 1 or more"),
            (
                limited(|limits| limits.group_session_ms_max = 5_999),
                "group_session_ms_max must be at least group_session_ms_min, 6000, group_session_ms_max=`5999`",
            ),
            (
                limited(|limits| limits.group_members_bytes_max = 0),
                "group_members_bytes_max must be 1 or more",
            ),
            (
                limited(|limits| limits.group_offsets_bytes_max = 0),
                "group_offsets_bytes_max must be 1 or more",
            ),
            (
                limited(|limits| limits.group_offset_metadata_bytes_max = 32_768),
                "group_offset_metadata_bytes_max must be at most 32767",
            ),
            (limited(|limits| limits.append_queue_max = 0), "append_queue_max must be 1 or more"),
            (limited(|limits| limits.handshake_ms_max = 0), "handshake_ms_max must be 1 or more"),
            (limited(|limits| limits.idle_ms_max = 0), "idle_ms_max must be 1 or more"),
            (limited(|limits| limits.stall_ms_max = 0), "stall_ms_max must be 1 or more"),
            (limited(|limits| limits.request_bytes_max = 0), "request_bytes_max must be 1 or more"),
        ];
        for (config, expected) in cases {
            let checked = config.check().map_err(|error| error.to_string());
            assert!(
                checked.as_ref().is_err_and(|checked| checked.starts_with(expected)),
                "{expected}: {checked:?}"
            );
        }
    }
}
