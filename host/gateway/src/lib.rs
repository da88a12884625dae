//! A gateway forwards the Kafka protocol to a cluster, and lets modules judge what producers write. This crate is a part of the command
//! `verbatim`, and no library for other programs.
//!
//! | module | subject |
//! |---|---|
//! | `connection` | one client: forwarding its requests, and passing on the responses |
//! | `translation` | the ids, epochs and sequences that clients keep after a switch |
//! | `switching` | being ready for a switch: both clusters, the clients' presence, spare connections |
//! | `waves` | the owners of new names, transactions that would span both clusters, a cluster that hangs |
//! | `failures` | applications that fail because of a switch |
//! | `upstream` | the connections of a client to brokers |
//! | `produce` | judging batches, and the order and retries of a producer's batches |
//! | `rules` | deploying and loading modules, and the rules in force |
//! | `logins` | the users' files, passwords and certificates, and the clients that were not let in |
//! | `clients` | who is connected, with which library, and what each uses and needs |
//! | `brokers` | the port or the host name of each broker |
//! | `clusters` | the one or two clusters, and the table that all gateways share |
//! | `messages` | the offered APIs, where each goes, and the fields of their messages |
//! | `reports`, `monitor` | counters, problems and the log; the metrics and the status page |
//!
//! `shared` has the state of all of them, and `tasks` lists what runs beside the clients.

mod brokers;
mod clients;
mod clusters;
mod config;
mod connection;
mod failures;
mod logins;
mod messages;
mod monitor;
mod produce;
mod recovery;
mod reports;
mod rules;
mod shared;
mod start_warnings;
mod switching;
mod tasks;
mod translation;
mod upstream;
mod waves;
mod workers;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
pub use brokers::BrokerNames;
use brokers::Brokers;
pub use clusters::Role;
pub use config::{Access, Config};
pub use logins::Logins;
pub use recovery::{Recovered, accept_loss, fail_over};
use rules::deployments::{self, Deployments};
use shared::Shared;
pub use start_warnings::warnings;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::timeout;
use verbatim_modules::site::Properties;
use verbatim_modules::{Modules, Topics};
use verbatim_monitor::{Endpoint, Health, Site as _};
use verbatim_net::server::{Server, Simulated};
pub use verbatim_switch::{Assurances, FailedOver, Losses, ignores_suspensions, respect_waves};
use verbatim_switch::{Ignored as _, Participant};
use verbatim_topics::patterns::Patterns;
use workers::Workers;

/// The time for which a gateway tries to tell the others that it has ended.
const LEAVE_MAX: Duration = Duration::from_secs(3);

/// A running gateway.
pub struct Gateway {
    shared: Arc<Shared>,
    stop: oneshot::Sender<()>,
    serving: JoinHandle<()>,
    following: JoinSet<()>,
    endpoint: Option<Endpoint>,
    _workers: Workers,
}

impl Gateway {
    /// Opens the ports, loads the deployed modules, and then serves clients on threads of their own.
    ///
    /// # Errors
    /// A port is in use, or the cluster or the topic of the gateways cannot be used.
    pub async fn start(config: Config, modules: Arc<Modules>) -> anyhow::Result<Self> {
        let mut gateway = Self::serve(config, modules, None).await?;
        for task in tasks::UNSIMULATED {
            gateway.following.spawn(tasks::owning(task, &gateway.shared));
        }
        Ok(gateway)
    }

    /// Works like [`Self::start`] in a simulation, which has neither sockets nor threads. The logins are not read again.
    #[doc(hidden)]
    pub async fn simulate(config: Config, modules: Arc<Modules>, clients: Simulated) -> anyhow::Result<Self> {
        Self::serve(config, modules, Some(clients)).await
    }

    async fn serve(
        mut config: Config,
        modules: Arc<Modules>,
        simulated: Option<Simulated>,
    ) -> anyhow::Result<Self> {
        let mut server = Server::new(config.limits.clone())?;
        let (opened, sockets) = mpsc::unbounded_channel();
        let brokers = Brokers::listen(
            &config.listener,
            config.broker_names.take(),
            simulated.is_none().then_some(opened),
        )?;
        server.trust(std::mem::take(&mut config.balancers));
        let workers = if simulated.is_some() { Workers::default() } else { Workers::start()? };
        if let Some(clients) = simulated {
            server.serve_simulated(clients);
        }
        let metrics = config.metrics.clone();
        let protection = config.listener.protection.clone();
        let shared = Arc::new(Shared::new(config, brokers, modules));
        let mut endpoint = None;
        if let Some((address, protection)) = metrics {
            let bound =
                TcpListener::bind(address).await.and_then(|socket| Ok((socket.local_addr()?, socket)));
            let (address, socket) =
                bound.with_context(|| format!("cannot listen, metrics-listen=`{address}`"))?;
            // A probe must fail if the clients' threads hang.
            let clients = workers.handle();
            let _entered = clients.enter();
            endpoint = Some(Endpoint::start((socket, address), protection, Arc::<Shared>::clone(&shared)));
        }
        shared.looking().prepare().await?;
        let mut following = JoinSet::new();
        for task in tasks::STARTING {
            following.spawn(tasks::owning(task, &shared));
        }
        let started = async {
            shared.looking().until_routed().await?;
            brokers::following::follow(&shared.clusters, &shared.brokers, &shared.problems).await
        };
        if let Err(error) = started.await {
            following.shutdown().await;
            let left = timeout(LEAVE_MAX, shared.clusters.switch.leave()).await.map_err(Into::into).flatten();
            left.ignored("cannot tell the other gateways that this one has not started");
            return Err(error);
        }
        for task in tasks::SERVING {
            following.spawn(tasks::owning(task, &shared));
        }
        // The threads of the clients must own the sockets that it opens for them.
        following.spawn_on(tasks::owning(tasks::preconnect, &shared), &workers.handle());
        let (stop, stopped) = oneshot::channel();
        let stopped = async { _ = stopped.await };
        let serving = workers.handle().spawn(server.relay(Arc::clone(&shared), protection, sockets, stopped));
        shared.is_serving.send_replace(true);
        Ok(Self { shared, stop, serving, following, endpoint, _workers: workers })
    }

    /// Returns the address for `bootstrap.servers`, as it is bound.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.shared.brokers.bootstrap
    }

    /// Returns the addresses of the cluster that the clients use.
    #[must_use]
    pub fn cluster(&self) -> String {
        self.shared.clusters.active().address()
    }

    /// Returns its part in switches.
    #[doc(hidden)]
    #[must_use]
    pub fn participant(&self) -> &Participant {
        &self.shared.clusters.switch
    }

    /// Returns the address of the metrics.
    #[must_use]
    pub fn metrics_addr(&self) -> Option<SocketAddr> {
        self.endpoint.as_ref().map(Endpoint::address)
    }

    /// Returns the id of each running broker, and the port on which the gateway listens for it.
    #[must_use]
    pub fn ports(&self) -> Vec<(i32, u16)> {
        self.shared.brokers.ports(self.shared.clusters.active().role)
    }

    /// Returns the same for the other cluster, as far as it has answered.
    #[must_use]
    pub fn other_ports(&self) -> Vec<(i32, u16)> {
        let other = self.shared.clusters.other_side(&self.shared.clusters.switch.gate.era());
        other.map_or_else(Vec::new, |side| self.shared.brokers.ports(side.role))
    }

    /// Returns a function that reads the topics for one command of [`Modules`]. It blocks the thread.
    pub fn topics(&self) -> impl Fn() -> anyhow::Result<Box<dyn Topics>> + Send + Sync + use<> {
        let shared = Arc::clone(&self.shared);
        let runtime = tokio::runtime::Handle::current();
        move || {
            Ok(Box::new(Deployments::read(
                Arc::clone(&shared.clusters),
                Arc::clone(&shared.modules),
                runtime.clone(),
            )?))
        }
    }

    /// Returns a function that tells the configs of the topics and the patterns for future ones. It blocks the thread briefly.
    pub fn configs(&self) -> impl Fn() -> (BTreeMap<String, Properties>, Patterns) + Send + Sync + use<> {
        let shared = Arc::clone(&self.shared);
        let runtime = tokio::runtime::Handle::current();
        move || runtime.block_on(deployments::configs(shared.clusters.active()))
    }

    /// Returns a function that tells whether the gateway forwards requests.
    pub fn readiness(&self) -> impl Fn() -> Health + Send + Sync + use<> {
        let shared = Arc::clone(&self.shared);
        move || shared.ready()
    }

    /// Stops reading requests, and passes on the responses to those in flight.
    pub async fn shutdown(mut self) {
        self.shared.is_serving.send_replace(false);
        let has_fragile_clients = !self.shared.clients.fragile_applications().is_empty();
        drop(self.stop);
        self.shared.last_connections.close(has_fragile_clients).await;
        _ = self.serving.await;
        self.following.shutdown().await;
        let switch = &self.shared.clusters.switch;
        let left = timeout(LEAVE_MAX, switch.leave()).await.map_err(Into::into).flatten();
        if let Err(error) = left {
            tracing::warn!(
                error = format!("{error:#}"),
                "cannot tell the other gateways: the next deployment will wait for this gateway's lease to end"
            );
            let stored = timeout(LEAVE_MAX, switch.leave_last_report()).await.map_err(Into::into).flatten();
            stored.ignored(
                "cannot store the offsets that its clients know: a fail-over will miss this gateway's report",
            );
        }
        if let Some(endpoint) = self.endpoint {
            endpoint.end().await;
        }
    }
}
