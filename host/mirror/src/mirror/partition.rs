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
//!                a permanent state: see `trouble.rs`
//! ```

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::aligning::{self, Aligned};
use super::backoff::Backoff;
use super::comparing::compare_from;
use super::copying::Copying;
use super::links::{Links, Topic};
use super::progress::Cell;
use super::state::State;
use super::trouble::{Halt, Pass, Side, Trouble};
use super::writers::Writers;
use crate::cluster::{Partition, Topics};

/// Number of consecutive failures after which a mirror with `once` gives up a partition or topic.
pub(super) const ONCE_FAILURES_MAX: u32 = 8;
/// An attempt that lasts longer than this resets the number of consecutive failures.
const STEADY: Duration = Duration::from_secs(60);

/// The task of one partition.
#[derive(Debug)]
pub(super) struct Task {
    pub(super) links: Arc<Links>,
    pub(super) topic: Arc<Topic>,
    /// The source's partition.
    pub(super) partition: Partition,
    /// The destination's partition, whose topic may have another name.
    pub(super) copy: Partition,
    pub(super) cell: Arc<Cell>,
    pub(super) writers: Writers,
    pub(super) stop: CancellationToken,
}

/// The state that a task keeps between attempts.
#[derive(Debug, Default)]
pub(super) struct Tries {
    /// The copy's end has moved in this attempt.
    pub(super) progress: bool,
    /// Number of consecutive damaged batches.
    pub(super) damaged: u32,
    /// True after the first attempt.
    pub(super) again: bool,
}

impl Task {
    /// Runs until the mirror or the partition stops or, with `once`, until the partition has caught up.
    pub(super) async fn run(self) {
        let (mut backoff, mut tries) = (Backoff::default(), Tries::default());
        loop {
            let begun = Instant::now();
            let trouble = tokio::select! {
                biased;
                halt = self.topic.stopped() => Trouble::Halt(halt),
                ended = self.attempt(&mut tries) => match ended {
                    Ok(()) => return,
                    Err(Trouble::Halt(halt)) => self.confirmed(halt).await,
                    Err(trouble) => trouble,
                },
            };
            if std::mem::take(&mut tries.progress) || begun.elapsed() > STEADY {
                backoff.succeed();
            }
            tries.again = true;
            match self.pause(trouble, &mut backoff) {
                Err(halt) => {
                    tracing::debug!(partition = %self.partition, state = ?halt.state, reason = halt.reason, "a partition stops");
                    return self.cell.halt(halt);
                }
                Ok(pause) => {
                    tokio::select! {
                        () = self.stop.cancelled() => return,
                        halt = self.topic.stopped() => return self.cell.halt(halt),
                        () = self.links.answers_again.notified() => {}
                        () = sleep(pause) => {}
                    }
                }
            }
        }
    }

    async fn attempt(&self, tries: &mut Tries) -> Result<(), Trouble> {
        self.cell.enter(State::Aligning, None);
        let aligned = tokio::select! {
            () = self.stop.cancelled() => return Ok(()),
            aligned = self.aligned(tries) => aligned?,
        };
        match aligned {
            Some(aligned) => Copying::begin(self, tries, aligned).await?.run().await,
            None => Ok(()),
        }
    }

    /// Determines where the copy continues. Waits while the source has no data and no leader epoch; with
    /// `once`, returns `None` in this case, because the empty copy has caught up.
    async fn aligned(&self, tries: &mut Tries) -> Result<Option<Aligned>, Trouble> {
        let mut pauses = Backoff::default();
        loop {
            let aligned = aligning::align(self, tries.again).await?;
            if aligned.is_some() {
                return Ok(aligned);
            }
            if self.links.config.once {
                self.cell.complete();
                return Ok(None);
            }
            self.cell.enter(State::CaughtUp, None);
            tries.again = true;
            sleep(pauses.fail()).await;
        }
    }

    /// Verifies a halt because the destination has other bytes than those that were sent. If they are the
    /// result of a compaction at the source, another mirror has copied them, and the copy is correct.
    async fn confirmed(&self, halt: Halt) -> Trouble {
        let Some(offset) = halt.differs_at else { return Trouble::Halt(halt) };
        let compared = tokio::select! {
            () = self.stop.cancelled() => return Trouble::Pass(halt.reason.into()),
            compared = compare_from(self, offset) => compared,
        };
        match compared {
            Ok(_) => Trouble::Realign(format!("destination: {}", halt.reason)),
            Err(trouble) => trouble,
        }
    }

    /// Returns the pause after a problem, or the halt. After the first difference between source and copy,
    /// the alignment starts without a pause.
    fn pause(&self, trouble: Trouble, backoff: &mut Backoff) -> Result<Duration, Halt> {
        let before = backoff.failures();
        let pause = backoff.fail();
        let pass = match trouble {
            Trouble::Halt(halt) => return Err(halt),
            Trouble::Realign(reason) if before == 0 => {
                tracing::debug!(partition = %self.partition, reason, "aligning source and copy again");
                return Ok(Duration::ZERO);
            }
            Trouble::Pass(pass) => pass,
            Trouble::Realign(reason) => reason.into(),
        };
        if self.links.config.once && before >= ONCE_FAILURES_MAX {
            return Err(Halt::gave_up(before, &pass.reason));
        }
        tracing::debug!(partition = %self.partition, pass.reason, ?pause, "a partition waits");
        self.cell.wait(pass);
        Ok(pause)
    }

    /// Determines why the source does not know a partition: its topic was deleted or re-created, or the error
    /// is temporary.
    pub(super) async fn gone(&self, said: Pass) -> Trouble {
        let named = [self.topic.name.clone()];
        let found = match self.links.source.topics(Topics::Named(&named)).await {
            Ok(found) => found,
            Err(error) => return Trouble::of_cluster(Side::Source, &error),
        };
        match found.iter().find(|found| found.name == self.topic.name) {
            None => Trouble::Halt(Halt::deleted(self.topic.id)),
            Some(found) if found.id != self.topic.id => {
                Trouble::Halt(Halt::recreated(self.topic.id, found.id))
            }
            Some(_) => Trouble::Pass(said),
        }
    }
}
