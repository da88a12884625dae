//! Sends each item of a request to the cluster that owns it, and joins the responses.

mod changes;
mod last_known;
mod metadata;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use verbatim_client::BoxFuture;
use verbatim_net::server::relay::Closed;
use verbatim_protocol::ErrorCode;
use verbatim_protocol::shape::fields::{Fields, Shapes};
use verbatim_switch::Location::{self, Away, Home};
use verbatim_switch::{Era, Eras, only_while};

use super::{Forwarder, upstream};
use crate::messages::api::{self, Destination};
use crate::messages::items::Items;
use crate::messages::{errors, field};
use crate::shared::Shared;
use crate::translation::{aliases, topic_ids};
use crate::upstream::NO_LEASE;
use crate::upstream::forwarded::Forwarded;

/// One request between two waves.
struct Joining<'a, 'b> {
    forwarder: &'b mut Forwarder<'a>,
    shared: &'a Shared,
    sent: &'b Forwarded<'a>,
    eras: &'b Eras,
    shapes: Shapes,
    /// The longest delay that either cluster has asked for.
    throttle_ms: i32,
}

impl<'a> Forwarder<'a> {
    pub(super) async fn join(&mut self, sent: &Forwarded<'a>, frame: Bytes) -> Result<Bytes, Closed> {
        let shared = self.shared;
        let api = sent.api;
        let shapes = api.shapes().ok_or_else(|| Closed::because("the request cannot be routed"))?;
        shared.counters.request_bytes.add(frame.len());
        let request = &shapes.request(sent.version, frame).map_err(Closed::because)?;
        let mut joining = Joining { forwarder: self, shared, sent, eras: &sent.eras, shapes, throttle_ms: 0 };
        let joined = async {
            match (api.key, api.destination) {
                (api::METADATA | api::DESCRIBE_CLUSTER, _) => joining.metadata(request).await,
                (api::DESCRIBE_TOPIC_PARTITIONS, _) => joining.page_of_partitions(request).await,
                (api::DELETE_TOPICS, _) => joining.delete_topics(request).await,
                (api::CREATE_TOPICS | api::CREATE_PARTITIONS, _) => joining.create(request).await,
                (api::ALTER_CONFIGS | api::INCREMENTAL_ALTER_CONFIGS, _) => joining.configure(request).await,
                (_, Destination::Both) => joining.change_both(request).await,
                (_, Destination::Owners(items)) => joining.by_owner(items, request).await,
                _ => joining.by_owner(Items::Groups, request).await,
            }
        };
        let is_allowed = || {
            api.only_reads() || sent.pass.as_ref().is_none_or(|pass| shared.clusters.switch.gate.honors(pass))
        };
        let mut response =
            only_while(is_allowed, joined).await.ok_or_else(|| Closed::because(NO_LEASE))??;
        response.set(field::THROTTLE_TIME_MS, joining.throttle_ms);
        Ok(response.into_frame())
    }
}

impl<'b> Joining<'_, 'b> {
    fn era(&self, location: Location) -> &'b Era {
        self.eras.any_away().filter(|_| location == Away).unwrap_or(&self.eras.rest)
    }

    /// Returns the cluster of the broker that the client has asked for.
    fn chosen(&self) -> Location {
        self.eras.location(self.forwarder.session.chosen_era(self.eras))
    }

    /// Returns a message with only the items of one cluster.
    fn part(&self, items: Items, message: &Fields, location: Location) -> Fields {
        items.filtered(message, |item| self.shared.owner(self.eras, item) == location)
    }

    async fn by_owner(&mut self, items: Items, request: &Fields) -> Result<Fields, Closed> {
        let is_for_all = items == Items::Topics && request.items(items.array()).is_none();
        let clusters =
            BTreeSet::from_iter(items.of(request).into_iter().map(|item| self.shared.owner(self.eras, item)));
        if clusters.len() < 2 && !is_for_all {
            return self.ask(clusters.first().copied().unwrap_or(Home), request.clone()).await;
        }
        let for_home = self.part(items, request, Home);
        let for_away = self.part(items, request, Away);
        let mut ours = self.ask(Home, for_home).await?;
        let mut theirs = self.ask(Away, for_away).await?;
        if is_for_all {
            ours = self.part(items, &ours, Home);
            theirs = self.part(items, &theirs, Away);
        }
        // An error for a whole request must reach the client.
        let has_failed = errors(&theirs.with_items(items.array(), [])).any(|code| code != 0);
        Ok(if has_failed { theirs } else { in_order(items, request, &ours.joined(items.array(), &theirs)) })
    }

    /// Returns the response of one cluster, with the brokers as clients know them.
    fn ask(&mut self, location: Location, mut request: Fields) -> BoxFuture<'_, Result<Fields, Closed>> {
        Box::pin(async move {
            let shared = self.shared;
            let sent = self.sent;
            let eras = self.eras;
            let era = self.era(location);
            topic_ids::for_cluster(&shared.clusters.switch.directory, eras, location, &mut request);
            if location == Away {
                aliases::for_cluster(sent.api, &mut request);
            }
            let frame = request.into_frame();
            let mut response = self.exchange(era, frame.clone()).await?;
            // A cluster with ZooKeeper takes some requests only at its controller, which the client does not know.
            if location != self.chosen()
                && errors(&response).any(|code| code == ErrorCode::NotController.number())
            {
                let id = self.forwarder.describe(era, BTreeSet::new()).await?.controller_id.0;
                if let Some(controller) = shared.brokers.running(shared.clusters.side(era).role, id) {
                    self.forwarder.session.connect_aside(era, controller).await.map_err(upstream)?;
                    response = self.exchange(era, frame).await?;
                }
            }
            if sent.api.key == api::CONSUMER_GROUP_DESCRIBE {
                topic_ids::of_owners(&shared.clusters, &shared.probes, eras, &mut response).await;
            }
            Ok(response)
        })
    }

    async fn exchange(&mut self, era: &Era, frame: Bytes) -> Result<Fields, Closed> {
        let frame = self.forwarder.ask(era, self.sent, frame).await?;
        let response = self.shapes.response(self.sent.version, frame).map_err(Closed::because)?;
        self.throttle_ms = self.throttle_ms.max(response.number(field::THROTTLE_TIME_MS).unwrap_or(0));
        Ok(response)
    }
}

/// Sorts the results like the request, because some clients match them by position.
fn in_order(items: Items, request: &Fields, response: &Fields) -> Fields {
    let places = BTreeMap::from_iter(items.of(request).into_iter().zip(0_usize..));
    let mut results =
        Vec::from_iter(items.of(response).into_iter().zip(response.items(items.array()).unwrap_or_default()));
    results.sort_by_key(|(named, _)| places.get(named));
    response.with_items(items.array(), results.into_iter().map(|(_, item)| item))
}
