//! A gateway forwards the Kafka protocol to a cluster, and lets modules judge what producers write. This crate is a part of the command
//! `verbatim`, and no library for other programs.
//!
//! - `connection` serves a client over its own connection to one broker, with one of the `logins`.
//! - `secrets` follows their files, `passwords` decides which are valid, and `refusals` remembers who was not let in.
//! - `brokers` gives each broker a port or a host name, and `api` lists the requests that are offered, and where each goes.
//! - `produce` applies the `rules`, which the `follower` takes from the `table` that all gateways of a cluster share.
//! - `withheld` keeps clients from changing the topic of that table.
//! - `deployments` writes to that table on behalf of the `module` commands.
//! - `switching` prepares a live migration from one `side` to the other, and `translation` hides it from the clients.
//! - After a switch, `alarms` finds the applications whose `outcomes` are `failures`.
//! - Between the waves of a migration, the `items` of a request go to their owners, and `misplaced` reports what must wait.
//!   The `probe` of the other cluster spares the clients that use nothing of it any wait for it.

mod alarms;
mod api;
mod arrivals;
mod broker_ids;
mod broker_names;
mod brokers;
mod certificates;
mod clients;
mod config;
mod connection;
mod continued;
mod counters;
mod deployments;
mod detours;
mod ends;
mod failures;
mod fetch_session;
mod field;
mod follower;
mod framing;
mod franz_go;
mod internal_topics;
mod items;
mod leaders;
mod librdkafka;
mod logins;
mod misplaced;
mod monitor;
mod needs;
mod opening;
mod outcomes;
mod parts;
mod passwords;
mod preconnecting;
mod probe;
mod probing;
mod problems;
mod produce;
mod recovery;
mod refusals;
mod repeats;
mod rules;
mod secrets;
mod shared;
mod side;
mod size_limits;
mod standstills;
mod switching;
mod table;
mod throttling;
mod translation;
mod upstream;
mod versions;
mod warnings;
mod withheld;
mod workers;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
pub use broker_names::BrokerNames;
use brokers::Brokers;
pub use config::{Access, Config};
use deployments::Deployments;
use follower::Follower;
pub use logins::Logins;
pub use recovery::{Recovered, accept_loss, fail_over};
use shared::Shared;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinHandle, JoinSet};
use verbatim_modules::site::Properties;
use verbatim_modules::{Modules, Topics};
use verbatim_monitor::{Endpoint, Health, Site as _};
use verbatim_net::server::{Server, Simulated};
use verbatim_switch::Participant;
pub use verbatim_switch::{Assurances, FailedOver, Losses, ignores_suspensions, respect_waves};
use verbatim_topics::patterns::Patterns;
pub use warnings::warnings;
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
        gateway.following.spawn(secrets::keep_reading(Arc::clone(&gateway.shared)));
        gateway.following.spawn(passwords::keep_retiring(Arc::clone(&gateway.shared)));
        gateway.following.spawn(warnings::log(Arc::clone(&gateway.shared)));
        gateway.following.spawn(standstills::keep_watching());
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
        switching::prepare(&shared).await?;
        let mut following = JoinSet::new();
        let participant = Arc::clone(&shared);
        following.spawn(switching::keep_describing(Arc::clone(&shared)));
        following.spawn(async move {
            let mut follower = Follower::default();
            match participant.switch.run(&mut || follower.apply(&participant)).await {}
        });
        let started = async {
            switching::until_routed(&shared).await?;
            follower::follow_brokers(&shared).await
        };
        if let Err(error) = started.await {
            following.shutdown().await;
            // Otherwise the next deployment waits for its lease.
            _ = tokio::time::timeout(LEAVE_MAX, shared.switch.leave()).await;
            return Err(error);
        }
        following.spawn(follower::keep_storing_ports(Arc::clone(&shared)));
        following.spawn(alarms::keep_raising(Arc::clone(&shared)));
        following.spawn(switching::keep_looking(Arc::clone(&shared)));
        following.spawn(probing::keep_probing(Arc::clone(&shared)));
        following.spawn(follower::keep_following_brokers(Arc::clone(&shared)));
        // The threads of the clients must own the sockets that it opens for them.
        following.spawn_on(preconnecting::run(Arc::clone(&shared)), &workers.handle());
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
        self.shared.active().address()
    }

    /// Returns its part in switches.
    #[doc(hidden)]
    #[must_use]
    pub fn participant(&self) -> &Participant {
        &self.shared.switch
    }

    /// Returns the address of the metrics.
    #[must_use]
    pub fn metrics_addr(&self) -> Option<SocketAddr> {
        self.endpoint.as_ref().map(Endpoint::address)
    }

    /// Returns the id of each running broker, and the port on which the gateway listens for it.
    #[must_use]
    pub fn ports(&self) -> Vec<(i32, u16)> {
        self.shared.brokers.ports(self.shared.active().role)
    }

    /// Returns the same for the other cluster, as far as it has answered.
    #[must_use]
    pub fn other_ports(&self) -> Vec<(i32, u16)> {
        let other = self.shared.other_side(&self.shared.switch.gate.era());
        other.map_or_else(Vec::new, |side| self.shared.brokers.ports(side.role))
    }

    /// Returns a function that reads the topics for one command of [`Modules`]. It blocks the thread.
    pub fn topics(&self) -> impl Fn() -> anyhow::Result<Box<dyn Topics>> + Send + Sync + use<> {
        let shared = Arc::clone(&self.shared);
        let runtime = tokio::runtime::Handle::current();
        move || Ok(Box::new(Deployments::read(Arc::clone(&shared), runtime.clone())?))
    }

    /// Returns a function that tells the configs of the topics and the patterns for future ones. It blocks the thread briefly.
    pub fn configs(&self) -> impl Fn() -> (BTreeMap<String, Properties>, Patterns) + Send + Sync + use<> {
        let shared = Arc::clone(&self.shared);
        let runtime = tokio::runtime::Handle::current();
        move || runtime.block_on(deployments::configs(shared.active()))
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
        if !matches!(tokio::time::timeout(LEAVE_MAX, self.shared.switch.leave()).await, Ok(Ok(()))) {
            tracing::warn!(
                "cannot tell the other gateways: the next deployment will wait for this gateway's lease to end"
            );
            // A fail-over reports it if this fails too.
            _ = tokio::time::timeout(LEAVE_MAX, self.shared.switch.leave_last_report()).await;
        }
        if let Some(endpoint) = self.endpoint {
            endpoint.end().await;
        }
    }
}
