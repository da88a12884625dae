//! Performs a batch of actions, as far as they are still due.

mod requests;
mod storage;

use std::collections::BTreeSet;
use std::sync::Arc;

use uuid::Uuid;

use super::Reconciler;
use super::action::{Action, Resource, Step};
use super::facts::Facts;
use super::plan::plan;
use super::schedule::{Batch, still_due};
use crate::cluster::{CopyRecord, Election};
use crate::errors::{ApiError, Failures};
use crate::topics::Locked;

impl Reconciler {
    /// Plans again from the newest facts, and performs the actions of a batch that remain. Returns the topics for which this has failed.
    pub(super) async fn perform(&self, batch: &Batch) -> Failures {
        let performed = async {
            if batch.kind.needs_proof {
                self.cluster.refresh().await?;
                self.cluster.placement.shown(|_| false).await?;
            }
            let locks = if batch.kind.resource == Resource::Lock { self.lock(batch) } else { Vec::new() };
            let mut facts = self.facts();
            let locked: BTreeSet<&str> = locks.iter().map(Locked::name).collect();
            facts.changing.retain(|name| !locked.contains(name.as_str()));
            let mut actions = still_due(batch, plan(&facts));
            let is_locked = |action: &Action| locked.contains(facts.name_of(action.topic).as_str());
            actions.retain(|action| batch.kind.resource != Resource::Lock || is_locked(action));
            self.run_step(&facts, &actions).await
        };
        let for_all =
            |error: ApiError| batch.actions.iter().map(|action| (action.topic, error.clone())).collect();
        performed.await.unwrap_or_else(for_all)
    }

    /// Locks the topics of a batch that no request is changing.
    fn lock(&self, batch: &Batch) -> Vec<Locked<'_>> {
        let facts = self.facts();
        let topics =
            batch.actions.chunk_by(|one, next| one.topic == next.topic).filter_map(<[Action]>::first);
        topics.filter_map(|action| self.topics.locks.try_lock(&facts.name_of(action.topic))).collect()
    }

    /// Performs actions of one kind.
    async fn run_step(&self, facts: &Facts, actions: &[Action]) -> Result<Failures, ApiError> {
        let Some(first) = actions.first() else { return Ok(Failures::new()) };
        let cluster = &*self.cluster;
        let topics = &self.topics;
        match &first.step {
            Step::Assign(_) => return self.assign_roles(actions).await,
            Step::Adopt => return Ok(self.adopt(facts, actions).await),
            Step::Align | Step::Replace => return Ok(self.change_stored(facts, actions).await),
            Step::Remove(_) => return Ok(self.remove(facts, actions).await),
            Step::DeleteUnfinished => return Ok(self.delete_unfinished(facts, actions).await),
            Step::Protect => return self.protect(facts, actions).await,
            Step::Lead | Step::Elect => return self.elect(facts, actions, Election::Preferred).await,
            Step::ElectUnclean => return self.elect(facts, actions, Election::Unclean).await,
            Step::Raise { .. } | Step::RaiseAhead { .. } => return self.raise(facts, actions).await,
            Step::Reassign(_) | Step::HandOver(_) | Step::Evict { .. } => {
                return self.reassign(facts, actions).await;
            }
            Step::Release => return Ok(topics.release(cluster, &facts.image, &copies(facts, actions)).await),
            Step::Restore => return Ok(topics.restore(cluster, &copies(facts, actions)).await),
            Step::End => topics.end_promotions(cluster, &copies(facts, actions)).await?,
            Step::MarkComplete => self.mark_complete(actions)?,
            Step::ForgetFactor => self.forget_factors(actions),
            Step::Forget => {
                cluster.forget(&actions.iter().map(|action| action.topic).collect::<Vec<_>>()).await?
            }
            Step::AskEnds => self.ask_ends(facts, actions).await?,
            Step::Abdicate => self.abdicate(actions).await?,
            Step::Admit(_) => self.admit(facts, actions).await?,
            Step::RaiseBoundary(_) => self.raise_boundaries(facts, actions).await?,
            Step::ReportFailure | Step::Cordon(_) | Step::RemoveSpare(_) => {
                self.change_brokers(actions).await?
            }
            Step::Report(_) | Step::Wait(_) => {}
        }
        Ok(Failures::new())
    }
}

/// Returns the topics of these actions with their records.
fn copies(facts: &Facts, actions: &[Action]) -> Vec<(Uuid, Arc<CopyRecord>)> {
    actions
        .iter()
        .filter_map(|action| Some((action.topic, Arc::clone(facts.records.get(&action.topic)?))))
        .collect()
}
