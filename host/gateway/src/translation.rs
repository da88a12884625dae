//! Lets running clients go on at another cluster with the ids and epochs that they know.
//!
//! This folder changes the messages. What the id of a producer or a member becomes is decided in `host/switch/src/gateway`: for producers
//! in `producer_ids.rs` and `identities.rs`.
//!
//! This file sends a request to its coordinator. After a switch, it follows NOT_COORDINATOR in the client's place.

pub(crate) mod aliases;
mod commits;
pub(crate) mod former_brokers;
pub(crate) mod leader_epochs;
mod members;
pub(crate) mod offers;
pub(crate) mod pieces;
mod placeholders;
pub(crate) mod producers;
pub(crate) mod resets;
mod searches;
pub(crate) mod topic_ids;
pub(crate) mod transactions;

use std::time::Duration;

use anyhow::{Context as _, bail};
use bytes::Bytes;
use verbatim_client::cluster::Broker;
use verbatim_net::server::relay::Requests;
use verbatim_protocol::messages::FindCoordinatorRequest;
use verbatim_protocol::shape::fields::{Fields, Shapes};
use verbatim_protocol::shape::transactions::{ADD_OFFSETS_TO_TXN, ADD_PARTITIONS_TO_TXN, END_TXN};
use verbatim_protocol::{ApiKey, ErrorCode};
use verbatim_switch::{Era, Eras, KeyType};

use crate::brokers::Brokers;
use crate::clusters::Clusters;
use crate::messages::{errors, field};
use crate::shared::Shared;
use crate::upstream::pool::{Coordinated, Pool};

/// The last version with a single key.
pub(crate) const FIND_COORDINATOR_VERSION: i16 = 3;
const GIVEN_UP: &str = "the client has given up its request";

/// One request whose response the gateway awaits. The broker always sees it, and thus checks the client's permissions.
pub(crate) struct Exchange<'a, 'b> {
    pub(crate) clusters: &'a Clusters,
    pub(crate) brokers: &'a Brokers,
    pub(crate) eras: &'a Eras,
    /// The era of the first name in the request.
    pub(crate) era: &'a Era,
    pub(crate) application: &'a str,
    pub(crate) key: i16,
    pub(crate) version: i16,
    pub(crate) shapes: Shapes,
    pub(crate) client: &'a mut Requests<'b, Shared>,
    pub(crate) pool: &'a mut Pool<'b>,
    /// Whether a broker has got the request already.
    pub(crate) is_sent: bool,
}

impl Exchange<'_, '_> {
    /// Sends a request to its coordinator. After a switch, follows NOT_COORDINATOR itself, because some clients would
    /// rejoin their group on that error.
    async fn ask(&mut self, request: Fields) -> anyhow::Result<Fields> {
        let delay = Duration::from_millis(rebalance_ms(&request).unwrap_or(0));
        let subject = if self.eras.latest() > 0 { coordinated(self.key, &request) } else { None };
        let asked = self.pool.coordinator(subject.as_ref());
        let frame = request.into_frame();
        let response = self.ask_at(&asked, frame.clone(), delay).await?;
        let Some(subject) =
            subject.filter(|_| errors(&response).any(|code| code == ErrorCode::NotCoordinator.number()))
        else {
            return Ok(response);
        };
        let found = self.find_coordinator(&asked, &subject).await?.filter(|id| *id != asked.id);
        match found.and_then(|id| self.brokers.running(self.clusters.side(self.era).role, id)) {
            Some(broker) if self.pool.to(&broker).await.is_ok() => {
                self.pool.set_coordinator(subject, broker.clone());
                self.ask_at(&broker, frame, delay).await
            }
            _ => Ok(response),
        }
    }

    /// Finds a coordinator over the client's own connection. A shared one would be slow, because all clients ask at
    /// once after a switch.
    async fn find_coordinator(
        &mut self,
        broker: &Broker,
        (kind, key): &Coordinated,
    ) -> anyhow::Result<Option<i32>> {
        let request =
            FindCoordinatorRequest::default().with_key_type(*kind as i8).with_key(key.clone().into());
        let found = self.pool.to(broker).await?.look_up(FIND_COORDINATOR_VERSION, request).await?;
        Ok((found.error_code == 0).then_some(found.node_id.0))
    }

    async fn ask_at(&mut self, broker: &Broker, frame: Bytes, delay: Duration) -> anyhow::Result<Fields> {
        let upstream = self.pool.to(broker).await?;
        // A client that has left may have sent later requests over another connection, which a repetition would undo.
        if self.is_sent && self.client.look_for_end() {
            bail!(GIVEN_UP);
        }
        self.is_sent = true;
        Ok(self.shapes.response(self.version, upstream.ask(frame, delay).await?)?)
    }

    async fn wait<T>(&mut self, wait: impl Future<Output = T>) -> anyhow::Result<T> {
        self.client.unless_closed(wait).await.context(GIVEN_UP)
    }
}

/// Returns what decides the coordinator of a request, unless it has several groups.
fn coordinated(key: i16, request: &Fields) -> Option<Coordinated> {
    let is_of_transaction =
        [ApiKey::InitProducerId.number(), ADD_PARTITIONS_TO_TXN, ADD_OFFSETS_TO_TXN, END_TXN].contains(&key);
    let (kind, field) = if is_of_transaction {
        (KeyType::Transaction, field::TRANSACTIONAL_ID)
    } else {
        (KeyType::Group, field::GROUP_ID)
    };
    let mut names = request.all(&[field]);
    let only = names.next().filter(|_| names.next().is_none())?;
    Some((kind, only.text().to_owned()))
}

/// Returns the time for which a member's join may wait. Version 0 of JoinGroup has only the session.
fn rebalance_ms<T: TryFrom<i64>>(request: &Fields) -> Option<T> {
    request.number(field::REBALANCE_TIMEOUT_MS).or_else(|| request.number(field::SESSION_TIMEOUT_MS))
}
