//! Performs the steps that change this host.

use std::sync::Arc;

use crate::cluster::replicas::id_of;
use crate::errors::{ApiError, Failures};
use crate::partition::Worker;
use crate::reconciler::Reconciler;
use crate::reconciler::action::{Action, Step};
use crate::reconciler::facts::Facts;

impl Reconciler {
    pub(super) async fn assign_roles(&self, actions: &[Action]) -> Result<Failures, ApiError> {
        let mut assigned = Vec::new();
        let mut failures = Failures::new();
        for action in actions {
            let Step::Assign(assignment) = action.step.clone() else { continue };
            let id = id_of(action.topic, action.index);
            let proposes = Arc::clone(&self.proposes);
            let assign = move |worker: &mut Worker| worker.assign(id, assignment, &proposes);
            assigned.push((id.topic, self.partitions.appender(id).begin(assign).await?));
        }
        for (topic, response) in assigned {
            if let Ok(Err(error)) = response.await {
                failures.insert(topic, error);
            }
        }
        self.proposes.notify_one();
        Ok(failures)
    }

    pub(super) async fn adopt(&self, facts: &Facts, actions: &[Action]) -> Failures {
        let mut topics = Vec::new();
        let mut failures = Failures::new();
        for id in actions.iter().map(|action| action.topic) {
            let Some((topic, copy)) = facts.image.topic_by_id(id).zip(facts.records.get(&id)) else {
                continue;
            };
            match copy.topic(id, u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX)) {
                Ok(topic) => topics.push(Arc::new(topic)),
                Err(error) => drop(failures.insert(id, error)),
            }
        }
        let adopted = topics.iter().zip(self.topics.adopt(&topics).await);
        failures.extend(adopted.filter_map(|(topic, result)| Some((topic.id, result.err()?))));
        failures
    }

    /// Aligns topics with their records, or replaces damaged partitions.
    pub(super) async fn change_stored(&self, facts: &Facts, actions: &[Action]) -> Failures {
        let mut failures = Failures::new();
        for Action { topic: id, index, step, .. } in actions {
            let known = facts.image.topic_by_id(*id).zip(facts.records.get(id));
            let Some((stored, (known, copy))) = facts.stored.get(id).zip(known) else { continue };
            let changed = if *step == Step::Align {
                let partitions = u32::try_from(known.partitions.len()).unwrap_or(u32::MAX);
                self.topics.align(&stored.topic, partitions, copy.properties.clone()).await
            } else {
                let partition = id_of(*id, *index).index;
                let reason = self.partitions.opened(&stored.topic, partition).err().map(|error| error.text);
                tracing::warn!(reason, "a damaged partition is replaced and fetched from its leader");
                self.topics.replace_partition(&stored.topic, partition).await
            };
            failures.extend(changed.err().map(|error| (*id, error)));
        }
        failures
    }

    pub(super) async fn remove(&self, facts: &Facts, actions: &[Action]) -> Failures {
        let stored = |action: &Action| match action.step {
            Step::Remove(reason) => Some((Arc::clone(&facts.stored.get(&action.topic)?.topic), reason)),
            _ => None,
        };
        let (topics, reasons): (Vec<_>, Vec<_>) = actions.iter().filter_map(stored).unzip();
        let mut failures = Failures::new();
        for ((topic, reason), removed) in
            topics.iter().zip(reasons).zip(self.topics.remove_all(&topics).await)
        {
            match removed {
                Ok(()) => tracing::info!(topic = topic.name, reason, "copy removed from this host"),
                Err(error) => drop(failures.insert(topic.id, error)),
            }
        }
        failures
    }

    pub(super) fn mark_complete(&self, actions: &[Action]) -> Result<(), ApiError> {
        self.catalogue.update(|draft| {
            for action in actions {
                draft.incomplete.remove(&id_of(action.topic, action.index));
            }
            Ok(())
        })
    }

    pub(super) fn forget_factors(&self, actions: &[Action]) {
        self.catalogue.update_reduced(|reduced| {
            for action in actions {
                reduced.remove(&id_of(action.topic, action.index));
            }
        });
    }
}
