//! Judges and applies a produce request for one partition on its append thread.

pub(super) mod judged_by;
mod judging;
mod keys;
mod takeover;
#[cfg(test)]
#[expect(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic, reason = "tests")]
mod tests;
mod truncation;

use std::mem::take;
use std::sync::Arc;
use std::time::Instant;

use verbatim_batch::Header;
use verbatim_contract::{Policy, Reason, Refusal, Request};
use verbatim_engine::registry::Awaited;
use verbatim_engine::{Call, ENLARGED_REMEDY, Failure, Incoming, MAX_FAILURES, Plan, RefusedRecord};
use verbatim_log::{Commit, Placed};
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::tag::AnswerTag;

use super::append::report;
use super::job::{Done, Outcome, Refused, Submission};
use super::local::LocalPartition;
use super::reader::not_leader;
use super::refusals;
use super::role::Role;
pub(crate) use super::warned::Warned;
use super::worker::Worker;
use crate::catalogue::PartitionId;
use crate::catalogue::properties::DEFAULT_MODULE;
use crate::errors::{self, ApiError};
use judged_by::JudgedBy;
use judging::Denial;

/// The maximum number of segments that a request may begin because of gaps between its offsets.
const RANGES_MAX: usize = 16;

/// A request that may be applied, as long as its partition does not change.
pub(super) struct Accepted {
    pub(super) plan: Plan,
    pub(super) batches: Vec<Incoming>,
}

impl Accepted {
    /// Returns true if the request truncates the log, or declares a leader epoch or a start.
    pub(super) fn changes_facts(&self, partition: &LocalPartition) -> bool {
        let plan = &self.plan;
        let position = partition.log().position();
        plan.cut().is_some()
            || !plan.entries().is_empty()
            || plan.shown_epoch() > position.shown_epoch
            || plan.start() > position.start
    }
}

impl Worker {
    /// Judges a request, whose batches it takes.
    pub(super) fn judge(
        &mut self,
        submission: &mut Submission,
        mut partition: LocalPartition,
        mut since: Instant,
    ) -> (Result<Accepted, Box<Outcome>>, LocalPartition) {
        let id = submission.id;
        let request = submission.request;
        let batches = take(&mut submission.batches);
        partition.begin_call(take(&mut submission.client));
        let first = first_of_producer(&partition, &batches);
        let is_early = first.is_some_and(|first| self.unfetched.precedes(id, &first));
        let early = || ApiError::storage("an earlier batch of this producer waits for its schema");
        if let Some(error) = closed(&partition, id).or_else(|| is_early.then(early)) {
            return (Err(tagged(&partition, &request, error).into()), partition);
        }
        let topic = Arc::clone(partition.topic());
        match self.start_judges(topic.config.modules()) {
            Ok(false) => {}
            Ok(true) => since = Instant::now(),
            Err(failure) => {
                self.counters.failed(&failure);
                let outcome = module_failed(&partition, &request, &batches, &failure, None);
                return (Err(outcome.into()), partition);
            }
        }
        let call = Call {
            policy: partition.policy().clone(),
            position: partition.log().position(),
            request,
            entries: take(&mut submission.entries),
            batches: with_producers(&partition, batches),
        };
        let (Call { batches, .. }, mut partition, verdict) = self.ask_all(&topic, call, partition);
        first.inspect(|first| self.unfetched.note(id, first, matches!(verdict, Err(Denial::Awaits(_)))));
        if !matches!(verdict, Err(Denial::Poisoned(..) | Denial::Awaits(_))) {
            self.counters.judged(batches.len(), since);
        }
        if let Some(reason) = partition.end_call() {
            let error = ApiError::storage(format!("stored data cannot be read: {reason}"));
            tracing::error!(topic = topic.name, partition = id.index, reason, "disk failure");
            return (Err(Outcome { failed: true, ..Outcome::refused(error) }.into()), partition);
        }
        let outcome = match verdict {
            Ok(mut plan) => match self.obstacle(&mut partition, &request, &batches, &mut plan) {
                Some(outcome) => outcome,
                None => return (Ok(Accepted { plan, batches }), partition),
            },
            Err(Denial::Awaits(awaited)) => awaits(&partition, &request, awaited),
            Err(Denial::Refused(refusal, by, records, shown)) => {
                let by = by.refusing(refusal.reason);
                self.refused(&partition, &request, (refusal, shown), &by, records)
            }
            Err(Denial::Failed(failure, by)) => {
                self.counters.failed(&failure);
                module_failed(&partition, &request, &batches, &failure, by.as_ref())
            }
            Err(Denial::Trapped(failure, by, offset_delta)) => {
                self.counters.failed(&failure);
                let outcome = module_failed(&partition, &request, &batches, &failure, Some(&by));
                trapped(&partition, outcome, offset_delta)
            }
            Err(Denial::Poisoned(by, failure)) => {
                self.counters.poisoned();
                poisoned(&partition, id, &request, &by, &failure)
            }
            Err(Denial::UnsupportedKeys(error)) => self.refuse_unsupported_keys(&partition, &request, error),
            Err(Denial::Outdated(error)) => tagged(&partition, &request, error),
        };
        (Err(outcome.into()), partition)
    }

    /// Fits a plan to the limits of the topic and the host. Returns the refusal if it cannot be applied.
    fn obstacle(
        &self,
        partition: &mut LocalPartition,
        request: &Request,
        batches: &[Incoming],
        plan: &mut Plan,
    ) -> Option<Outcome> {
        let policy = partition.policy();
        if !policy.exact && policy.may_rewrite {
            plan.shrink_to(bytes(policy.max_message_bytes.min(policy.segment_bytes)));
        }
        let cap = self.setup.exact_batch_bytes_max;
        let too_large = too_large(policy, plan, batches, cap).map(|refusal| match policy.exact {
            true => refusal,
            false => self.enlarged(partition, refusal),
        });
        if let Some(refusal) = too_large.or_else(|| too_many_ranges(plan)) {
            self.counters.refused(refusal.reason);
            return Some(refused(partition, request, refusal));
        }
        let truncated = plan.cut().map_or(Ok(()), |to| truncation::check(partition, to));
        let error = truncated.and_then(|()| takeover::check(partition, request, plan)).err()?;
        Some(tagged(partition, request, error))
    }

    /// Names the modules whose changes have made a producer's batch too large.
    fn enlarged(&self, partition: &LocalPartition, refusal: Refusal) -> Refusal {
        let topic = partition.topic();
        let modules = topic.config.modules().filter(|name| *name != DEFAULT_MODULE).map(String::as_str);
        let modules = Vec::from_iter(modules).join(" or ");
        let text = format!("{}; the changes of {modules} have enlarged it: {ENLARGED_REMEDY}", refusal.text);
        if self.setup.warned.is_first(partition, None, refusal.reason) {
            tracing::warn!(topic = topic.name, reason = text, "refused a write");
        }
        Refusal { text, ..refusal }
    }

    /// Handles a refusal by the module. The first one of each kind is logged as a warning.
    fn refused(
        &self,
        partition: &LocalPartition,
        request: &Request,
        (mut refusal, shown): (Refusal, Option<String>),
        by: &JudgedBy,
        mut records: Vec<RefusedRecord>,
    ) -> Outcome {
        self.counters.refused(refusal.reason);
        let reason = shown.unwrap_or_else(|| refusal.text.clone());
        if self.setup.warned.is_first(partition, by.stamp, refusal.reason) {
            let topic = &partition.topic().name;
            let index = partition.policy().partition;
            tracing::warn!(topic, partition = index, reason, %by, "a module refused a write");
        }
        refusal.text = format!("{}, refused by {by}", refusal.text);
        if let Some(kind) = refusals::Kind::of(partition.policy(), refusal.reason, &by.name, by.may_change) {
            let refusals = &partition.reader().refusals;
            refusals.record(
                partition.topic(),
                kind,
                &by.name,
                by.stamp,
                &format!("{reason}, refused by {by}"),
            );
        }
        records.iter_mut().for_each(|record| record.message = format!("{}, refused by {by}", record.message));
        let mut outcome = refused(partition, request, refusal);
        if let Err(refused) = &mut outcome.result {
            refused.records = records;
        }
        outcome
    }

    /// Refuses a request that the module accepted, because the module does not support all module keys of the
    /// topic.
    fn refuse_unsupported_keys(
        &self,
        partition: &LocalPartition,
        request: &Request,
        error: ApiError,
    ) -> Outcome {
        self.counters.unread();
        let topic = &partition.topic().name;
        let index = partition.policy().partition;
        tracing::error!(
            topic,
            partition = index,
            error = error.text,
            "a module does not support all module keys of a topic"
        );
        Outcome { tag: tag(partition, request, None), failed: true, ..Outcome::refused(error) }
    }
}

/// Returns the reason if the partition currently refuses all writes.
fn closed(partition: &LocalPartition, id: PartitionId) -> Option<ApiError> {
    let place = || format!("topic=`{}`, partition=`{}`", partition.topic().name, id.index);
    if let Some(reason) = partition.log().offline() {
        return Some(ApiError::storage(format!("partition is offline until restart: {reason}, {}", place())));
    }
    if let Role::NotLeader = partition.role() {
        return Some(not_leader(&partition.topic().name, id.index));
    }
    // The truncation would remove or contradict whatever is acknowledged in the meantime.
    if let Role::Leader(leadership) = partition.role()
        && let Some(to) = leadership.truncation()
    {
        return Some(truncation::pending(to));
    }
    if !partition.is_sealed() {
        return None;
    }
    // This also applies to mirrors, because the promotion may still be refused.
    let text = format!("the topic is being promoted, try again, {}", place());
    Some(ApiError::new(ErrorCode::NotLeaderOrFollower, text))
}

/// Returns the header of a batch for rules whose producer the partition does not know.
fn first_of_producer(partition: &LocalPartition, batches: &[Incoming]) -> Option<Header> {
    let config = &partition.topic().config;
    let header = batches.first().filter(|_| !config.exact && !config.rules.is_empty())?.facts.header;
    (header.has_producer() && partition.log().producer(header.producer_id).is_none()).then_some(header)
}

fn with_producers(partition: &LocalPartition, batches: Vec<Incoming>) -> Vec<Incoming> {
    let known = |batch: &Incoming| {
        let header = &batch.facts.header;
        let id = header.has_producer().then_some(header.producer_id)?;
        partition.log().producer(id).map(verbatim_contract::ProducerState::last)
    };
    batches
        .into_iter()
        .map(|batch| {
            let producer = known(&batch);
            batch.with_producer(producer)
        })
        .collect()
}

/// Checks the size of the batches to store (R12). An exact topic only has the host's limit. On a normal
/// topic, the module has checked the received batches, so only rewritten ones are checked here.
fn too_large(policy: &Policy, plan: &Plan, batches: &[Incoming], cap: usize) -> Option<Refusal> {
    let exact = [(Reason::BatchTooLarge, "the host's limit for exact topics", cap)];
    let normal = [
        (Reason::BatchTooLarge, "the value of max.message.bytes", bytes(policy.max_message_bytes)),
        (Reason::SegmentTooSmall, "the value of segment.bytes", bytes(policy.segment_bytes)),
    ];
    let limits = if policy.exact { &exact[..] } else { &normal[..] };
    plan.appends().iter().find_map(|placed| {
        let length = placed.head.len().saturating_add(placed.payload.len());
        let received = batches.get(bytes(placed.index)).map(|batch| batch.bytes.len());
        let judged = !policy.exact && received == Some(length);
        let (reason, which, most) = limits.iter().find(|(_, _, most)| !judged && length > *most)?;
        Some(Refusal {
            reason: *reason,
            batch: Some(placed.index),
            expected: i64::try_from(*most).ok(),
            text: format!(
                "batch {}: the stored batch must have at most {most} bytes, {which}, length=`{length}`",
                placed.index
            ),
        })
    })
}

/// Limits the range of offsets in a request (R12a). Batches that are too far apart for one segment begin new
/// segments, and each of these costs several flushes.
fn too_many_ranges(plan: &Plan) -> Option<Refusal> {
    let mut base = i64::MIN;
    let mut ranges = 0;
    let scattered = plan.appends().iter().find(|placed| {
        let Some(header) = Header::read(&placed.head) else { return false };
        if header.last_offset().unwrap_or(i64::MAX).saturating_sub(base) > i64::from(i32::MAX) {
            base = header.base_offset;
            ranges += 1;
        }
        ranges > RANGES_MAX
    })?;
    Some(Refusal {
        reason: Reason::BatchTooLarge,
        batch: Some(scattered.index),
        expected: None,
        text: format!(
            "batch {}: the batches of a request must be within {RANGES_MAX} ranges of {} offsets each: send fewer batches per request",
            scattered.index,
            i32::MAX
        ),
    })
}

fn bytes(number: u32) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

pub(super) fn apply(
    partition: &mut LocalPartition,
    id: PartitionId,
    request: &Request,
    plan: &Plan,
) -> Outcome {
    let batches: Vec<Placed<'_>> = plan
        .appends()
        .iter()
        .map(|placed| Placed {
            head: &placed.head,
            payload: &placed.payload,
            received: placed.received.map(|digest| *digest.as_bytes()),
        })
        .collect();
    let start = partition.allowed_start(plan.start());
    let commit = Commit {
        cut: plan.cut(),
        entries: plan.entries(),
        batches: &batches,
        end: Some(plan.end()),
        start: Some(start),
        source: plan.source(partition.log().source()),
        shown_epoch: Some(plan.shown_epoch()),
        now_ms: Some(request.now_ms),
    };
    if let Err(error) = partition.log_mut().apply(&commit) {
        let error = report(partition.topic(), id, &error);
        let tag = tag(partition, request, None);
        return Outcome { tag, failed: true, ..Outcome::refused(error) };
    }
    let policy = partition.policy();
    let stamped = !policy.exact && policy.log_append_time && !plan.appends().is_empty();
    let done = Done {
        base_offset: plan.base_offset().unwrap_or(-1),
        log_append_time: if stamped { request.now_ms } else { -1 },
        start: partition.log().position().start,
    };
    Outcome { result: Ok(done), tag: tag(partition, request, None), failed: false }
}

fn refused(partition: &LocalPartition, request: &Request, refusal: Refusal) -> Outcome {
    let diverged = refusal.expected.filter(|_| refusal.reason == Reason::Diverged);
    let error = ApiError::new(errors::refusal_code(refusal.reason), refusal.text);
    let policy = partition.policy();
    tracing::debug!(topic = partition.topic().name, partition = policy.partition, %error, "request refused");
    let tag = tag(partition, request, diverged);
    let refused = Refused { error, batch: refusal.batch, records: Vec::new(), awaited: None };
    Outcome { result: Err(refused), tag, failed: false }
}

fn awaits(partition: &LocalPartition, request: &Request, awaited: Awaited) -> Outcome {
    let error = ApiError::storage("a schema has not been fetched yet");
    let awaited = Some(Box::new(awaited));
    let refused = Refused { error, batch: None, records: Vec::new(), awaited };
    Outcome { result: Err(refused), tag: tag(partition, request, None), failed: false }
}

fn poisoned(
    partition: &LocalPartition,
    id: PartitionId,
    request: &Request,
    by: &JudgedBy,
    failure: &str,
) -> Outcome {
    let topic = &partition.topic().name;
    tracing::error!(
        topic,
        partition = id.index,
        module = by.name,
        digest = by.stamp.map(|stamp| tracing::field::display(stamp.digest)),
        generation = by.stamp.map(|stamp| stamp.generation),
        remedy = by.rollback(),
        "request refused: the module failed on it {MAX_FAILURES} times"
    );
    let failure = without_backtrace(failure);
    let text = format!(
        "the module failed on these batches {MAX_FAILURES} times, topic=`{topic}`, partition=`{}`, {by}; the last failure: {failure}",
        id.index
    );
    let error = ApiError::new(errors::poisoned_code(), text);
    tagged(partition, request, error)
}

/// Creates a refusal with the position of the partition.
fn tagged(partition: &LocalPartition, request: &Request, error: ApiError) -> Outcome {
    Outcome { tag: tag(partition, request, None), ..Outcome::refused(error) }
}

/// Makes the failure of a rule on one record final. The producer is not throttled, which would delay its valid records.
fn trapped(partition: &LocalPartition, mut outcome: Outcome, offset_delta: i32) -> Outcome {
    if let Err(refused) = &mut outcome.result {
        let text = format!("record {offset_delta} of the batch: {}", refused.error.text);
        partition.reader().write_failed(&text);
        refused.records = vec![RefusedRecord::new(offset_delta, text.clone())];
        refused.error = ApiError::new(errors::poisoned_code(), text);
    }
    Outcome { failed: false, ..outcome }
}

fn module_failed(
    partition: &LocalPartition,
    request: &Request,
    batches: &[Incoming],
    failure: &Failure,
    by: Option<&JudgedBy>,
) -> Outcome {
    let topic = &partition.topic().name;
    let index = partition.policy().partition;
    let stamp = by.and_then(|by| by.stamp);
    // Log the intended offset of the first batch.
    let chosen = batches.first().filter(|_| partition.policy().exact);
    let offset =
        chosen.map_or_else(|| partition.log().position().end, |batch| batch.facts.header.base_offset);
    tracing::error!(
        topic,
        partition = index,
        offset,
        module = by.map_or(&partition.topic().config.module, |by| &by.name),
        digest = stamp.map(|stamp| tracing::field::display(stamp.digest)),
        generation = stamp.map(|stamp| stamp.generation),
        remedy = by.and_then(JudgedBy::rollback),
        %failure,
        "module failure: nothing was written"
    );
    let by = by.map(|by| format!(", {by}")).unwrap_or_default();
    let text =
        format!("{}, topic=`{topic}`, partition=`{index}`{by}", without_backtrace(&failure.to_string()));
    let error = ApiError::new(errors::failure_code(failure), text);
    Outcome { tag: tag(partition, request, None), failed: true, ..Outcome::refused(error) }
}

/// Returns what a producer is told of a module's failure. The log has all of it.
fn without_backtrace(failure: &str) -> &str {
    failure.lines().next().unwrap_or_default()
}

fn tag(partition: &LocalPartition, request: &Request, diverged: Option<i64>) -> Option<AnswerTag> {
    let position = partition.log().position();
    request.has_tag.then(|| AnswerTag {
        end: position.end,
        shown_epoch: position.shown_epoch,
        last_epoch: partition.last_epoch(),
        diverged,
    })
}
