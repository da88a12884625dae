//! The task of one partition: aligns source and copy, copies, and handles problems.
//!
//! ```text
//!   Aligning ---> Mirroring <---> CaughtUp        (copying)
//!      ^  |           |               |
//!      |  |           +-------+-------+
//!      |  v                   v
//!      +- Waiting <---- temporary problem, or another difference without progress
//!                             |
//!                             v
//!                a permanent state: see `partition_error.rs`
//! ```

use std::pin::pin;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use verbatim_net::backoff::Backoff;

use super::aligning::{self, Aligned};
use super::comparing::compare_from;
use super::copying::Copying;
use super::direct_writer::{self, SessionCarryOver};
use super::partition_error::{FatalError, PartitionError};
use super::promoted;
use super::retries::RetryState;
use super::state::State;
use super::target::is_promoted;
use super::task::Task;
use super::tombstones::Tombstones;
use super::topic::End;
use crate::backoff::BACKOFF;
use crate::configs::is_copy;

/// An attempt that lasts longer than this resets the number of consecutive failures, unless it ends with a stall.
const STEADY: Duration = Duration::from_secs(60);

/// The time limit for the question whether a problem is caused by a promotion.
const PROMOTION_MAX: Duration = Duration::from_secs(2);

// Thousands of these tasks wait at once, so rare work is boxed and takes no memory meanwhile.
impl Task {
    /// Runs until the mirror or the partition stops or, with `once`, until the partition has caught up.
    pub(super) async fn run(self, tombstones: Tombstones) {
        match self.copy(RetryState { progress: false, damaged: 0, again: false, tombstones }).await {
            Ok(()) => {}
            Err(End::Promoted) => _ = self.stop.run_until_cancelled(Box::pin(promoted::watch(&self))).await,
            Err(End::Halt(fatal)) => {
                tracing::debug!(partition = %self.partition, state = ?fatal.state, reason = fatal.reason, "a partition stops");
                let FatalError { state, may_heal, .. } = fatal;
                // Without the record, a migration's own mirror finds the problem again.
                _ = Box::pin(self.record_outdated(&fatal)).await;
                self.handle.fatal(fatal.advised(&self.context.config));
                if may_heal {
                    self.topic.doubt(true);
                    self.topic.halted(self.partition.index);
                }
                if state == State::TargetNotExact {
                    self.context.looks.request();
                }
            }
        }
    }

    async fn copy(&self, mut retries: RetryState) -> Result<(), End> {
        let mut backoff = BACKOFF;
        let mut has_missed_copy = false;
        let mut carry_over = SessionCarryOver::default();
        loop {
            let begun = Instant::now();
            let attempt = self.attempt_checked(&mut retries, &mut carry_over, &mut has_missed_copy);
            let ended = self.context.until(self.topic.ended(), pin!(attempt)).await?;
            let partition_error = match ended {
                Ok(()) => return Ok(()),
                Err(PartitionError::Fatal(fatal))
                    if fatal.may_heal && fatal.state == State::TargetNotExact =>
                {
                    has_missed_copy = true;
                    Box::pin(self.without_copy(fatal, retries.progress || backoff.failures() == 0)).await
                }
                Err(PartitionError::Fatal(fatal)) => Box::pin(self.confirmed(fatal)).await,
                Err(partition_error) => partition_error,
            };
            if !matches!(partition_error, PartitionError::Realign(_)) && Box::pin(self.is_promoted()).await {
                return Err(End::Promoted);
            }
            let is_stall = matches!(&partition_error, PartitionError::Retriable(pass) if pass.is_stall);
            if std::mem::take(&mut retries.progress) || (begun.elapsed() > STEADY && !is_stall) {
                backoff.succeed();
            }
            retries.again = true;
            let pause = self.pause(partition_error, &mut backoff).map_err(End::Halt)?;
            tokio::select! {
                () = self.stop.cancelled() => return Ok(()),
                end = self.topic.ended() => return Err(end),
                () = self.context.responses_again.notified() => {}
                () = sleep(pause) => {}
            }
        }
    }

    /// Returns true if the copy was promoted, and tells the other partitions.
    async fn is_promoted(&self) -> bool {
        let topic_sync = self.context.topic_sync();
        let asked =
            self.stop.run_until_cancelled(timeout(PROMOTION_MAX, topic_sync.configs(&self.topic))).await;
        if matches!(asked, Some(Ok(Ok(copy))) if is_promoted(&self.topic, &copy)) {
            self.topic.end(End::Promoted);
            self.context.looks.request();
        }
        self.topic.is_promoted()
    }

    /// Checks a copy that was missing before it is written to again. It may be a new one with other configs.
    async fn attempt_checked(
        &self,
        retries: &mut RetryState,
        carry_over: &mut SessionCarryOver,
        has_missed_copy: &mut bool,
    ) -> Result<(), PartitionError> {
        if *has_missed_copy {
            let topic_sync = self.context.topic_sync();
            let Some(copy) = self.stop.run_until_cancelled(Box::pin(topic_sync.configs(&self.topic))).await
            else {
                return Ok(());
            };
            topic_sync.check(&self.topic, &copy?).map_err(|partition_error| match partition_error {
                PartitionError::Fatal(fatal) => PartitionError::Fatal(FatalError { may_heal: true, ..fatal }),
                partition_error => partition_error,
            })?;
            *has_missed_copy = false;
        }
        match self.context.admin.direct() {
            Some(direct) => Box::pin(direct_writer::attempt(self, direct, retries, carry_over)).await,
            None => Box::pin(self.attempt(retries)).await,
        }
    }

    async fn attempt(&self, retries: &mut RetryState) -> Result<(), PartitionError> {
        loop {
            self.handle.enter(State::Aligning, None);
            let Some(aligned) =
                self.stop.run_until_cancelled(self.aligned(retries)).await.transpose()?.flatten()
            else {
                return Ok(());
            };
            if retries.tombstones.is_due() {
                self.stop.run_until_cancelled(retries.tombstones.check(self)).await.transpose()?;
                continue;
            }
            Copying::begin(self, retries, aligned).await?.run().await?;
            if !retries.tombstones.is_due() {
                return Ok(());
            }
        }
    }

    /// Determines where the copy continues. Waits while the source has no data and no leader epoch; with
    /// `once`, returns `None` in this case, because the empty copy has caught up.
    async fn aligned(&self, retries: &mut RetryState) -> Result<Option<Aligned>, PartitionError> {
        let mut pauses = BACKOFF;
        loop {
            let aligned = aligning::align(self, retries.again, &mut retries.tombstones).await?;
            if aligned.is_some() {
                return Ok(aligned);
            }
            if self.context.config.once {
                self.handle.complete();
                return Ok(None);
            }
            self.handle.enter(State::CaughtUp, None);
            retries.again = true;
            sleep(pauses.fail()).await;
        }
    }

    /// Decides about a broker that does not have the copy. In a cluster, only an ordinary topic of that name stops the
    /// partition: the broker may be behind, and the supervisor replaces a copy that has vanished.
    async fn without_copy(&self, fatal: FatalError, is_new: bool) -> PartitionError {
        let is_in_cluster = self.topic.is_in_cluster();
        let found = self.stop.run_until_cancelled(self.context.topic_sync().find_configs(&self.topic)).await;
        match found {
            // The host contradicts itself, so no further write is safe.
            Some(Ok(Some(copy))) if is_copy(&copy) && !is_in_cluster => {
                return PartitionError::Fatal(FatalError { may_heal: false, ..fatal });
            }
            Some(Ok(Some(copy))) if !is_copy(&copy) => return PartitionError::Fatal(fatal),
            Some(Ok(None)) if !is_in_cluster => return PartitionError::Fatal(fatal),
            _ => {}
        }
        if !self.topic.doubt(true) && is_new {
            self.context.looks.request();
        }
        PartitionError::retriable(fatal.reason)
    }

    /// Verifies a halt because the target has other bytes than those that were sent. If they are the
    /// result of a compaction at the source, another mirror has copied them, and the copy is correct.
    async fn confirmed(&self, fatal: FatalError) -> PartitionError {
        let Some(offset) = fatal.differs_at else { return PartitionError::Fatal(fatal) };
        let compared = tokio::select! {
            () = self.stop.cancelled() => return PartitionError::retriable(fatal.reason),
            compared = compare_from(self, offset) => compared,
        };
        match compared {
            Ok(_) => PartitionError::Realign(format!("target: {}", fatal.reason)),
            Err(partition_error) => partition_error,
        }
    }

    /// Returns the pause after a problem, or the halt. After the first difference between source and copy,
    /// the alignment starts without a pause.
    fn pause(&self, partition_error: PartitionError, backoff: &mut Backoff) -> Result<Duration, FatalError> {
        let before = backoff.failures();
        let pause = backoff.fail();
        let pass = match partition_error {
            PartitionError::Fatal(fatal) => return Err(fatal),
            PartitionError::Realign(reason) if before == 0 => {
                tracing::debug!(partition = %self.partition, reason, "aligning source and copy again");
                return Ok(Duration::ZERO);
            }
            PartitionError::Retriable(pass) => pass,
            PartitionError::Realign(reason) => reason.into(),
        };
        if let Some(fatal) = pass.final_after(before).filter(|_| self.context.config.once) {
            return Err(fatal);
        }
        tracing::debug!(partition = %self.partition, pass.reason, ?pause, "a partition waits");
        self.handle.wait(pass);
        Ok(pause)
    }
}
