//! A target that is any Kafka cluster: the resources that its partitions share, and the configs of its copies.

mod chaining;
mod claiming;
mod creation;
mod holding;
mod tightening;
mod trials;

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{OnceCell, Semaphore};
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{Cluster, ClusterError, Partition, Permit as _, id_text};
use verbatim_client::fetch::RateLimiter;
use verbatim_client::membership::Membership;
use verbatim_net::client::ClientError;
use verbatim_protocol::topic_properties::{MODULE, PREFIX};

use crate::configs::Change;
use crate::direct::batcher::Batcher;
use crate::direct::claims::{ByTopic, Claims};
use crate::direct::configuring::{Configuring, IgnoredChanges};
use crate::direct::expirations::Expirations;
use crate::direct::gap_method::{self, Clients, FORBIDDEN, GapMethod, MethodRefusal};
use crate::direct::housekeeping::Housekeeping;
use crate::direct::records::{Claim, CopyState, Fillers, HeldConfigs, Stage};

use crate::direct::transactions::Coordinators;
use crate::direct::{Copies, DirectConfig, STATE_TOPIC};
use crate::mirror::config::{MirrorConfig, OnDataLost};
use crate::mirror::partition_error::{PartitionError, RetriableError, Side};
use crate::mirror::topic::Topic;
use crate::rename::Renames;
use crate::requests::Denied;
use crate::verify::Both;

/// The remedy for a missing permission at the target.
const GRANT: &str = "grant this user All on the copies and on the topic __verbatim_direct, Read on the group __verbatim_direct, \
    and Write on the transactional ids with the prefix __verbatim_direct";

/// The number of batches of fillers in flight to a broker. The limit of fetched data does not cover their memory.
const FILLING_MAX: usize = 64;

type Unclaimed = BTreeMap<String, BTreeMap<String, String>>;

/// The target of direct copies.
#[derive(Debug)]
pub(in crate::mirror) struct DirectTarget {
    pub(in crate::mirror) config: DirectConfig,
    pub(in crate::mirror) claims: Claims,
    /// The requests to the leaders of the target, and to those of the source.
    pub(in crate::mirror) batcher: Batcher,
    pub(in crate::mirror) source_batcher: Batcher,
    pub(in crate::mirror) coordinators: Coordinators,
    pub(in crate::mirror) membership: Membership,
    pub(in crate::mirror) expirations: Expirations,
    /// One permit for each batch of fillers before a start, by leader.
    filling: Mutex<BTreeMap<i32, Arc<Semaphore>>>,
    /// One permit for each core.
    pub(in crate::mirror) compressing: Semaphore,
    /// The rate at which a plan reads logs.
    pub(in crate::mirror) pace: RateLimiter,
    source: Cluster,
    /// The direct copies of the source.
    at_source: Copies,
    rename: Renames,
    /// The configs that the user has chosen.
    wanted: BTreeMap<String, String>,
    on_data_lost: OnDataLost,
    chosen_replicas: Option<i16>,
    is_of_migration: bool,
    /// The digest of the ids of both clusters.
    clusters: OnceCell<u64>,
    /// The topics that this mirror has created and not seen claimed, with their configs. An abort at that moment removes their intents.
    unclaimed: Mutex<Unclaimed>,
    validated: Mutex<creation::Validated>,
    ignored: IgnoredChanges,
    chaining: chaining::Chaining,
    watched: Mutex<holding::ConfigWatch>,
    trials: tokio::sync::Mutex<trials::Trials>,
    has_state_topic: OnceCell<()>,
    producers: OnceCell<(i64, i64)>,
    gap_method: OnceCell<GapMethod>,
    housekeeping: OnceCell<Housekeeping>,
}

impl DirectTarget {
    pub(super) fn new(
        mirror: &MirrorConfig,
        config: &DirectConfig,
        Both { source, target }: Both<&Cluster>,
    ) -> Self {
        Self {
            config: config.clone(),
            claims: Claims::of(target.clone()),
            batcher: Batcher::new(target.clone(), mirror.connections.max(1)),
            source_batcher: Batcher::new(source.clone(), 1),
            coordinators: Coordinators::new(target.clone()),
            membership: Membership::new(target.config().clone(), STATE_TOPIC)
                .with_precedence(config.has_precedence),
            expirations: Expirations::default(),
            filling: Mutex::default(),
            compressing: Semaphore::new(std::thread::available_parallelism().map_or(1, usize::from)),
            pace: RateLimiter::new(mirror.bytes_per_second),
            source: source.clone(),
            at_source: Copies::new(&mirror.source),
            rename: mirror.rename.clone(),
            wanted: mirror
                .target_config
                .iter()
                .map(|(name, value)| (name.to_owned(), value.trim().to_owned()))
                .collect(),
            on_data_lost: mirror.on_data_lost,
            chosen_replicas: mirror.replication_factor,
            is_of_migration: mirror.target_config.is_of_migration(),
            clusters: OnceCell::new(),
            unclaimed: Mutex::default(),
            validated: Mutex::default(),
            ignored: IgnoredChanges::default(),
            chaining: chaining::Chaining::default(),
            watched: Mutex::default(),
            trials: tokio::sync::Mutex::default(),
            has_state_topic: OnceCell::new(),
            producers: OnceCell::new(),
            gap_method: OnceCell::new(),
            housekeeping: OnceCell::new(),
        }
    }

    pub(super) async fn settings(&self, topics: &[&str]) -> Result<ByTopic, ClusterError> {
        let synced = async {
            self.claims.store.sync().await.map_err(|error| match error.is_unauthorized() {
                true => ClusterError::Denied(ClientError::Denied {
                    problem: format!(
                        "this user may not read the topic {STATE_TOPIC}, which has the state of direct copies"
                    ),
                    remedy: GRANT.to_owned(),
                }),
                false => error,
            })
        };
        Ok(tokio::try_join!(biased; synced, self.watch(topics), self.claims.configs(topics))?.2)
    }

    pub(super) async fn sources(&self) -> Result<BTreeMap<String, String>, ClusterError> {
        let names = self.claims.store.claimed();
        let claims = self.claims.find(&Vec::from_iter(names.iter().map(String::as_str))).await?;
        Ok(claims.into_iter().map(|(name, claim)| (name, id_text(claim.source_topic_id))).collect())
    }

    /// Returns the end of a partition at its promotion; 0 if it was added later.
    pub(in crate::mirror) async fn end_at_promotion(&self, copy: &Partition) -> Result<i64, ClusterError> {
        let store = &self.claims.store;
        store.sync().await?;
        let state = store.state(&copy.topic)?;
        let ends = state.stage.ends().ok_or_else(|| ClusterError::Unavailable {
            what: format!("the end of {copy}"),
            attempts: 1,
            last: "its promotion has begun, but not ended".to_owned(),
        })?;
        Ok(usize::try_from(copy.index).ok().and_then(|index| ends.get(index)).copied().unwrap_or(0))
    }

    /// Returns the producer ids of records and of markers for partitions that have none yet.
    pub(in crate::mirror) async fn producers(&self) -> Result<(i64, i64), PartitionError> {
        let new = || self.coordinators.new_producer();
        let both = self.producers.get_or_try_init(async || Ok((new().await?, new().await?))).await;
        both.copied().map_err(of_target)
    }

    pub(in crate::mirror) fn clients(&self) -> Clients<'_> {
        Clients { cluster: &self.claims.cluster, batcher: &self.batcher, coordinators: &self.coordinators }
    }

    /// Returns the fastest method to fill gaps, or the reasons why there is none. A dry run does not write.
    pub(in crate::mirror) fn gap_method(
        &self,
        is_dry: bool,
    ) -> BoxFuture<'_, Result<Result<GapMethod, MethodRefusal>, PartitionError>> {
        Box::pin(async move {
            let probe = async || {
                let found = gap_method::probe(self.clients(), is_dry).await;
                found.map_err(Err)?.map_err(Ok)
            };
            match self.gap_method.get_or_try_init(probe).await {
                Ok(gap_method) => Ok(Ok(*gap_method)),
                Err(reasons) => reasons.map(Err).map_err(of_target),
            }
        })
    }

    pub(in crate::mirror) fn filling(&self, leader: i32) -> Arc<Semaphore> {
        let mut all = self.filling.lock();
        Arc::clone(all.entry(leader).or_insert_with(|| Arc::new(Semaphore::new(FILLING_MAX))))
    }

    pub(in crate::mirror) fn housekeeping(&self) -> BoxFuture<'_, Result<Housekeeping, PartitionError>> {
        Box::pin(async move {
            let asked = self.housekeeping.get_or_try_init(|| Housekeeping::ask(&self.claims.cluster));
            asked.await.copied().map_err(of_target)
        })
    }

    /// Changes the configs that a copy has after its promotion. The target must accept them now, so that a refusal does not
    /// come as late as that.
    pub(super) fn alter<'a>(
        &'a self,
        topic: &'a str,
        changes: &'a [Change],
    ) -> BoxFuture<'a, Result<(), Denied>> {
        Box::pin(async move {
            let claims = &self.claims;
            let store = &self.claims.store;
            let Some(state) =
                claims.states(&[topic]).await?.remove(topic).filter(|state| state.stage == Stage::Copy)
            else {
                return Err(Denied::Passing(format!(
                    "topic {topic} is not changed, because it was promoted or replaced"
                )));
            };
            let mut configs = store.held_configs(&state.claim)?;
            let (stored, at_once): (Vec<_>, Vec<_>) = changes
                .iter()
                .cloned()
                .partition(|(name, _)| name.starts_with(PREFIX) || configs.holds(name));
            let later: Vec<Change> = stored.iter().filter(|(name, _)| configs.holds(name)).cloned().collect();
            if !later.is_empty() || !at_once.is_empty() {
                self.config.mandate().check().await?;
                let real = claims.real_configs(topic).await?;
                self.check_finals(&state.claim, &configs, &real, later).await?;
                let mut copy = Configuring::copy(claims, &self.ignored, &state, real);
                if let Some(unmet) = copy.apply(at_once).await?.first() {
                    return Err(Denied::Unsupported(unmet.explained()));
                }
                // Another mirror may have changed the record during a trial.
                configs = store.held_configs(&state.claim)?;
            }
            configs.change(&stored);
            if !stored.is_empty() {
                store.put(&state.claim, None, Some(&configs)).await?;
            }
            Ok(())
        })
    }

    async fn state_of(&self, topic: &Topic) -> Result<Arc<CopyState>, PartitionError> {
        let state = self.claims.states(&[&topic.copy]).await.map_err(of_target)?.remove(&topic.copy);
        state.ok_or_else(|| PartitionError::retriable(format!("target: {} is no copy", topic.copy)))
    }

    fn unclaimed(&self) -> MutexGuard<'_, Unclaimed> {
        self.unclaimed.lock()
    }

    fn stored(&self, claim: &Claim) -> Result<(HeldConfigs, Vec<Fillers>), ClusterError> {
        let store = &self.claims.store;
        Ok((store.held_configs(claim)?, store.all(claim)?.into_values().collect()))
    }

    /// Checks the configs that Kafka does not have. A rule without its module could reveal data that it should remove.
    fn check_properties(&self, properties: &BTreeMap<String, String>) -> Result<(), PartitionError> {
        let checked = match (self.config.admission(), properties.keys().next()) {
            (Some(admission), _) => admission.check(properties),
            (None, Some(name)) => {
                Err(format!("the config {name} has no effect, because this mirror has no modules ({MODULE})"))
            }
            (None, None) => Ok(()),
        };
        let remedy = "Correct --target-config, or add the module to the mirror.";
        checked.map_err(|reason| PartitionError::failed(reason, remedy))
    }
}

fn retriable(denied: Denied) -> PartitionError {
    PartitionError::retriable(format!("target: {denied}"))
}

/// Classifies a failed request to the target of direct copies.
pub(in crate::mirror) fn of_target(error: ClusterError) -> PartitionError {
    match &error {
        ClusterError::Refused { code, .. } if error.is_unauthorized() || FORBIDDEN.contains(code) => {
            PartitionError::Retriable(RetriableError {
                remedy: Some(GRANT.to_owned()),
                is_denied: true,
                ..format!("target: {error}").into()
            })
        }
        // The next attempt finds the new coordinator, or a broker that knows the new topic.
        ClusterError::Refused { .. } | ClusterError::Unknown(_) => {
            PartitionError::retriable(format!("target: {error}"))
        }
        _ => PartitionError::of_cluster(Side::Target, &error),
    }
}
