//! `verbatim gateway`: forwards the clients of a cluster until it receives SIGTERM, SIGINT or SIGHUP.

mod options;
mod recovery;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;
use serde::Serialize;
use verbatim_admin::connect::{Side, reach};
use verbatim_gateway::{Assurances, Config, Gateway as Running};
use verbatim_modules::Modules;

use super::budgets::Budgets;
use super::client::{FurtherNames, GlobalOptions};
use super::control::operations;
use super::control::server::{Control, Remote};
use super::output::{Output, unless_blocked};
use super::serve::{log_open_files, raise_open_files, report_ready};
use super::signals::Signals;
use super::suspension::{self, Then};
use super::values::missing;
pub(super) use options::GatewayOptions;

/// The time limit for stopping threads that compile or test a module.
const END_MAX: Duration = Duration::from_secs(1);
/// The threads for the gateway's own work. It starts others for its clients.
const OWN_THREADS: usize = 2;

#[derive(Debug, Args)]
pub(super) struct Gateway {
    #[command(flatten)]
    options: GatewayOptions,
    /// Only check the options and their files, and that each cluster lets the gateway log in; open no port and create no topic. With --fail-over-from, only tell what is lost
    #[arg(long)]
    dry_run: bool,
    /// After a loss in the topic __verbatim_gateway, let gateways serve again with the rules that are left; this command itself exits
    #[arg(long, conflicts_with = "dry_run")]
    accept_lost_state: bool,
    /// Give up this cluster of the gateways because it is lost, tell what is lost, and let them serve the other one; this command itself exits
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "accept_lost_state")]
    fail_over_from: Option<String>,
    /// For a fail-over without the reports of all gateways: the most records that one partition can have lost
    #[arg(long, value_name = "N", requires = "fail_over_from")]
    lost_records_max: Option<u32>,
    /// For a fail-over: another server, such as an ingress, answers at the address of the lost cluster
    #[arg(long, requires = "fail_over_from")]
    address_reused: bool,
    /// For a fail-over: let new records take the lost offsets of partitions that have lost too many to skip them; stop their readers first
    #[arg(long, requires = "fail_over_from")]
    reuse_offsets: bool,
    #[command(flatten)]
    budgets: Budgets,
}

impl Gateway {
    /// Returns the options that have the meaning of the global ones here.
    pub(super) fn further_names(&self) -> FurtherNames {
        self.options.further_names()
    }

    pub(super) fn run(
        self,
        file: GatewayOptions,
        budgets: Budgets,
        GlobalOptions { client, address }: GlobalOptions<'_>,
        output: Output,
    ) -> anyhow::Result<()> {
        let cluster = client.bootstrap("gateway", Side::CLUSTER, address)?;
        let cluster = cluster
            .ok_or_else(|| missing("gateway", "bootstrap-server", "brokers of the cluster to forward to"))?;
        let options = self.options.or(file);
        let remote = options.remote()?;
        let registry_config = options.registry_config.clone();
        let properties = [client.arguments("--command-config"), options.target_arguments("--command-config")];
        let settings = options.config(cluster.cluster())?;
        let mut modules = self.budgets.or(budgets).config_with(None, registry_config)?;
        if self.accept_lost_state {
            let _watch = suspension::watch(Then::End, false)?;
            return super::block_on(recovery::accept_loss(&settings, output));
        } else if let Some(lost) = &self.fail_over_from {
            let lost = (
                lost.as_str(),
                Assurances {
                    lost_records_max: self.lost_records_max,
                    is_address_reused: self.address_reused,
                    reuses_offsets: self.reuse_offsets,
                },
            );
            let _watch = suspension::watch(Then::End, self.dry_run)?;
            return super::block_on(recovery::fail_over(&settings, properties, lost, self.dry_run, output));
        }
        modules.cache = super::module::cache().filter(|_| !self.dry_run);
        let modules = Arc::new(Modules::open(&modules)?);
        if self.dry_run {
            return super::block_on(check(&settings, output));
        }
        raise_open_files();
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(OWN_THREADS).enable_all().build();
        let runtime = runtime.context("cannot start the runtime")?;
        let served = runtime.block_on(serve(settings, modules, remote, output));
        runtime.shutdown_timeout(END_MAX);
        served
    }
}

async fn check(config: &Config, output: Output) -> anyhow::Result<()> {
    reach(&config.cluster.own, Side::CLUSTER).await?;
    if let Some(target) = &config.target {
        reach(&target.own, options::target_side()).await?;
    }
    let text = "the options are valid, and the gateway can log in; the logins of clients were not tried; nothing was changed";
    let warnings = verbatim_gateway::warnings(config).await;
    output.write("checked", &serde_json::json!({ "started": false, "warnings": warnings }), || {
        Vec::from_iter(
            [text.to_owned()].into_iter().chain(warnings.iter().map(|one| format!("warning: {one}"))),
        )
    })
}

/// The description that is printed after the start.
#[derive(Serialize)]
struct Started {
    version: &'static str,
    listen: SocketAddr,
    cluster: String,
    /// The port for each broker id.
    brokers: BTreeMap<i32, u16>,
    /// The pattern of their host names, if they share a port.
    #[serde(skip_serializing_if = "Option::is_none")]
    broker_names: Option<String>,
    /// The port for each further id of the other cluster.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    other_brokers: BTreeMap<i32, u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    metrics_listen: Option<SocketAddr>,
    #[serde(skip_serializing_if = "Option::is_none")]
    control_listen: Option<SocketAddr>,
}

async fn serve(
    config: Config,
    modules: Arc<Modules>,
    remote: Option<Remote>,
    output: Output,
) -> anyhow::Result<()> {
    let mut signals = Signals::new()?;
    let connections_max = config.limits.connections_max;
    let broker_names = config.broker_names.as_ref().map(ToString::to_string);
    let starting = async {
        // After a live migration, this cluster may have gone.
        if config.target.is_none() {
            reach(&config.cluster.own, Side::CLUSTER).await?;
        }
        Running::start(config, Arc::clone(&modules)).await
    };
    let gateway = tokio::select! {
        started = starting => started.context("cannot start the gateway")?,
        _ = signals.next() => return Ok(()),
    };
    let listen = gateway.local_addr();
    let metrics_listen = gateway.metrics_addr();
    let brokers = BTreeMap::from_iter(gateway.ports());
    let served = async {
        let handler =
            operations::of_gateway(modules, gateway.topics(), gateway.configs(), gateway.readiness());
        let control = Control::of_gateway(listen.port(), remote, handler).await?;
        let started = Started {
            version: crate::VERSION,
            listen,
            cluster: gateway.cluster(),
            other_brokers: gateway
                .other_ports()
                .into_iter()
                .filter(|(id, _)| !brokers.contains_key(id))
                .collect(),
            brokers,
            broker_names,
            metrics_listen,
            control_listen: control.remote,
        };
        unless_blocked(move || output.write("started", &started, || started.line()))?;
        report_ready();
        log_open_files((connections_max, 2), 0);
        let signal = signals.next().await;
        tracing::info!("{signal}: shutting down");
        control.stop().await;
        Ok(())
    };
    let served = served.await;
    gateway.shutdown().await;
    served
}

impl Started {
    fn line(&self) -> String {
        let place = |id: &i32, port| match &self.broker_names {
            Some(pattern) => format!("as {}", pattern.replace("{id}", &id.to_string())),
            None => format!("on port {port}"),
        };
        let brokers = self.brokers.iter().map(|(id, port)| format!("broker {id} {}", place(id, port)));
        let later = self.other_brokers.iter();
        let later = later.map(|(id, port)| format!("broker {id} of the other cluster {}", place(id, port)));
        let others = [("metrics", self.metrics_listen), ("control", self.control_listen)];
        let others = others.into_iter().filter_map(|(name, address)| Some(format!("{name} {}", address?)));
        let parts = Vec::from_iter(brokers.chain(later).chain(others)).join(", ");
        format!("verbatim {} forwards {} to {}: {parts}", self.version, self.listen, self.cluster)
    }
}
