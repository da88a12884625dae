//! The options of a mirror, and their conversion into the library's configuration.

mod modules;
mod target;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use serde::Deserialize;
use verbatim_admin::connect::{Bootstrap, Side};
use verbatim_client::cluster::ClusterConfig;
use verbatim_mirror::mirror::{MirrorConfig, OnDataLost, OnDivergence};
use verbatim_net::client::Security;
use verbatim_net::server::Protection;

use super::super::Usage;
use super::super::client::{Client, ClientProperties, GlobalOptions};
use super::super::exposure::{metrics_protection, warn_of_allow_plaintext};
use super::super::values::address::listening;
use super::super::values::{
    Millis, Rate, Size, at_least_1, joined, missing, path, patterns, renames, texts, wrong,
};

/// The default, as documented in the help.
const REPORT_INTERVAL_MS: u64 = 10_000;

/// The minimum buffer size, which holds a batch of Kafka's default maximum size.
const BUFFERED_BYTES_MIN: usize = 1_048_576;
const CONNECTIONS_MAX: usize = 1_000;
/// The maximum length of a name inside a host, where it is a label of metrics.
const NAME_CHARS_MAX: usize = 100;

/// The options of `verbatim mirror`, which are also the fields of the tables `[mirror]` and `[[serve.mirror]]`.
#[derive(Args, Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct MirrorOptions {
    /// The name of the mirror; only for `[[serve.mirror]]`.
    #[arg(skip)]
    name: Option<String>,
    /// Bootstrap servers of the source cluster, separated by commas [default: bootstrap.servers in its client properties]
    #[arg(long, env = "VERBATIM_MIRROR_SOURCE", value_name = "HOST:PORT,..")]
    #[serde(deserialize_with = "joined")]
    source: Option<String>,
    /// File with Kafka client properties for the source [default: none]
    #[arg(long, env = "VERBATIM_MIRROR_SOURCE_COMMAND_CONFIG", value_name = "FILE")]
    source_command_config: Option<ClientProperties>,
    /// Bootstrap servers of the target host or cluster, separated by commas [default: the value of --bootstrap-server]
    #[arg(long, env = "VERBATIM_MIRROR_TARGET", value_name = "HOST:PORT,..")]
    #[serde(deserialize_with = "joined")]
    target: Option<String>,
    /// Copy into any Kafka cluster as an ordinary client: records keep their offsets, but not their batches and leader epochs
    #[arg(long, env = "VERBATIM_MIRROR_DIRECT")]
    direct: bool,
    /// With --direct, continue topics that exist at the target, if their records are a prefix of the source's
    #[arg(long, env = "VERBATIM_MIRROR_CONTINUE_EXISTING")]
    continue_existing: bool,
    /// With --direct, the largest gap in the offsets that is filled with transaction markers [default: 10000000]
    #[arg(long, env = "VERBATIM_MIRROR_MARKERS_MAX", value_name = "N")]
    markers_max: Option<u64>,
    /// With --direct, a module for topics that select it by produce.module or produce.rules, from a file or bundled:redact; can be repeated
    /// [default: none]
    #[arg(long, env = "VERBATIM_MIRROR_MODULE", value_parser = path::named_files, value_name = "NAME=FILE")]
    #[serde(deserialize_with = "modules::table")]
    module: Vec<path::NamedFiles>,
    /// With --direct, a folder for swapped modules and for the socket of `verbatim module swap` and related commands; created if
    /// it does not exist [default: none]
    #[arg(long, env = "VERBATIM_MIRROR_DATA", value_name = "DIR")]
    #[serde(deserialize_with = "path::one")]
    data: Option<PathBuf>,
    /// Loopback address for these commands, in addition to the socket [default: none]
    #[arg(long, env = "VERBATIM_MIRROR_CONTROL_LISTEN", value_name = "HOST:PORT")]
    control_listen: Option<String>,
    /// File with the token that clients must send to that address, with at least 16 characters [default: none]
    #[arg(long, env = "VERBATIM_MIRROR_CONTROL_TOKEN_FILE", value_name = "FILE")]
    #[serde(deserialize_with = "path::one")]
    control_token_file: Option<PathBuf>,
    /// File with the login at the schema registry that the rules of a direct copy ask, in the properties of Confluent's clients
    #[arg(long, env = "VERBATIM_MIRROR_REGISTRY_CONFIG", value_name = "FILE")]
    #[serde(deserialize_with = "path::one")]
    registry_config: Option<PathBuf>,
    /// Topics to copy, as regular expressions that match the whole name, separated by commas; can be repeated
    /// [required]
    #[arg(long, alias = "topic", env = "VERBATIM_MIRROR_TOPICS", value_name = "PATTERN,..")]
    #[serde(deserialize_with = "texts")]
    topics: Vec<String>,
    /// Topics to exclude from --topics, in the same format [default: none]
    #[arg(long, env = "VERBATIM_MIRROR_EXCLUDE", value_name = "PATTERN,..")]
    #[serde(deserialize_with = "texts")]
    exclude: Vec<String>,
    /// Topics to list without copying them for now, in the same format [default: none]
    #[arg(long, env = "VERBATIM_MIRROR_PAUSED", value_name = "PATTERN,..")]
    #[serde(deserialize_with = "texts")]
    paused: Vec<String>,
    /// Rename copies: the regular expression must match the whole name of the topic, and $1 refers to its first group
    /// [default: keep the names]
    ///
    /// Can be repeated; the first matching rule applies. In the environment variable, each rule is on a separate
    /// line.
    #[arg(long, env = "VERBATIM_MIRROR_RENAME", value_delimiter = '\n', value_name = "REGEX=REPLACEMENT")]
    #[serde(deserialize_with = "texts")]
    rename: Vec<String>,
    /// Consumer groups whose committed offsets are copied, in the same format as --topics [default: none]
    #[arg(long, alias = "group", env = "VERBATIM_MIRROR_GROUPS", value_name = "PATTERN,..")]
    #[serde(deserialize_with = "texts")]
    groups: Vec<String>,
    /// Copy the ACLs that cover the copied topics and groups, and those of their users for transactional ids
    #[arg(long, env = "VERBATIM_MIRROR_ACLS")]
    acls: bool,
    /// List the SCRAM users that the target lacks, with commands to create them; Kafka does not reveal passwords
    #[arg(long, env = "VERBATIM_MIRROR_USERS")]
    users: bool,
    /// Copy all client quotas
    #[arg(long, env = "VERBATIM_MIRROR_QUOTAS")]
    quotas: bool,
    /// Additional config for topics created at the target [default: none]
    ///
    /// Can be repeated. In the environment variable, each config is on a separate line.
    #[arg(long, env = "VERBATIM_MIRROR_TARGET_CONFIG", value_delimiter = '\n', value_name = "KEY=VALUE")]
    #[serde(deserialize_with = "texts")]
    target_config: Vec<String>,
    /// Number of replicas of new copies on the brokers of a Kafka cluster [default: that of
    /// the source, at least the cluster's default.replication.factor]
    #[arg(long, env = "VERBATIM_MIRROR_REPLICATION_FACTOR", value_name = "N")]
    replication_factor: Option<i16>,
    /// Compact the copies of compacted topics, so that they do not keep replaced and deleted values
    #[arg(long, env = "VERBATIM_MIRROR_COMPACT")]
    compact: bool,
    /// Exit once everything is copied or has failed
    #[arg(long, env = "VERBATIM_MIRROR_ONCE")]
    once: bool,
    /// Action if the source deleted data before it was copied: stop the partition, or skip the missing offsets
    /// [default: stop]
    #[arg(long, env = "VERBATIM_MIRROR_ON_DATA_LOST", value_name = "stop|skip")]
    on_data_lost: Option<String>,
    /// Action if the source was truncated below the end of the copy: stop the partition, or truncate the copy as
    /// well [default: stop]
    #[arg(long, env = "VERBATIM_MIRROR_ON_DIVERGENCE", value_name = "stop|follow")]
    on_divergence: Option<String>,
    /// Action if a partition begins with messages in the formats 0 or 1: stop it, or begin the copy after them
    /// [default: stop]
    #[arg(long, env = "VERBATIM_MIRROR_ON_OLD_FORMAT", value_name = "stop|skip")]
    on_old_format: Option<String>,
    /// Interval between checks for new topics, partitions and settings [default: 30000]
    #[arg(long, env = "VERBATIM_MIRROR_REFRESH_MS", value_name = "MS")]
    refresh_ms: Option<Millis>,
    /// Maximum size of records in flight [default: 67108864]
    #[arg(long, env = "VERBATIM_MIRROR_BUFFERED_BYTES_MAX", value_name = "BYTES")]
    buffered_bytes_max: Option<Size>,
    /// Maximum number of bytes to read from the source per second, such as 50MB [default: no limit]
    #[arg(long, env = "VERBATIM_MIRROR_BYTES_PER_SECOND", value_name = "BYTES")]
    bytes_per_second: Option<Rate>,
    /// Number of connections for writing, among which the partitions are distributed; direct copies use a multiple [default: 2]
    #[arg(long, env = "VERBATIM_MIRROR_CONNECTIONS", value_name = "N")]
    connections: Option<usize>,
    /// Interval between summaries if no progress bars are shown [default: 10000]
    #[arg(long, env = "VERBATIM_MIRROR_REPORT_INTERVAL_MS", value_name = "MS")]
    report_interval_ms: Option<Millis>,
    /// Address to serve a status page and /metrics on; port 0 selects a free port [default: none]
    #[arg(long, env = "VERBATIM_MIRROR_METRICS_LISTEN", value_name = "HOST:PORT")]
    metrics_listen: Option<String>,
    /// File with a certificate for TLS at that address, in the format of Kafka's server.properties; required unless it is
    /// a loopback address [default: none]
    #[arg(long, env = "VERBATIM_MIRROR_METRICS_CONFIG", value_name = "FILE")]
    #[serde(deserialize_with = "path::one")]
    metrics_config: Option<PathBuf>,
    /// Deprecated: serve metrics to other machines without encryption
    #[arg(long, env = "VERBATIM_MIRROR_ALLOW_PLAINTEXT", hide = true)]
    allow_plaintext: bool,
    /// Do not start after a warning of a loss or of a protection that ends; it also fails a dry run, and a run with --once
    #[arg(long, env = "VERBATIM_MIRROR_STRICT")]
    strict: bool,
    /// Only show what would be created and copied, and with which settings
    #[arg(long, env = "VERBATIM_MIRROR_DRY_RUN")]
    dry_run: bool,
}

/// The validated settings of `verbatim mirror`.
pub(crate) struct Settings {
    pub(super) config: MirrorConfig,
    pub(super) report_interval: Duration,
    pub(super) metrics_listen: Option<SocketAddr>,
    pub(super) metrics_protection: Protection,
    pub(super) is_strict: bool,
    pub(super) dry_run: bool,
    pub(super) modules: super::modules::ModuleSettings,
}

/// A mirror inside a host, without its target, which is known only once the host listens.
#[derive(Debug)]
pub(crate) struct EmbeddedMirror {
    /// The name of the mirror.
    pub(crate) name: String,
    /// The configuration without the target's addresses.
    pub(crate) config: MirrorConfig,
}

impl MirrorOptions {
    /// Combines flags with the table of the configuration file. Flags take precedence.
    pub(super) fn or(self, file: Self) -> Self {
        let several = |flags: Vec<String>, file| if flags.is_empty() { file } else { flags };
        Self {
            name: file.name,
            source: self.source.or(file.source),
            source_command_config: self.source_command_config.or(file.source_command_config),
            target: self.target.or(file.target),
            direct: self.direct || file.direct,
            continue_existing: self.continue_existing || file.continue_existing,
            markers_max: self.markers_max.or(file.markers_max),
            module: [file.module, self.module].concat(),
            data: self.data.or(file.data),
            control_listen: self.control_listen.or(file.control_listen),
            registry_config: self.registry_config.or(file.registry_config),
            control_token_file: self.control_token_file.or(file.control_token_file),
            topics: several(self.topics, file.topics),
            exclude: several(self.exclude, file.exclude),
            paused: several(self.paused, file.paused),
            rename: several(self.rename, file.rename),
            groups: several(self.groups, file.groups),
            acls: self.acls || file.acls,
            users: self.users || file.users,
            quotas: self.quotas || file.quotas,
            target_config: several(self.target_config, file.target_config),
            replication_factor: self.replication_factor.or(file.replication_factor),
            compact: self.compact || file.compact,
            once: self.once || file.once,
            on_data_lost: self.on_data_lost.or(file.on_data_lost),
            on_divergence: self.on_divergence.or(file.on_divergence),
            on_old_format: self.on_old_format.or(file.on_old_format),
            refresh_ms: self.refresh_ms.or(file.refresh_ms),
            buffered_bytes_max: self.buffered_bytes_max.or(file.buffered_bytes_max),
            bytes_per_second: self.bytes_per_second.or(file.bytes_per_second),
            connections: self.connections.or(file.connections),
            report_interval_ms: self.report_interval_ms.or(file.report_interval_ms),
            metrics_listen: self.metrics_listen.or(file.metrics_listen),
            metrics_config: self.metrics_config.or(file.metrics_config),
            allow_plaintext: self.allow_plaintext || file.allow_plaintext,
            strict: self.strict || file.strict,
            dry_run: self.dry_run || file.dry_run,
        }
    }

    /// Returns the settings of `verbatim mirror`. The default target is the general bootstrap server.
    pub(super) fn settings(
        self,
        GlobalOptions { client, address: bootstrap }: GlobalOptions<'_>,
    ) -> Result<Settings, Usage> {
        let place = "mirror";
        if self.allow_plaintext {
            warn_of_allow_plaintext();
        }
        if let Some(name) = self.name {
            return Err(wrong(place, "name", &name, "omitted: only tables [[serve.mirror]] have names"));
        }
        let interval_ms = self.report_interval_ms.map_or(REPORT_INTERVAL_MS, Millis::get);
        let report_interval = at_least_1(place, "report-interval-ms", interval_ms)?;
        let target = client.bootstrap_or_local(place, Side::TARGET, self.target.as_deref().or(bootstrap))?;
        let metrics_listen = listening(place, "metrics-listen", self.metrics_listen.as_deref())?;
        let metrics_protection =
            metrics_protection(place, metrics_listen, self.metrics_config.as_deref(), self.allow_plaintext)?;
        let config = self.config(place, target.cluster())?;
        let modules = self.modules(place)?;
        let Self { strict: is_strict, dry_run, .. } = self;
        Ok(Settings {
            config,
            report_interval,
            metrics_listen,
            metrics_protection,
            is_strict,
            dry_run,
            modules,
        })
    }

    /// Returns the configuration of a mirror inside a host.
    pub(crate) fn embedded(self) -> Result<EmbeddedMirror, Usage> {
        let Some(name) = self.name.clone() else {
            return Err(Usage(
                "[[serve.mirror]]: name is required: each table needs a unique name".to_owned(),
            ));
        };
        let place = format!("[[serve.mirror]] `{name}`");
        let is_plain = |char: char| char.is_ascii_alphanumeric() || "._-".contains(char);
        if name.is_empty() || name.len() > NAME_CHARS_MAX || !name.chars().all(is_plain) {
            return Err(wrong(
                &place,
                "name",
                &name,
                "1 to 100 letters, digits, dots, underscores or hyphens",
            ));
        }
        let outside = [
            ("target", self.target.clone()),
            ("direct", self.direct.then(|| "true".to_owned())),
            ("once", self.once.then(|| "true".to_owned())),
            ("allow-plaintext", self.allow_plaintext.then(|| "true".to_owned())),
            ("strict", self.strict.then(|| "true".to_owned())),
            ("dry-run", self.dry_run.then(|| "true".to_owned())),
            ("report-interval-ms", self.report_interval_ms.map(|ms| ms.get().to_string())),
            ("metrics-config", self.metrics_config.as_ref().map(|file| file.display().to_string())),
            ("metrics-listen", self.metrics_listen.clone()),
        ];
        for (field, value) in outside {
            if let Some(value) = value {
                return Err(wrong(&place, field, &value, "omitted: it applies only to `verbatim mirror`"));
            }
        }
        self.modules(&place)?;
        let config = self.config(&place, Bootstrap::new("", Security::default(), Side::HOST).cluster())?;
        Ok(EmbeddedMirror { name, config })
    }

    fn config(&self, place: &str, target: ClusterConfig) -> Result<MirrorConfig, Usage> {
        let client =
            Client::read(self.source_command_config.as_ref(), &format!("{place}: source-command-config"))?;
        let source = client.bootstrap(
            place,
            Side::SOURCE,
            self.source.as_deref().filter(|source| !source.is_empty()),
        )?;
        let source = source
            .ok_or_else(|| missing(place, "source", "HOST:PORT of the cluster to copy from"))?
            .cluster();
        if let Some(same) = source.bootstrap.iter().find(|address| target.bootstrap.contains(address)) {
            return Err(wrong(place, "source", same, "a different cluster than the target"));
        }
        let topics = patterns(place, "topics", &self.topics)?;
        if topics.is_empty() {
            return Err(missing(
                place,
                "topics",
                "patterns of the topics to copy, such as `orders,invoices-.*`",
            ));
        }
        let mut config = MirrorConfig::new(source, target);
        config.topics = topics;
        config.exclude = patterns(place, "exclude", &self.exclude)?;
        config.paused = patterns(place, "paused", &self.paused)?;
        config.rename = renames(place, &self.rename)?;
        config.bytes_per_second = self.bytes_per_second.map(|bytes| bytes.0);
        config.groups = patterns(place, "groups", &self.groups)?;
        config.target_config = self.target_config(place)?;
        verbatim_gateway::respect_waves(&mut config);
        config.replication_factor = self.replication_factor;
        if let Some(replicas) = self.replication_factor.filter(|replicas| *replicas < 1) {
            return Err(wrong(place, "replication-factor", &replicas.to_string(), "1 or more"));
        }
        config.acls = self.acls;
        config.users = self.users;
        config.quotas = self.quotas;
        config.once = self.once;
        config.on_data_lost = match self.on_data_lost.as_deref() {
            None | Some("stop") => OnDataLost::Stop,
            Some("skip") => OnDataLost::Skip,
            Some(other) => return Err(wrong(place, "on-data-lost", other, "stop or skip")),
        };
        config.on_divergence = match self.on_divergence.as_deref() {
            None | Some("stop") => OnDivergence::Stop,
            Some("follow") => OnDivergence::Follow,
            Some(other) => return Err(wrong(place, "on-divergence", other, "stop or follow")),
        };
        if let Some(ms) = self.refresh_ms {
            config.refresh = at_least_1(place, "refresh-ms", ms.get())?;
        }
        config.buffered_bytes_max = self.buffered_bytes_max.map_or(config.buffered_bytes_max, Size::get);
        if config.buffered_bytes_max < BUFFERED_BYTES_MIN {
            let value = config.buffered_bytes_max.to_string();
            return Err(wrong(place, "buffered-bytes-max", &value, "1048576 or more"));
        }
        config.connections = self.connections.unwrap_or(config.connections);
        if !(1..=CONNECTIONS_MAX).contains(&config.connections) {
            let value = config.connections.to_string();
            return Err(wrong(place, "connections", &value, "a number from 1 to 1000"));
        }
        Ok(config)
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests;
