//! Turns direct copies into ordinary topics.
//!
//! The record [`Promotion`] leads through the steps, so that any later call continues them:
//!
//! 1. It is stored without ends. Within [`WRITE_LEASE`], all mirrors stop writing.
//! 2. The partitions are checked again. After a refusal, the record is removed, and the topic is a copy as before.
//! 3. It gets the ends. From now on, the promotion cannot be undone.
//! 4. The topic gets its configs and loses its protection. Then the record is complete.

mod checks;
mod restore;
mod types;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use verbatim_client::BoxFuture;
use verbatim_client::cluster::{ClusterConfig, ClusterError, Topics};
use verbatim_protocol::topic_properties::REPORT;

use super::claims::Claims;
use super::records::{Checkpoint, Claim, HeldConfigs, Promotion};
use super::{STATE_TOPIC, WRITE_LEASE, protection};
use crate::{concurrently, configs};
pub use types::{DirectCopy, NotPromoted, Promoted, PromotionOptions, Role};

/// The time that the last write of a mirror may need to reach its broker.
const TRANSIT: Duration = Duration::from_millis(500);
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

/// A copy whose promotion is not complete.
struct Open {
    claim: Claim,
    partitions: i32,
    promotion: Option<Promotion>,
}

/// The topics of one call. Each is either open or has its result.
struct Run<'a> {
    claims: &'a Claims,
    options: &'a PromotionOptions,
    open: Vec<Open>,
    results: Promotions,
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
            let (claims, mut roles) = (&self.claims, BTreeMap::new());
            let copies = claims.find(topics).await?;
            let has_mirror = claims.has_mirror().await;
            for (name, claim) in &copies {
                let checkpoints = claims.store.all::<Checkpoint>(claim)?;
                let copy = DirectCopy {
                    report: report(claims, claim)?,
                    source_ends: checkpoints.iter().map(|(index, one)| (*index, one.source_end)).collect(),
                    is_observed: has_mirror && checkpoints.values().any(|one| one.is_open),
                };
                let role = match claims.store.get::<Promotion>(claim, None)? {
                    None => Role::Copy(copy),
                    Some(Promotion { ends: None, .. }) => Role::Copy(copy),
                    Some(Promotion { is_complete: false, .. }) => Role::Promoting,
                    Some(_) => Role::Promoted,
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
            let mut run = Run { claims: &self.claims, options, open: Vec::new(), results: Promotions::new() };
            run.find(topics).await?;
            run.check().await;
            if options.only_check {
                run.check_configs().await;
                run.finish(|_| Promoted::Possible);
                return Ok(run.results);
            }
            run.stop_mirrors().await;
            run.record_ends().await;
            run.restore_configs().await;
            run.remove_protection().await;
            // A mirror may have changed a held config once more.
            run.restore_configs().await;
            run.open
                .iter_mut()
                .flat_map(|open| &mut open.promotion)
                .for_each(|record| record.is_complete = true);
            run.store(|_| true).await;
            run.finish(|ends| Promoted::Now { ends });
            Ok(run.results)
        })
    }
}

impl Run<'_> {
    async fn find(&mut self, topics: &[&str]) -> Result<(), ClusterError> {
        let mut copies = self.claims.find(topics).await?;
        let names: Vec<String> = topics.iter().map(ToString::to_string).collect();
        let listed = self.claims.cluster.topics(Topics::Named(&names)).await?;
        let listed: BTreeMap<&str, usize> =
            listed.iter().map(|one| (&*one.name, one.partitions.len())).collect();
        for name in names.into_iter().collect::<BTreeSet<_>>() {
            let result = match (copies.remove(&name), listed.get(&*name)) {
                (Some(claim), Some(&count)) => match self.claims.store.get::<Promotion>(&claim, None)? {
                    Some(Promotion { is_complete: true, ends }) => {
                        Ok(Promoted::Earlier { ends: ends.unwrap_or_default() })
                    }
                    promotion => {
                        self.open.push(Open {
                            claim,
                            partitions: count.try_into().unwrap_or(i32::MAX),
                            promotion,
                        });
                        continue;
                    }
                },
                (_, None) => Err(NotPromoted::failed(&name, "it does not exist")),
                (None, _) if self.options.only_check => Ok(Promoted::NoCopy),
                // The ACLs of a deleted copy apply to a new topic with its name.
                (None, _) => match protection::remove(self.claims, &[&name]).await {
                    Ok(()) => Ok(Promoted::NoCopy),
                    Err(error) => Err(restore::still_protected(self.claims, &name, &error)),
                },
            };
            self.results.insert(name, result);
        }
        Ok(())
    }

    /// Stores the beginning of the promotions, and waits until no mirror writes.
    async fn stop_mirrors(&mut self) {
        let new: Vec<String> = self
            .open
            .iter()
            .filter(|open| open.promotion.is_none())
            .map(|open| open.claim.topic.clone())
            .collect();
        self.open.iter_mut().for_each(|open| _ = open.promotion.get_or_insert_default());
        self.store(|open| new.binary_search(&open.claim.topic).is_ok()).await;
        // A mirror that opens a checkpoint later reads the promotion before it writes.
        let is_written = |open: &Open| {
            let checkpoints = self.claims.store.all::<Checkpoint>(&open.claim);
            !checkpoints.is_ok_and(|all| all.values().all(|one| !one.is_open))
        };
        let stopping: Vec<&Open> = self.open.iter().filter(|open| open.ends().is_none()).collect();
        if !stopping.is_empty() && (stopping.into_iter().any(is_written) || self.claims.has_mirror().await) {
            tokio::time::sleep(WRITE_LEASE + TRANSIT).await;
        }
    }

    /// Stores the records of some copies, and gives up those for which this fails.
    async fn store(&mut self, is_due: impl Fn(&Open) -> bool) {
        let store = &self.claims.store;
        let writes = self.open.iter().map(|open| {
            let is_due = is_due(open);
            Box::pin(async move {
                let stored =
                    if is_due { store.put(&open.claim, None, open.promotion.as_ref()).await } else { Ok(()) };
                stored.map_err(|error| {
                    NotPromoted::failed(
                        &open.claim.topic,
                        &format!(
                            "{STATE_TOPIC} cannot be written: {}; repeat the promotion",
                            error.explained()
                        ),
                    )
                })
            }) as BoxFuture<'_, _>
        });
        let results = concurrently(WRITTEN_MAX, writes.collect()).await;
        self.keep(results);
    }

    /// Ends the topics that have failed. The results are in the order of the open topics.
    fn keep(&mut self, results: impl IntoIterator<Item = Result<(), NotPromoted>>) {
        let mut results = results.into_iter();
        for open in std::mem::take(&mut self.open) {
            match results.next() {
                Some(Err(failure)) => {
                    let has_begun =
                        self.claims.store.get::<Promotion>(&open.claim, None).is_ok_and(|one| one.is_some());
                    self.results.insert(open.claim.topic, Err(NotPromoted { has_begun, ..failure }));
                }
                _ => self.open.push(open),
            }
        }
    }

    fn finish(&mut self, result: impl Fn(Vec<i64>) -> Promoted) {
        for open in self.open.drain(..) {
            let ends = open.ends().cloned().unwrap_or_default();
            self.results.insert(open.claim.topic, Ok(result(ends)));
        }
    }
}

impl Open {
    fn ends(&self) -> Option<&Vec<i64>> {
        self.promotion.as_ref()?.ends.as_ref()
    }
}

fn report(claims: &Claims, claim: &Claim) -> Result<String, ClusterError> {
    let stored = claims.store.get::<HeldConfigs>(claim, None)?;
    Ok(stored.and_then(|mut stored| stored.overrides.remove(REPORT)).unwrap_or_default())
}
