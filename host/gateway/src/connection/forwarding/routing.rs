//! Takes requests to the leaders of the new cluster while clients may still know those of the old one.
//!
//! Otherwise a switch would change most leaders at once, and clients without retries or idempotence would fail or reorder.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use verbatim_net::server::relay::{Closed, Frame};
use verbatim_protocol::messages::ProduceRequest;
use verbatim_protocol::request::{self, Decoded, RequestHead};
use verbatim_protocol::{ApiKey, Request};
use verbatim_switch::Era;

use super::{Forwarder, upstream};
use crate::detours::Detour;
use crate::leaders::Leaders;
use crate::parts::{self, Fenced, Partitioned};
use crate::translation::logs::FENCED_EPOCH;

impl<'a> Forwarder<'a> {
    /// Looks up the leaders for a write that nobody repeats, if the gateway may be the reason why it has come to the wrong broker.
    pub(super) async fn look_up_leaders(
        &mut self,
        era: &Era,
        request: &ProduceRequest,
    ) -> Result<Leaders, Closed> {
        let home = self.session.upstream(era).await.map_err(upstream)?.home.id;
        let is_in_doubt = |(topic, index)| era.leader(topic, index).is_none_or(|leader| leader.id != home);
        let may_have_moved = era.number > 0 && era.is_recent() && request.partitions().any(is_in_doubt);
        if !may_have_moved && !self.session.has_had_substitute {
            return Ok(Leaders::default());
        }
        let mut leaders = std::mem::take(&mut self.session.upstream(era).await.map_err(upstream)?.leaders);
        let due = leaders.take_due(request.partitions().map(|(topic, _)| topic));
        if !due.is_empty() {
            leaders.learn(self.describe(era, due).await?);
        }
        self.session.upstream(era).await.map_err(upstream)?.leaders = leaders.clone();
        if request.partitions().any(|(topic, index)| leaders.of(topic, index).is_some_and(|id| id < 0)) {
            self.session.end_substitution(era);
        }
        Ok(leaders)
    }

    /// Keeps a write from overtaking those that its client has sent to the leaders of the old cluster.
    pub(super) async fn keep_order(
        &mut self,
        era: &Era,
        head: &RequestHead,
        request: &ProduceRequest,
    ) -> Result<Option<Detour>, Closed> {
        if era.number == 0 || !era.is_recent() {
            return Ok(None);
        }
        let (detours, pool) = (&self.shared.detours, self.session.upstream(era).await.map_err(upstream)?);
        let is_direct = |&(topic, index): &(&str, i32)| {
            era.leader(topic, index).is_none_or(|leader| leader.id == pool.home.id)
        };
        let (direct, others): (Vec<_>, Vec<_>) = request.partitions().partition(is_direct);
        let client_id = head.client_id.as_deref().unwrap_or_default();
        detours.wait(client_id, &direct, &mut pool.patience).await;
        Ok(detours.begin(client_id, &others))
    }

    /// Returns the part of a request for each broker.
    pub(super) async fn by_leader<R: Partitioned>(
        &mut self,
        era: &Era,
        request: R,
        looked_up: &Leaders,
    ) -> Result<BTreeMap<i32, R>, Closed> {
        let (shared, pool) = (self.shared, self.session.upstream(era).await.map_err(upstream)?);
        let (home, mut reached) = (pool.home.id, BTreeSet::new());
        let leader = |topic: &str, index| {
            looked_up.of(topic, index).or_else(|| Some(era.leader(topic, index)?.id)).filter(|id| *id != home)
        };
        let leaders = (era.is_recent() || !looked_up.is_empty())
            .then(|| request.partitions().filter_map(|(topic, index)| leader(topic, index)));
        for id in BTreeSet::from_iter(leaders.into_iter().flatten()) {
            match shared.brokers.running(shared.side(era).role, id) {
                Some(broker) if pool.to(&broker).await.is_ok() => _ = reached.insert(id),
                // The client learns from its own broker that it needs new metadata.
                _ => request
                    .partitions()
                    .filter(|&(topic, index)| leader(topic, index) == Some(id))
                    .for_each(|(topic, index)| era.forget_leader(topic, index)),
            }
        }
        if reached.is_empty() {
            return Ok([(home, request)].into());
        }
        Ok(request
            .split(|topic, index| leader(topic, index).filter(|id| reached.contains(id)).unwrap_or(home)))
    }

    /// Returns the frames for the leaders, unless a request that reads can go to the client's broker as it is.
    pub(super) async fn reroute(
        &mut self,
        era: &Era,
        frame: &mut Frame<'a>,
    ) -> Result<Option<Vec<(i32, Bytes)>>, Closed> {
        let reads = matches!(ApiKey::from_number(frame.key), Some(ApiKey::Fetch | ApiKey::ListOffsets));
        if !reads || era.number == 0 || !era.is_recent() {
            return Ok(None);
        }
        let home = self.session.upstream(era).await.map_err(upstream)?.home.id;
        match self.requests.decode(frame).await {
            Ok(Decoded { head, request: Request::Fetch(request) }) => {
                let mut parts = match parts::is_for_leaders(&request) {
                    true => self.by_leader(era, request, &Leaders::default()).await?,
                    false => [(home, request)].into(),
                };
                if parts.keys().ne([&home]) {
                    parts::share_limits(&mut parts);
                }
                encoded(era, &head, home, parts)
            }
            Ok(Decoded { head, request: Request::ListOffsets(request) }) => {
                encoded(era, &head, home, self.by_leader(era, request, &Leaders::default()).await?)
            }
            _ => Ok(None),
        }
    }
}

/// Gives each part the epochs of its leader. Without them, a former leader would answer as a follower, whose log may be shorter.
fn encoded<R: Fenced>(
    era: &Era,
    head: &RequestHead,
    home: i32,
    mut parts: BTreeMap<i32, R>,
) -> Result<Option<Vec<(i32, Bytes)>>, Closed> {
    let mut is_changed = parts.keys().ne([&home]);
    for (node, part) in parts.iter_mut().filter(|_| head.version >= R::FROM) {
        part.change_epochs(|topic, index, epoch| {
            if *node != home || *epoch == FENCED_EPOCH {
                let leader = era.leader(topic, index).filter(|leader| leader.id == *node);
                (*epoch, is_changed) = (leader.map_or(FENCED_EPOCH, |leader| leader.epoch), true);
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
