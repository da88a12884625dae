//! Makes a topic of the target a direct copy: one that a mirror has created, or one with a prefix of the source's records.

use uuid::Uuid;
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{At, ClusterError, Partition, Permit as _, TopicInfo, TopicSettings, Topics};
use verbatim_protocol::topic_properties::REWRITE;

use super::{DirectTarget, of_target};
use crate::concurrently;
use crate::configs::{is_copy, is_same, overrides};
use crate::direct::held::{is_about_timestamps, is_held};
use crate::direct::mandate::changed;
use crate::direct::records::{Checkpoint, Claim, CopyState, HeldConfigs, Origin, Stage, Unstored};
use crate::direct::renewal::{ChosenReplicas, digest};
use crate::direct::{Copies, Described, DirectConfig};
use crate::inventory::ReasonCode;
use crate::mirror::config::OnDataLost;
use crate::mirror::overlap::{Candidate, Overlap};
use crate::mirror::partition_error::{FatalError, PartitionError, Side};
use crate::mirror::peek::{offset, question};
use crate::mirror::state::State;
use crate::mirror::target::topic_sync::{count, refused};
use crate::mirror::topic::Topic;
use crate::verify::Both;

/// Number of partitions whose ends are requested at the same time, and of those that are compared completely.
const ASKING_MAX: usize = 64;
const COMPARING_MAX: usize = 8;

/// An existing topic with the checkpoint of each partition.
type Continued = (Origin, Vec<Checkpoint>);

impl DirectTarget {
    /// Claims the topic `found` for a source with this number of partitions, unless it is claimed. Returns whether it
    /// existed before any mirror, if it was not claimed. A dry run only checks.
    pub(in crate::mirror) fn claim<'a>(
        &'a self,
        topic: &'a Topic,
        found: &'a TopicInfo,
        partitions: i32,
        is_dry: bool,
    ) -> BoxFuture<'a, Result<Option<bool>, PartitionError>> {
        Box::pin(async move {
            // All that follows counts only while the name has this state.
            self.claims.store.sync().await.map_err(of_target)?;
            let state = self.claims.store.state(&topic.copy).map_err(of_target)?;
            if self.is_claimed(topic, found).await? {
                return Ok(None);
            }
            let real = self.claims.real_configs(&topic.copy).await.map_err(of_target)?;
            let is_ours = self.claims.store.intent(&topic.copy).map_err(of_target)? == Some(topic.id)
                || self.unclaimed().contains_key(&topic.copy);
            let is_new = is_ours && self.is_empty(found).await?;
            let continued = match is_new {
                true => Ok(None),
                false => self.prefixes(topic, found, &real, partitions).await.map(Some),
            };
            // Another mirror may have claimed it meanwhile, and written to it.
            if self.is_claimed(topic, found).await? {
                return Ok(None);
            }
            let continued = continued?;
            self.check_properties(&self.own_properties(&real))?;
            if !is_dry {
                self.store_claim(topic, found, &state, &real, continued).await?;
            }
            Ok(Some(!is_new))
        })
    }

    /// Returns true unless the topic is an ordinary one, or was promoted and is to be continued from a source that has replaced it.
    pub(in crate::mirror) async fn is_claimed(
        &self,
        topic: &Topic,
        found: &TopicInfo,
    ) -> Result<bool, PartitionError> {
        let store = &self.claims.store;
        store.sync().await.map_err(of_target)?;
        let state = store.state(&topic.copy).map_err(of_target)?;
        if state.is_of(found.id) {
            self.unclaimed().remove(&topic.copy);
        }
        if !(state.is_of(found.id) && state.stage.is_complete()) {
            return Ok(state.is_of(found.id));
        } else if !self.config.continues_existing {
            return Ok(!self.has_returned(topic, found).await?);
        }
        Ok(state.claim.source_topic_id == topic.id && self.successor(topic, found).await?.is_none())
    }

    /// Returns true if `migrate --back` has moved the topic `found` to the source, which has had the new records since.
    async fn has_returned(&self, topic: &Topic, found: &TopicInfo) -> Result<bool, PartitionError> {
        let choices = self.successor(topic, found).await?.and_then(|source| source.choices);
        Ok(!self.is_of_migration && choices.is_some_and(|choices| choices.is_back))
    }

    /// Checks that this mirror may make an ordinary topic its copy. With gateways, no client uses one that has returned.
    async fn check_continuable(&self, topic: &Topic, found: &TopicInfo) -> Result<(), PartitionError> {
        if self.config.continues_existing {
            return Ok(());
        }
        let (reason, remedy) = if !self.has_returned(topic, found).await? {
            (
                format!("the target already has a topic {}, which is not a direct copy", topic.copy),
                "If it is empty or has the source's first records, add --continue-existing. Otherwise, give the copy \
                another name (--rename), or delete the topic once its records are saved.",
            )
        } else if question(Side::Source, DirectConfig::owned_by_target(Some(&self.config)))
            .await?
            .has_gateways
        {
            return Ok(());
        } else {
            (
                format!(
                    "the topic has returned to the source, so the target's {} lacks its new records",
                    topic.copy
                ),
                "Add --continue-existing to make it a copy again, or exclude the topic (--exclude).",
            )
        };
        let code = Some(ReasonCode::NameUnavailable);
        Err(PartitionError::Fatal(FatalError { remedy, code, ..FatalError::not_exact(reason) }))
    }

    /// Describes the source if it was a copy of the topic `found`, and has replaced it.
    async fn successor(&self, topic: &Topic, found: &TopicInfo) -> Result<Option<Described>, PartitionError> {
        let source =
            question(Side::Source, self.at_source.describe(&[&topic.name])).await?.remove(&topic.name);
        let former =
            Copies::of(&self.claims).describe(&[&topic.copy]).await.map_err(of_target)?.remove(&topic.copy);
        Ok(source.filter(|source| source.replaces(topic.id, (found.id, former.as_ref()))))
    }

    /// Returns true if the source has become a copy of its own promoted copy, as on the way back.
    pub(in crate::mirror) async fn is_reversed(
        &self,
        (name, id): (&str, Uuid),
        copy: &Partition,
    ) -> Result<bool, ClusterError> {
        let Some(source) = self.at_source.describe(&[name]).await?.remove(name) else { return Ok(false) };
        let copy_id = self.claims.cluster.partition(copy, false).await?.topic_id;
        let former = Copies::of(&self.claims).describe(&[&copy.topic]).await?.remove(&copy.topic);
        let is_copied = !source.is_promoted && source.source_topic_id == copy_id;
        // After a return, it may be a copy again before this mirror has noticed.
        let is_copy_again = former
            .as_ref()
            .is_some_and(|former| former.promoted_at.is_none() && former.source_topic_id == id);
        Ok(is_copied || is_copy_again || source.replaces(id, (copy_id, former.as_ref())))
    }

    async fn is_empty(&self, found: &TopicInfo) -> Result<bool, PartitionError> {
        let mut asked: Vec<BoxFuture<'_, _>> = Vec::new();
        for info in &found.partitions {
            let partition = Partition { topic: found.name.clone(), index: info.index };
            asked.push(Box::pin(async move {
                offset(Side::Target, &self.claims.cluster, &partition, At::Latest).await
            }));
        }
        let ends: Result<Vec<i64>, PartitionError> =
            concurrently(ASKING_MAX, asked).await.into_iter().collect();
        // The brokers learn of a new topic one after the other.
        let ends = ends.map_err(|partition_error| match partition_error {
            PartitionError::Fatal(fatal) => PartitionError::retriable(fatal.reason),
            partition_error => partition_error,
        });
        Ok(ends?.iter().all(|end| *end == 0))
    }

    /// Compares an existing topic with a source that has this number of partitions.
    async fn prefixes(
        &self,
        topic: &Topic,
        found: &TopicInfo,
        real: &TopicSettings,
        theirs: i32,
    ) -> Result<Continued, PartitionError> {
        if is_copy(real) {
            let reason = format!("the target's topic {} is an exact copy", topic.copy);
            return Err(PartitionError::Fatal(FatalError {
                remedy: "Mirror without --direct.",
                ..FatalError::not_exact(reason)
            }));
        }
        self.check_continuable(topic, found).await?;
        if topic.is_copy() {
            let reason = format!(
                "the source's topic {} is a copy itself, so continuing {} could close a loop of mirrors",
                topic.name, topic.copy
            );
            return Err(PartitionError::failed(reason, "Promote the source's topic first."));
        } else if count(found) > theirs {
            return Err(no_prefix(
                &topic.copy,
                &format!("it has {} partitions, the source {theirs}", count(found)),
            ));
        }
        let successor = self.successor(topic, found).await?;
        let promoted_at = successor.as_ref().and_then(|source| source.promoted_at.as_deref());
        let state = self.claims.store.state(&topic.copy).map_err(of_target)?;
        let ends = state.common_ends((found.id, topic.id), promoted_at);
        let compared = found.partitions.iter().enumerate().map(|(place, info)| {
            let candidate = Candidate {
                clusters: Both { source: &self.source, target: &self.claims.cluster },
                rename: &self.rename,
                partition: Partition { topic: topic.name.clone(), index: info.index },
                is_compacted: topic.tombstone_retention().is_some(),
                common_end: ends.as_ref().map(|ends| ends.get(place).copied().unwrap_or(0)),
            };
            Box::pin(async move { candidate.compare().await }) as BoxFuture<'_, _>
        });
        let compared: Result<Vec<Overlap>, _> =
            concurrently(COMPARING_MAX, compared.collect()).await.into_iter().collect();
        let compared = compared?;
        let was_source = compared.iter().any(|one| one.was_source);
        let checkpoints = self.checkpoints(topic, &compared, was_source)?;
        let origin = Origin {
            ends: checkpoints.iter().map(|one| one.end).collect(),
            overrides: overrides(real),
            reversals: successor.map_or(0, |source| source.reversals).saturating_add(1),
            was_source,
        };
        Ok((origin, checkpoints))
    }

    /// Returns the checkpoint of each partition, unless one is no prefix.
    fn checkpoints(
        &self,
        topic: &Topic,
        compared: &[Overlap],
        was_source: bool,
    ) -> Result<Vec<Checkpoint>, PartitionError> {
        let mut checkpoints = Vec::new();
        for (index, Overlap { ours, theirs, difference, last_record, .. }) in compared.iter().enumerate() {
            let refuse = |why: &str| Err(no_prefix(&format!("{}-{index}", topic.copy), why));
            // Retention removes records from a former source and from its copy at different times.
            if ours.start > theirs.start && self.on_data_lost == OnDataLost::Stop && !was_source {
                let ours = ours.start;
                let theirs = theirs.start;
                return refuse(&format!(
                    "it begins at {ours}, the source at {theirs}, which only --on-data-lost skip accepts"
                ));
            } else if let Some((_, difference)) = difference {
                return refuse(difference);
            } else if !ours.is_empty() && self.wanted.get(REWRITE).is_some_and(|value| value == "allow") {
                return refuse("its records have not passed the module");
            }
            checkpoints.push(Checkpoint {
                end: ours.end,
                has_begun: !ours.is_empty(),
                first_record: (!ours.is_empty()).then_some(ours.start),
                last_record: *last_record,
                source_start: ours.start,
                ..Checkpoint::default()
            });
        }
        if compared.iter().any(|one| !one.ours.is_empty())
            && !was_source
            && !compared.iter().any(|one| one.has_match)
        {
            return Err(no_prefix(&topic.copy, "they have no record in common"));
        }
        Ok(checkpoints)
    }

    /// Returns the record of a topic with these configs.
    pub(in crate::mirror) fn configs_of(&self, real: &TopicSettings, is_new: bool) -> HeldConfigs {
        let mut configs = HeldConfigs { overrides: self.own_properties(real), ..HeldConfigs::default() };
        for (name, setting) in real.all.iter().filter(|(name, _)| is_held(name)) {
            // A new topic has all other chosen values, as far as the target stores them.
            let own = self
                .wanted
                .get(name)
                .filter(|_| is_new && is_about_timestamps(name))
                .or(setting.value.as_ref().filter(|_| setting.is_override));
            configs.overrides.extend(own.map(|value| (name.clone(), value.clone())));
            configs.defaults.extend(setting.default.clone().map(|value| (name.clone(), value)));
        }
        configs
    }

    async fn store_claim(
        &self,
        topic: &Topic,
        found: &TopicInfo,
        state: &CopyState,
        real: &TopicSettings,
        continued: Option<Continued>,
    ) -> Result<(), PartitionError> {
        self.create_state_topic()
            .await
            .map_err(|denied| refused("the state of the copy cannot be stored", &denied))?;
        let store = &self.claims.store;
        let (producer, marker_producer) = self.producers().await?;
        if self.is_claimed(topic, found).await? {
            return Ok(());
        }
        self.config.mandate().check().await.map_err(of_target)?;
        let listed = self
            .claims
            .cluster
            .topics(Topics::Named(std::slice::from_ref(&found.name)))
            .await
            .map_err(of_target)?;
        if listed.iter().all(|now| now.id != found.id) {
            return Err(of_target(changed(&found.name)));
        }
        let claim = Claim {
            topic: topic.copy.clone(),
            copy_id: Uuid::new_v4(),
            topic_id: found.id,
            source_topic_id: topic.id,
            producers: Some((producer, marker_producer)),
        };
        let configs = self.configs_of(real, continued.is_none());
        let mut unstored =
            self.unclaimed().get(&topic.copy).filter(|_| continued.is_none()).cloned().unwrap_or_default();
        unstored.retain(|name, asked| {
            is_held(name) && real.value(name).is_some_and(|value| !is_same(value, asked))
        });
        if !unstored.is_empty() {
            store.put(&claim, None, Some(&Unstored(unstored))).await.map_err(of_target)?;
        }
        let (origin, checkpoints) = continued.unzip();
        let checkpoints: Vec<_> = checkpoints
            .into_iter()
            .flatten()
            .map(|one| Checkpoint { producer, marker_producer, ..one })
            .collect();
        let stored = (0..).zip(&checkpoints).map(|(index, one)| store.put(&claim, Some(index), Some(one)));
        futures_util::future::try_join_all(stored).await.map_err(of_target)?;
        let replicas = self.chosen_replicas.map(ChosenReplicas);
        let records = tokio::try_join!(
            async {
                if replicas.is_some() { store.put(&claim, None, replicas.as_ref()).await } else { Ok(()) }
            },
            store.put(&claim, None, Some(&configs)),
            store.put(&claim, None, origin.as_ref())
        );
        records.map_err(of_target)?;
        store.advance(&CopyState { claim, ..state.then(Stage::Copy) }).await.map_err(of_target)?;
        self.record_clusters(&topic.copy).await?;
        // The claim of another mirror is as good.
        if self.is_claimed(topic, found).await? { Ok(()) } else { Err(of_target(changed(&found.name))) }
    }

    /// Keeps an abort with another source from deleting this copy. A migration does this itself, for all its copies.
    async fn record_clusters(&self, copy: &str) -> Result<(), PartitionError> {
        if self.is_of_migration {
            return Ok(());
        }
        let ask = async || {
            let source = question(Side::Source, self.source.id()).await?;
            let target = question(Side::Target, self.claims.cluster.id()).await?;
            Ok::<_, PartitionError>(digest([source, target].map(Option::unwrap_or_default)))
        };
        let clusters = *self.clusters.get_or_try_init(ask).await?;
        Copies::of(&self.claims).record_clusters(vec![copy.to_owned()], clusters).await.map_err(of_target)
    }
}

fn no_prefix(name: &str, why: &str) -> PartitionError {
    let remedy = "Give the copy another name (--rename), or delete the topic once its records are saved. The topic was not changed.";
    let reason = format!("the target's {name} is not a prefix of the source: {why}");
    let code = Some(ReasonCode::NameUnavailable);
    PartitionError::Fatal(FatalError { state: State::Diverged, remedy, code, ..FatalError::failed(reason) })
}
