//! Performs the steps that send requests to the controller and to other brokers.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use uuid::Uuid;
use verbatim_metadata::Image;
use verbatim_metadata::image::Partition;

use crate::catalogue::PartitionId;
use crate::cluster::configs::CLEAN_ELECTIONS;
use crate::cluster::replicas::{Place, at, id_of, is_running, known, place};
use crate::cluster::{CopyRecord, Election, Raise, Refused, TOPIC, release};
use crate::errors::{ApiError, Failures};
use crate::reconciler::Reconciler;
use crate::reconciler::action::{Action, Step};
use crate::reconciler::facts::Facts;

/// The partition of an action.
struct Located<'a> {
    step: &'a Step,
    id: PartitionId,
    place: Place,
    partition: &'a Partition,
}

impl Reconciler {
    pub(super) async fn reassign(&self, facts: &Facts, actions: &[Action]) -> Result<Failures, ApiError> {
        let mut changes = Vec::new();
        let mut reduced = Vec::new();
        let mut promotes = false;
        for Located { step, id, place, .. } in located(facts, actions) {
            let (Step::Reassign(to) | Step::HandOver(to) | Step::Evict { to, .. }) = step else { continue };
            if let Step::Evict { factor, .. } = step {
                log_eviction(&place, to.as_deref(), *factor);
            }
            reduced.extend(facts.reduced_by(id.topic, step).map(|factor| (id, factor)));
            promotes |= matches!(step, Step::HandOver(_));
            changes.push((place, to.clone()));
        }
        // The factors are stored first, so that the next start can restore them.
        self.catalogue.update_reduced(|known| {
            for (id, factor) in reduced {
                known.entry(id).or_insert(factor);
            }
        });
        let step = "move partitions";
        let count = changes.len();
        promotes.then(|| tracing::debug!(step, count, "promotion step begins"));
        let refused = self.cluster.placement.assign(&changes).await?;
        promotes.then(|| tracing::debug!(step, count, "promotion step ends"));
        Ok(by_topic(&facts.image, refused))
    }

    pub(super) async fn raise(&self, facts: &Facts, actions: &[Action]) -> Result<Failures, ApiError> {
        let raise = |action: &Action| {
            let Located { place, partition, .. } = locate(facts, action)?;
            Some(Raise { place, replicas: known(&facts.image, partition).collect(), by: action.raises() })
        };
        let raises: Vec<Raise> = actions.iter().filter_map(raise).collect();
        tracing::info!(
            partitions = raises.len(),
            "raising the leader epochs of copies above those of their sources"
        );
        Ok(by_topic(&facts.image, self.cluster.placement.raise(&raises).await?))
    }

    /// Records new boundaries, before any batch with such an epoch is accepted.
    pub(super) async fn raise_boundaries(&self, facts: &Facts, actions: &[Action]) -> Result<(), ApiError> {
        let raised = |action: &Action| {
            let Step::RaiseBoundary(epoch) = action.step else { return None };
            Some((action.topic, Some(CopyRecord::clone(facts.records.get(&action.topic)?).above(epoch))))
        };
        self.cluster.store(&actions.iter().filter_map(raised).collect::<Vec<_>>()).await
    }

    pub(super) async fn elect(
        &self,
        facts: &Facts,
        actions: &[Action],
        election: Election,
    ) -> Result<Failures, ApiError> {
        let mut own = Vec::new();
        let mut places = Vec::new();
        for Located { step, id, place, partition } in located(facts, actions) {
            let first = partition.replicas.first();
            if election == Election::Unclean {
                tracing::warn!(
                    topic = place.0,
                    partition = place.1,
                    broker = first,
                    "a partition waits for a host that lacks its data, so its longest replica is elected"
                );
            }
            own.extend((*step == Step::Lead || first == Some(&facts.node)).then_some(id));
            places.push(place);
        }
        if election == Election::Preferred {
            tracing::debug!(partitions = places.len(), own = own.len(), "asking for the election of leaders");
        }
        self.cluster.placement.locate(&own).await?;
        Ok(by_topic(&facts.image, self.cluster.placement.elect(&places, election).await?))
    }

    pub(super) async fn abdicate(&self, actions: &[Action]) -> Result<(), ApiError> {
        tracing::info!(
            partitions = actions.len(),
            "leaving the in-sync replicas, so that other brokers lead"
        );
        let ids: Vec<_> = actions.iter().map(|action| id_of(action.topic, action.index)).collect();
        self.cluster.placement.abdicate(&ids).await
    }

    pub(super) async fn admit(&self, facts: &Facts, actions: &[Action]) -> Result<(), ApiError> {
        let admitted = located(facts, actions).filter_map(|one| match one.step {
            Step::Admit(successor) => Some((one.id, one.partition, *successor)),
            _ => None,
        });
        release(&self.cluster.member, admitted.collect()).await?;
        let has_changed = |image: &Image, one: Located| at(image, &one.place) != Some(one.partition);
        self.cluster.placement.shown(|image| located(facts, actions).all(|one| has_changed(image, one))).await
    }

    /// Asks all running replicas at once. Returns the error of one that does not answer.
    pub(super) async fn ask_ends(&self, facts: &Facts, actions: &[Action]) -> Result<(), ApiError> {
        let image = &*facts.image;
        let mut asked = BTreeMap::<i32, Vec<Place>>::new();
        for Located { id, place, partition, .. } in located(facts, actions) {
            let is_due = |node: &i32| {
                *node != facts.node && is_running(image, *node) && facts.ends.get(id, *node).is_none()
            };
            known(image, partition)
                .filter(is_due)
                .for_each(|node| asked.entry(node).or_default().push(place.clone()));
        }
        let responses = asked.iter().map(|(node, places)| async move {
            for ((topic, index), end) in self.cluster.ends(image, *node, places).await? {
                if let Some((topic, index)) = image.topic(&topic).zip(usize::try_from(index).ok()) {
                    self.ends().insert(image, id_of(topic.id, index), *node, end);
                }
            }
            Ok(())
        });
        join_all(responses).await.into_iter().collect()
    }

    pub(super) async fn delete_unfinished(&self, facts: &Facts, actions: &[Action]) -> Failures {
        let mut failures = Failures::new();
        for id in actions.iter().map(|action| action.topic) {
            match self.cluster.delete(id).await {
                Ok(()) => tracing::info!(
                    topic = facts.name_of(id),
                    "a topic whose creation was interrupted is deleted"
                ),
                Err(error) => drop(failures.insert(id, error)),
            }
        }
        failures
    }

    pub(super) async fn protect(&self, facts: &Facts, actions: &[Action]) -> Result<Failures, ApiError> {
        // Another host may have promoted a copy.
        self.cluster.refresh().await?;
        let name = |id: Uuid| match id.is_nil() {
            true => Some(TOPIC.to_owned()),
            false => self.cluster.is_for_hosts(id).then(|| facts.name_of(id)),
        };
        let ids: BTreeMap<String, Uuid> =
            actions.iter().filter_map(|one| Some((name(one.topic)?, one.topic))).collect();
        let mut names: Vec<String> = ids.keys().cloned().collect();
        self.cluster.protect(&names, &self.catalogue.snapshot().acls).await?;
        names.retain(|name| facts.image.topic_setting(name, CLEAN_ELECTIONS.0).is_none());
        let refused = self.cluster.forbid_unclean_elections(&names).await?;
        Ok(refused.into_iter().filter_map(|(name, error)| Some((*ids.get(&name)?, error))).collect())
    }

    /// Changes the registrations of this host, of stopped hosts, or of spare brokers.
    pub(super) async fn change_brokers(&self, actions: &[Action]) -> Result<(), ApiError> {
        for action in actions {
            match action.step {
                Step::ReportFailure => {
                    tracing::error!(
                        "the disk has failed; other brokers lead all copies until this host is started again"
                    );
                    self.cluster.member.report_failure().await;
                }
                Step::Cordon(host) => self.cluster.member.cordon(host).await,
                Step::RemoveSpare(spare) => self.cluster.placement.remove_spare(spare).await?,
                _ => {}
            }
        }
        Ok(())
    }
}

fn locate<'a>(facts: &'a Facts, action: &'a Action) -> Option<Located<'a>> {
    let topic = facts.image.topic_by_id(action.topic)?;
    let id = id_of(topic.id, action.index);
    let place = place(&topic.name, action.index);
    Some(Located { step: &action.step, id, place, partition: topic.partitions.get(action.index)? })
}

fn located<'a>(facts: &'a Facts, actions: &'a [Action]) -> impl Iterator<Item = Located<'a>> {
    actions.iter().filter_map(|action| locate(facts, action))
}

/// Returns one refusal for each topic.
fn by_topic(image: &Image, refused: Refused) -> Failures {
    refused.into_iter().filter_map(|((topic, _), error)| Some((image.topic(&topic)?.id, error))).collect()
}

fn log_eviction((topic, partition): &Place, to: Option<&[i32]>, replication_factor: usize) {
    match to {
        Some(to) => tracing::warn!(
            topic,
            partition,
            ?to,
            replication_factor,
            "the controller has placed a partition on a host, which is moved away"
        ),
        None => tracing::warn!(topic, partition, "a move to a host or to an unavailable broker is cancelled"),
    }
}
