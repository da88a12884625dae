//! The options of a migration, and their conversion into the library's configuration.

mod unused;
mod wave;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use verbatim_admin::connect::Side;
use verbatim_admin::migration::{HostOptions, LiveOptions, MigrationConfig};
use verbatim_mirror::direct::DirectConfig;
use verbatim_mirror::mirror::{MirrorConfig, OnDataLost, TargetConfig};
use verbatim_modules::Modules;
use verbatim_net::server::{ListenerProperties, Protection};
use verbatim_protocol::topic_properties::PREFIX;

use super::super::Usage;
use super::super::budgets::Budgets;
use super::super::client::{Client, ClientProperties, GlobalOptions};
use super::super::exposure::metrics_protection;
use super::super::serve::authorizer;
use super::super::values::address::{self, listening};
use super::super::values::{Millis, Rate, at_least_1, key_value, missing, patterns, wrong};

const PLACE: &str = "migrate";
const COPIES: &str = "Copies";
const BACK: &str = "The way back";
const HOST: &str = "The host of exact copies";

#[derive(Debug, Args)]
pub(super) struct MigrateOptions {
    /// Bootstrap servers of the old cluster [default: bootstrap.servers in its client properties]
    #[arg(long, value_name = "HOST:PORT,..")]
    source: Option<String>,
    /// File with Kafka client properties for the old cluster [default: none]
    #[arg(long, value_name = "FILE")]
    source_command_config: Option<ClientProperties>,
    /// Bootstrap servers of the new cluster [default: bootstrap.servers in its client properties]
    #[arg(long, value_name = "HOST:PORT,..")]
    target: Option<String>,
    /// File with Kafka client properties for the new cluster [default: the value of --command-config]
    #[arg(long, value_name = "FILE")]
    pub(super) target_command_config: Option<ClientProperties>,
    /// Topics to move, as regular expressions that match the whole name, separated by commas; can be repeated [required]
    #[arg(long, alias = "topic", value_name = "PATTERN,..")]
    topics: Vec<String>,
    /// Topics to exclude from --topics, in the same format [default: none]
    #[arg(long, value_name = "PATTERN,..")]
    exclude: Vec<String>,
    /// Consumer groups to move, in the same format [default: none]
    #[arg(long, alias = "group", value_name = "PATTERN,..")]
    groups: Vec<String>,
    /// Copy as an ordinary client, into any Kafka cluster; otherwise a host joins the new cluster, and batches keep their bytes
    #[arg(long)]
    direct: bool,
    /// Switch the gateways of the source at the cut-over, so that their clients keep running
    #[arg(long, requires = "direct")]
    live: bool,
    /// Time for which these clients may wait before they continue at the source, up to 25000 [default: 8000]
    #[arg(long, requires = "live", value_name = "MS")]
    hold_ms: Option<Millis>,
    /// Move only the wave with this number in the plan, or these applications; topic:NAME and group:NAME add a topic or a group; can be repeated; with --back, return these names, or this number and all later ones [default: all that remain; with --back, the latest wave]
    #[arg(long, requires = "live", value_name = "N|NAME,..")]
    wave: Vec<String>,
    /// Deny writes at the source by ACLs: when the cut-over begins, or with --live after the promotion
    #[arg(long)]
    fence: bool,
    /// Time for which nothing must reach a topic of the source [default: 1 to 10 seconds, depending on its producers]
    #[arg(long, value_name = "MS")]
    quiet_ms: Option<Millis>,
    /// Give up, and lift the fence, if the cut-over has not reached the promotion within this time [default: no limit]
    #[arg(long, value_name = "MS")]
    timeout_ms: Option<Millis>,
    /// Stop at a warning of a loss, of a failing application or of a protection that ends; it also fails a dry run
    #[arg(long)]
    strict: bool,
    /// Accept groups that also use topics outside the selection, such as changelogs
    #[arg(long)]
    allow_split_groups: bool,
    /// Address to serve a status page and /metrics on; port 0 selects a free port [default: none]
    #[arg(long, value_name = "HOST:PORT")]
    metrics_listen: Option<String>,
    /// File with a certificate for TLS at that address; required unless it is a loopback address [default: none]
    #[arg(long, value_name = "FILE")]
    metrics_config: Option<PathBuf>,
    /// Copy the ACLs of the topics and groups, and those of their users for transactional ids
    #[arg(long, help_heading = COPIES)]
    acls: bool,
    /// Check that the target has the source's SCRAM users
    #[arg(long, help_heading = COPIES)]
    users: bool,
    /// Copy all client quotas
    #[arg(long, help_heading = COPIES)]
    quotas: bool,
    /// Setting of the new topics that differs from the source's; can be repeated [default: none]
    #[arg(long, value_name = "KEY=VALUE", help_heading = COPIES)]
    target_config: Vec<String>,
    /// Number of replicas of the new topics [default: that of the source, at least the new cluster's default]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..), help_heading = COPIES)]
    replication_factor: Option<i16>,
    /// Maximum number of bytes to copy per second, such as 50MB; the verification reads as much again [default: no limit]
    #[arg(long, value_name = "BYTES", help_heading = COPIES)]
    bytes_per_second: Option<Rate>,
    /// Action if the source deleted records before they were copied [default: stop]
    #[arg(long, value_name = "stop|skip", value_parser = ["stop", "skip"], hide_possible_values = true, help_heading = COPIES)]
    on_data_lost: Option<String>,
    /// Continue topics that exist at the target, if their records are a prefix of the source's
    #[arg(long, requires = "direct", help_heading = COPIES)]
    continue_existing: bool,
    /// Largest gap in the offsets of a direct copy that is filled with transaction markers [default: 10000000]
    #[arg(long, value_name = "N", help_heading = COPIES)]
    markers_max: Option<u64>,
    /// Return from --target to --source: copy the new records into the old topics, and move the groups back
    #[arg(long, help_heading = BACK)]
    back: bool,
    /// File for the records that only the old topics have, as JSON lines [default: none]
    #[arg(long, value_name = "FILE", help_heading = BACK)]
    save_stranded: Option<PathBuf>,
    /// Topics with such records that may be deleted and copied again; by name, also those with expired ones [default: none]
    #[arg(long, value_name = "PATTERN,..", help_heading = BACK)]
    replace: Vec<String>,
    #[command(flatten, next_help_heading = HOST)]
    host: Host,
}

#[derive(Debug, Args)]
#[group(conflicts_with = "direct", multiple = true)]
struct Host {
    /// Folder in which the host keeps one replica of all records until the end [default: the current folder]
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Copy of a broker's server.properties with this machine's certificate; required for a secured cluster
    #[arg(long, value_name = "FILE")]
    listener_config: Option<PathBuf>,
    /// Name at which the brokers reach this machine [default: its IP address in their network]
    #[arg(long, value_name = "HOST")]
    advertise: Option<String>,
    /// Port of the host's first listener; the others follow [default: free ports]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,
    /// Node id of the host [default: derived from the ids of both clusters]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    node_id: Option<i32>,
    /// Addresses of the brokers for the host [default: the value of --target]
    #[arg(long, value_name = "HOST:PORT,..")]
    join: Option<String>,
    /// File with the host's login there, which must be that of a super user [default: the value of --command-config]
    #[arg(long, value_name = "FILE")]
    join_config: Option<ClientProperties>,
    /// Addresses of the controllers [default: those that the brokers report]
    #[arg(long, value_name = "HOST:PORT,..")]
    controllers: Option<String>,
    /// File with the host's login there [default: that at the brokers]
    #[arg(long, value_name = "FILE")]
    controllers_config: Option<ClientProperties>,
}

impl MigrateOptions {
    pub(super) fn config(
        &self,
        GlobalOptions { client, address: bootstrap }: GlobalOptions<'_>,
    ) -> anyhow::Result<MigrationConfig> {
        let of_source = Client::read(self.source_command_config.as_ref(), "migrate: source-command-config")?;
        let source = of_source.bootstrap(PLACE, Side::SOURCE, self.source.as_deref())?;
        let source = source.ok_or_else(|| missing(PLACE, "source", "HOST:PORT of the old cluster"))?;
        let target = client.bootstrap(PLACE, Side::TARGET, self.target.as_deref().or(bootstrap))?;
        let target = target.ok_or_else(|| missing(PLACE, "target", "HOST:PORT of the new cluster"))?;
        let mut mirror = MirrorConfig::new(source.cluster(), target.cluster());
        if let Some(same) =
            mirror.source.bootstrap.iter().find(|address| mirror.target.bootstrap.contains(address))
        {
            return Err(wrong(PLACE, "source", same, "a different cluster than the target").into());
        }
        mirror.topics = patterns(PLACE, "topics", &self.topics)?;
        mirror.exclude = patterns(PLACE, "exclude", &self.exclude)?;
        anyhow::ensure!(
            !mirror.topics.is_empty(),
            missing(PLACE, "topics", "patterns of the topics to move, such as `orders,invoices-.*`")
        );
        mirror.groups = patterns(PLACE, "groups", &self.groups)?;
        mirror.target_config = self.target_config()?;
        mirror.acls = self.acls;
        mirror.users = self.users;
        mirror.quotas = self.quotas;
        mirror.replication_factor = self.replication_factor;
        mirror.bytes_per_second = self.bytes_per_second.map(|rate| rate.0);
        mirror.on_data_lost =
            if self.on_data_lost.as_deref() == Some("skip") { OnDataLost::Skip } else { OnDataLost::Stop };
        let mut config = MigrationConfig::new(mirror);
        config.login_arguments =
            [of_source.arguments("--source-command-config"), client.arguments("--command-config")].concat();
        config.is_back = self.back;
        config.fences = self.fence;
        config.allows_split_groups = self.allow_split_groups;
        config.live = self.live()?;
        config.wave = wave::choice(&self.wave)?;
        config.is_strict = self.strict;
        config.quiet = self.quiet_ms.map(Millis::duration);
        config.timeout = self.timeout_ms.map(|ms| at_least_1(PLACE, "timeout-ms", ms.get())).transpose()?;
        config.stranded_file = self.save_stranded.clone();
        config.replace = patterns(PLACE, "replace", &self.replace)?;
        if !self.direct && !self.back {
            config.host = Some(self.host.options(client, &target.address)?);
        }
        Ok(config)
    }

    fn live(&self) -> Result<Option<LiveOptions>, Usage> {
        let mut live = LiveOptions::default();
        live.hold = self.hold_ms.map_or(live.hold, Millis::duration);
        if !LiveOptions::HOLDS.contains(&live.hold) {
            return Err(wrong(
                PLACE,
                "hold-ms",
                &live.hold.as_millis().to_string(),
                "1000 to 25000, because clients give up after 30 seconds",
            ));
        }
        Ok(self.live.then_some(live))
    }

    fn target_config(&self) -> Result<TargetConfig, Usage> {
        let mut config = TargetConfig::default();
        for text in &self.target_config {
            let invalid = |expected: &str| wrong(PLACE, "target-config", text, expected);
            let (key, value) = key_value(text).ok_or_else(|| invalid("KEY=VALUE"))?;
            if key.starts_with(PREFIX) {
                return Err(invalid("a setting of Kafka; use `verbatim mirror` for copies with modules"));
            }
            config.set(key, value).map_err(|expected| invalid(&expected.to_string()))?;
        }
        if self.direct || self.back {
            let mut direct = DirectConfig::default();
            direct.continues_existing = self.continue_existing;
            direct.markers_max = self.markers_max.unwrap_or(direct.markers_max);
            config.set_direct(direct);
        } else if self.markers_max.is_some() {
            return Err(Usage(format!("{PLACE}: --markers-max requires --direct or --back")));
        }
        Ok(config)
    }

    pub(super) fn metrics(&self) -> Result<Option<(SocketAddr, Protection)>, Usage> {
        let address = listening(PLACE, "metrics-listen", self.metrics_listen.as_deref())?;
        let protection = metrics_protection(PLACE, address, self.metrics_config.as_deref(), false)?;
        Ok(address.map(|address| (address, protection)))
    }
}

impl Host {
    fn options(&self, client: &Client, target: &str) -> anyhow::Result<HostOptions> {
        let modules = Arc::new(Modules::open(&Budgets::default().config(None)?)?);
        let mut options = HostOptions::new(modules, self.data.clone().unwrap_or_default());
        let properties = self.listener_config.as_deref().map(ListenerProperties::read).transpose();
        options.listeners = properties.map_err(|error| Usage(format!("--listener-config: {error}")))?;
        options.authorizer = authorizer(false, &[], false, options.listeners.as_ref())?;
        options.node_id = self.node_id;
        options.port = self.port;
        if let Some(host) = self.advertise.as_deref().map(|host| host.trim().trim_matches(['[', ']'])) {
            let is_name = !host.is_empty()
                && host.chars().all(|char| char.is_ascii_alphanumeric() || "._-".contains(char));
            anyhow::ensure!(
                is_name || host.parse::<std::net::IpAddr>().is_ok(),
                wrong(PLACE, "advertise", host, "a host name or an IP address; --port selects the ports")
            );
            options.advertise = Some(host.to_owned());
        }
        let login = match &self.join_config {
            Some(properties) => Client::secured(Client::read(Some(properties), "join-config")?.security),
            None => Client::secured(client.security.clone()),
        };
        options.join = login.bootstrap(PLACE, Side::JOINED, Some(self.join.as_deref().unwrap_or(target)))?;
        if let Some(given) = &self.controllers {
            options.controllers =
                address::brokers(PLACE, "controllers", given)?.iter().map(ToString::to_string).collect();
        }
        if let Some(properties) = &self.controllers_config {
            options.controller_security =
                Some(Client::read(Some(properties), "controllers-config")?.security);
        }
        Ok(options)
    }
}
