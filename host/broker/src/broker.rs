//! Starts and shuts down a host.

mod departure;

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use verbatim_log::folder::DataFolder;
use verbatim_log::{DiskIo, Io, LogError};
use verbatim_net::server::{ConfigError, Server};

use crate::api::Apis;
use crate::catalogue::{Catalogue, CatalogueError, Membership, State, Topic};
use crate::cluster::{self, Cluster, Follower, Loader, MembershipError};
use crate::config::{Config, FlushPolicy};
use crate::connections::Connections;
use crate::counters::Counters;
use crate::errors::ApiError;
use crate::groups::{self, Groups};
use crate::host::Host;
use crate::metrics::{self, Endpoint, Monitor};
use crate::partition::{self, Appender, Folder, Judges, Partitions, Setup, Worker, compaction, retention};
use crate::reconciler::Reconciler;
use crate::topics::{ModuleUsage, Topics};

/// The interval at which idle producers are removed.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(600);

/// A running host. Dropping it without [`Broker::shutdown`] has the effect of a crash.
pub struct Broker {
    /// The address of the first listener.
    address: SocketAddr,
    stop: oneshot::Sender<()>,
    serving: tokio::task::JoinHandle<()>,
    threads: Vec<JoinHandle<()>>,
    /// The periodic tasks.
    upkeep: JoinSet<()>,
    host: Arc<Host>,
    monitor: Arc<Monitor>,
    endpoint: Option<Endpoint>,
}

/// The reason why a host does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The configuration is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The data folder cannot be used.
    #[error(transparent)]
    Folder(#[from] LogError),
    /// The catalogue cannot be used.
    #[error(transparent)]
    Catalogue(#[from] CatalogueError),
    /// The host cannot listen on the address.
    #[error("cannot listen, {option}=`{address}`: {source}{}", remedy(.source))]
    Listen {
        /// The option that specifies the address.
        option: &'static str,
        /// The address.
        address: SocketAddr,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// The host cannot join the cluster, or the data folder does not fit.
    #[error(transparent)]
    Membership(#[from] MembershipError),
    /// An append thread cannot be started.
    #[error("an append thread cannot be started: {0}")]
    Thread(std::io::Error),
    /// The changes made while opening the partitions cannot be made durable.
    #[error("the partitions cannot be made durable: {0}")]
    NotDurable(String),
    /// A creation or deletion that a crash interrupted cannot be completed.
    #[error("topic `{topic}` was left unfinished by a crash and cannot be removed: {problem}")]
    Unfinished {
        /// The topic.
        topic: String,
        /// The reason.
        problem: String,
    },
}

impl std::fmt::Debug for Broker {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Broker").field("address", &self.address).finish_non_exhaustive()
    }
}

/// The future of a starting broker. It is boxed so that it is compiled with this crate and not again with
/// each program.
pub type Starting = Pin<Box<dyn Future<Output = Result<Broker, StartError>> + Send>>;

impl Broker {
    /// Opens the data folder, recovers its partitions, and serves. If a partition cannot be opened, it is
    /// offline and the others are served. Must be called within a multi-threaded tokio runtime.
    ///
    /// # Errors
    /// See [`StartError`]. Nothing keeps running after an error.
    pub fn start(config: Config, judges: Arc<dyn Judges>) -> Starting {
        Self::start_on(Arc::new(DiskIo), config, judges)
    }

    /// Does the same as [`Self::start`] on another file system, such as one with simulated failures.
    ///
    /// # Errors
    /// See [`Self::start`].
    pub fn start_on(io: Arc<dyn Io>, config: Config, judges: Arc<dyn Judges>) -> Starting {
        Box::pin(Self::opened(io, config, judges, false))
    }

    /// Does the same as [`Self::start`], but waits while the cluster to join is not ready, and logs the reason. Drop the future to
    /// give up.
    ///
    /// # Errors
    /// See [`Self::start`].
    pub fn start_waiting(config: Config, judges: Arc<dyn Judges>) -> Starting {
        Box::pin(Self::opened(Arc::new(DiskIo), config, judges, true))
    }

    async fn opened(
        io: Arc<dyn Io>,
        mut config: Config,
        judges: Arc<dyn Judges>,
        waits: bool,
    ) -> Result<Self, StartError> {
        config.check()?;
        let folder = DataFolder::open(&config.data, Arc::clone(&io))?;
        let catalogue = Arc::new(Catalogue::open(&config.data, Arc::clone(&io))?);
        catalogue.narrow_inactive_keys(&judges.names())?;
        let (server, address) = listen(&mut config).await?;
        let metrics_listener = listen_for_metrics(&config).await?;
        let endpoints = config.endpoints();
        let cluster = cluster::join(&config, &catalogue, &endpoints, waits).await?;
        let known = catalogue.snapshot();
        let (groups, offset_store) = Groups::start(&config, folder.path(), Arc::clone(&io), |topic| {
            known.topics.values().any(|known| known.id == topic)
        })?;
        let (counters, appenders, mut threads) = start_threads(&config, &judges, cluster.as_deref(), &io)?;
        threads.push(offset_store);
        let config = Arc::new(config);
        let catalogue = catalogue;
        let groups = Arc::new(groups);
        let images = cluster.as_ref().map(|cluster| cluster.member.images());
        let partitions = Arc::new(Partitions::new(folder, io, appenders, images));
        let topics = Topics::new(
            Arc::clone(&config),
            Arc::clone(&catalogue),
            Arc::clone(&partitions),
            Arc::clone(&groups),
            judges,
            cluster.clone(),
        );
        let host = Arc::new(Host {
            connections: Connections::new(&config.limits, server.in_flight()),
            config,
            endpoints: cluster.as_ref().map_or(endpoints, |cluster| cluster.member.endpoints().to_vec()),
            catalogue,
            cluster,
            topics: Arc::new(topics),
            partitions,
            groups,
            counters,
            stopping: CancellationToken::new(),
        });
        let monitor = Arc::new(Monitor::new(Arc::clone(&host)));
        // Start the endpoint before the partitions are opened, so that monitoring can observe the start.
        let endpoint = metrics_listener.map(|listener| {
            Endpoint::start(listener, host.config.metrics_protection.clone(), Arc::<Monitor>::clone(&monitor))
        });
        if let Err(error) = open_all(&host).await {
            if let Some(endpoint) = endpoint {
                endpoint.end().await;
            }
            return Err(error);
        }
        host.counters.set_opened();
        // Resume groups last, so that no session times out while partitions are opened.
        host.groups.resume();
        let upkeep = start_upkeep(&host).await;
        let (stop, stopped) = oneshot::channel();
        let service = Arc::new(Apis(Arc::clone(&host)));
        let serving = tokio::spawn(server.run(service, async {
            // Dropping the handle also stops the server.
            let _ = stopped.await;
        }));
        if let Some(cluster) = &host.cluster {
            // Followers and clients can be served now.
            cluster.member.serve().await;
        }
        Ok(Self { address, stop, serving, threads, upkeep, host, monitor, endpoint })
    }

    /// Returns the address of the first listener.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// Returns the name and the address of each listener, in the order of [`Config::listen`].
    pub fn listeners(&self) -> impl Iterator<Item = (&str, SocketAddr)> {
        let all = self.host.endpoints.iter().zip(&self.host.config.listen);
        all.map(|(endpoint, listener)| (endpoint.name.as_str(), listener.address))
    }

    /// Returns the address of the metrics and health endpoint, if there is one.
    #[must_use]
    pub fn metrics_addr(&self) -> Option<SocketAddr> {
        self.endpoint.as_ref().map(Endpoint::address)
    }

    /// Returns all metrics as OpenMetrics text, for programs that publish them by other means. This visits
    /// every partition, so a thread that serves requests should not call it often.
    #[must_use]
    pub fn metrics_text(&self) -> String {
        verbatim_monitor::open_metrics(Arc::<Monitor>::clone(&self.monitor))
    }

    /// Adds metrics that are shown after the host's own until the host is shut down.
    pub fn add_metrics(&self, more: Arc<dyn metrics::MetricsSource>) {
        self.monitor.add(more);
    }

    /// Returns a handle that reports at any time which topics use which module.
    #[must_use]
    pub fn choosing(&self) -> ModuleUsage {
        ModuleUsage::new(&self.host.topics)
    }

    /// Returns the cluster id, which is chosen when the data folder is created.
    #[must_use]
    pub fn cluster_id(&self) -> String {
        self.host.catalogue.snapshot().cluster_id.clone()
    }

    /// Returns the current number of partitions of all topics.
    #[must_use]
    pub fn partitions(&self) -> usize {
        let snapshot = self.host.catalogue.snapshot();
        snapshot
            .topics
            .values()
            .map(|topic| usize::try_from(topic.partitions).unwrap_or(usize::MAX))
            .fold(0, usize::saturating_add)
    }

    /// Waits until the host cannot remain a member of its cluster, and returns the reason. It must be shut down then. Waits
    /// forever on a standalone host.
    pub fn failed(&self) -> Pin<Box<dyn Future<Output = MembershipError> + Send>> {
        let cluster = self.host.cluster.clone();
        Box::pin(async move {
            match cluster {
                Some(cluster) => cluster.member.failed().await.into(),
                None => std::future::pending().await,
            }
        })
    }

    /// Stops accepting requests, answers those already received, makes all data durable and closes.
    pub async fn shutdown(self) {
        let Self { stop, serving, threads, mut upkeep, host, monitor: _monitor, endpoint, .. } = self;
        let mut clean_epoch = None;
        if let Some(cluster) = &host.cluster {
            clean_epoch = cluster::hand_over(cluster).await;
        }
        host.stopping.cancel();
        // An error means that the server has already stopped.
        let _ = stop.send(());
        if let Err(error) = serving.await {
            tracing::error!(%error, "the server task failed");
        }
        // When this function returns, nothing may hold resources of the host, especially not the data folder.
        upkeep.shutdown().await;
        for appender in &host.partitions.appenders {
            appender.stop().await;
        }
        host.groups.offset_store().stop();
        let joined = tokio::task::spawn_blocking(move || {
            for thread in threads {
                if thread.join().is_err() {
                    tracing::error!("an append thread panicked; the next start recovers its partitions");
                }
            }
        });
        if let Err(error) = joined.await {
            tracing::error!(%error, "waiting for the append threads failed");
        }
        if let Some(endpoint) = endpoint {
            endpoint.end().await;
        }
        if let Some(cluster) = host.cluster.as_ref().filter(|_| clean_epoch.is_some()) {
            record_clean_end(&host.catalogue, clean_epoch, cluster.records_topic());
        }
    }
}

/// Records that all data was durable when the host stopped.
fn record_clean_end(catalogue: &Catalogue, clean_epoch: Option<i64>, records: Option<String>) {
    let Some(membership) = catalogue.snapshot().membership.clone() else { return };
    if let Err(error) = catalogue.set_membership(Membership { clean_epoch, records, ..membership }, None) {
        tracing::warn!(%error, "the next start is treated like one after a crash");
    }
}

/// Starts the periodic tasks, and those that follow the cluster.
async fn start_upkeep(host: &Arc<Host>) -> JoinSet<()> {
    let mut upkeep = JoinSet::new();
    if let Some(cluster) = &host.cluster {
        upkeep.spawn(Arc::clone(cluster).follow_records());
        // The host is still fenced, so that it leads no copy before it has the deployed modules.
        let judges = Arc::clone(&host.topics.judges);
        let topics = Arc::clone(&host.topics);
        let changing = Box::new(move || topics.locks.frozen(|changing| changing));
        upkeep.spawn(
            Loader::start(Arc::clone(cluster), Arc::clone(&host.catalogue), judges, changing).await.run(),
        );
        upkeep.spawn(Arc::clone(cluster).reserve_producer_ids(Arc::clone(&host.partitions)));
        let reconciler = Reconciler::new(cluster, &host.catalogue, &host.partitions, &host.topics);
        upkeep.spawn(Arc::new(reconciler).run());
        let member = Arc::clone(&cluster.member);
        upkeep.spawn(cluster::follow_security(member, Arc::clone(&host.catalogue)));
        let catalogue = Arc::clone(&host.catalogue);
        let partitions = Arc::clone(&host.partitions);
        upkeep.spawn(Arc::new(Follower::new(Arc::clone(cluster), catalogue, partitions)).run());
    }
    upkeep.spawn(expire_producers_periodically(Arc::downgrade(host)));
    upkeep.spawn(retention::run_periodically(
        Arc::clone(&host.catalogue),
        Arc::downgrade(&host.partitions),
        host.config.retention_check_interval,
    ));
    upkeep.spawn(compaction::run_periodically(
        Arc::clone(&host.catalogue),
        Arc::downgrade(&host.partitions),
        host.config.retention_check_interval,
    ));
    upkeep.spawn(groups::run_timers(Arc::downgrade(&host.groups)));
    upkeep.spawn(groups::expire_periodically(Arc::downgrade(&host.groups), Arc::clone(&host.catalogue)));
    if host.config.flush == FlushPolicy::Interval {
        upkeep.spawn(flush_periodically(Arc::downgrade(host)));
    }
    upkeep
}

/// Listens on all addresses for clients, and replaces port 0 in the configuration by the selected port. Returns the server and
/// its first address.
async fn listen(config: &mut Config) -> Result<(Server, SocketAddr), StartError> {
    let mut server = config.server()?;
    for listener in &mut config.listen {
        let address = listener.address;
        let failed = |source| StartError::Listen { option: "listen", address, source };
        listener.address = server.listen(address, listener.protection.clone()).await.map_err(failed)?;
    }
    let first = config.listen.first();
    let first = first.ok_or_else(|| ConfigError::new("listen", "", "one address or more"))?;
    Ok((server, first.address))
}

async fn listen_for_metrics(config: &Config) -> Result<Option<(TcpListener, SocketAddr)>, StartError> {
    let Some(address) = config.metrics_listen else { return Ok(None) };
    let listen = |source| StartError::Listen { option: "metrics-listen", address, source };
    let listener = TcpListener::bind(address).await.map_err(listen)?;
    let address = listener.local_addr().map_err(listen)?;
    Ok(Some((listener, address)))
}

/// Returns the remedy if the host cannot listen on an address.
fn remedy(source: &std::io::Error) -> &'static str {
    match source.kind() {
        ErrorKind::AddrInUse => "; stop the program that uses this port, or choose another port",
        ErrorKind::AddrNotAvailable => "; choose an address of this machine",
        ErrorKind::PermissionDenied => "; choose a port above 1023",
        _ => "",
    }
}

type Threads = (Arc<Counters>, Vec<Appender>, Vec<JoinHandle<()>>);

fn start_threads(
    config: &Config,
    judges: &Arc<dyn Judges>,
    cluster: Option<&Cluster>,
    io: &Arc<dyn Io>,
) -> Result<Threads, StartError> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let count = config.append_threads.unwrap_or(cores);
    let counters = Arc::new(Counters::new(count));
    let setup = Setup {
        counters: Arc::clone(&counters),
        judges: Arc::clone(judges),
        check_deployed: cluster
            .map(Cluster::deployed)
            .map(|deployed| Arc::new(move |name: &str, by| deployed.check(name, by)) as _),
        io: Arc::clone(io),
        data: config.data.clone(),
        node: config.node_id,
        flush: config.flush,
        is_member: config.join.is_some(),
        queue_max: config.limits.append_queue_max,
        inflate_bytes_max: config.limits.inflate_bytes_max,
        exact_batch_bytes_max: config.limits.exact_batch_bytes_max,
        segment_bytes_min: config.limits.segment_bytes_min,
        warned: Arc::default(),
    };
    let started: Result<Vec<_>, _> = (0..count).map(|index| partition::start(index, setup.clone())).collect();
    let (appenders, joins) = started.map_err(StartError::Thread)?.into_iter().unzip();
    Ok((counters, appenders, joins))
}

/// Opens all partitions and makes the changes durable together. Then completes topic changes that a crash
/// interrupted.
async fn open_all(host: &Host) -> Result<(), StartError> {
    let snapshot = host.catalogue.snapshot();
    host.topics.remove_unused_partitions(|name| snapshot.topic(name)).await;
    let together = host.partitions.together();
    for topic in snapshot.topics.values().filter(|topic| topic.is_visible()) {
        let opened =
            host.partitions.open_together(topic, 0..topic.partitions, Folder::Present, &together).await;
        if let Err(error) = opened {
            tracing::error!(topic = topic.name, %error, "a partition is offline");
        }
    }
    host.partitions.finish(together).await.map_err(|error| StartError::NotDurable(error.text))?;
    for topic in snapshot.topics.values() {
        match topic.state {
            State::Live => {}
            State::Promoting => {
                // If a partition is offline, the topic remains in this state. The next promotion request
                // continues.
                if let Err(error) = host.topics.resume(Topic::clone(topic)).await {
                    tracing::error!(topic = topic.name, %error, "the promotion is not complete");
                }
            }
            State::Creating | State::Deleting => {
                let unfinished = |error: ApiError| StartError::Unfinished {
                    topic: topic.name.clone(),
                    problem: error.text,
                };
                host.topics.remove(topic).await.map_err(unfinished)?;
            }
        }
    }
    Ok(())
}

async fn expire_producers_periodically(host: Weak<Host>) {
    while let Some(running) = host.upgrade() {
        let expiration_ms =
            i64::try_from(running.config.producer_id_expiration.as_millis()).unwrap_or(i64::MAX);
        let reserved = running.cluster.as_ref().map_or(i64::MAX, |cluster| cluster.reserved.get());
        for appender in &running.partitions.appenders {
            if appender.update(move |worker| worker.expire_producers(expiration_ms, reserved)).await.is_err()
            {
                return;
            }
        }
        drop(running);
        tokio::time::sleep(EXPIRY_INTERVAL).await;
    }
}

async fn flush_periodically(host: Weak<Host>) {
    while let Some(running) = host.upgrade() {
        for appender in &running.partitions.appenders {
            if appender.begin(Worker::flush_all).await.is_err() {
                return;
            }
        }
        running.groups.offset_store().flush();
        let interval = running.config.flush_interval;
        drop(running);
        tokio::time::sleep(interval).await;
    }
}
