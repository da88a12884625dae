//! Describes direct copies, and stores what a migration knows about them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use serde::{Deserialize, Serialize};
use uuid::Uuid;
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{At, ClusterConfig, ClusterError, Partition, TopicInfo};

use super::claims::Claims;
use super::records::{CopyState, Origin, Record, Repeated, SourceConfigs, Stage, Verified};
use super::{Mandate, Promoter};
use crate::combiner::CALLERS_MAX;
use crate::concurrently;

/// The number of topics whose records share a request.
const WRITTEN_MAX: usize = 1_000;
/// The number of partitions of a topic whose ends are requested at the same time.
const ASKING_MAX: usize = 64;

/// The direct copies of a cluster. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Copies {
    pub(super) claims: Claims,
}

/// The recorded facts about a topic that is or was a direct copy.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Described {
    /// The id of its source; nil if that cluster has no topic ids.
    pub source_topic_id: Uuid,
    /// The log end offsets by partition before it became a copy; `None` if a mirror has created it.
    pub continued_at: Option<Vec<i64>>,
    /// The same at its promotion, which cannot be undone once they are known.
    pub promoted_at: Option<Vec<i64>>,
    /// True once producers may write.
    pub is_promoted: bool,
    /// The offsets of [`Copies::record_verified`].
    pub verified: BTreeMap<i32, i64>,
    /// True while a promotion checks it, and mirrors do not write.
    #[doc(hidden)]
    pub is_sealed: bool,
    /// True if an abort has begun, which cannot be undone.
    #[doc(hidden)]
    pub is_aborted: bool,
    /// The configs of [`Copies::record_source_configs`].
    #[doc(hidden)]
    pub source_configs: Option<BTreeMap<String, String>>,
    /// The offsets of records that a paused mirror has stored a second time, by partition.
    #[doc(hidden)]
    pub repeated: BTreeMap<i32, Range<i64>>,
    /// The value of [`Copies::record_choices`].
    #[doc(hidden)]
    pub choices: Option<Choices>,
    /// The value of [`Copies::record_clusters`].
    #[doc(hidden)]
    pub clusters: Option<u64>,
    pub(crate) reversals: u32,
}

/// The options of the migration that has promoted a copy, as far as a later one depends on them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Choices {
    /// True if it was the way back.
    pub is_back: bool,
    /// True once the ACLs were copied.
    pub acls: bool,
    /// True once the quotas were copied.
    pub quotas: bool,
}

impl Record for Choices {
    const KIND: &'static str = "choices";
}

/// The digest of the ids of source and target.
#[derive(Debug, Serialize, Deserialize)]
struct Clusters(u64);

impl Record for Clusters {
    const KIND: &'static str = "clusters";
}

impl Described {
    /// Returns true if this topic, which has the id `own`, has replaced the one with the id `id` by its promotion. `former`
    /// describes that one, which may have been a copy of this topic before or since.
    pub fn replaces(&self, own: Uuid, (id, former): (Uuid, Option<&Self>)) -> bool {
        self.is_promoted
            && self.source_topic_id == id
            && former.is_none_or(|former| {
                former.is_promoted && former.reversals < self.reversals || former.source_topic_id != own
            })
    }
}

impl Copies {
    /// Creates a client of the cluster with the copies. It does not connect yet.
    pub fn new(cluster: &ClusterConfig) -> Self {
        Self { claims: Claims::new(cluster) }
    }

    pub(crate) fn of(claims: &Claims) -> Self {
        Self { claims: claims.clone() }
    }

    /// Returns a promoter that shares the connections, and need not read the state topic again.
    pub fn promoter(&self) -> Promoter {
        Promoter { claims: self.claims.clone() }
    }

    /// Returns a mandate for these topics. It covers what is read about them afterwards.
    ///
    /// # Errors
    /// As [`Self::describe`].
    #[doc(hidden)]
    pub fn mandate<'a>(&'a self, topics: &'a [&'a str]) -> BoxFuture<'a, Result<Mandate, ClusterError>> {
        Box::pin(Mandate::new(&self.claims, topics))
    }

    /// Returns false if it is certain that no mirror makes direct copies in this cluster.
    pub fn has_mirror(&self) -> BoxFuture<'_, bool> {
        Box::pin(self.claims.has_mirror())
    }

    /// Describes those of these topics that are or were direct copies, as far as this user may read the state topic.
    ///
    /// # Errors
    /// The cluster does not answer, or the state topic is damaged.
    pub fn describe<'a>(
        &'a self,
        topics: &'a [&'a str],
    ) -> BoxFuture<'a, Result<BTreeMap<String, Described>, ClusterError>> {
        Box::pin(async move {
            let claims = &self.claims;
            let mut all = BTreeMap::new();
            if topics.is_empty() || claims.store.revision() == 0 && !claims.has_state_topic().await? {
                return Ok(all);
            }
            let found = match claims.states(topics).await {
                Err(error) if error.is_unauthorized() => return Ok(all),
                found => found?,
            };
            for (name, state) in found {
                all.insert(name, self.described(&state)?);
            }
            Ok(all)
        })
    }

    fn described(&self, CopyState { claim, stage, .. }: &CopyState) -> Result<Described, ClusterError> {
        let store = &self.claims.store;
        let origin = store.get::<Origin>(claim, None)?;
        let verified = store.get::<Verified>(claim, None)?;
        Ok(Described {
            source_topic_id: claim.source_topic_id,
            reversals: origin.as_ref().map_or(0, |origin| origin.reversals),
            continued_at: origin.map(|origin| origin.ends),
            promoted_at: stage.ends().cloned(),
            is_promoted: stage.is_complete(),
            is_sealed: *stage == Stage::Sealed,
            is_aborted: *stage == Stage::Aborted,
            source_configs: store.get::<SourceConfigs>(claim, None)?.map(|configs| configs.0),
            repeated: store.all::<Repeated>(claim)?.into_iter().map(|(index, one)| (index, one.0)).collect(),
            choices: store.all::<Choices>(claim)?.into_values().reduce(|one, other| Choices {
                acls: one.acls || other.acls,
                quotas: one.quotas || other.quotas,
                ..other
            }),
            clusters: store.get::<Clusters>(claim, None)?.map(|clusters| clusters.0),
            verified: verified.unwrap_or_default().ends,
        })
    }

    /// Returns the [common ends](CopyState::common_ends) of a former source in this cluster and the topic with this id.
    pub(crate) async fn common_ends(
        &self,
        (former, successor): (&TopicInfo, Uuid),
        promoted_at: Option<&[i64]>,
    ) -> Result<Option<Vec<i64>>, ClusterError> {
        self.claims.sync_if_readable().await?;
        Ok(self.claims.store.state(&former.name)?.common_ends((former.id, successor), promoted_at))
    }

    /// Returns true if the last copy with this name had this source and was never promoted, as of [`Self::describe`].
    #[doc(hidden)]
    pub fn was_unpromoted(&self, topic: &str, source: Uuid) -> bool {
        self.claims.store.state(topic).is_ok_and(|state| {
            !state.claim.copy_id.is_nil()
                && state.claim.source_topic_id == source
                && matches!(state.stage, Stage::Copy | Stage::Sealed | Stage::Aborted)
        })
    }

    /// Returns true if a mirror has created this topic for this source and had not claimed it, as of [`Self::describe`].
    ///
    /// # Errors
    /// As [`Self::describe`].
    pub fn is_unfinished<'a>(
        &'a self,
        topic: &'a TopicInfo,
        source: Uuid,
    ) -> BoxFuture<'a, Result<bool, ClusterError>> {
        Box::pin(async move {
            if self.claims.store.intent(&topic.name)? != Some(source) {
                return Ok(false);
            }
            let mut asking: Vec<BoxFuture<'_, _>> = Vec::new();
            for info in &topic.partitions {
                let partition = Partition { topic: topic.name.clone(), index: info.index };
                let cluster = &self.claims.cluster;
                asking
                    .push(Box::pin(async move { cluster.list_offset(&partition, At::Latest, false).await }));
            }
            for end in concurrently(ASKING_MAX, asking).await {
                if end?.is_none_or(|end| end.offset > 0) {
                    // The records may be those of a mirror that has claimed the topic meanwhile.
                    let now = self.describe(&[&topic.name]).await?.remove(&topic.name);
                    return Ok(now.is_some_and(|copy| {
                        copy.source_topic_id == source
                            && !copy.is_aborted
                            && copy.continued_at.or(copy.promoted_at).is_none()
                    }));
                }
            }
            Ok(true)
        })
    }

    /// Returns the names of those of these topics that [are unfinished](Self::is_unfinished), each for the source with this id.
    ///
    /// # Errors
    /// As [`Self::describe`].
    #[doc(hidden)]
    pub async fn unfinished(&self, topics: &[(&TopicInfo, Uuid)]) -> Result<BTreeSet<String>, ClusterError> {
        let asking = topics.iter().map(|(topic, source)| self.is_unfinished(topic, *source)).collect();
        let mut all = BTreeSet::new();
        for ((topic, _), is_unfinished) in topics.iter().zip(concurrently(CALLERS_MAX, asking).await) {
            all.extend(is_unfinished?.then(|| topic.name.clone()));
        }
        Ok(all)
    }

    /// Returns those of these names under which a mirror has meant to create a copy, each with the id of its source.
    #[doc(hidden)]
    pub fn intended<'a>(
        &'a self,
        topics: &'a [&'a str],
    ) -> BoxFuture<'a, Result<BTreeMap<String, Uuid>, ClusterError>> {
        Box::pin(async move {
            let mut all = BTreeMap::new();
            if !topics.is_empty() && self.claims.has_state_topic().await? {
                self.claims.store.sync().await?;
                for topic in topics {
                    all.extend(self.claims.store.intent(topic)?.map(|source| ((*topic).to_owned(), source)));
                }
            }
            Ok(all)
        })
    }

    /// Stores the offsets up to which the partitions of copies were compared with their source.
    ///
    /// # Errors
    /// The state topic cannot be written.
    pub fn record_verified(
        &self,
        ends: BTreeMap<String, BTreeMap<i32, i64>>,
    ) -> BoxFuture<'_, Result<(), ClusterError>> {
        self.record(ends.into_iter().map(|(topic, ends)| (topic, Some(Verified { ends }))).collect(), |_| {
            None
        })
    }

    /// Stores or removes the configs that the sources of copies have at their promotion.
    ///
    /// # Errors
    /// The state topic cannot be written.
    #[doc(hidden)]
    pub fn record_source_configs(
        &self,
        configs: BTreeMap<String, Option<BTreeMap<String, String>>>,
    ) -> BoxFuture<'_, Result<(), ClusterError>> {
        self.record(
            configs.into_iter().map(|(topic, configs)| (topic, configs.map(SourceConfigs))).collect(),
            |_| None,
        )
    }

    /// Stores the options with which copies are migrated.
    ///
    /// # Errors
    /// The state topic cannot be written.
    #[doc(hidden)]
    pub fn record_choices(&self, all: Vec<(&str, Choices)>) -> BoxFuture<'_, Result<(), ClusterError>> {
        // Each combination has its own key, so that a paused command cannot take one back.
        let number = |choices: &Choices| Some(i32::from(choices.acls) | i32::from(choices.quotas) << 1);
        self.record(
            all.into_iter().map(|(topic, choices)| (topic.to_owned(), Some(choices))).collect(),
            number,
        )
    }

    /// Stores a digest of the clusters between which copies are migrated.
    ///
    /// # Errors
    /// The state topic cannot be written.
    #[doc(hidden)]
    pub fn record_clusters(
        &self,
        topics: Vec<String>,
        digest: u64,
    ) -> BoxFuture<'_, Result<(), ClusterError>> {
        self.record(topics.into_iter().map(|topic| (topic, Some(Clusters(digest)))).collect(), |_| None)
    }

    fn record<R: Record + Send + Sync + 'static>(
        &self,
        records: Vec<(String, Option<R>)>,
        number: fn(&R) -> Option<i32>,
    ) -> BoxFuture<'_, Result<(), ClusterError>> {
        let store = &self.claims.store;
        let writes = records.into_iter().map(|(topic, record)| {
            Box::pin(async move {
                let state = store.state(&topic)?;
                if state.stage == Stage::Vacant {
                    Ok(())
                } else {
                    store.put(&state.claim, record.as_ref().and_then(number), record.as_ref()).await
                }
            }) as BoxFuture<'_, _>
        });
        let writes = writes.collect();
        Box::pin(async { concurrently(WRITTEN_MAX, writes).await.into_iter().collect() })
    }

    /// Lets mirrors continue those of these copies whose promotion could still be refused. That promotion then fails.
    ///
    /// # Errors
    /// The state topic cannot be read or written.
    pub fn withdraw_promotions<'a>(
        &'a self,
        topics: &'a [&'a str],
    ) -> BoxFuture<'a, Result<(), ClusterError>> {
        Box::pin(async move {
            if !self.claims.has_state_topic().await? {
                return Ok(());
            }
            let sealed =
                self.claims.states(topics).await?.into_values().filter(|state| state.stage == Stage::Sealed);
            self.advance_all(sealed.map(|state| state.then(Stage::Copy)).collect()).await.map(drop)
        })
    }

    /// Proposes these states, and returns those that have won.
    pub(crate) async fn advance_all(
        &self,
        proposals: Vec<CopyState>,
    ) -> Result<Vec<CopyState>, ClusterError> {
        let writes = proposals.into_iter().map(|next| {
            Box::pin(async move { Ok(self.claims.store.advance(&next).await?.then_some(next)) })
                as BoxFuture<'_, _>
        });
        concurrently(WRITTEN_MAX, writes.collect()).await.into_iter().filter_map(Result::transpose).collect()
    }

    /// Returns true if the state topic exists, but has no records and no mirror.
    ///
    /// # Errors
    /// As [`Self::describe`].
    pub fn is_unused(&self) -> BoxFuture<'_, Result<bool, ClusterError>> {
        Box::pin(async {
            let claims = &self.claims;
            if !claims.has_state_topic().await? {
                return Ok(false);
            }
            claims.store.sync().await?;
            Ok(claims.store.is_empty() && !claims.has_mirror().await)
        })
    }
}
