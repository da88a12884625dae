//! Turns direct copies into ordinary topics.
//!
//! The [`Stage`] of a copy leads through the steps, so that any later call continues them:
//!
//! 1. It is sealed. Within [`WRITE_LEASE`], all mirrors stop writing.
//! 2. The partitions are checked again. After a refusal, the topic is a copy as before.
//! 3. It is promoted with its ends, unless someone has unsealed it meanwhile. This cannot be undone.
//! 4. The topic gets its configs and loses its protection. Then the promotion is complete. It loses the protection even if the
//!    target refuses a config, because the source may be fenced for good.

mod checks;
mod restore;
mod types;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
pub use types::{DirectCopy, NotPromoted, Promoted, PromotionOptions, Role};
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{ClusterConfig, ClusterError, Topics};
use verbatim_client::membership::{Retained, wanted_topics};
use verbatim_protocol::topic_properties::REPORT;

use super::claims::Claims;
use super::configuring::IgnoredChanges;
use super::mandate::{Mandate, closed};
use super::records::{Checkpoint, Claim, CopyState, HeldConfigs, Stage};
use super::{STATE_TOPIC, WRITE_LEASE, protection};
use crate::direct::claims::ByTopic;
use crate::{concurrently, configs};

/// The time that the last write of a mirror may need to reach its broker.
const TRANSIT: Duration = Duration::from_millis(500);
/// The same for writes that wait behind others: for their replication, a quota or the network.
const QUEUE_MAX: Duration = Duration::from_secs(30);
/// The same while a mirror runs, whose open connection lets a quota delay each of them.
const THROTTLED_MAX: Duration = Duration::from_secs(300);
/// The number of topics or partitions that are asked about at the same time, and of records that share a request.
const ASKED_MAX: usize = 64;
const WRITTEN_MAX: usize = 1_000;

/// The result for each topic.
pub type Promotions = BTreeMap<String, Result<Promoted, NotPromoted>>;

/// Promotes the direct copies of a cluster.
///
/// ```no_run
/// use verbatim_client::cluster::ClusterConfig;
/// use verbatim_mirror::direct::{Promoter, PromotionOptions};
///
/// # async fn run() -> Result<(), Box<dyn std::error::Error>> {
/// let promoter = Promoter::new(&ClusterConfig::new(["target:9092"]));
/// for (topic, result) in promoter.promote(&["orders"], &PromotionOptions::default()).await? {
///     println!("{topic}: {:?}", result?);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Promoter {
    pub(super) claims: Claims,
}

/// Copies that are sealed and checked, but not promoted.
#[derive(Debug)]
pub struct Sealed(Vec<Open>);

/// A copy whose promotion is not complete.
#[derive(Debug)]
struct Open {
    /// The state on which all decisions about it are based.
    state: Arc<CopyState>,
    partitions: i32,
    /// The stage that the checks of the sealed copy propose.
    proposal: Option<Stage>,
    /// A description of the final configs that the target has not stored.
    other_configs: Option<String>,
}

/// The topics of one call. Each is either open or has its result.
struct Run<'a> {
    claims: &'a Claims,
    options: &'a PromotionOptions,
    open: Vec<Open>,
    results: Promotions,
    ignored: IgnoredChanges,
    /// True if a mirror may have stored records after the seal.
    has_awaited_mirrors: bool,
}

impl Promoter {
    /// Creates a client of the cluster with the copies. It does not connect yet.
    pub fn new(target: &ClusterConfig) -> Self {
        Self { claims: Claims::new(target) }
    }

    /// Returns the role of each of these topics.
    ///
    /// # Errors
    /// The cluster does not answer, or the state topic cannot be read.
    pub fn roles<'a>(
        &'a self,
        topics: &'a [&'a str],
    ) -> BoxFuture<'a, Result<BTreeMap<String, Role>, ClusterError>> {
        Box::pin(async move {
            let claims = &self.claims;
            let mut roles = BTreeMap::new();
            let copies = claims.find(topics).await?;
            let mirrored = wanted_topics(&claims.cluster, STATE_TOPIC).await;
            for (name, claim) in &copies {
                let checkpoints = claims.store.all::<Checkpoint>(claim)?;
                let copy = DirectCopy {
                    report: report(claims, claim)?,
                    source_ends: checkpoints.iter().map(|(index, one)| (*index, one.source_end)).collect(),
                    is_observed: mirrored.as_ref().is_none_or(|topics| topics.contains(name))
                        && checkpoints.values().any(|one| one.is_open),
                };
                let role = match claims.store.stage(claim)? {
                    Stage::Promoted { is_complete: true, .. } => Role::Promoted,
                    Stage::Promoted { .. } => Role::Promoting,
                    _ => Role::Copy(copy),
                };
                roles.insert(name.clone(), role);
            }
            let others: Vec<&str> =
                topics.iter().copied().filter(|name| !copies.contains_key(*name)).collect();
            for (name, found) in claims.cluster.settings(None, &others).await? {
                let is_normal =
                    found.is_ok_and(|found| !configs::is_copy(&found) && !configs::is_protected(&found));
                roles.insert(name, if is_normal { Role::Normal } else { Role::Other });
            }
            Ok(roles)
        })
    }

    /// Promotes these topics together, or completes their promotions. It can be dropped and repeated at any time.
    ///
    /// It knows the source only from the mirror's last checkpoints. Stop the producers there, and let the mirror catch up first.
    ///
    /// # Errors
    /// As [`Promoter::roles`]. Nothing was changed then; later errors are results of their topics.
    pub fn promote<'a>(
        &'a self,
        topics: &'a [&'a str],
        options: &'a PromotionOptions,
    ) -> BoxFuture<'a, Result<Promotions, ClusterError>> {
        Box::pin(async move {
            let mut run = Run::new(&self.claims, options);
            run.find(topics).await?;
            run.check().await;
            run.check_configs().await;
            if options.only_check {
                run.finish(&Promoted::Possible);
                return Ok(run.results);
            }
            run.seal(None).await;
            run.find_ends().await;
            run.commit().await;
            run.complete(None).await;
            Ok(run.results)
        })
    }

    /// Returns true if an ACL that a promotion removes denies writes to one of these topics.
    ///
    /// # Errors
    /// The ACLs or the state topic cannot be read.
    #[doc(hidden)]
    pub async fn protects(&self, topics: &[&str]) -> Result<bool, ClusterError> {
        protection::is_left(&self.claims, topics).await
    }

    /// Takes the steps of a promotion that can be taken back, so that the caller can look at the source once more.
    ///
    /// # Errors
    /// The mandate has ended, or a topic cannot be promoted. Others may be sealed.
    #[doc(hidden)]
    pub async fn seal(
        &self,
        topics: &[&str],
        mandate: &Mandate,
    ) -> Result<Result<Sealed, NotPromoted>, ClusterError> {
        self.seal_copies(topics, mandate, false, None, Box::pin(async { Ok(()) })).await
    }

    /// Does the same. Copies that have passed [`PromotionOptions::only_check`] are checked only once they are sealed. `retained` has
    /// all their partitions, from a mirror that has stopped. The caller's `records` share the request of the seals.
    ///
    /// # Errors
    /// As [`Self::seal`].
    #[doc(hidden)]
    pub async fn seal_copies(
        &self,
        topics: &[&str],
        mandate: &Mandate,
        have_passed: bool,
        retained: Option<&Retained>,
        records: BoxFuture<'_, Result<(), ClusterError>>,
    ) -> Result<Result<Sealed, NotPromoted>, ClusterError> {
        let options = PromotionOptions { ignores_report: true, ..PromotionOptions::default() };
        let mut run = Run::new(&self.claims, &options);
        run.find(topics).await?;
        mandate.check_in(&self.claims.store)?;
        if !have_passed {
            run.check().await;
            run.check_configs().await;
        }
        if run.results.is_empty() {
            tokio::join!(biased; records, run.seal(retained)).0?;
            run.find_ends().await;
        }
        Ok(match run.results.pop_first() {
            Some((topic, result)) => Err(result.err().unwrap_or_else(|| NotPromoted::overtaken(&topic))),
            None => Ok(Sealed(run.open)),
        })
    }

    /// Promotes sealed copies, unless they have changed since. Returns the number of those that this call has promoted.
    /// [`Self::complete`] completes them.
    ///
    /// # Errors
    /// It is unknown whether a topic is promoted.
    #[doc(hidden)]
    pub async fn commit(&self, Sealed(open): Sealed) -> Result<usize, ClusterError> {
        let store = &self.claims.store;
        store.sync().await?;
        let mut proposals = Vec::new();
        for Open { state, proposal, .. } in open {
            let is_same = store.state(&state.claim.topic)? == state && state.stage == Stage::Sealed;
            match proposal {
                Some(Stage::Promoted { ref configs, .. })
                    if is_same && *configs == final_configs(&self.claims, &state.claim)? =>
                {
                    proposals.extend(proposal.map(|stage| state.then(stage)));
                }
                _ => return Ok(0),
            }
        }
        let writes = proposals
            .iter()
            .map(|next| Box::pin(store.advance(next)) as BoxFuture<'_, Result<bool, ClusterError>>);
        concurrently(WRITTEN_MAX, writes.collect())
            .await
            .into_iter()
            .map(|has_won| has_won.map(usize::from))
            .sum()
    }

    /// Completes the promotions of these topics, and refuses copies that are not promoted.
    ///
    /// # Errors
    /// As [`Self::promote`].
    #[doc(hidden)]
    pub fn complete<'a>(&'a self, topics: &'a [&'a str]) -> BoxFuture<'a, Result<Promotions, ClusterError>> {
        Box::pin(async move {
            let options = PromotionOptions::default();
            let mut run = Run::new(&self.claims, &options);
            let known = self.claims.last_states(topics)?;
            let (found, real) =
                tokio::join!(biased; run.find(topics), self.claims.cluster.settings(None, topics));
            found?;
            run.require(vec![Ok(()); run.open.len()], |stage| stage.ends().is_some());
            // Configs count only if they were read after the state.
            let were_known =
                run.open.iter().all(|open| known.get(&open.state.claim.topic) == Some(&open.state));
            run.complete(real.ok().filter(|_| were_known)).await;
            Ok(run.results)
        })
    }
}

impl Sealed {
    /// Returns the ends of each topic by partition.
    pub fn ends(&self) -> BTreeMap<String, Vec<i64>> {
        let ends =
            |open: &Open| Some((open.state.claim.topic.clone(), open.proposal.as_ref()?.ends()?.clone()));
        self.0.iter().filter_map(ends).collect()
    }
}

impl<'a> Run<'a> {
    fn new(claims: &'a Claims, options: &'a PromotionOptions) -> Self {
        Self {
            claims,
            options,
            open: Vec::new(),
            results: Promotions::new(),
            ignored: IgnoredChanges::default(),
            has_awaited_mirrors: false,
        }
    }

    async fn find(&mut self, topics: &[&str]) -> Result<(), ClusterError> {
        let names: Vec<String> = topics.iter().map(ToString::to_string).collect();
        let (mut copies, listed) = tokio::try_join!(biased; self.claims.states(topics), self.claims.cluster.topics(Topics::Named(&names)))?;
        let listed: BTreeMap<&str, usize> =
            listed.iter().map(|one| (&*one.name, one.partitions.len())).collect();
        for name in names.into_iter().collect::<BTreeSet<_>>() {
            let result = match (copies.remove(&name), listed.get(&*name)) {
                (Some(state), Some(&count)) => {
                    self.open.push(Open {
                        state,
                        partitions: count.try_into().unwrap_or(i32::MAX),
                        proposal: None,
                        other_configs: None,
                    });
                    continue;
                }
                (_, None) => Err(NotPromoted::failed(&name, "it does not exist")),
                (None, _) if self.options.only_check => Ok(Promoted::NoCopy),
                // The ACLs of a deleted copy apply to a new topic with its name.
                (None, _) => {
                    match protection::remove(self.claims, &[self.claims.store.state(&name)?]).await {
                        Ok(()) => Ok(Promoted::NoCopy),
                        Err(error) => Err(restore::still_protected(self.claims, &name, &error)),
                    }
                }
            };
            self.results.insert(name, result);
        }
        self.keep([]);
        Ok(())
    }

    /// Seals the copies, and waits until no mirror writes.
    async fn seal(&mut self, retained: Option<&Retained>) {
        let results = self.advance(|open| (open.state.stage == Stage::Copy).then_some(Stage::Sealed)).await;
        self.require(results, |stage| *stage != Stage::Copy);
        // A mirror that opens a checkpoint later reads the seal before it writes.
        let is_written = |open: &Open| {
            let checkpoints = self.claims.store.all::<Checkpoint>(&open.state.claim);
            !checkpoints.is_ok_and(|all| all.values().all(|one| !one.is_open))
        };
        let stopping: Vec<&Open> =
            self.open.iter().filter(|open| open.state.stage == Stage::Sealed).collect();
        let has_owner = async { !retained.is_some_and(Retained::is_held) && self.claims.has_mirror().await };
        if !stopping.is_empty() && (stopping.into_iter().any(is_written) || has_owner.await) {
            sleep(WRITE_LEASE + TRANSIT).await;
            self.wait_for_queues().await;
            self.has_awaited_mirrors = true;
        }
    }

    /// Waits until the mirrors that were copying a backlog have their responses. The wait is limited, because a killed
    /// mirror never reports this.
    async fn wait_for_queues(&self) {
        let store = &self.claims.store;
        let begun = Instant::now();
        let may_queue = |open: &Open| {
            open.state.stage == Stage::Sealed
                && store
                    .all::<Checkpoint>(&open.state.claim)
                    .is_ok_and(|all| all.values().any(|one| one.is_open && one.may_queue))
        };
        let mut is_announced = false;
        while self.open.iter().any(may_queue) {
            let waited = begun.elapsed();
            if waited >= THROTTLED_MAX || (waited >= QUEUE_MAX && !self.claims.has_mirror().await) {
                return tracing::warn!(
                    "a mirror has not confirmed its last writes; if it still runs, end it before applications write"
                );
            } else if waited >= TRANSIT && !std::mem::replace(&mut is_announced, true) {
                tracing::warn!("waiting for the last writes of a mirror that was copying a backlog");
            }
            sleep(TRANSIT).await;
            // The next step reports a target that does not answer.
            let _ = store.sync().await;
        }
    }

    async fn commit(&mut self) {
        let results =
            self.advance(|open| open.proposal.clone().filter(|_| open.state.stage == Stage::Sealed)).await;
        self.require(results, |stage| stage.ends().is_some());
    }

    /// Takes the last step. `real` has the configs of the promoted topics, if they have just been read.
    async fn complete(&mut self, real: Option<ByTopic>) {
        if self.open.is_empty() {
            return;
        }
        let names = self.names();
        let (is_restored, is_open) =
            tokio::join!(biased; self.restore_together(real), protection::is_absent(self.claims, &names));
        if !is_restored {
            self.restore_configs(false).await;
        }
        if !is_restored || !is_open {
            self.remove_protection().await;
            // A mirror may have changed a held config once more.
            self.restore_configs(true).await;
        }
        self.require_configs();
        let completed = |open: &Open| match open.state.stage.clone() {
            Stage::Promoted { ends, configs, others, .. } => {
                Some(Stage::Promoted { ends, configs, others, is_complete: true })
            }
            _ => None,
        };
        let results = self.advance(completed).await;
        let now = self.open.iter().filter(|open| open.state.stage.is_complete());
        let now: Vec<_> = now
            .map(|open| {
                (
                    open.state.claim.topic.clone(),
                    Ok(Promoted::Now { ends: open.ends(), other_configs: open.other_configs.clone() }),
                )
            })
            .collect();
        self.require(results, Stage::is_complete);
        self.results.extend(now);
    }

    /// Proposes the next stage of some copies. Each of them then has the state that has won.
    async fn advance(&mut self, next: impl Fn(&Open) -> Option<Stage>) -> Vec<Result<(), ClusterError>> {
        let store = &self.claims.store;
        let writes = self.open.iter_mut().map(|open| {
            let next = next(open).map(|stage| open.state.then(stage));
            Box::pin(async move {
                let Some(next) = next else { return Ok(()) };
                store.advance(&next).await?;
                let current = store.state(&next.claim.topic)?;
                if current.claim == next.claim {
                    open.state = current;
                }
                Ok(())
            }) as BoxFuture<'_, _>
        });
        concurrently(WRITTEN_MAX, writes.collect()).await
    }

    /// Fails the promotion of the topics that have not reached a stage.
    fn require(&mut self, results: Vec<Result<(), ClusterError>>, is_reached: fn(&Stage) -> bool) {
        let judged = self.open.iter().zip(results).map(|(Open { state, .. }, result)| match result {
            Ok(()) if is_reached(&state.stage) => Ok(()),
            Ok(()) => Err(NotPromoted::overtaken(&state.claim.topic)),
            Err(error) => {
                let why =
                    format!("{STATE_TOPIC} cannot be written: {}; repeat the promotion", error.explained());
                Err(NotPromoted::failed(&state.claim.topic, &why))
            }
        });
        self.keep(judged.collect::<Vec<_>>());
    }

    /// Records the final result of the topics that have failed, and those that another call has completed or aborted.
    /// The results are in the order of the open topics.
    fn keep(&mut self, results: impl IntoIterator<Item = Result<(), NotPromoted>>) {
        let mut results = results.into_iter();
        for open in std::mem::take(&mut self.open) {
            let result = results.next();
            let claim = &open.state.claim;
            let result = match (self.claims.store.stage(claim), result) {
                (Ok(Stage::Promoted { ends, is_complete: true, .. }), _) => Ok(Promoted::Earlier { ends }),
                (Ok(stage @ (Stage::Aborted | Stage::Vacant)), _) => {
                    Err(NotPromoted::failed(&claim.topic, closed(&stage).unwrap_or_default()))
                }
                (stage, Some(Err(failure))) => {
                    Err(NotPromoted { has_begun: stage.is_ok_and(|stage| stage != Stage::Copy), ..failure })
                }
                _ => {
                    self.open.push(open);
                    continue;
                }
            };
            self.results.insert(claim.topic.clone(), result);
        }
    }

    fn names(&self) -> Vec<&str> {
        self.open.iter().map(|open| open.state.claim.topic.as_str()).collect()
    }

    fn finish(&mut self, result: &Promoted) {
        self.results
            .extend(self.open.drain(..).map(|open| (open.state.claim.topic.clone(), Ok(result.clone()))));
    }
}

impl Open {
    fn ends(&self) -> Vec<i64> {
        self.state.stage.ends().cloned().unwrap_or_default()
    }
}

fn final_configs(claims: &Claims, claim: &Claim) -> Result<HeldConfigs, ClusterError> {
    let mut configs = claims.store.held_configs(claim)?;
    configs.overrides.remove(REPORT);
    Ok(configs)
}

fn report(claims: &Claims, claim: &Claim) -> Result<String, ClusterError> {
    Ok(claims.store.held_configs(claim)?.overrides.remove(REPORT).unwrap_or_default())
}
