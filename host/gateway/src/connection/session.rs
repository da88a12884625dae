//! Connects a client to the right broker with the right login, in whichever cluster it uses.

use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use verbatim_client::cluster::Broker;
use verbatim_net::client::ClientError;
use verbatim_net::server::relay::{Closed, Identity};
use verbatim_protocol::messages::ApiVersionsResponse;
use verbatim_switch::Era;

use crate::brokers::Entrance;
use crate::shared::Shared;
use crate::upstream::Upstream;
use crate::upstream::expected::Queue;
use crate::upstream::pool::Pool;

const NO_BROKER: &str = "no broker runs behind this address";

pub(super) struct Session<'a> {
    shared: &'a Shared,
    entrance: Entrance,
    host: IpAddr,
    queue: Queue<'a>,
    pub(super) client: Arc<Identity>,
    pub(super) greeting: Option<Bytes>,
    /// The era and the broker whose versions the client knows, or that it is connected to.
    chosen: Option<(u16, Broker)>,
    /// False if the client learns from a failed ApiVersions that its broker is lost, as it would from a refused connection.
    pub(super) needs_substitute: bool,
    /// True once another broker has answered for that of its port.
    pub(super) has_had_substitute: bool,
    pub(super) upstream: Option<Pool<'a>>,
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
            greeting: None,
            chosen: None,
            needs_substitute: true,
            has_had_substitute: false,
            upstream: None,
        }
    }

    pub(super) async fn versions(&mut self, era: &Era) -> Result<ApiVersionsResponse, Closed> {
        self.follow(era).await;
        let (side, mut problem) = (self.shared.side(era), NO_BROKER.to_owned());
        for broker in self.candidates(era) {
            match side.versions.of(&side.cluster, broker.id).await {
                Ok(response) => {
                    self.chosen = Some((era.number, broker));
                    return Ok(response);
                }
                Err(error) => problem = format!("broker {} does not respond: {}", broker.id, error.cause()),
            }
        }
        Err(Closed::because(problem))
    }

    pub(super) async fn log_in(&mut self, era: &Era, client: Identity) -> Result<(), ClientError> {
        self.client = Arc::new(client);
        self.follow(era).await;
        self.connect_or_report(era).await
    }

    pub(super) async fn upstream(&mut self, era: &Era) -> Result<&mut Pool<'a>, ClientError> {
        self.follow(era).await;
        if self.upstream.is_none() {
            Box::pin(self.connect_or_report(era)).await?;
        }
        let pool = self.upstream.as_mut().ok_or_else(no_broker)?;
        pool.retire_idle().await;
        Ok(pool)
    }

    pub(super) async fn at_home(&mut self, era: &Era) -> Result<&mut Upstream<'a>, ClientError> {
        self.upstream(era).await?.at_home().await
    }

    /// Gives up a broker of an earlier era, or one that has answered for another which is now there.
    async fn follow(&mut self, era: &Era) {
        let (brokers, role) = (&self.shared.brokers, self.shared.side(era).role);
        let may_differ = era.number > 0 || self.has_had_substitute;
        let is_replaced = |id| {
            brokers.behind(role, self.entrance).is_some_and(|own| own.id != id)
                && !brokers.has_left(role, self.entrance)
        };
        let is_outdated =
            |(its, broker): &mut (u16, Broker)| *its != era.number || may_differ && is_replaced(broker.id);
        if self.chosen.take_if(is_outdated).is_some()
            && let Some(old) = self.upstream.take()
        {
            old.retire().await;
        }
    }

    /// Returns the brokers that may serve the client, in the order in which to try them.
    fn candidates(&mut self, era: &Era) -> Vec<Broker> {
        if let Some((_, chosen)) = &self.chosen {
            return vec![chosen.clone()];
        }
        let (brokers, role) = (&self.shared.brokers, self.shared.side(era).role);
        let own = brokers.behind(role, self.entrance);
        // Any broker can tell a client that the id of the other cluster has gone, or that it is not the coordinator.
        let takes_any = own.is_none() && (self.entrance == Entrance::Bootstrap || era.number > 0)
            || self.needs_substitute
                && self.has_lost_its_broker(era)
                && brokers.allows_substitute(role, self.entrance);
        if !takes_any {
            return Vec::from_iter(own);
        }
        self.has_had_substitute |= self.entrance != Entrance::Bootstrap;
        brokers.in_turn(role).into_iter().chain(own).collect()
    }

    /// Returns true if its broker is the first of several running ones.
    pub(super) fn is_for_first_of_several(&self, era: &Era) -> bool {
        let (brokers, role) = (&self.shared.brokers, self.shared.side(era).role);
        let running = Vec::from_iter(brokers.status(role).into_iter().filter(|one| one.is_running));
        matches!((&*running, brokers.behind(role, self.entrance)), ([first, _, ..], Some(own)) if first.id == own.id)
    }

    /// Lets later connections to its port fail. Only that makes franz-go keep its writes for a partition without a leader.
    pub(super) fn end_substitution(&self, era: &Era) {
        self.shared.brokers.forbid_substitute(self.shared.side(era).role, self.entrance);
    }

    /// Returns true if the broker of its port has left this cluster, rather than belonging to the other one.
    pub(super) fn has_lost_its_broker(&self, era: &Era) -> bool {
        let (brokers, role) = (&self.shared.brokers, self.shared.side(era).role);
        brokers.has_left(role, self.entrance)
            && (era.number == 0 || brokers.behind(role, self.entrance).is_some())
    }

    async fn connect_or_report(&mut self, era: &Era) -> Result<(), ClientError> {
        let connected = self.connect(era).await;
        let Shared { counters, refusals, problems, .. } = self.shared;
        let (logins, user) = (&self.shared.side(era).logins, self.client.principal.name());
        match &connected {
            Ok(()) => {
                logins.note_success(user);
                refusals.end(user, self.host);
            }
            Err(denied @ ClientError::Denied { .. }) => {
                counters.failed_logins.add(1);
                counters
                    .missing_logins
                    .add((!logins.has(user) && logins.of(user, Some(&self.client)).is_err()).into());
                refusals.add(Some(user), self.host, &denied.to_string());
            }
            Err(_) => return connected,
        }
        let remedy = format!(
            "Put client properties that the cluster accepts into its file in the folder --{}.",
            logins.option("logins")
        );
        problems.set(&format!("client {}", self.client.principal), connected.as_ref().err(), &remedy);
        connected
    }

    async fn connect(&mut self, era: &Era) -> Result<(), ClientError> {
        let principal = &self.client.principal;
        let denied = |remedy| ClientError::Denied {
            problem: format!("{principal} has no login at the cluster"),
            remedy,
        };
        let security =
            self.shared.side(era).logins.of(principal.name(), Some(&self.client)).map_err(denied)?;
        if let Some(upstream) = &mut self.upstream {
            upstream.set_security(security);
            return Ok(());
        }
        let mut opened = Err(no_broker());
        for broker in self.candidates(era) {
            let mut pool =
                Pool::new(broker.clone(), security.clone(), self.greeting.clone(), self.queue.clone());
            opened = pool.at_home().await.map(drop).map(|()| pool);
            self.chosen = Some((era.number, broker));
            if !matches!(opened, Err(ClientError::Connect(_))) {
                break;
            }
        }
        opened.map(|upstream| self.upstream = Some(upstream))
    }
}

fn no_broker() -> ClientError {
    ClientError::Closed { reason: NO_BROKER.to_owned() }
}
