//! Lets a request wait at the gate, for a limited time, and until each of its names has an owner.
//!
//! After that time, the connection is closed. DeleteGroups and OffsetDelete also wait for the members of a group that has just moved.

use std::sync::Arc;

use tokio::time::timeout;
use verbatim_net::server::relay::Closed;
use verbatim_protocol::shape::fields::Fields;
use verbatim_switch::{Effect, Pass, Resource, Subject, timings};

use super::Forwarder;
use crate::clusters::Clusters;
use crate::messages::api;
use crate::messages::api::Api;
use crate::messages::field;
use crate::messages::items::Named;
use crate::translation::{topic_ids, transactions};
use crate::waves::misplaced;

/// The first version of Metadata with `allow_auto_topic_creation`.
const OPTIONAL_CREATION_FROM: i16 = 4;

/// What is needed to admit a request at the gate.
pub(super) struct Ticket {
    pub(super) api: &'static Api,
    pub(super) subject: Arc<Subject>,
    pub(super) may_begin_transaction: bool,
    pub(super) may_create_topics: bool,
    /// True for a write with `acks=0`, which must be forwarded even if its client closes the connection.
    pub(super) has_acks_0: bool,
}

impl Ticket {
    fn transactional_id(&self) -> Option<&str> {
        let (resource, name) = self.subject.names.first()?;
        (*resource == Resource::TransactionalId && self.subject.effect == Effect::Changes).then_some(name)
    }
}

impl Forwarder<'_> {
    pub(super) fn ticket(&self, api: &'static Api, names: Vec<(Resource, String)>) -> Ticket {
        Ticket {
            api,
            subject: Arc::new(Subject {
                application: Arc::clone(&self.application),
                effect: api.effect,
                names,
            }),
            may_begin_transaction: transactions::BEGINNING.contains(&api.key),
            may_create_topics: api.key == api::CREATE_TOPICS,
            has_acks_0: false,
        }
    }

    pub(super) async fn ticket_for(&mut self, api: &'static Api, version: i16, request: &Fields) -> Ticket {
        let switch = &self.shared.clusters.switch;
        let eras = self.shared.clusters.switch.gate.eras();
        topic_ids::learn(&self.shared.clusters, &self.shared.probes, &eras, request).await;
        let names = Vec::from_iter(api::named(api, request).into_iter().filter_map(|one| match one {
            Named::Name(resource, name) => Some((resource, name.to_owned())),
            // An unknown topic id gets the empty name, which counts as unclaimed, so that any wave holds the request.
            Named::TopicId(id) => {
                Some((Resource::Topic, switch.directory.name_of(&eras, id).unwrap_or_default()))
            }
            Named::Broker(_) | Named::Cluster => None,
        }));
        let names = if api.key == api::FETCH { self.fetched.complete(request, names) } else { names };
        let mut ticket = self.ticket(api, names);
        ticket.may_create_topics =
            ticket.may_create_topics && request.number(field::VALIDATE_ONLY) != Some(1);
        ticket.may_create_topics |= api.key == api::METADATA
            && (version < OPTIONAL_CREATION_FROM
                || request.number(field::ALLOW_AUTO_TOPIC_CREATION) != Some(0));
        ticket
    }

    /// Waits until the request may be forwarded. Returns `None` if the client gives it up.
    pub(super) async fn admit(&mut self, ticket: Ticket) -> Result<Option<Pass>, Closed> {
        let mut claimed_in = None;
        let pass = loop {
            let entered = enter(&self.shared.clusters, &ticket);
            let entered = if ticket.has_acks_0 {
                Some(entered.await)
            } else {
                self.requests.unless_closed(entered).await
            };
            let Some(pass) = entered.transpose()? else { return Ok(None) };
            let eras = Arc::clone(&pass.eras);
            self.session.tidy(&eras).await;
            let is_known = |(resource, name): &(Resource, String)| eras.is_known(*resource, name);
            if eras.away.is_none()
                || claimed_in == Some(eras.latest())
                || ticket.subject.names.iter().all(is_known)
            {
                break pass;
            }
            drop(pass);
            Box::pin(self.claim(&eras, &ticket)).await?;
            claimed_in = Some(eras.latest());
        };
        self.session.book(&pass);
        let Some(id) = ticket.transactional_id() else { return Ok(Some(pass)) };
        if let Some(misplaced) = misplaced::transaction(&pass) {
            drop(pass);
            return Err(misplaced.delay(&self.shared.counters, &self.shared.problems).await);
        }
        self.shared.clusters.switch.usage.renew(id);
        Ok(Some(pass))
    }
}

pub(super) async fn enter(clusters: &Clusters, ticket: &Ticket) -> Result<Pass, Closed> {
    let gate = &clusters.switch.gate;
    let limit = if clusters.target.is_some() { timings().hold_wait_max } else { timings().lease_wait_max };
    let entered = async {
        if ticket.api.key == api::PRODUCE {
            gate.until_current().await;
        }
        match ticket.transactional_id().filter(|_| ticket.may_begin_transaction) {
            None => gate.enter(&ticket.subject).await,
            Some(id) => gate.enter_transaction(&ticket.subject, id).await,
        }
    };
    let pass = timeout(limit, entered).await.map_err(|_| {
        let why = clusters.switch.obstacle().or_else(|| clusters.switch.task_errors().unserved_wave);
        let why = why.unwrap_or_else(|| "a switch holds the clients".to_owned());
        Closed::because(format!("a request was not forwarded: {why}"))
    })?;
    // A coordinator refuses these while a group has members, and one that has just moved looks empty.
    if [api::DELETE_GROUPS, api::OFFSET_DELETE].contains(&ticket.api.key) {
        for (resource, name) in &ticket.subject.names {
            if let Some(group) = pass.eras.of(*resource, name).group(name) {
                group.until_arrived().await;
            }
        }
    }
    Ok(pass)
}
