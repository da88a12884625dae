//! Describes direct copies, and turns them back into what they were before.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{At, ClusterConfig, ClusterError, Partition, TopicInfo, Topics};

use super::claims::Claims;
use super::records::{Claim, Fillers, Origin, Promotion, Verified};
use super::{Promoter, protection};
use crate::requests::Denied;
use crate::{concurrently, fence};

/// The number of topics whose records share a request.
const WRITTEN_MAX: usize = 1_000;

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
    pub(crate) reversals: u32,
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
            let (claims, mut all) = (&self.claims, BTreeMap::new());
            if topics.is_empty() || !claims.has_state_topic().await? {
                return Ok(all);
            }
            let found = match claims.find(topics).await {
                Err(error) if error.is_unauthorized() => return Ok(all),
                found => found?,
            };
            for (name, claim) in found {
                all.insert(name, self.described(&claim)?);
            }
            Ok(all)
        })
    }

    fn described(&self, claim: &Claim) -> Result<Described, ClusterError> {
        let store = &self.claims.store;
        let (origin, verified) = (store.get::<Origin>(claim, None)?, store.get::<Verified>(claim, None)?);
        let Promotion { ends, is_complete } = store.get(claim, None)?.unwrap_or_default();
        Ok(Described {
            source_topic_id: claim.source_topic_id,
            reversals: origin.as_ref().map_or(0, |origin| origin.reversals),
            continued_at: origin.map(|origin| origin.ends),
            promoted_at: ends,
            is_promoted: is_complete,
            verified: verified.unwrap_or_default().ends,
        })
    }

    /// Returns true if a mirror has created this topic for this source and was stopped at once, as of [`Self::describe`].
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
            for info in &topic.partitions {
                let partition = Partition { topic: topic.name.clone(), index: info.index };
                if self
                    .claims
                    .cluster
                    .list_offset(&partition, At::Latest, false)
                    .await?
                    .is_none_or(|end| end.offset > 0)
                {
                    return Ok(false);
                }
            }
            Ok(true)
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
        let store = &self.claims.store;
        let writes = ends.into_iter().map(|(topic, ends)| {
            Box::pin(async move {
                let Some(claim) = store.claim(&topic)? else { return Ok(()) };
                store.put(&claim, None, Some(&Verified { ends })).await
            }) as BoxFuture<'_, _>
        });
        let writes = writes.collect();
        Box::pin(async { concurrently(WRITTEN_MAX, writes).await.into_iter().collect() })
    }

    /// Lets mirrors continue those of these copies whose promotion was interrupted while it could still be refused.
    ///
    /// # Errors
    /// The state topic cannot be read or written.
    pub fn withdraw_promotions<'a>(
        &'a self,
        topics: &'a [&'a str],
    ) -> BoxFuture<'a, Result<(), ClusterError>> {
        Box::pin(async move {
            let store = &self.claims.store;
            for claim in self.claims.find(topics).await?.values() {
                if store.get::<Promotion>(claim, None)?.is_some_and(|promotion| promotion.ends.is_none()) {
                    store.put::<Promotion>(claim, None, None).await?;
                }
            }
            Ok(())
        })
    }

    /// Gives a continued topic its earlier configs and its [fence], and makes it an ordinary topic. It keeps the copied records.
    /// No mirror must be running for it.
    ///
    /// # Errors
    /// The cluster refuses a change, or consumers would see fillers.
    pub fn release<'a>(&'a self, topic: &'a str) -> BoxFuture<'a, Result<(), ClusterError>> {
        Box::pin(async move {
            let (claims, store) = (&self.claims, &self.claims.store);
            let Some(claim) = claims.find(&[topic]).await?.remove(topic) else { return Ok(()) };
            let refused =
                |last: String| ClusterError::Contradictory(format!("topic {topic} remains a copy: {last}"));
            if !store.all::<Fillers>(&claim)?.is_empty() {
                return Err(refused(
                    "consumers can see fillers; let the mirror remove them first".to_owned(),
                ));
            }
            let Origin { overrides, .. } = store.get(&claim, None)?.unwrap_or_default();
            let real = claims.real_configs(topic).await?;
            let present = real.all.iter().filter(|(_, one)| one.is_override && one.value.is_some());
            let names: BTreeSet<&String> = present.map(|(name, _)| name).chain(overrides.keys()).collect();
            let changes = names.into_iter().map(|name| (name.clone(), overrides.get(name).cloned()));
            let changes: Vec<_> =
                changes.filter(|(name, value)| value.as_deref() != real.value(name)).collect();
            claims
                .alter(topic, &changes, false)
                .await
                .map_err(|denied: Denied| refused(denied.to_string()))?;
            if protection::added(claims, topic)?.contains(&fence::denial(topic))
                && fence::fenced(&claims.cluster).await?.contains(topic)
            {
                fence::set(&claims.cluster, &[topic]).await?;
                protection::disown(claims, &fence::denial(topic)).await?;
            }
            protection::remove(claims, &[topic]).await?;
            store.forget(topic).await
        })
    }

    /// Removes the records and the protection of those of these topics that were deleted.
    ///
    /// # Errors
    /// The cluster refuses a change.
    pub fn forget<'a>(&'a self, topics: &'a [&'a str]) -> BoxFuture<'a, Result<(), ClusterError>> {
        Box::pin(async move {
            let claims = &self.claims;
            if !claims.has_state_topic().await? {
                return Ok(());
            }
            claims.store.sync().await?;
            let listed = claims.cluster.topics(Topics::All).await?;
            let listed: BTreeSet<&str> = listed.iter().map(|topic| topic.name.as_str()).collect();
            let deleted: Vec<&str> = topics.iter().copied().filter(|name| !listed.contains(name)).collect();
            protection::remove(claims, &deleted).await?;
            let removals = deleted.iter().map(|name| Box::pin(claims.store.forget(name)) as BoxFuture<'_, _>);
            concurrently(WRITTEN_MAX, removals.collect()).await.into_iter().collect()
        })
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
