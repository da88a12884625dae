//! Takes requests to the leaders of the new cluster while clients may still know those of the old one.
//!
//! Otherwise a switch would change most leaders at once, and clients without retries or idempotence would fail or reorder.
//!
//! Between waves, it also serves or turns away the requests that reach a broker of the wrong cluster. For a write with `acks=0`, it looks
//! up the leaders if a switch or a substitute may have misled the client. No write is taken away from a newly elected leader.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use bytes::Bytes;
use verbatim_net::server::relay::{Closed, Frame};
use verbatim_protocol::Request;
use verbatim_protocol::messages::ProduceRequest;
use verbatim_protocol::request::{self, Decoded, RequestHead};
use verbatim_switch::mutant::Mutant;
use verbatim_switch::{Era, Eras};

use super::{Forwarder, upstream};
use crate::brokers::BrokerId;
use crate::clusters::Role;
use crate::connection::parts::{self, Fenced, Partitioned};
use crate::messages::api::Destination;
use crate::produce::detours::Detour;
use crate::translation::leader_epochs::FENCED_EPOCH;
use crate::upstream::forwarded::Forwarded;
use crate::upstream::leaders::{Leaders, TRUSTED};

/// The leaders that were looked up in each cluster.
pub(super) type LookedUp = BTreeMap<Role, Leaders>;

/// Returns the leader that a partition has got in a recent switch.
fn recent_leader(era: &Era, topic: &str, index: i32) -> Option<i32> {
    era.leader(topic, index).filter(|_| era.is_recent()).map(|leader| leader.id)
}

impl<'a> Forwarder<'a> {
    /// Returns true if the client may have chosen the wrong broker: a topic has moved recently, or is in the other
    /// cluster.
    pub(super) fn may_be_misled(&self, sent: &Forwarded<'a>) -> bool {
        let chosen = self.session.chosen_era(&sent.eras);
        let mut eras = sent.names().map(|(resource, name)| sent.eras.of(resource, name));
        eras.any(|era| !Arc::ptr_eq(&era.link, &chosen.link) || era.number > 0 && era.is_recent())
    }

    /// Looks up the leaders for a write with `acks=0`, which no client retries, if a switch or a substitute may have
    /// led it to the wrong broker.
    pub(super) async fn look_up_leaders(
        &mut self,
        eras: &Eras,
        request: &ProduceRequest,
    ) -> Result<LookedUp, Closed> {
        let chosen = self.session.chosen_era(eras);
        let mut all = LookedUp::new();
        let (_, home) = self.session.broker(chosen).await.map_err(upstream)?;
        for cluster in [&eras.rest].into_iter().chain(eras.any_away()) {
            let is_chosen = Arc::ptr_eq(&cluster.link, &chosen.link);
            let own = Vec::from_iter(
                request
                    .partitions()
                    .filter(|(topic, _)| Arc::ptr_eq(&eras.of_topic(topic).link, &cluster.link)),
            );
            let is_in_doubt = |&(topic, index): &(&str, i32)| {
                let era = eras.of_topic(topic);
                !is_chosen
                    || self.session.has_had_substitute
                    || era.number > 0 && era.is_recent() && recent_leader(era, topic, index) != Some(home)
            };
            if !own.iter().any(is_in_doubt) {
                continue;
            }
            let leaders = self.leaders(cluster, &own).await?;
            if is_chosen
                && own.iter().any(|(topic, index)| leaders.of(topic, *index).is_some_and(|id| id < 0))
            {
                self.session.end_substitution(cluster);
            }
            all.insert(self.shared.clusters.side(cluster).role, leaders);
        }
        Ok(all)
    }

    /// Forgets the leaders of a switch that an election has replaced by the broker that the client has chosen.
    ///
    /// The former leader would refuse the first writes, and later ones would overtake them. librdkafka then repeats stored batches
    /// under a new epoch.
    pub(super) async fn follow_elections(
        &mut self,
        eras: &Eras,
        request: &ProduceRequest,
    ) -> Result<(), Closed> {
        let chosen = self.session.chosen_era(eras);
        let (_, home) = self.session.broker(chosen).await.map_err(upstream)?;
        let is_in_doubt = |&(topic, index): &(&str, i32)| {
            let era = eras.of_topic(topic);
            Arc::ptr_eq(&era.link, &chosen.link)
                && era.age() >= TRUSTED
                && recent_leader(era, topic, index).is_some_and(|id| id != home)
        };
        let doubtful = Vec::from_iter(request.partitions().filter(is_in_doubt));
        if doubtful.is_empty() {
            return Ok(());
        }
        let leaders = self.leaders(chosen, &doubtful).await?;
        for (topic, index) in doubtful {
            if leaders.of(topic, index) == Some(home) {
                eras.of_topic(topic).forget_leader(topic, index);
            }
        }
        Ok(())
    }

    /// Returns the leaders that this connection knows, after a lookup of those that are due.
    async fn leaders(&mut self, cluster: &Era, partitions: &[(&str, i32)]) -> Result<Leaders, Closed> {
        let mut leaders =
            std::mem::take(&mut self.session.upstream(cluster).await.map_err(upstream)?.leaders);
        let due = leaders.take_due(partitions.iter().map(|(topic, _)| *topic));
        if !due.is_empty() {
            leaders.learn(self.describe(cluster, due).await?);
        }
        self.session.upstream(cluster).await.map_err(upstream)?.leaders = leaders.clone();
        Ok(leaders)
    }

    /// Keeps a write from overtaking those that its client has sent to the leaders of the old cluster.
    pub(super) async fn keep_order(
        &mut self,
        eras: &Eras,
        head: &RequestHead,
        request: &ProduceRequest,
    ) -> Result<Option<Detour>, Closed> {
        let shared = self.shared;
        let chosen = self.session.chosen_era(eras);
        let (role, home) = self.session.broker(chosen).await.map_err(upstream)?;
        let is_direct = |&(topic, index): &(&str, i32)| {
            let era = eras.of_topic(topic);
            shared.clusters.side(era).role == role
                && recent_leader(era, topic, index).is_none_or(|id| id == home)
        };
        let (direct, others): (Vec<_>, Vec<_>) = request.partitions().partition(is_direct);
        let client_id = head.client_id.as_deref().unwrap_or_default();
        shared.detours.wait(client_id, &direct, &mut self.session.patience).await;
        Ok(shared.detours.begin(client_id, &others))
    }

    /// Returns the part of a request for each broker.
    pub(super) async fn by_leader<R: Partitioned>(
        &mut self,
        sent: &mut Forwarded<'a>,
        request: R,
        looked_up: &LookedUp,
    ) -> Result<BTreeMap<BrokerId, R>, Closed> {
        let shared = self.shared;
        let eras = &*sent.eras;
        let chosen = self.session.chosen_era(eras);
        let home = self.session.broker(chosen).await.map_err(upstream)?;
        let mut reached = BTreeMap::from([((home.0, None), home), ((home.0, Some(home.1)), home)]);
        let mut brokers = Vec::new();
        for (topic, index) in Vec::from_iter(request.partitions()) {
            let era = if Mutant::IgnoredOwner.is_active() { chosen } else { eras.of_topic(topic) };
            let role = shared.clusters.side(era).role;
            let leader = looked_up
                .get(&role)
                .and_then(|all| all.of(topic, index))
                .or_else(|| recent_leader(era, topic, index));
            let broker = match reached.entry((role, leader)) {
                Entry::Occupied(known) => *known.get(),
                Entry::Vacant(new) => *new.insert(self.reach(era, leader).await?),
            };
            if leader.is_some_and(|id| id != broker.1) {
                era.forget_leader(topic, index);
            }
            brokers.push(broker);
        }
        sent.is_rerouted = brokers.iter().any(|broker| *broker != home);
        let mut brokers = brokers.into_iter();
        Ok(if sent.is_rerouted {
            request.split(|| brokers.next().unwrap_or(home))
        } else {
            [(home, request)].into()
        })
    }

    /// Connects to a leader. If that fails, returns the client's usual broker, whose error makes it refresh its
    /// metadata.
    async fn reach(&mut self, era: &Era, leader: Option<i32>) -> Result<BrokerId, Closed> {
        let shared = self.shared;
        let pool = self.session.upstream(era).await.map_err(upstream)?;
        let role = shared.clusters.side(era).role;
        match leader.and_then(|id| shared.brokers.running(role, id)) {
            Some(broker) if pool.to(&broker).await.is_ok() => Ok((role, broker.id)),
            _ => Ok((role, pool.home.id)),
        }
    }

    /// Returns the frames for the leaders, unless a request that reads can go to the client's broker as it is.
    pub(super) async fn reroute(
        &mut self,
        sent: &mut Forwarded<'a>,
        frame: &mut Frame<'a>,
    ) -> Result<Option<Vec<(BrokerId, Bytes)>>, Closed> {
        if sent.api.destination != Destination::Leaders || !self.may_be_misled(sent) {
            return Ok(None);
        }
        let eras = Arc::clone(&sent.eras);
        let chosen = self.session.chosen_era(&eras);
        let home = self.session.broker(chosen).await.map_err(upstream)?;
        let is_foreign = |topic: &str| !Arc::ptr_eq(&eras.of_topic(topic).link, &chosen.link);
        match self.requests.decode(frame).await {
            Ok(Decoded { head, request: Request::Fetch(mut request) }) => {
                sent.withheld =
                    parts::take_foreign(&mut request, is_foreign).map(|response| Box::new(response.into()));
                let mut parts = match parts::is_for_leaders(&request) {
                    true => self.by_leader(sent, request, &LookedUp::new()).await?,
                    false => [(home, request)].into(),
                };
                if sent.is_rerouted || sent.withheld.is_some() {
                    parts::share_limits(&mut parts);
                }
                encoded(sent, &head, home, parts)
            }
            Ok(Decoded { head, request: Request::ListOffsets(request) }) => {
                let parts = self.by_leader(sent, request, &LookedUp::new()).await?;
                encoded(sent, &head, home, parts)
            }
            _ if sent.names().any(|(_, topic)| is_foreign(topic)) => {
                Err(Closed::because("it reads by outdated metadata"))
            }
            _ => Ok(None),
        }
    }
}

/// Gives each part the epochs of its leader. Without them, a former leader would answer as a follower, whose log may be shorter.
fn encoded<R: Fenced>(
    sent: &Forwarded<'_>,
    head: &RequestHead,
    home: BrokerId,
    mut parts: BTreeMap<BrokerId, R>,
) -> Result<Option<Vec<(BrokerId, Bytes)>>, Closed> {
    let mut is_changed = sent.is_rerouted || sent.withheld.is_some();
    for (node, part) in parts.iter_mut().filter(|_| head.version >= R::FROM) {
        part.change_epochs(|topic, index, epoch| {
            if *node != home || *epoch == FENCED_EPOCH {
                let leader =
                    sent.eras.of_topic(topic).leader(topic, index).filter(|leader| leader.id == node.1);
                *epoch = leader.map_or(FENCED_EPOCH, |leader| leader.epoch);
                is_changed = true;
            }
        });
    }
    let frames = parts.into_iter().map(|(node, part)| {
        let frame =
            request::encode(head.version, head.correlation_id, head.client_id.as_deref(), &part.into());
        Ok((node, frame.map_err(Closed::because)?))
    });
    is_changed.then(|| frames.collect()).transpose()
}
