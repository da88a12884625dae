//! Gives up direct copies: finds the records that would be lost with them, and turns continued topics back into what they were.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use verbatim_client::BoxFuture;
use verbatim_client::cluster::{At, ClusterError, Partition, Permit as _, TopicInfo, Topics};

use super::configuring::{Configuring, IgnoredChanges};
use super::foreign::{self, offset};
use super::mandate::{Mandate, StatePermit, changed};
use super::records::{Checkpoint, Claim, CopyState, Fillers, Origin, Stage};
use super::transactions::Coordinators;
use super::{Copies, protection};
use crate::requests::PartitionAt;
use crate::{concurrently, fence};

/// The number of partitions that are read at the same time.
const READING_MAX: usize = 16;

impl Copies {
    /// Describes the first record of another client in each of these copies that has one.
    ///
    /// # Errors
    /// A partition or the state topic cannot be read.
    #[doc(hidden)]
    pub async fn foreign_records(
        &self,
        topics: &[TopicInfo],
    ) -> Result<BTreeMap<String, String>, ClusterError> {
        self.claims.sync_if_readable().await?;
        let mut reading: Vec<BoxFuture<'_, Result<_, ClusterError>>> = Vec::new();
        for topic in topics {
            for info in &topic.partitions {
                let partition = Partition { topic: topic.name.clone(), index: info.index };
                reading.push(Box::pin(async move {
                    let found = self.foreign_record(topic, &partition).await?;
                    Ok(found
                        .map(|found| (topic.name.clone(), format!("partition {}: {found}", partition.index))))
                }));
            }
        }
        concurrently(READING_MAX, reading).await.into_iter().rev().filter_map(Result::transpose).collect()
    }

    async fn foreign_record(
        &self,
        topic: &TopicInfo,
        partition: &Partition,
    ) -> Result<Option<foreign::Unexpected>, ClusterError> {
        let cluster = &self.claims.cluster;
        let store = &self.claims.store;
        let state = store.state(&topic.name)?;
        let end = offset(cluster, partition, At::Latest, false).await?;
        let stored =
            store.get::<Checkpoint>(&state.claim, Some(partition.index))?.filter(|_| state.is_of(topic.id));
        let producer = state.claim.producers.map_or(i64::MIN, |(records, _)| records);
        let mut checkpoint = stored.unwrap_or(Checkpoint { producer, ..Checkpoint::default() });
        if topic.id.is_nil() {
            // The checkpoint may be that of a deleted topic with this name.
            checkpoint.end = 0;
        }
        if end <= checkpoint.end {
            Ok(None)
        } else {
            foreign::after(PartitionAt { cluster, partition }, &checkpoint, end, false).await
        }
    }

    /// Decides that these copies are never promoted or written to again. Each comes with the id of its source.
    ///
    /// # Errors
    /// The mandate has ended, or another command has changed a copy meanwhile. Others may be aborted.
    #[doc(hidden)]
    pub async fn abort(
        &self,
        topics: &[(&TopicInfo, uuid::Uuid)],
        mandate: &Mandate,
    ) -> Result<(), ClusterError> {
        let store = &self.claims.store;
        let mut proposals = Vec::new();
        for &(topic, source_topic_id) in topics {
            let state = store.state(&topic.name)?;
            // A mirror may be about to claim the topic that it has created.
            let unclaimed = Claim { topic_id: topic.id, source_topic_id, ..Claim::owner(topic.name.clone()) };
            match state.stage {
                _ if !state.is_of(topic.id) => {
                    proposals.push(CopyState { claim: unclaimed, ..state.then(Stage::Aborted) })
                }
                Stage::Copy | Stage::Sealed => proposals.push(state.then(Stage::Aborted)),
                Stage::Aborted => {}
                Stage::Promoted { .. } | Stage::Vacant => return Err(changed(&topic.name)),
            }
        }
        mandate.check().await?;
        self.advance_all(proposals).await?;
        for (topic, _) in topics {
            if store.state(&topic.name)?.stage != Stage::Aborted {
                return Err(changed(&topic.name));
            }
        }
        Ok(())
    }

    /// Lets mirrors continue aborted copies that the cluster refuses to delete. Their names would otherwise be lost for good.
    ///
    /// # Errors
    /// The state topic cannot be read or written.
    #[doc(hidden)]
    pub async fn revive(&self, topics: &[&str]) -> Result<(), ClusterError> {
        let aborted = self
            .claims
            .states(topics)
            .await?
            .into_values()
            .filter(|state| state.stage == Stage::Aborted && !state.claim.copy_id.is_nil());
        self.advance_all(aborted.map(|state| state.then(Stage::Copy)).collect()).await.map(drop)
    }

    /// Restores the `min.insync.replicas` of copies that outlast an abort, because someone may be using them.
    ///
    /// # Errors
    /// The cluster refuses the change.
    #[doc(hidden)]
    pub async fn end_lowering(&self, topics: &[&str]) -> Result<(), ClusterError> {
        let ignored = IgnoredChanges::default();
        for (topic, state) in self.claims.states(topics).await? {
            let ended = self.claims.end_lowering(&state, &ignored, None).await;
            ended.map_err(|denied| kept(&topic, &format!("it keeps min.insync.replicas=1: {denied}")))?;
        }
        Ok(())
    }

    /// Gives a continued topic its earlier configs and its [fence], and makes it an ordinary topic. It keeps the copied records.
    /// No mirror must be running for it.
    ///
    /// # Errors
    /// The cluster refuses a change, the topic was promoted, or consumers would see fillers.
    pub fn release<'a>(&'a self, topic: &'a str) -> BoxFuture<'a, Result<(), ClusterError>> {
        Box::pin(async move {
            let claims = &self.claims;
            let store = &self.claims.store;
            let Some(mut state) = claims.states(&[topic]).await?.remove(topic) else { return Ok(()) };
            self.check_releasable(topic)?;
            if state.stage != Stage::Aborted {
                let aborted = self.advance_all(vec![state.then(Stage::Aborted)]).await?.pop();
                state = Arc::new(aborted.ok_or_else(|| changed(topic))?);
            }
            let Origin { overrides, was_source, .. } = store.get(&state.claim, None)?.unwrap_or_default();
            let real = claims.real_configs(topic).await?;
            let present = real.all.iter().filter(|(_, one)| one.is_override && one.value.is_some());
            let names: BTreeSet<&String> = present.map(|(name, _)| name).chain(overrides.keys()).collect();
            let changes = names.into_iter().map(|name| (name.clone(), overrides.get(name).cloned()));
            let changes: Vec<_> =
                changes.filter(|(name, value)| value.as_deref() != real.value(name)).collect();
            let ignored = IgnoredChanges::default();
            let mut copy = Configuring::copy(claims, &ignored, &state, real);
            let unmet = copy.apply(changes).await.map_err(|denied| kept(topic, &denied.to_string()))?;
            let configs = store.held_configs(&state.claim)?;
            if let Some(unmet) = unmet.iter().find(|one| configs.has_effect(&one.change, &copy.real)) {
                return Err(kept(topic, &unmet.to_string()));
            }
            if protection::added(claims, topic)?.contains(&fence::denial(topic))
                && fence::fenced(&claims.cluster).await?.contains(topic)
            {
                let permit = StatePermit(store.clone(), vec![Arc::clone(&state)]);
                fence::set(&claims.cluster.with_permit(permit), &[topic]).await?;
                protection::disown(claims, &fence::denial(topic)).await?;
            }
            self.detach(std::slice::from_ref(&state)).await?;
            let released_at = if was_source { self.copied_ends(&state.claim).await? } else { Vec::new() };
            self.advance_all(vec![CopyState { released_at, ..state.then(Stage::Vacant) }]).await.map(drop)
        })
    }

    /// Returns the offsets by partition up to which a copy has only records of its source.
    async fn copied_ends(&self, claim: &Claim) -> Result<Vec<i64>, ClusterError> {
        let mut checkpoints = self.claims.store.all::<Checkpoint>(claim)?;
        let last = checkpoints.keys().copied().max().unwrap_or(-1);
        let reading = (0..=last).map(|index| {
            let partition = Partition { topic: claim.topic.clone(), index };
            let checkpoint = checkpoints.remove(&index);
            Box::pin(async move {
                let Some(checkpoint) = checkpoint else { return Ok(0) };
                match self.copied_end(&partition, &checkpoint).await {
                    // A user who cannot read the copy can still give it up.
                    Err(error) if !error.is_temporary() => Ok(checkpoint.end),
                    end => end,
                }
            }) as BoxFuture<'_, _>
        });
        concurrently(READING_MAX, reading.collect()).await.into_iter().collect()
    }

    async fn copied_end(&self, partition: &Partition, checkpoint: &Checkpoint) -> Result<i64, ClusterError> {
        let cluster = &self.claims.cluster;
        let end = offset(cluster, partition, At::Latest, false).await?;
        if end <= checkpoint.end || checkpoint.spoiled.is_some() {
            return Ok(end.min(checkpoint.end));
        }
        let unexpected = foreign::after(PartitionAt { cluster, partition }, checkpoint, end, true).await?;
        Ok(unexpected.map_or(end, foreign::Unexpected::offset))
    }

    /// Checks that [`Self::release`] is possible, as of the last look at the state topic.
    ///
    /// # Errors
    /// The reason why it is not.
    #[doc(hidden)]
    pub fn check_releasable(&self, topic: &str) -> Result<(), ClusterError> {
        let state = self.claims.store.state(topic)?;
        if state.stage.ends().is_some() {
            Err(ClusterError::Contradictory(format!("the promotion of topic {topic} cannot be undone")))
        } else if state.stage != Stage::Aborted && !self.claims.store.all::<Fillers>(&state.claim)?.is_empty()
        {
            Err(kept(topic, "consumers can see fillers; let the mirror remove them first"))
        } else {
            Ok(())
        }
    }

    /// Removes the records and the protection of those of these topics that were deleted.
    ///
    /// # Errors
    /// The cluster refuses a change.
    pub fn forget<'a>(&'a self, topics: &'a [&'a str]) -> BoxFuture<'a, Result<(), ClusterError>> {
        Box::pin(async move {
            if !self.claims.has_state_topic().await? {
                return Ok(());
            }
            let deleted = self.deleted(topics).await?;
            self.detach(&deleted).await?;
            let used = deleted.iter().filter(|state| {
                state.stage != Stage::Vacant
                    || !matches!(self.claims.store.intent(&state.claim.topic), Ok(None))
            });
            self.advance_all(used.map(|state| state.then(Stage::Vacant)).collect()).await.map(drop)
        })
    }

    /// Makes ordinary topics of those of these that a mirror has created and not claimed.
    ///
    /// # Errors
    /// The state topic cannot be read or written.
    #[doc(hidden)]
    pub async fn withdraw_intents(&self, topics: &[&str]) -> Result<(), ClusterError> {
        let intended = self.intended(topics).await?;
        let names = Vec::from_iter(intended.keys().map(String::as_str));
        // The states are read first, so that a later claim wins against their successors.
        let states: Vec<_> =
            names.iter().map(|name| self.claims.store.state(name)).collect::<Result<_, _>>()?;
        let claimed = self.describe(&names).await?;
        let unclaimed = states.iter().filter(|state| !claimed.contains_key(&state.claim.topic));
        self.advance_all(unclaimed.map(|state| state.then(Stage::Vacant)).collect()).await.map(drop)
    }

    /// Returns the states of those of these names that have no topic.
    pub(crate) async fn deleted(&self, topics: &[&str]) -> Result<Vec<Arc<CopyState>>, ClusterError> {
        self.claims.store.sync().await?;
        // The states are read first, so that they cannot belong to a topic that was created since.
        let mut states: Vec<_> =
            topics.iter().map(|name| self.claims.store.state(name)).collect::<Result<_, _>>()?;
        let listed = self.claims.cluster.topics(Topics::All).await?;
        let listed: BTreeSet<&String> = listed.iter().map(|topic| &topic.name).collect();
        states.retain(|state| !listed.contains(&state.claim.topic));
        Ok(states)
    }

    /// Ends the transactions that killed mirrors have left open. Their markers would reach the next topic with the name.
    pub(crate) async fn end_transactions(&self, states: &[Arc<CopyState>]) -> Result<(), ClusterError> {
        let cluster = &self.claims.cluster;
        let mut ids = Vec::new();
        for state in states {
            let checkpoints = self.claims.store.all::<Checkpoint>(&state.claim)?;
            for (index, open) in checkpoints.into_iter().filter(|(_, one)| one.is_open) {
                ids.extend((0..open.transactional_ids).map(|lane| state.claim.transactional_id(index, lane)));
            }
        }
        if ids.is_empty() {
            return Ok(());
        }
        let Some(node) = cluster.brokers().await?.pop().map(|broker| broker.id) else { return Ok(()) };
        let coordinators = Coordinators::new(cluster.clone());
        let ending = ids.iter().map(|id| Box::pin(coordinators.init(node, id)) as BoxFuture<'_, _>);
        let results = concurrently(READING_MAX, ending.collect()).await;
        // A user without the permission for these ids can still give up the copy.
        results.into_iter().filter_map(Result::err).find(ClusterError::is_temporary).map_or(Ok(()), Err)
    }

    /// Ends the transactions and the protection of these copies.
    async fn detach(&self, states: &[Arc<CopyState>]) -> Result<(), ClusterError> {
        self.end_transactions(states).await?;
        protection::remove(&self.claims, states).await
    }
}

fn kept(topic: &str, why: &str) -> ClusterError {
    ClusterError::Contradictory(format!("topic {topic} remains a copy: {why}"))
}
