//! `verbatim serve`: runs a host until it receives SIGTERM, SIGINT or SIGHUP.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;
use serde::Serialize;
use verbatim_broker::{Broker, Config};
use verbatim_log::DiskIo;
use verbatim_log::folder::DataFolder;
use verbatim_modules::Modules;
use verbatim_net::client::Security;
use verbatim_net::server::Protocol;

use super::Usage;
use super::budgets::Budgets;
use super::control::operations;
use super::control::server::{Control, Remote};
use super::exposure::warn_of_allow_plaintext;
use super::mirror::EmbeddedMirror;
use super::output::{Output, unless_blocked};
use super::signals::Signals;
use super::values::path::{NamedFiles, named_files};

mod access;
mod dry_run;
mod join;
mod leave;
mod listeners;
mod mirrors;
mod open_files;
mod options;
mod ready;

pub(super) use access::authorizer;
pub(super) use listeners::{parse_listeners, protect, warn_of_plaintext};
use mirrors::Mirrors;
pub(super) use open_files::{log_limit as log_open_files, raise as raise_open_files};
pub(super) use options::ServeOptions;
pub(super) use ready::report as report_ready;

/// The time limit for stopping threads that are reading from the disk.
const END_MAX: Duration = Duration::from_secs(5);
/// The maximum number of threads for reading from the disk; each requires address space.
const BLOCKING_THREADS_MAX: usize = 16;

#[derive(Debug, Args)]
pub(super) struct Serve {
    #[command(flatten)]
    options: ServeOptions,
    /// Additional module for topics that select it by produce.module or produce.rules, from a file or bundled:redact; can be repeated
    #[arg(long, env = "VERBATIM_MODULE", value_parser = named_files, value_name = "NAME=FILE")]
    module: Vec<NamedFiles>,
    /// Only check the options, the modules, the data folder with every batch, and the cluster to join
    ///
    /// Nothing is changed, so another host may be running in the folder. The exit code is 0 if no problem was found.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    budgets: Budgets,
}

impl Serve {
    pub(super) fn run(
        self,
        file: ServeOptions,
        budgets: Budgets,
        security: &Security,
        output: Output,
    ) -> anyhow::Result<()> {
        let mut options = self.options.or(file);
        let mut named: Vec<(String, PathBuf)> = std::mem::take(&mut options.module).into_iter().collect();
        named.extend(self.module.into_iter().flatten());
        let allows_plaintext = options.allow_plaintext;
        let tables = std::mem::take(&mut options.mirror);
        let remote = options.remote()?;
        let registry_config = options.registry_config.take();
        let config = options.config()?;
        let addresses: Vec<SocketAddr> = config.listen.iter().map(|listener| listener.address).collect();
        let is_secured = config
            .listen
            .first()
            .is_some_and(|listener| listener.protection.protocol() != Protocol::Plaintext);
        if is_secured && !tables.is_empty() && security.protocol() == Protocol::Plaintext.name() {
            let text = "--command-config is required for mirrors: the client properties with which they connect to this host";
            return Err(Usage(text.to_owned()).into());
        }
        let mirrors = mirrors::validated(tables, &addresses, security)?;
        if allows_plaintext {
            warn_of_allow_plaintext();
        } else {
            warn_of_plaintext(&config.listen);
        }
        let mut stored = self.budgets.or(budgets).config_with(Some(&config.data), registry_config)?;
        stored.without_cache = self.dry_run;
        if !self.dry_run {
            // A folder that cannot be used is reported before modules are read from it. The broker locks it again.
            drop(DataFolder::open(&config.data, Arc::new(DiskIo)).context("cannot start the host")?);
        }
        let mut modules = Modules::open(&stored)?;
        for (name, path) in named {
            modules.add_file(&name, &path)?;
        }
        open_files::raise();
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .enable_all()
            .max_blocking_threads(BLOCKING_THREADS_MAX)
            .build()
            .context("cannot start the runtime")?;
        if self.dry_run {
            return runtime.block_on(dry_run::run(
                config,
                modules,
                remote.map(|remote| remote.listen),
                output,
            ));
        }
        let served = runtime.block_on(serve(config, Arc::new(modules), mirrors, remote, output));
        // Threads that are still reading from the disk are abandoned.
        runtime.shutdown_timeout(END_MAX);
        served
    }
}

/// The description of the host that is printed after startup.
#[derive(Serialize)]
struct Started {
    version: &'static str,
    /// The address of the first listener.
    listen: SocketAddr,
    listeners: BTreeMap<String, SocketAddr>,
    #[serde(skip_serializing_if = "Option::is_none")]
    metrics_listen: Option<SocketAddr>,
    #[serde(skip_serializing_if = "Option::is_none")]
    control_listen: Option<SocketAddr>,
    data: PathBuf,
    cluster_id: String,
    modules: Vec<StartedModule>,
}

#[derive(Serialize)]
struct StartedModule {
    name: String,
    version: String,
    sha256: String,
}

async fn serve(
    config: Config,
    modules: Arc<Modules>,
    mirrors: Vec<EmbeddedMirror>,
    remote: Option<Remote>,
    output: Output,
) -> anyhow::Result<()> {
    let mut signals = Signals::new()?;
    let started = modules.iter().map(|(name, module)| StartedModule {
        name: name.to_owned(),
        version: module.module().inspect().description.version.clone(),
        sha256: module.digest().to_string(),
    });
    let data = config.data.clone();
    let started = started.collect();
    let advertise = config.listen.first().and_then(|first| first.advertise.clone());
    let connections_max = config.limits.connections_max;
    let broker = tokio::select! {
        started = Broker::start_waiting(config, Arc::<Modules>::clone(&modules)) => {
            started.context("cannot start the host")?
        }
        // A host waits for its cluster without limit.
        signal = signals.next() => {
            tracing::info!("{signal}: ending before the start is complete");
            return Ok(());
        }
    };
    broker.add_metrics(Arc::<Modules>::clone(&modules));
    let choosing = broker.choosing();
    modules.remove_unneeded();
    modules.log_unsupported_topics(&choosing);
    let (requests, mut requested) = leave::requests();
    let handler = operations::handler(modules, choosing, move |dry_run, requester| {
        requests.request(dry_run, requester)
    });
    let control = Control::start(&data, remote, handler).await?;
    let started = Started {
        version: crate::VERSION,
        listen: broker.local_addr(),
        listeners: broker.listeners().map(|(name, address)| (name.to_owned(), address)).collect(),
        metrics_listen: broker.metrics_addr(),
        control_listen: control.remote,
        data: std::path::absolute(&data).unwrap_or(data),
        cluster_id: broker.cluster_id(),
        modules: started,
    };
    unless_blocked(move || output.write("started", &started, || started.line()))?;
    report_ready();
    log_open_files((connections_max, 1), broker.partitions());
    let mirrors = Mirrors::start(mirrors, &broker, advertise);
    let failure = tokio::select! {
        signal = signals.next() => {
            tracing::info!("{signal}: shutting down");
            None
        }
        failure = broker.failed() => Some(failure),
        leaving = requested.moved_away(&broker) => {
            mirrors.stop().await;
            broker.shutdown().await;
            leaving.finish().await;
            control.finish().await;
            return Ok(());
        }
    };
    control.stop().await;
    mirrors.stop().await;
    broker.shutdown().await;
    tracing::info!("shut down");
    failure.map_or(Ok(()), |failure| Err(anyhow::anyhow!("the host had to stop: {failure}")))
}

impl Started {
    fn addresses(&self) -> String {
        if self.listeners.len() == 1 {
            return self.listen.to_string();
        }
        let all = self.listeners.iter().map(|(name, address)| format!("{name}://{address}"));
        all.collect::<Vec<_>>().join(", ")
    }

    fn line(&self) -> String {
        let modules: Vec<String> = self
            .modules
            .iter()
            .map(|module| format!("{} {} sha256:{}", module.name, module.version, module.sha256))
            .collect();
        let metrics = self.metrics_listen.map(|address| format!(", metrics {address}")).unwrap_or_default();
        let control = self.control_listen.map(|address| format!(", control {address}")).unwrap_or_default();
        format!(
            "verbatim {} serves on {}, data {}, module {}{metrics}{control}",
            self.version,
            self.addresses(),
            self.data.display(),
            modules.join(", module ")
        )
    }
}
