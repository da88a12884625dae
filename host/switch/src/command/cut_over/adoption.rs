//! Gives each transactional id a producer at the target, and hands over the idle ones before the hold.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Context as _;
use futures_util::{TryStreamExt as _, stream};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use uuid::Uuid;
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{Cluster, ClusterError};
use verbatim_client::table::register::step_of;
use verbatim_net::backoff::Patience;
use verbatim_protocol::ErrorCode;
use verbatim_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse, TransactionalId};

use super::suspending::whenever;
use super::{CutOver, PATIENCE, next_handover};
use crate::command::leaving::Leaving;
use crate::command::survey::{Survey, Transaction};
use crate::records::encoding::entry;
use crate::records::handover::{ERAS, Identity};
use crate::records::route::Route;
use crate::records::usage::Resource;
use crate::timings::timings;

/// A coordinator answers the requests of a connection one after another, each once it is replicated.
const PER_CONNECTION: usize = 32;
const CONNECTIONS_MAX: usize = 16;
const IN_FLIGHT_MAX: usize = 8 * CONNECTIONS_MAX;
const LOOK_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(super) struct Adoption {
    /// The identity of each transactional id at the target, with its timeout.
    pub(super) adopted: BTreeMap<String, (Identity, i32)>,
    pub(super) idle: Option<Idle>,
    /// The reason why no transactional id can move: one of the clusters is too old.
    pub(super) impossible: Option<String>,
}

/// The transactional ids as they were handed over before the hold. This state stays valid for each id that no gateway
/// has seen since.
#[derive(Debug)]
pub(super) struct Idle {
    pub(super) prefix: String,
    /// Their producer ids at the source.
    pub(super) producers: BTreeSet<i64>,
    /// The ids with an open transaction, whose state can change without a request.
    open: BTreeSet<String>,
}

impl CutOver {
    /// Returns the transactional ids that may have changed since the attempt began.
    pub(super) fn active_ids(&self, route: &Route) -> Vec<String> {
        let mut ids = self.used(Resource::TransactionalId, route.attempt.since);
        ids.extend(self.adoption.lock().idle.iter().flat_map(|idle| idle.open.iter().cloned()));
        Vec::from_iter(ids)
    }

    /// Hands over all transactional ids of a survey that began after the gateways had drained for this attempt.
    pub(super) async fn hand_over_idle(&self, leaving: &Leaving<'_>, survey: &Survey) -> anyhow::Result<()> {
        self.adopt_before_hold(&survey.transactions).await?;
        self.target.store.sync().await?;
        let stored = Vec::from_iter(self.target.store.content().under(ERAS).map(|(key, _)| key.clone()));
        // Check the route after listing the keys, so that none of them can belong to a later attempt.
        let route = self.own_route().await?;
        let prefix = format!("{ERAS}{}/idle/{}/", self.next_era(&route)?, Uuid::new_v4().simple());
        let of_moved_sets =
            Vec::from_iter(self.home.placement(&route)?.moved_sets().map(|moved_set| moved_set.era));
        // The target's own route still refers to its last placement.
        let placed = self.target.route()?.placed.map(|placed| placed.era);
        let live = of_moved_sets.into_iter().chain([route.era, route.latest_era()]).chain(placed);
        let live = BTreeSet::from_iter(live.map(u64::from));
        let outdated =
            stored.into_iter().filter(|key| step_of(ERAS, key).is_none_or(|era| !live.contains(&era)));
        let all = next_handover::transactors(leaving, survey, &self.adoption.lock().adopted);
        let new = all.iter().map(|(name, one)| entry(format!("{prefix}{name}"), one));
        self.target.store.write(&Vec::from_iter(outdated.map(|key| (key, None)).chain(new))).await?;
        tracing::info!(transactional_ids = all.len(), "the target has the idle transactional ids");
        let open = survey.transactions.iter().filter(|(_, found)| found.is_open());
        self.adoption.lock().idle = Some(Idle {
            prefix,
            producers: survey.transactions.values().map(|found| found.producer.id).collect(),
            open: open.map(|(name, _)| name.clone()).collect(),
        });
        Ok(())
    }

    /// Calls [`Self::adopt`], but pauses it unless the route was confirmed recently. A command that takes over the
    /// route waits for longer than that, so two commands never fence each other's producers.
    pub(super) async fn adopt_before_hold(&self, all: &BTreeMap<String, Transaction>) -> anyhow::Result<()> {
        if self.unadopted(all).is_empty() {
            return Ok(());
        }
        let confirmed = Mutex::new(Instant::now());
        self.own_route().await?;
        let adopted =
            whenever(|| confirmed.lock().elapsed() < timings().provisional_lease, PATIENCE, self.adopt(all));
        // Poll the confirmation first. Otherwise the many requests could use up Tokio's budget for the task and starve
        // it.
        tokio::select! {
            biased;
            Err(error) = self.keep_confirming(&confirmed, all.len()) => Err(error),
            adopted = adopted => adopted.context("the source has not confirmed the attempt in time")?,
        }?;
        // `select!` may have cancelled the write of a route step. Check that it has won before taking the next step.
        self.own_route().await.map(drop)
    }

    async fn keep_confirming(&self, confirmed: &Mutex<Instant>, count: usize) -> anyhow::Result<!> {
        for look in 1_u32.. {
            sleep(LOOK_INTERVAL).await;
            let begun = Instant::now();
            self.renewed_route().await?;
            *confirmed.lock() = begun;
            if look % 20 == 0 {
                let done = self.adoption.lock().adopted.len();
                self.set_waits_for(Some(format!(
                    "the target has taken over {done} of {count} transactional ids"
                )));
            }
        }
        std::future::pending().await
    }

    /// Sends InitProducerId to the target for each transactional id that has no producer there yet. Any instance that
    /// starts at the target later fences this producer.
    pub(super) async fn adopt(&self, all: &BTreeMap<String, Transaction>) -> anyhow::Result<()> {
        let target = &self.target;
        let due = self.unadopted(all);
        let more = (1..due.len().div_ceil(PER_CONNECTION).min(CONNECTIONS_MAX))
            .map(|_| Cluster::new(target.cluster.config().clone()));
        let clients = Vec::from_iter(more.chain([target.cluster.clone()]));
        let mut asked = Vec::new();
        for (node, names) in target.by_coordinator(&due).await? {
            asked.extend(
                names
                    .into_iter()
                    .zip(clients.iter().cycle())
                    .map(|(name, client)| anyhow::Ok((client, node, name))),
            );
        }
        let adopt = |(client, node, name): (&Cluster, i32, String)| {
            let timeout_ms = all.get(&name).map_or(0, |found| found.timeout_ms);
            self.adopt_one(client.clone(), node, name, timeout_ms)
        };
        let each: BoxFuture<'_, _> =
            Box::pin(stream::iter(asked).try_for_each_concurrent(IN_FLIGHT_MAX, adopt));
        each.await
    }

    async fn adopt_one(
        &self,
        client: Cluster,
        node: i32,
        name: String,
        timeout_ms: i32,
    ) -> anyhow::Result<()> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(TransactionalId(name.clone().into())))
            .with_transaction_timeout_ms(timeout_ms);
        // The request fences the previously adopted producer, even if its response is lost.
        self.adoption.lock().adopted.remove(&name);
        let response = self.target.with_address(init_producer(&client, node, &request).await)?;
        self.target.accepted(response.error_code, "transactional id", &name)?;
        let identity = Identity { id: response.producer_id.0, epoch: response.producer_epoch };
        self.adoption.lock().adopted.insert(name, (identity, timeout_ms));
        Ok(())
    }

    fn unadopted(&self, all: &BTreeMap<String, Transaction>) -> Vec<String> {
        let adoption = self.adoption.lock();
        let due = all.iter().filter(|(name, found)| {
            adoption.adopted.get(*name).is_none_or(|(_, timeout_ms)| *timeout_ms != found.timeout_ms)
        });
        due.map(|(name, _)| name.clone()).collect()
    }
}

/// Waits while the coordinator is loading. A broker also says so whenever it has used up a block of 1,000 producer ids.
async fn init_producer(
    client: &Cluster,
    node: i32,
    request: &InitProducerIdRequest,
) -> Result<InitProducerIdResponse, ClusterError> {
    const LOADING: i16 = ErrorCode::CoordinatorLoadInProgress.number();
    let other_error = |response: &InitProducerIdResponse| match response.error_code {
        LOADING => 0,
        code => code,
    };
    let mut patience = Patience::default();
    loop {
        let response = client.call_broker(node, "InitProducerId", 0, request, other_error).await?;
        if response.error_code != LOADING || !patience.waits().await {
            return Ok(response);
        }
    }
}
