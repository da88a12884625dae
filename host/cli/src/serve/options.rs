//! The options of a host, and their conversion into the library's configuration.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use serde::Deserialize;
use verbatim_broker::{Config, FlushPolicy, Limits};
use verbatim_net::server::ListenerProperties;

use super::super::Usage;
use super::super::client::ClientProperties;
use super::super::control::server::Remote;
use super::super::exposure::{metrics_protection, warn_of_unused};
use super::super::mirror::MirrorOptions;
use super::super::values::address::listening;
use super::super::values::{Millis, Size, path, texts};
use super::access::authorizer;
use super::join::joined;
use super::listeners::{DEFAULT, parse_listeners, protect};

/// The options of `verbatim serve`, which are also the fields of the table `[serve]`.
#[derive(Args, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct ServeOptions {
    /// Data folder; created if it does not exist
    #[arg(long, env = "VERBATIM_DATA", value_name = "DIR")]
    #[serde(deserialize_with = "path::one")]
    pub(crate) data: Option<PathBuf>,
    /// Address to accept connections on; port 0 selects a free port, which is printed; can be repeated [default:
    /// 127.0.0.1:9092]
    ///
    /// Several addresses need names, as in Kafka's `listeners`. A host in a cluster needs all names that the other
    /// brokers have. An address that other machines can reach needs a protocol, as in SASL_SSL://0.0.0.0:9093 or
    /// PLAINTEXT://0.0.0.0:9092.
    #[arg(long, env = "VERBATIM_LISTEN", value_name = "[NAME://]HOST:PORT")]
    #[serde(deserialize_with = "texts")]
    pub(crate) listen: Vec<String>,
    /// File with the certificates and users of listeners, and the authorizer, in the format of Kafka's server.properties
    ///
    /// A listener is secured if it is named SSL, SASL_PLAINTEXT or SASL_SSL, or if listener.security.protocol.map assigns
    /// one of these protocols to its name.
    #[arg(long, env = "VERBATIM_LISTENER_CONFIG", value_name = "FILE")]
    #[serde(deserialize_with = "path::one")]
    listener_config: Option<PathBuf>,
    /// Address to serve a status page, /metrics, /healthz and /readyz on; port 0 selects a free port [default: none]
    #[arg(long, env = "VERBATIM_METRICS_LISTEN", value_name = "HOST:PORT")]
    pub(crate) metrics_listen: Option<String>,
    /// File with a certificate for TLS at that address, in the format of Kafka's server.properties; required unless it is
    /// a loopback address [default: none]
    #[arg(long, env = "VERBATIM_METRICS_CONFIG", value_name = "FILE")]
    #[serde(deserialize_with = "path::one")]
    pub(crate) metrics_config: Option<PathBuf>,
    /// Host and port that clients connect to, as in Kafka's advertised.listeners; can be repeated for other names
    /// [default: the listening address]
    #[arg(long, env = "VERBATIM_ADVERTISE", value_name = "[NAME://]HOST:PORT")]
    #[serde(deserialize_with = "texts")]
    advertise: Vec<String>,
    /// Node id of this host; required with --join [default: 1]
    #[arg(long, env = "VERBATIM_NODE_ID", value_name = "N")]
    node_id: Option<i32>,
    /// Kafka cluster to join as an additional broker: addresses of any of its brokers
    ///
    /// The host leads the exact copies that it creates there, and the other brokers replicate them.
    #[arg(long, env = "VERBATIM_JOIN", value_name = "HOST:PORT")]
    #[serde(deserialize_with = "texts")]
    join: Vec<String>,
    /// Addresses of the cluster's controllers; only required to join Kafka 3.8 and older
    #[arg(long, env = "VERBATIM_CONTROLLERS", value_name = "HOST:PORT")]
    #[serde(deserialize_with = "texts")]
    controllers: Vec<String>,
    /// File with the client properties for connections to the brokers and controllers of the cluster to join, as used with
    /// Kafka's --command-config
    #[arg(long, env = "VERBATIM_JOIN_CONFIG", value_name = "FILE")]
    join_config: Option<ClientProperties>,
    /// The same for connections to controllers only, if they need other properties
    #[arg(long, env = "VERBATIM_CONTROLLERS_CONFIG", value_name = "FILE")]
    controllers_config: Option<ClientProperties>,
    /// Allow clients only the operations that ACLs permit, which kafka-acls manages
    #[arg(long, env = "VERBATIM_AUTHORIZER")]
    authorizer: bool,
    /// Principals that may perform all operations, as in Kafka's super.users [default: none]
    #[arg(long, env = "VERBATIM_SUPER_USERS", value_name = "User:NAME")]
    #[serde(deserialize_with = "texts")]
    super_users: Vec<String>,
    /// Allow all operations on resources without any ACL, as in Kafka's allow.everyone.if.no.acl.found
    #[arg(long, env = "VERBATIM_ALLOW_EVERYONE_IF_NO_ACL_FOUND")]
    allow_everyone_if_no_acl_found: bool,
    /// When to acknowledge a batch: after flushing it to disk (always), or after writing it (interval, never)
    /// [default: always]
    #[arg(long, env = "VERBATIM_FLUSH", value_parser = flush_policy, value_name = "always|interval|never")]
    flush: Option<FlushPolicy>,
    /// Interval between flushes with --flush interval [default: 1000]
    #[arg(long, env = "VERBATIM_FLUSH_INTERVAL_MS", value_name = "MS")]
    flush_interval_ms: Option<Millis>,
    /// Interval between checks for expired segments [default: 300000]
    #[arg(long, env = "VERBATIM_RETENTION_CHECK_INTERVAL_MS", value_name = "MS")]
    retention_check_interval_ms: Option<Millis>,
    /// Create missing topics when a client requests their metadata, as some frameworks expect
    ///
    /// A deleted topic may then be re-created without its configs, such as redaction rules.
    #[arg(long, env = "VERBATIM_AUTO_CREATE_TOPICS")]
    auto_create_topics: bool,
    /// Default number of partitions of new topics [default: 1]
    #[arg(long, env = "VERBATIM_DEFAULT_PARTITIONS", value_name = "N")]
    default_partitions: Option<u32>,
    /// Number of threads that judge and append batches; each partition is assigned to one [default: the number of
    /// processors]
    #[arg(long, env = "VERBATIM_APPEND_THREADS", value_name = "N")]
    append_threads: Option<usize>,
    /// Maximum size of a batch on an exact topic [default: 67108864]
    #[arg(long, env = "VERBATIM_EXACT_BATCH_BYTES_MAX", value_name = "BYTES")]
    exact_batch_bytes_max: Option<Size>,
    /// Maximum uncompressed size of a batch whose records are validated [default: 67108864]
    #[arg(long, env = "VERBATIM_INFLATE_BYTES_MAX", value_name = "BYTES")]
    inflate_bytes_max: Option<Size>,
    /// Maximum number of connections [default: 1000, with --join 10000]
    #[arg(long, env = "VERBATIM_CONNECTIONS_MAX", value_name = "N")]
    connections_max: Option<usize>,
    /// Maximum number of connections from one IP address [default: 2147483647]
    #[arg(long, env = "VERBATIM_CONNECTIONS_PER_IP_MAX", value_name = "N")]
    connections_per_ip_max: Option<usize>,
    /// Maximum size of a request; a larger one closes the connection [default: 104857600]
    #[arg(long, env = "VERBATIM_REQUEST_BYTES_MAX", value_name = "BYTES")]
    request_bytes_max: Option<Size>,
    /// Maximum number of unanswered requests of a connection; at this limit, the host stops reading from it [default:
    /// 64]
    #[arg(long, env = "VERBATIM_IN_FLIGHT_REQUESTS_PER_CONNECTION_MAX", value_name = "N")]
    in_flight_requests_per_connection_max: Option<usize>,
    /// Maximum size of a connection's unanswered requests; at this limit, the host stops reading from it [default:
    /// 134217728]
    #[arg(long, env = "VERBATIM_IN_FLIGHT_BYTES_PER_CONNECTION_MAX", value_name = "BYTES")]
    in_flight_bytes_per_connection_max: Option<Size>,
    /// Maximum size of all unanswered requests and unread responses [default: 268435456]
    #[arg(long, env = "VERBATIM_IN_FLIGHT_BYTES_MAX", value_name = "BYTES")]
    in_flight_bytes_max: Option<Size>,
    /// Maximum size of records buffered for fetch responses [default: 268435456]
    #[arg(long, env = "VERBATIM_FETCH_BUFFERED_BYTES_MAX", value_name = "BYTES")]
    fetch_buffered_bytes_max: Option<Size>,
    /// Maximum number of fetch sessions; further clients are served without a session [default: 1000]
    #[arg(long, env = "VERBATIM_FETCH_SESSIONS_MAX", value_name = "N")]
    fetch_sessions_max: Option<usize>,
    /// Maximum number of partitions in all fetch sessions [default: 200000]
    #[arg(long, env = "VERBATIM_FETCH_SESSION_PARTITIONS_MAX", value_name = "N")]
    fetch_session_partitions_max: Option<usize>,
    /// Time limit for the login and first request of a new connection [default: 10000]
    #[arg(long, env = "VERBATIM_HANDSHAKE_MS_MAX", value_name = "MS")]
    handshake_ms_max: Option<Millis>,
    /// Time after which an idle connection is closed [default: 600000]
    #[arg(long, env = "VERBATIM_IDLE_MS_MAX", value_name = "MS")]
    idle_ms_max: Option<Millis>,
    /// Time in which the transfer of a request or response must progress by 16 KiB or, if that is more, a sixteenth
    /// of its size [default: 30000]
    #[arg(long, env = "VERBATIM_STALL_MS_MAX", value_name = "MS")]
    stall_ms_max: Option<Millis>,
    /// Time to wait for further members before the first rebalance of an empty group [default: 3000]
    #[arg(long, env = "VERBATIM_GROUP_INITIAL_REBALANCE_DELAY_MS", value_name = "MS")]
    group_initial_rebalance_delay_ms: Option<Millis>,
    /// Retention time for the committed offsets of a group without members [default: 604800000]
    #[arg(long, env = "VERBATIM_GROUP_OFFSETS_RETENTION_MS", value_name = "MS")]
    group_offsets_retention_ms: Option<Millis>,
    /// Maximum number of groups with members [default: 10000]
    #[arg(long, env = "VERBATIM_GROUPS_MAX", value_name = "N")]
    groups_max: Option<usize>,
    /// Maximum number of members of a group [default: 1000]
    #[arg(long, env = "VERBATIM_GROUP_MEMBERS_MAX", value_name = "N")]
    group_members_max: Option<usize>,
    /// Minimum session timeout that a member can request [default: 6000]
    #[arg(long, env = "VERBATIM_GROUP_SESSION_MS_MIN", value_name = "MS")]
    group_session_ms_min: Option<Millis>,
    /// Maximum session timeout that a member can request [default: 1800000]
    #[arg(long, env = "VERBATIM_GROUP_SESSION_MS_MAX", value_name = "MS")]
    group_session_ms_max: Option<Millis>,
    /// Maximum size of the members of all groups, including their names, subscriptions and assignments [default:
    /// 67108864]
    #[arg(long, env = "VERBATIM_GROUP_MEMBERS_BYTES_MAX", value_name = "BYTES")]
    group_members_bytes_max: Option<Size>,
    /// Maximum size of the committed offsets of all groups, with about 160 bytes for each offset and 800 for each
    /// group [default: 134217728]
    #[arg(long, env = "VERBATIM_GROUP_OFFSETS_BYTES_MAX", value_name = "BYTES")]
    group_offsets_bytes_max: Option<Size>,
    /// Maximum size of the metadata that a client can store with a committed offset [default: 4096]
    #[arg(long, env = "VERBATIM_GROUP_OFFSET_METADATA_BYTES_MAX", value_name = "BYTES")]
    group_offset_metadata_bytes_max: Option<Size>,
    /// Loopback address for managing modules with `verbatim module swap` and related commands, in addition to the socket in
    /// the data folder [default: none]
    #[arg(long, env = "VERBATIM_CONTROL_LISTEN", value_name = "HOST:PORT")]
    control_listen: Option<String>,
    /// File with the token that clients must send to that address, with at least 16 characters
    #[arg(long, env = "VERBATIM_CONTROL_TOKEN_FILE", value_name = "FILE")]
    #[serde(deserialize_with = "path::one")]
    control_token_file: Option<PathBuf>,
    /// File with the login at the schema registry that rules ask, in the properties of Confluent's clients
    #[arg(long, env = "VERBATIM_REGISTRY_CONFIG", value_name = "FILE")]
    #[serde(deserialize_with = "path::one")]
    pub(super) registry_config: Option<PathBuf>,
    /// Deprecated: let other machines connect to all addresses without encryption
    #[arg(long, env = "VERBATIM_ALLOW_PLAINTEXT", hide = true)]
    pub(super) allow_plaintext: bool,
    /// The table `[serve.module]`. The flag has another format.
    #[arg(skip)]
    #[serde(deserialize_with = "path::named")]
    pub(super) module: BTreeMap<String, PathBuf>,
    /// The tables `[[serve.mirror]]`.
    #[arg(skip)]
    pub(super) mirror: Vec<MirrorOptions>,
}

impl ServeOptions {
    /// Combines flags with the table of the configuration file. Flags take precedence.
    pub(super) fn or(self, file: Self) -> Self {
        Self {
            data: self.data.or(file.data),
            listen: if self.listen.is_empty() { file.listen } else { self.listen },
            listener_config: self.listener_config.or(file.listener_config),
            metrics_listen: self.metrics_listen.or(file.metrics_listen),
            metrics_config: self.metrics_config.or(file.metrics_config),
            advertise: if self.advertise.is_empty() { file.advertise } else { self.advertise },
            node_id: self.node_id.or(file.node_id),
            join: if self.join.is_empty() { file.join } else { self.join },
            join_config: self.join_config.or(file.join_config),
            controllers_config: self.controllers_config.or(file.controllers_config),
            controllers: if self.controllers.is_empty() { file.controllers } else { self.controllers },
            authorizer: self.authorizer || file.authorizer,
            super_users: if self.super_users.is_empty() { file.super_users } else { self.super_users },
            allow_everyone_if_no_acl_found: self.allow_everyone_if_no_acl_found
                || file.allow_everyone_if_no_acl_found,
            flush: self.flush.or(file.flush),
            flush_interval_ms: self.flush_interval_ms.or(file.flush_interval_ms),
            retention_check_interval_ms: self
                .retention_check_interval_ms
                .or(file.retention_check_interval_ms),
            auto_create_topics: self.auto_create_topics || file.auto_create_topics,
            default_partitions: self.default_partitions.or(file.default_partitions),
            append_threads: self.append_threads.or(file.append_threads),
            exact_batch_bytes_max: self.exact_batch_bytes_max.or(file.exact_batch_bytes_max),
            inflate_bytes_max: self.inflate_bytes_max.or(file.inflate_bytes_max),
            connections_max: self.connections_max.or(file.connections_max),
            connections_per_ip_max: self.connections_per_ip_max.or(file.connections_per_ip_max),
            request_bytes_max: self.request_bytes_max.or(file.request_bytes_max),
            in_flight_requests_per_connection_max: self
                .in_flight_requests_per_connection_max
                .or(file.in_flight_requests_per_connection_max),
            in_flight_bytes_per_connection_max: self
                .in_flight_bytes_per_connection_max
                .or(file.in_flight_bytes_per_connection_max),
            in_flight_bytes_max: self.in_flight_bytes_max.or(file.in_flight_bytes_max),
            fetch_buffered_bytes_max: self.fetch_buffered_bytes_max.or(file.fetch_buffered_bytes_max),
            fetch_sessions_max: self.fetch_sessions_max.or(file.fetch_sessions_max),
            fetch_session_partitions_max: self
                .fetch_session_partitions_max
                .or(file.fetch_session_partitions_max),
            handshake_ms_max: self.handshake_ms_max.or(file.handshake_ms_max),
            idle_ms_max: self.idle_ms_max.or(file.idle_ms_max),
            stall_ms_max: self.stall_ms_max.or(file.stall_ms_max),
            group_initial_rebalance_delay_ms: self
                .group_initial_rebalance_delay_ms
                .or(file.group_initial_rebalance_delay_ms),
            group_offsets_retention_ms: self.group_offsets_retention_ms.or(file.group_offsets_retention_ms),
            groups_max: self.groups_max.or(file.groups_max),
            group_members_max: self.group_members_max.or(file.group_members_max),
            group_session_ms_min: self.group_session_ms_min.or(file.group_session_ms_min),
            group_session_ms_max: self.group_session_ms_max.or(file.group_session_ms_max),
            group_members_bytes_max: self.group_members_bytes_max.or(file.group_members_bytes_max),
            group_offsets_bytes_max: self.group_offsets_bytes_max.or(file.group_offsets_bytes_max),
            group_offset_metadata_bytes_max: self
                .group_offset_metadata_bytes_max
                .or(file.group_offset_metadata_bytes_max),
            control_listen: self.control_listen.or(file.control_listen),
            control_token_file: self.control_token_file.or(file.control_token_file),
            registry_config: self.registry_config.or(file.registry_config),
            allow_plaintext: self.allow_plaintext || file.allow_plaintext,
            module: file.module,
            mirror: file.mirror,
        }
    }

    /// Returns the TCP address for managing modules with its token, if an address is configured.
    pub(super) fn remote(&self) -> Result<Option<Remote>, Usage> {
        let listen = self.control_listen.as_deref();
        let token_file = self.control_token_file.as_deref();
        Remote::new("serve", listen, token_file, self.allow_plaintext)
    }

    /// Returns the configuration of the host.
    pub(super) fn config(self) -> Result<Config, Usage> {
        let limits = self.limits();
        let data = data_folder(self.data)?;
        let metrics_listen = listening("serve", "metrics-listen", self.metrics_listen.as_deref())?;
        let mut listen = parse_listeners(&self.listen, &self.advertise)?;
        let properties = self.listener_config.as_deref().map(ListenerProperties::read).transpose();
        let properties = properties.map_err(|error| Usage(format!("--listener-config: {error}")))?;
        let authorizer = authorizer(
            self.authorizer,
            &self.super_users,
            self.allow_everyone_if_no_acl_found,
            properties.as_ref(),
        )?;
        protect(&mut listen, properties.as_ref(), self.allow_plaintext)?;
        properties.inspect(|properties| warn_of_unused("listener-config", properties));
        let join = joined(
            &self.join,
            &self.controllers,
            self.join_config.as_ref(),
            self.controllers_config.as_ref(),
        )?;
        if join.is_some() && self.node_id.is_none() {
            let text = "--node-id is required with --join: an id that no other broker of the cluster has";
            return Err(Usage(text.to_owned()));
        }
        let default = Config::new(data, DEFAULT);
        let config = Config {
            listen,
            metrics_listen,
            metrics_protection: metrics_protection(
                "serve",
                metrics_listen,
                self.metrics_config.as_deref(),
                self.allow_plaintext,
            )?,
            node_id: self.node_id.unwrap_or(default.node_id),
            flush: self.flush.unwrap_or(default.flush),
            flush_interval: interval("flush-interval-ms", self.flush_interval_ms, default.flush_interval)?,
            retention_check_interval: interval(
                "retention-check-interval-ms",
                self.retention_check_interval_ms,
                default.retention_check_interval,
            )?,
            // 0 disables the delay.
            group_initial_rebalance_delay: self
                .group_initial_rebalance_delay_ms
                .map_or(default.group_initial_rebalance_delay, Millis::duration),
            group_offsets_retention: interval(
                "group-offsets-retention-ms",
                self.group_offsets_retention_ms,
                default.group_offsets_retention,
            )?,
            auto_create_topics: self.auto_create_topics,
            default_partitions: self.default_partitions.unwrap_or(default.default_partitions),
            append_threads: self.append_threads,
            join,
            authorizer,
            limits,
            ..default
        };
        if config.node_id < 0 {
            return Err(Usage(format!("--node-id must be 0 or more, node-id=`{}`", config.node_id)));
        }
        // The error refers to fields of the configuration; convert their names to flags.
        config.check().map_err(|error| Usage(format!("--{error}").replace('_', "-")))?;
        Ok(config)
    }

    fn limits(&self) -> Limits {
        let default = Limits::default();
        // Every client of a cluster may connect to a member.
        let connections_max = if self.join.is_empty() { default.connections_max } else { 10_000 };
        Limits {
            exact_batch_bytes_max: self
                .exact_batch_bytes_max
                .map_or(default.exact_batch_bytes_max, Size::get),
            inflate_bytes_max: self.inflate_bytes_max.map_or(default.inflate_bytes_max, Size::get),
            connections_max: self.connections_max.unwrap_or(connections_max),
            connections_per_ip_max: self.connections_per_ip_max.unwrap_or(default.connections_per_ip_max),
            request_bytes_max: self.request_bytes_max.map_or(default.request_bytes_max, Size::get),
            in_flight_requests_per_connection_max: self
                .in_flight_requests_per_connection_max
                .unwrap_or(default.in_flight_requests_per_connection_max),
            in_flight_bytes_per_connection_max: self
                .in_flight_bytes_per_connection_max
                .map_or(default.in_flight_bytes_per_connection_max, Size::get),
            in_flight_bytes_max: self.in_flight_bytes_max.map_or(default.in_flight_bytes_max, Size::get),
            fetch_buffered_bytes_max: self
                .fetch_buffered_bytes_max
                .map_or(default.fetch_buffered_bytes_max, Size::get),
            fetch_sessions_max: self.fetch_sessions_max.unwrap_or(default.fetch_sessions_max),
            fetch_session_partitions_max: self
                .fetch_session_partitions_max
                .unwrap_or(default.fetch_session_partitions_max),
            handshake_ms_max: self.handshake_ms_max.map_or(default.handshake_ms_max, Millis::get),
            idle_ms_max: self.idle_ms_max.map_or(default.idle_ms_max, Millis::get),
            stall_ms_max: self.stall_ms_max.map_or(default.stall_ms_max, Millis::get),
            groups_max: self.groups_max.unwrap_or(default.groups_max),
            group_members_max: self.group_members_max.unwrap_or(default.group_members_max),
            group_session_ms_min: self.group_session_ms_min.map_or(default.group_session_ms_min, Millis::get),
            group_session_ms_max: self.group_session_ms_max.map_or(default.group_session_ms_max, Millis::get),
            group_members_bytes_max: self
                .group_members_bytes_max
                .map_or(default.group_members_bytes_max, Size::get),
            group_offsets_bytes_max: self
                .group_offsets_bytes_max
                .map_or(default.group_offsets_bytes_max, Size::get),
            group_offset_metadata_bytes_max: self
                .group_offset_metadata_bytes_max
                .map_or(default.group_offset_metadata_bytes_max, Size::get),
            ..default
        }
    }
}

fn data_folder(data: Option<PathBuf>) -> Result<PathBuf, Usage> {
    let data = data.ok_or_else(|| Usage("--data is required: the data folder".to_owned()))?;
    if data.as_os_str().is_empty() || data.exists() && !data.is_dir() {
        return Err(Usage(format!("--data must be a folder, data=`{}`", data.display())));
    }
    if data.starts_with("~") {
        tracing::warn!(data = %data.display(), "the data is in a folder named ~ in the current folder, not in the home folder");
    }
    Ok(data)
}

fn flush_policy(text: &str) -> Result<FlushPolicy, String> {
    match text {
        "always" => Ok(FlushPolicy::Always),
        "interval" => Ok(FlushPolicy::Interval),
        "never" => Ok(FlushPolicy::Never),
        _ => Err("expected always, interval or never".to_owned()),
    }
}

/// Converts a time in milliseconds. The flag has the suffix `-ms`, unlike the field of the configuration.
fn interval(flag: &str, given: Option<Millis>, default: Duration) -> Result<Duration, Usage> {
    match given.map(Millis::get) {
        Some(0) => Err(Usage(format!("--{flag} must be 1 or more, {flag}=`0`"))),
        Some(ms) => Ok(Duration::from_millis(ms)),
        None => Ok(default),
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests;
