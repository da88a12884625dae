//! A client's connections to one cluster: that to the broker of its port, and after a switch those to its leaders and coordinators.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Buf;
use tokio::sync::oneshot;
use tokio::time::Instant;
use verbatim_client::cluster::Broker;
use verbatim_net::client::{ClientError, Security};
use verbatim_switch::{KeyType, Spares};

use super::expected::{Expected, Queue};
use super::leaders::Leaders;
use super::opening::{Caller, Spare};
use super::{Upstream, closed};
use crate::clusters::Role;

/// The idle time after which a connection is closed. Otherwise its broker would close it later, which would end the
/// client's connection too.
pub(crate) const IDLE_MAX: Duration = Duration::from_secs(60);
const COORDINATORS_MAX: usize = 256;

/// A group or a transactional id.
pub(crate) type Coordinated = (KeyType, String);

pub(crate) struct Pool<'a> {
    /// The broker that the client has chosen.
    pub(crate) home: Broker,

    pub(crate) leaders: Leaders,
    role: Role,
    security: Security,
    caller: Caller,
    spares: &'a Spares<Spare>,
    queue: Queue<'a>,
    open: BTreeMap<i32, Upstream<'a>>,
    /// The real coordinators of the groups and transactional ids whose requests the client sends to `home`.
    coordinators: BTreeMap<Coordinated, Broker>,
}

impl<'a> Pool<'a> {
    pub(crate) fn new(
        (role, home): (Role, Broker),
        security: Security,
        caller: Caller,
        spares: &'a Spares<Spare>,
        queue: Queue<'a>,
    ) -> Self {
        Self {
            home,
            leaders: Leaders::default(),
            role,
            security,
            caller,
            spares,
            queue,
            open: BTreeMap::new(),
            coordinators: BTreeMap::new(),
        }
    }

    pub(crate) fn set_security(&mut self, security: Security) {
        self.open.values_mut().for_each(|upstream| upstream.security = security.clone());
        self.security = security;
    }

    /// Returns the connection to a broker, which is opened if necessary.
    pub(crate) async fn to(&mut self, broker: &Broker) -> Result<&mut Upstream<'a>, ClientError> {
        if !self.open.contains_key(&broker.id) {
            let opened = Upstream::open(
                (self.role, broker.clone()),
                self.security.clone(),
                &self.caller,
                self.spares,
                self.queue.clone(),
            );
            self.open.insert(broker.id, Box::pin(opened).await?.attach().await?);
        }
        self.open.get_mut(&broker.id).ok_or_else(|| closed("by the gateway"))
    }

    pub(crate) async fn at_home(&mut self) -> Result<&mut Upstream<'a>, ClientError> {
        self.to(&self.home.clone()).await
    }

    /// Renews the session at a broker. All but the client's own must be connected.
    pub(crate) async fn prepare(&mut self, node: i32) -> Result<(), ClientError> {
        self.connected(node).await?.prepare().await
    }

    /// Forwards a request. The caller must have called [`Self::prepare`], and then queued the request's entry.
    pub(crate) async fn write(&mut self, node: i32, frame: impl Buf) -> Result<(), ClientError> {
        self.connected(node).await?.write(frame).await
    }

    async fn connected(&mut self, node: i32) -> Result<&mut Upstream<'a>, ClientError> {
        if node == self.home.id && !self.open.contains_key(&node) {
            return self.at_home().await;
        }
        self.open.get_mut(&node).ok_or_else(|| closed("by the gateway"))
    }

    /// Waits until all earlier requests are answered.
    pub(crate) async fn catch_up(&mut self) {
        let (sender, reached) = oneshot::channel();
        // The next request notices a connection that has ended.
        _ = self.queue.send(Expected::Reached(sender)).await;
        _ = reached.await;
    }

    pub(crate) fn coordinator(&self, of: Option<&Coordinated>) -> Broker {
        of.and_then(|of| self.coordinators.get(of)).unwrap_or(&self.home).clone()
    }

    pub(crate) fn set_coordinator(&mut self, of: Coordinated, broker: Broker) {
        if self.coordinators.len() >= COORDINATORS_MAX {
            self.coordinators.pop_first();
        }
        self.coordinators.insert(of, broker);
    }

    pub(crate) fn last_use(&self) -> Option<Instant> {
        self.open.values().map(|upstream| upstream.used).max()
    }

    /// Closes the connections that were idle at this time, once their requests are answered.
    pub(crate) async fn retire_idle(&mut self, last: Instant) {
        let idle = self.open.extract_if(.., |_, upstream| upstream.used + IDLE_MAX < last);
        for (node, upstream) in Vec::from_iter(idle) {
            tracing::debug!(node, "an idle connection to a broker is closed");
            _ = self.queue.send(Expected::Retired((self.role, node), upstream.writer)).await;
        }
    }

    /// Closes all connections, once their requests are answered.
    pub(crate) async fn retire(self) {
        for (node, upstream) in self.open {
            _ = self.queue.send(Expected::Retired((self.role, node), upstream.writer)).await;
        }
    }

    /// Ends the queue, and returns what keeps the connections open.
    pub(crate) fn into_writers(self) -> Vec<verbatim_net::Writer> {
        self.open.into_values().map(|upstream| upstream.writer).collect()
    }
}
