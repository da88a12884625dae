//! Connects a client to the right brokers with the right logins, in whichever clusters it uses.
//!
//! It decides when another broker is the *substitute* for that of a port, and shows the logins that a cluster refuses on the status page.

mod asking;
mod booking;
mod sparing;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use verbatim_client::cluster::Broker;
use verbatim_net::Writer;
use verbatim_net::client::{ClientError, Security};
use verbatim_net::server::relay::{Closed, Identity};
use verbatim_protocol::messages::ApiVersionsResponse;
use verbatim_switch::{Era, Eras};

use crate::brokers::{BrokerId, Entrance};
use crate::clusters::{Role, Side};
use crate::produce::detours;
use crate::shared::Shared;
use crate::switching::arrivals::Booking;
use crate::upstream::expected::{Expected, Queue};
use crate::upstream::pool::{IDLE_MAX, Pool};
use crate::upstream::{Upstream, closed};

const NO_BROKER: &str = "no broker runs behind this address";

pub(super) struct Session<'a> {
    shared: &'a Shared,
    entrance: Entrance,
    host: IpAddr,
    queue: Queue<'a>,
    pub(super) client: Arc<Identity>,
    pub(super) client_id: String,
    /// The number of switches before this connection.
    pub(super) opened_after: u16,
    pub(super) greeting: Option<Bytes>,
    /// The broker of each cluster whose versions the client knows, or that it is connected to.
    chosen: BTreeMap<Role, Broker>,
    pools: BTreeMap<Role, Box<Pool<'a>>>,
    /// The connection for questions to the cluster that the client has not chosen. No other response waits for these.
    aside: Option<(Role, Box<Upstream<'a>>)>,
    /// The number of switches that this connection has seen, and the remaining time for which its writes may wait for
    /// rerouted ones.
    switches: u16,
    pub(super) patience: Duration,
    /// False if the client learns from a failed ApiVersions that its broker is lost, as it would from a refused connection.
    pub(super) needs_substitute: bool,
    /// True once another broker has answered for that of its port.
    pub(super) has_had_substitute: bool,
    booking: Booking<'a>,
}

impl<'a> Session<'a> {
    pub(super) fn new(
        shared: &'a Shared,
        entrance: Entrance,
        host: IpAddr,
        client: Identity,
        queue: Queue<'a>,
    ) -> Self {
        Self {
            shared,
            entrance,
            host,
            queue,
            client: Arc::new(client),
            client_id: String::new(),
            opened_after: shared.clusters.switch.gate.eras().latest(),
            greeting: None,
            chosen: BTreeMap::new(),
            pools: BTreeMap::new(),
            aside: None,
            switches: shared.clusters.switch.gate.eras().latest(),
            patience: detours::PATIENCE,
            needs_substitute: true,
            has_had_substitute: false,
            booking: shared.arrivals.book(),
        }
    }

    /// Returns an era at the cluster of the broker that the client has asked for.
    pub(super) fn chosen_era<'e>(&self, eras: &'e Eras) -> &'e Arc<Era> {
        let is_alias =
            |_: &_| self.shared.brokers.is_alias(self.shared.clusters.side(&eras.rest).role, self.entrance);
        eras.any_away().filter(is_alias).unwrap_or(&eras.rest)
    }

    fn is_chosen(&self, era: &Era) -> bool {
        Arc::ptr_eq(&self.chosen_era(&self.shared.clusters.switch.gate.eras()).link, &era.link)
    }

    async fn ask_versions(&mut self, era: &Era) -> Result<ApiVersionsResponse, Closed> {
        self.follow(era).await;
        let side = self.shared.clusters.side(era);
        let mut problem = NO_BROKER.to_owned();
        for broker in self.candidates(era) {
            match side.versions.of(&side.cluster, broker.id).await {
                Ok(response) => {
                    self.chosen.insert(side.role, broker);
                    return Ok(response);
                }
                Err(error) => problem = format!("broker {} does not respond: {}", broker.id, error.cause()),
            }
        }
        Err(Closed::because(problem))
    }

    async fn log_in_at(&mut self, era: &Era) -> Result<(), ClientError> {
        self.follow(era).await;
        if let Some(other) = self.shared.clusters.other_side(era)
            && let Ok(security) = self.security(other)
            && let Some(pool) = self.pools.get_mut(&other.role)
        {
            pool.set_security(security);
        }
        let connected = self.connect(era).await;
        self.reported(era, connected)
    }

    pub(super) async fn upstream(&mut self, era: &Era) -> Result<&mut Pool<'a>, ClientError> {
        let role = self.shared.clusters.side(era).role;
        self.follow(era).await;
        if !self.pools.contains_key(&role) {
            let connected = Box::pin(self.connect(era)).await;
            self.reported(era, connected)?;
        }
        self.pool(role)
    }

    fn pool(&mut self, role: Role) -> Result<&mut Pool<'a>, ClientError> {
        self.pools.get_mut(&role).map(Box::as_mut).ok_or_else(|| closed(NO_BROKER))
    }

    /// Returns the broker that gets this client's requests for a cluster, unless they are rerouted.
    pub(super) async fn broker(&mut self, era: &Era) -> Result<BrokerId, ClientError> {
        Ok((self.shared.clusters.side(era).role, self.upstream(era).await?.home.id))
    }

    /// Forwards the parts of a request.
    pub(super) async fn send(
        &mut self,
        parts: Vec<(BrokerId, impl Buf)>,
        expected: Expected<'a>,
    ) -> Result<(), ClientError> {
        for &((role, id), _) in &parts {
            self.pool(role)?.prepare(id).await?;
        }
        self.queue.send(expected).await.map_err(closed)?;
        for ((role, id), frame) in parts {
            self.pool(role)?.write(id, frame).await?;
        }
        Ok(())
    }

    /// Closes the connections that were not used for long before the last request, and those that a switch has made useless.
    pub(super) async fn tidy(&mut self, eras: &Eras) {
        if std::mem::replace(&mut self.switches, eras.latest()) != eras.latest() {
            self.patience = detours::PATIENCE;
            // Keep the connections if some topics have not moved: writes on a new connection could overtake earlier
            // ones.
            let home = self.shared.clusters.side(&eras.rest).role;
            let keeps_names = eras.are_several();
            self.retire(|role| !keeps_names || eras.away.is_none() && role != home).await;
        }
        let Some(last) = self.pools.values().filter_map(|pool| pool.last_use()).max() else { return };
        self.aside.take_if(|(_, upstream)| upstream.used + IDLE_MAX < last);
        for pool in self.pools.values_mut() {
            pool.retire_idle(last).await;
        }
    }

    pub(super) async fn retire(&mut self, is_meant: impl Fn(Role) -> bool) {
        self.chosen.retain(|role, _| !is_meant(*role));
        for (_, pool) in Vec::from_iter(self.pools.extract_if(.., |role, _| is_meant(*role))) {
            pool.retire().await;
        }
    }

    /// Ends the queue, and returns what keeps the connections to brokers open.
    pub(super) fn into_writers(self) -> Vec<Writer> {
        self.pools.into_values().flat_map(|pool| pool.into_writers()).collect()
    }

    /// Closes the connections to a substitute once the port's own broker is available.
    async fn follow(&mut self, era: &Era) {
        let brokers = &self.shared.brokers;
        let role = self.shared.clusters.side(era).role;
        let is_replaced = |chosen: &Broker| {
            brokers.behind(role, self.entrance).is_some_and(|own| own.id != chosen.id)
                && !brokers.has_left(role, self.entrance)
        };
        if (self.switches > 0 || self.has_had_substitute)
            && self.chosen.get(&role).is_some_and(is_replaced)
            && self.is_chosen(era)
        {
            self.retire(|its| its == role).await;
        }
    }

    /// Returns the brokers that may serve the client, in the order in which to try them.
    fn candidates(&mut self, era: &Era) -> Vec<Broker> {
        let brokers = &self.shared.brokers;
        let role = self.shared.clusters.side(era).role;
        let own = brokers.behind(role, self.entrance);
        if let Some(chosen) = self.chosen.get(&role) {
            return vec![chosen.clone()];
        } else if !self.is_chosen(era) {
            return own
                .and_then(|own| brokers.running(role, own.id))
                .into_iter()
                .chain(self.in_turn(role))
                .collect();
        }
        // Any broker will do for a port without one: its responses lead the client to the right leader or coordinator.
        let takes_any = own.is_none() && (self.entrance == Entrance::Bootstrap || self.switches > 0)
            || self.needs_substitute
                && self.has_lost_its_broker(era)
                && brokers.allows_substitute(role, self.entrance);
        if !takes_any {
            return Vec::from_iter(own);
        }
        self.has_had_substitute |= self.entrance != Entrance::Bootstrap;
        self.in_turn(role).into_iter().chain(own).collect()
    }

    /// Returns true if the client's broker is the first of several running ones.
    pub(super) fn is_for_first_of_several(&self, era: &Era) -> bool {
        let brokers = &self.shared.brokers;
        let role = self.shared.clusters.side(era).role;
        let running = Vec::from_iter(brokers.status(role).into_iter().filter(|one| one.is_running));
        matches!((&*running, brokers.behind(role, self.entrance)), ([first, _, ..], Some(own)) if first.id == own.id)
    }

    /// Lets later connections to its port fail. Only that makes franz-go keep its writes for a partition without a leader.
    pub(super) fn end_substitution(&self, era: &Era) {
        self.shared.brokers.forbid_substitute(self.shared.clusters.side(era).role, self.entrance);
    }

    /// Returns true if the broker of its port has left this cluster, rather than belonging to the other one.
    pub(super) fn has_lost_its_broker(&self, era: &Era) -> bool {
        let brokers = &self.shared.brokers;
        let role = self.shared.clusters.side(era).role;
        brokers.has_left(role, self.entrance)
            && (self.switches == 0 || brokers.behind(role, self.entrance).is_some())
    }

    /// Shows the result of a login on the status page.
    fn reported<T>(&self, era: &Era, connected: Result<T, ClientError>) -> Result<T, ClientError> {
        let Shared { authentication, counters, problems, .. } = self.shared;
        let logins = authentication.at(self.shared.clusters.side(era).role);
        let user = self.client.principal.name();
        match &connected {
            Ok(_) => {
                logins.note_success(user);
                authentication.refused.end(user, self.host);
            }
            Err(denied @ ClientError::Denied { .. }) => {
                counters.failed_logins.add(1);
                counters
                    .missing_logins
                    .add((!logins.has(user) && logins.of(user, Some(&self.client)).is_err()).into());
                authentication.refused.add(Some(user), self.host, &denied.to_string());
            }
            Err(_) => return connected,
        }
        self.shared.outcomes().note_login(user, &self.client_id, era, connected.is_ok());
        let remedy = format!(
            "Put client properties that the cluster accepts into its file in the folder --{}.",
            logins.option("logins")
        );
        let place = if self.shared.clusters.switch.gate.eras().is_away(era) { " in moved waves" } else { "" };
        problems.set(&format!("client {}{place}", self.client.principal), connected.as_ref().err(), &remedy);
        connected
    }

    fn security(&self, side: &Side) -> Result<Security, ClientError> {
        let principal = &self.client.principal;
        let denied = |remedy| ClientError::Denied {
            problem: format!("{principal} has no login at the cluster"),
            remedy,
        };
        self.shared.authentication.at(side.role).of(principal.name(), Some(&self.client)).map_err(denied)
    }

    async fn connect(&mut self, era: &Era) -> Result<(), ClientError> {
        let role = self.shared.clusters.side(era).role;
        let security = self.security(self.shared.clusters.side(era))?;
        if let Some(pool) = self.pools.get_mut(&role) {
            pool.set_security(security);
            return Ok(());
        }
        let mut opened = Err(closed(NO_BROKER));
        for broker in self.candidates(era) {
            let mut pool = Pool::new(
                (role, broker.clone()),
                security.clone(),
                self.caller(),
                &self.shared.spares,
                self.queue.clone(),
            );
            opened = pool.at_home().await.map(drop).map(|()| pool);
            self.chosen.insert(role, broker);
            if !matches!(opened, Err(ClientError::Connect(_))) {
                break;
            }
        }
        opened.map(|pool| _ = self.pools.insert(role, Box::new(pool)))
    }
}
