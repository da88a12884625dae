//! Works through the produce requests of a group commit.
//!
//! A request that changes the facts of its log waits for several syncs. The first write to each partition of a copy is one, and so
//! are those after an election or a deletion at the source. Such requests come for many partitions at once, so they wait together.

use std::collections::HashMap;
use std::time::Instant;

use verbatim_protocol::error::ErrorCode;

use super::job::{Outcome, Pending, Submission};
use super::local::LocalPartition;
use super::overlap::overlap;
use super::produce::Accepted;
use super::worker::Worker;
use crate::counters::Work;
use crate::errors::ApiError;

/// The value of acks that waits for all in-sync replicas.
const ACKS_ALL: i16 = -1;

/// A request with the time at which it was queued.
pub(crate) type Queued = (Box<Submission>, Instant);

/// A request with its partition, which the worker lacks meanwhile.
struct Taken {
    submission: Box<Submission>,
    partition: LocalPartition,
    at: Instant,
}

impl Worker {
    /// Judges and applies requests, those of each partition in their order. The responses wait for the flush.
    pub(crate) fn produce(&mut self, requests: Vec<Queued>, pending: &mut Vec<Pending>) {
        for round in rounds(requests) {
            self.produce_round(round, pending);
        }
    }

    fn produce_round(&mut self, round: Vec<Queued>, pending: &mut Vec<Pending>) {
        let mut slow = Vec::new();
        for (mut submission, queued) in round {
            let at = self.counters.taken(submission.id, queued);
            let Some(partition) = self.partitions.remove(&submission.id) else {
                pending.push(deleted(*submission));
                continue;
            };
            let (verdict, partition) = self.judge(&mut submission, partition, at);
            let mut taken = Taken { submission, partition, at };
            let outcome = match verdict {
                Ok(accepted) if accepted.changes_facts(&taken.partition) => {
                    slow.push((taken, accepted));
                    continue;
                }
                Ok(accepted) => {
                    let outcome = taken.apply(&accepted);
                    self.count(&taken.partition, &accepted, &outcome);
                    outcome
                }
                Err(outcome) => *outcome,
            };
            pending.push(self.put_back(taken, outcome));
        }
        let items = slow.iter_mut().map(|one| (Work::Produce(one.0.submission.id), one));
        let outcomes = overlap(items, &self.counters, |(taken, accepted)| taken.apply(accepted));
        for ((taken, accepted), outcome) in slow.into_iter().zip(outcomes) {
            self.count(&taken.partition, &accepted, &outcome);
            pending.push(self.put_back(taken, outcome));
        }
    }

    fn count(&self, partition: &LocalPartition, accepted: &Accepted, outcome: &Outcome) {
        if outcome.is_done() {
            self.counters.appended(partition.policy().exact, &accepted.plan, &accepted.batches);
            if !accepted.plan.appends().is_empty() {
                partition.reader().refusals.stored();
            }
        }
    }

    fn put_back(&mut self, Taken { submission, partition, at }: Taken, outcome: Outcome) -> Pending {
        let Submission { id, request, response, until, .. } = *submission;
        match &outcome.result {
            Ok(_) if request.has_tag && partition.policy().exact => {
                partition.reader().mirrored(at, partition.log().source().map_or(-1, |one| one.end));
            }
            Err(refused) if outcome.failed => partition.reader().write_failed(&refused.error.text),
            _ => {}
        }
        let end = (request.acks == ACKS_ALL && outcome.is_done()).then(|| partition.log().end());
        self.partitions.insert(id, partition);
        Pending { id, outcome, response, end, until }
    }
}

impl Taken {
    fn apply(&mut self, accepted: &Accepted) -> Outcome {
        let Submission { id, request, .. } = &*self.submission;
        super::produce::apply(&mut self.partition, *id, request, &accepted.plan)
    }
}

/// Divides requests into rounds with at most one of each partition, because a request is judged by the result of the one before.
fn rounds(requests: Vec<Queued>) -> Vec<Vec<Queued>> {
    let mut rounds = Vec::<Vec<Queued>>::new();
    let mut counts = HashMap::<_, usize>::new();
    for request in requests {
        let earlier = counts.entry(request.0.id).or_default();
        match rounds.get_mut(*earlier) {
            Some(round) => round.push(request),
            None => rounds.push(vec![request]),
        }
        *earlier = earlier.saturating_add(1);
    }
    rounds
}

/// Refuses a request whose topic was deleted after it was queued.
fn deleted(Submission { id, response, until, .. }: Submission) -> Pending {
    let text = format!("the topic has been deleted, partition=`{}`", id.index);
    let outcome = Outcome::refused(ApiError::new(ErrorCode::UnknownTopicOrPartition, text));
    Pending { id, outcome, response, end: None, until }
}
