//! Writes to one partition of a direct copy, and keeps its checkpoint.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::time::{Instant, sleep, timeout};
use verbatim_client::cluster::ClusterError;
use verbatim_client::exact_producer::SourcePosition;
use verbatim_client::membership::Lease;
use verbatim_protocol::error::ErrorCode;

use super::{DirectTask, SessionCarryOver, SessionEnd};
use crate::direct::batcher::{Failure, Markers, Outcome, PartitionLeader, Permit, Request};
use crate::direct::gap_method::{FORBIDDEN, GapMethod, Gaps};
use crate::direct::held::{CLEANUP_POLICY, ConfiguredCopy};
use crate::direct::mandate::closed;
use crate::direct::records::{Checkpoint, Claim, Fillers, Stage};
use crate::direct::store::Store;
use crate::direct::transactions::Transactor;
use crate::direct::{WRITE_LEASE, lowering};
use crate::inventory::now_ms;
use crate::mirror::partition_error::{FatalError, PartitionError};
use crate::mirror::state::State;
use crate::mirror::status::Amount;
use crate::mirror::target::{DirectTarget, of_target};
use crate::mirror::task::Task;

/// The intervals between two checkpoints if the copy has changed, and if it has not.
const SAVE_INTERVAL: Duration = Duration::from_secs(2);
const SAVE_IDLE_INTERVAL: Duration = Duration::from_secs(30);
/// The time limit for the last checkpoint of a session. Without it, the next one compares more records.
const CLOSE_MAX: Duration = Duration::from_secs(3);
/// The time within which a log applies a `cleanup.policy` that its broker reports.
pub(super) const POLICY_DELAY: Duration = Duration::from_secs(3);
const WITHHELD_PAUSE: Duration = Duration::from_millis(20);

/// The only writer of a partition, under one of its leaders.
pub(super) struct Writer<'a> {
    pub(super) task: &'a Task,
    pub(super) direct: &'a DirectTarget,
    pub(super) configured: Arc<ConfiguredCopy>,
    pub(super) carry_over: &'a mut SessionCarryOver,
    /// The state of the copy after the last acknowledged write, and its log start offset.
    pub(super) at: Checkpoint,
    pub(super) start: i64,
    pub(super) fillers: Option<Fillers>,
    pub(super) leader: PartitionLeader,
    /// The largest timestamp in the last batch that this leader has acknowledged.
    pub(super) acknowledged_ms: Option<i64>,
    /// The end of the last write that may have been slow to reach the log.
    pub(super) queued_at: Option<Instant>,
    /// True once this session has written markers and waited for their result.
    pub(super) has_marked: bool,
    permit: Arc<WritePermit>,
    saved: (Checkpoint, Instant),
    transactors: Vec<Transactor>,
    /// True from sending a write until its response.
    is_uncertain: bool,
}

/// The conditions under which a mirror may write.
#[derive(Debug)]
struct WritePermit {
    lease: Lease,
    store: Store,
    configured: Arc<ConfiguredCopy>,
}

impl Permit for WritePermit {
    fn is_valid(&self) -> bool {
        self.lease.is_held()
            && self.store.is_newer_than(WRITE_LEASE)
            && check_not_promoted(&self.store, &self.configured.claim).is_ok()
    }

    fn min_insync(&self) -> usize {
        lowering::min_insync(&self.store, &self.configured.claim)
    }
}

impl<'a> Writer<'a> {
    pub(super) fn new(
        DirectTask { task, direct }: DirectTask<'a>,
        lease: Lease,
        aligned: Aligned,
        carry_over: &'a mut SessionCarryOver,
    ) -> Self {
        let Aligned { configured, leader, checkpoint, fillers, start, .. } = aligned;
        let permit = Arc::new(WritePermit {
            lease,
            store: direct.claims.store.clone(),
            configured: Arc::clone(&configured),
        });
        let at = Checkpoint {
            generation: checkpoint.generation.saturating_add(1),
            is_open: true,
            ..checkpoint.clone()
        };
        let saved = (checkpoint, Instant::now());
        Self {
            task,
            direct,
            configured,
            carry_over,
            at,
            start,
            fillers,
            leader,
            acknowledged_ms: None,
            queued_at: None,
            has_marked: false,
            permit,
            saved,
            transactors: Vec::new(),
            is_uncertain: false,
        }
    }

    /// Waits until this mirror may write.
    pub(super) async fn ready(&self) -> Result<(), SessionEnd> {
        let WritePermit { lease, store, configured } = &*self.permit;
        loop {
            check_not_promoted(store, &configured.claim)?;
            if self.task.stop.is_cancelled() {
                return Err(SessionEnd::Done);
            } else if !lease.is_held() {
                return Err(SessionEnd::Again);
            } else if store.is_newer_than(WRITE_LEASE) {
                return Ok(());
            }
            self.task.stop.run_until_cancelled(store.sync()).await.transpose().map_err(of_target)?;
        }
    }

    /// Returns true unless fillers can affect consumers.
    pub(super) const fn is_readable(&self) -> bool {
        self.fillers.is_none() && !self.at.is_start_pending
    }

    pub(super) fn show_waiting(&self, reason: String) {
        self.task.handle.enter(State::Aligning, Some(reason));
    }

    /// Checks that no one else has written, and returns the log start offset.
    pub(super) async fn confirm(&self) -> Result<i64, SessionEnd> {
        let ask = |request| self.direct.batcher.send(&self.leader, request, None);
        let asked = self
            .task
            .stop
            .run_until_cancelled(async { tokio::join!(ask(Request::Start), ask(Request::End)) });
        let (start, end) = asked.await.ok_or(SessionEnd::Done)?;
        self.expect(end.map_err(moved)?, self.at.end)?;
        start.map_err(moved)
    }

    /// Uses up the offsets below `to` with markers.
    pub(super) async fn fill(&mut self, to: i64) -> Result<(), SessionEnd> {
        let gap_method = self.gap_method(to).await?;
        self.at.segment_ms.get_or_insert_with(now);
        if !self.at.has_markers && self.task.topic.tombstone_retention().is_some() {
            self.at.has_markers = true;
            self.save().await?;
        }
        if self.at.has_chain && gap_method == GapMethod::Markers {
            Box::pin(self.fence()).await?;
        }
        while self.at.end < to {
            let count = gap_method.next_round(to.abs_diff(self.at.end));
            let markers = Markers {
                producer: self.at.marker_producer,
                epoch: 0,
                generation: self.at.generation,
                count,
            };
            let end = match gap_method {
                GapMethod::Markers => self.write(Request::Markers(markers)).await?,
                GapMethod::Transactions => self.transact(count).await?,
            };
            let count = i64::try_from(count).unwrap_or(i64::MAX);
            self.expect(end.map_err(moved)?, self.at.end.saturating_add(count))?;
            self.advance(count, Amount::default());
            self.has_marked = gap_method == GapMethod::Markers;
            self.save_if_due().await?;
        }
        Ok(())
    }

    /// Returns the method for the gap up to `to`, unless there is none or it costs too much.
    async fn gap_method(&self, to: i64) -> Result<GapMethod, PartitionError> {
        let from = self.at.end;
        let mut gaps = Gaps::default();
        gaps.add(to.abs_diff(from));
        let gap_method = self.direct.gap_method(false).await?;
        FatalError::check_gaps(&format!("the gap from offset {from} to {to}"), gaps, gap_method, self.direct)
            .map_err(PartitionError::Fatal)
    }

    /// Writes one marker with each of `count` transactional ids, and returns the end after them.
    async fn transact(&mut self, count: usize) -> Result<Result<i64, Failure>, SessionEnd> {
        let coordinators = &self.direct.coordinators;
        let wanted = u32::try_from(count).unwrap_or(u32::MAX);
        if wanted > self.at.transactional_ids {
            self.at.transactional_ids = wanted;
            self.save().await?;
        }
        self.ready().await?;
        let lanes = (0..wanted).skip(self.transactors.len());
        let ids: Vec<String> =
            lanes.map(|lane| self.configured.claim.transactional_id(self.task.copy.index, lane)).collect();
        let more = try_join_all(ids.iter().map(|id| coordinators.init(self.leader.node, id))).await;
        self.transactors.extend(more.map_err(of_target)?);
        self.ready().await?;
        self.is_uncertain = true;
        let marked =
            self.transactors.iter().take(count).map(|by| coordinators.mark(by, &self.leader.partition));
        try_join_all(marked).await.map_err(of_target)?;
        self.is_uncertain = false;
        Ok(self.direct.batcher.send(&self.leader, Request::End, None).await)
    }

    /// Deletes the records below an offset. Returns the reason if the target does not allow this.
    pub(super) async fn delete(&mut self, to: i64) -> Result<Result<(), String>, SessionEnd> {
        if !self.configured.may_delete {
            return Ok(Err("its cleanup.policy lacks delete, and cannot be changed".to_owned()));
        } else if to > self.saved.0.end.min(self.saved.0.source_start) {
            // The next alignment must find all batches after the checkpoint.
            self.save().await?;
        }
        match self.write(Request::Delete(to)).await? {
            Ok(_) => {
                self.start = self.start.max(to);
                self.carry_over.refused_at = None;
            }
            Err(failure @ Failure::Refused { code, .. })
                if code == ErrorCode::PolicyViolation.number() && self.configured.has_temporary_policy =>
            {
                return if self.is_policy_applied().await? {
                    Ok(Err(failure.to_string()))
                } else {
                    Err(moved(failure))
                };
            }
            Err(failure @ Failure::Refused { code, .. }) if FORBIDDEN.contains(&code) => {
                return Ok(Err(failure.to_string()));
            }
            Err(Failure::NotSent(error @ ClusterError::Unsupported(_))) => return Ok(Err(error.to_string())),
            Err(failure) => return Err(moved(failure)),
        }
        Ok(Ok(()))
    }

    /// Returns true once the leader has had the time to apply a `cleanup.policy` that permits DeleteRecords.
    async fn is_policy_applied(&mut self) -> Result<bool, SessionEnd> {
        if self.carry_over.refused_at.is_none() {
            let policy = self.config_at(self.leader.node, CLEANUP_POLICY).await?;
            self.carry_over.refused_at =
                policy.is_some_and(|policy| policy.contains("delete")).then(Instant::now);
        }
        Ok(self.carry_over.refused_at.is_some_and(|since| since.elapsed() >= POLICY_DELAY))
    }

    pub(super) async fn write(&mut self, request: Request) -> Result<Outcome, SessionEnd> {
        self.write_all(vec![request]).await?.pop().ok_or(SessionEnd::Again)
    }

    pub(super) async fn write_all(&mut self, requests: Vec<Request>) -> Result<Vec<Outcome>, SessionEnd> {
        loop {
            self.ready().await?;
            self.is_uncertain = true;
            let outcomes =
                self.direct.batcher.send_all(&self.leader, requests.clone(), Some(self.permit.clone())).await;
            self.is_uncertain = outcomes.iter().any(|one| matches!(one, Err(Failure::Lost(_))));
            match outcomes.first() {
                Some(Err(Failure::Withheld)) => sleep(WITHHELD_PAUSE).await,
                _ => return Ok(outcomes),
            }
        }
    }

    pub(super) fn expect(&self, end: i64, expected: i64) -> Result<(), SessionEnd> {
        if end == expected {
            return Ok(());
        }
        Err(PartitionError::Realign(format!("target: the copy ends at {end} instead of {expected}")).into())
    }

    pub(super) fn advance(&mut self, count: i64, amount: Amount) {
        self.at.end = self.at.end.saturating_add(count);
        if !self.is_readable() {
            self.task.handle.resume_aligning();
        }
        self.task.handle.acknowledged(self.at.end, amount);
    }

    /// Records that the source has this high watermark now.
    pub(super) fn seen(&mut self, start: i64, high_watermark: i64) {
        self.at.source_start = self.at.source_start.max(start);
        self.at.source_end = self.at.source_end.max(high_watermark);
        self.at.source_seen_ms = now_ms();
    }

    pub(super) async fn save_if_due(&mut self) -> Result<(), SessionEnd> {
        let saved = &self.saved.0;
        let age = self.saved.1.elapsed();
        let may_queue = self.queued_at.is_some_and(|at| at.elapsed() < SAVE_INTERVAL);
        let has_changed = (saved.end, saved.source_end, &saved.difference, saved.may_queue)
            != (self.at.end, self.at.source_end, &self.at.difference, may_queue);
        if age >= if has_changed { SAVE_INTERVAL } else { SAVE_IDLE_INTERVAL } {
            self.at.may_queue = may_queue;
            self.save().await
        } else {
            Ok(())
        }
    }

    pub(super) async fn save(&mut self) -> Result<(), SessionEnd> {
        self.ready().await?;
        let stored =
            self.permit.store.put(&self.configured.claim, Some(self.task.copy.index), Some(&self.at));
        self.task.stop.run_until_cancelled(stored).await.ok_or(SessionEnd::Done)?.map_err(of_target)?;
        self.saved = (self.at.clone(), Instant::now());
        Ok(())
    }

    /// Stores the stage of the fillers, before any is written and after the last one has gone.
    pub(super) async fn set_fillers(&mut self, fillers: Option<Fillers>) -> Result<(), SessionEnd> {
        // A late request of an earlier session may have replaced the record.
        let stored =
            self.permit.store.get(&self.configured.claim, Some(self.task.copy.index)).map_err(of_target)?;
        if fillers != self.fillers || fillers != stored {
            self.ready().await?;
            let stored =
                self.permit.store.put(&self.configured.claim, Some(self.task.copy.index), fillers.as_ref());
            stored.await.map_err(of_target)?;
            self.fillers = fillers;
        }
        Ok(())
    }

    /// Ends the session with a last checkpoint, unless another mirror has begun one.
    pub(super) async fn close(self) {
        let Self { at, configured, permit, task, carry_over, saved, .. } = self;
        if saved.0.generation != at.generation {
            return;
        }
        let at = Checkpoint { is_open: self.is_uncertain, ..at };
        let index = Some(task.copy.index);
        carry_over.checkpoint = Some((configured.claim.copy_id, at.clone()));
        let closed = async {
            if !permit.is_valid() {
                permit.store.sync().await?;
            }
            let is_open = matches!(permit.store.stage(&configured.claim)?, Stage::Copy | Stage::Sealed);
            match permit.store.get::<Checkpoint>(&configured.claim, index)? {
                Some(stored) if stored.generation == at.generation && is_open => {
                    permit.store.put(&configured.claim, index, Some(&at)).await
                }
                _ => Ok(()),
            }
        };
        if !matches!(timeout(CLOSE_MAX, closed).await, Ok(Ok(()))) {
            tracing::debug!(partition = %task.partition, "the last checkpoint was not stored");
        }
    }
}

/// Returns the timestamp that a broker would give a marker.
pub(super) fn now() -> i64 {
    i64::try_from(now_ms()).unwrap_or(i64::MAX)
}

/// Returns a problem if a promotion or an abort has begun. The task then finds out whether it has succeeded.
pub(super) fn check_not_promoted(store: &Store, claim: &Claim) -> Result<(), PartitionError> {
    closed(&store.stage(claim).map_err(of_target)?).map_or(Ok(()), |why| Err(PartitionError::retriable(why)))
}

/// Classifies a failed request. Whatever the target refuses, an operator may correct while the mirror runs.
pub(super) fn failed(failure: Failure) -> PartitionError {
    match failure {
        Failure::NotSent(error) => of_target(error),
        Failure::Refused { code, .. } if FORBIDDEN.contains(&code) => {
            of_target(ClusterError::Refused { what: "a write".to_owned(), code })
        }
        failure => PartitionError::retriable(format!("target: {failure}")),
    }
}

/// Does the same, but a new leader is no failure unless it happens again without progress.
pub(super) fn moved(failure: Failure) -> SessionEnd {
    let is_moved = |code| {
        matches!(
            ErrorCode::from_number(code),
            Some(ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch)
        )
    };
    match failure {
        Failure::Refused { code, .. } if is_moved(code) => {
            PartitionError::Realign(format!("target: {failure}")).into()
        }
        failure => failed(failure).into(),
    }
}

/// The position at which a copy continues.
#[derive(Debug)]
pub(super) struct Aligned {
    pub(super) configured: Arc<ConfiguredCopy>,
    pub(super) leader: PartitionLeader,
    /// The state of the copy. It is not stored yet.
    pub(super) checkpoint: Checkpoint,
    pub(super) fillers: Option<Fillers>,
    /// The copy's log start offset.
    pub(super) start: i64,
    /// The state of the source, which ends at its last stable offset.
    pub(super) source: SourcePosition,
    /// The source was verified to contain the copy's records, with requests sent at or after this time.
    pub(super) compared: Instant,
}
