//! The main task of a mirror: checks the source periodically, and a last time before the mirror ends.

mod look;
mod reports;
mod topics;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use verbatim_net::backoff::Patience;

use super::context::MirrorContext;
use super::error::MirrorError;
use super::groups::OffsetSync;
use super::monitor;
use crate::backoff::BACKOFF;
use crate::inventory::{ALL, Item, Kind, State};
use look::{Failure, TopicRefresher};

/// Number of consecutive failed checks after which a mirror with `once` gives up. Each one repeats its requests.
const FAILED_LOOKS_MAX: u32 = 2;
/// The time for which such a mirror continues nevertheless if its target does not answer, for example during a restart.
const OUTAGE_MAX: Duration = Duration::from_secs(60);
/// The interval at which the reports of copies are updated.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of last looks of a mirror with `once`. A source that is still written to changes before each one.
const LAST_LOOKS_MAX: u32 = 3;
/// The time for which the source must not change if it has changed during the run, or has a record of at most this age.
const QUIET: Duration = Duration::from_secs(1);
const RECENT: Duration = Duration::from_secs(5);
/// The shortest interval between two checks for changes that a promotion must not miss, and their time limit.
const CHANGES_INTERVAL: Duration = Duration::from_secs(2);
/// The pause after such a check is at least this multiple of its duration.
const CHANGES_PAUSE_FACTOR: u32 = 20;
/// The time limits for the last look of a mirror without `once`, for the records in it, and for the last reports.
const FINISH_MAX: Duration = Duration::from_secs(8);
const FINISH_RECORDS_MAX: Duration = Duration::from_secs(2);
const LAST_REPORTS_MAX: Duration = Duration::from_secs(2);

/// The task that manages all topics.
pub(super) struct Supervisor {
    context: Arc<MirrorContext>,
    stop: CancellationToken,
    finish: CancellationToken,
    refresher: TopicRefresher,
    /// The task that copies committed offsets periodically, once it runs, and its token.
    groups: Option<JoinHandle<OffsetSync>>,
    stop_groups: CancellationToken,
    /// The time since which all checks have failed because the target does not answer.
    outage: Option<Instant>,
}

impl Supervisor {
    pub(super) fn new(
        context: Arc<MirrorContext>,
        stop: CancellationToken,
        finish: CancellationToken,
    ) -> Self {
        let config = &context.config;
        let requested = [
            (Kind::Topic, true),
            (Kind::Group, !config.groups.is_empty()),
            (Kind::Acl, config.acls),
            (Kind::Quota, config.quotas),
            (Kind::User, config.users),
        ];
        for (kind, _) in requested.into_iter().filter(|(_, is_requested)| *is_requested) {
            context.registry.set_items(
                kind,
                vec![Item::new(kind, ALL, State::Unknown).because("they have not been checked yet")],
            );
        }
        let refresher = TopicRefresher::new(Arc::clone(&context), stop.clone());
        let stop_groups = stop.child_token();
        Self { context, stop, finish, refresher, groups: None, stop_groups, outage: None }
    }

    /// Runs until the mirror stops or, with `once`, until everything is copied or has failed.
    pub(super) async fn run(mut self) -> Result<(), MirrorError> {
        let monitors = monitor::start(&self.context);
        let context = Arc::clone(&self.context);
        let stop = self.stop.clone();
        let ended = context.until(stop.cancelled(), pin!(self.work())).await.ok();
        if ended.is_none() && self.context.config.once {
            let cause = Item::new(Kind::Topic, ALL, State::Unknown)
                .because("the mirror was stopped before its last look");
            self.context.registry.outdate(Kind::Topic, cause);
        }
        self.stop.cancel();
        self.refresher.topics.wait_for_tasks().await;
        if let Some(direct) = self.context.admin.direct() {
            direct.membership.leave().await;
        }
        // The final status contains the remaining problems.
        drop(monitors);
        self.offset_sync().await;
        // A mirror with `once` has already written them, unless it was stopped.
        let _ = timeout(LAST_REPORTS_MAX, self.refresher.topics.report(false)).await;
        self.context.registry.close();
        ended.unwrap_or(Ok(()))
    }

    async fn work(&mut self) -> Result<(), MirrorError> {
        match self.finish.clone().run_until_cancelled(self.look_until_done()).await {
            Some(Ok(has_looked)) => self.last_looks(has_looked).await,
            Some(Err(error)) => Err(error),
            None => {
                let is_outage =
                    self.context.registry.uncopied().values().any(|status| status.state.is_outage());
                if !is_outage
                    && self.refresher.has_reached()
                    && timeout(FINISH_MAX, self.last_look()).await.is_err()
                {
                    let cause = Item::new(Kind::Topic, ALL, State::Unknown)
                        .because("the last look did not end in time");
                    self.context.registry.outdate(Kind::Topic, cause);
                }
                Ok(())
            }
        }
    }

    /// Checks the source periodically. With `once`, returns when all partitions have caught up or stopped, with true if
    /// the last check has succeeded.
    async fn look_until_done(&mut self) -> Result<bool, MirrorError> {
        let once = self.context.config.once;
        let mut backoff = BACKOFF;
        let mut failed = 0_u32;
        loop {
            let begun = Instant::now();
            failed = if self.look().await? { 0 } else { failed.saturating_add(1) };
            self.context.looks.complete(begun);
            if self.groups.is_none() && self.refresher.has_reached() && !self.stop_groups.is_cancelled() {
                self.groups = Some(tokio::spawn(
                    OffsetSync::new(Arc::clone(&self.context)).run(self.stop_groups.clone()),
                ));
            }
            if once {
                self.refresher.give_up(backoff.failures());
            }
            let may_return = self.outage.is_some_and(|since| since.elapsed() < OUTAGE_MAX);
            let gives_up = once && failed >= FAILED_LOOKS_MAX && !may_return && self.refresher.has_reached();
            let is_due = !gives_up && (failed > 0 || self.refresher.topics.is_pending());
            if !is_due {
                backoff.succeed();
            }
            let refresh = self.context.config.refresh;
            let pause = if is_due { Some(backoff.fail().min(refresh)) } else { (!once).then_some(refresh) };
            if !self.wait(pause).await {
                return Ok(failed == 0);
            }
        }
    }

    /// Checks the source once. Returns false after a failure that may pass.
    async fn look(&mut self) -> Result<bool, MirrorError> {
        let registry = &self.context.registry;
        let since = self.outage.take().unwrap_or_else(Instant::now);
        match self.refresher.look().await {
            Ok(()) => registry.works(Kind::Topic),
            Err(Failure::Final(error)) => return Err(error),
            Err(Failure::Passing(error))
                if !self.refresher.has_reached() && !self.context.config.waits_for_clusters =>
            {
                return Err(error);
            }
            Err(Failure::Passing(error)) => {
                self.outage =
                    matches!(&error, MirrorError::Target(error) if error.is_temporary()).then_some(since);
                registry.fails(Kind::Topic, &error);
                registry.outdate(
                    Kind::Topic,
                    Item::new(Kind::Topic, ALL, State::Unknown).because(error.to_string()),
                );
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Waits for the next check. Without a pause, waits until all tasks have ended and returns false.
    async fn wait(&mut self, pause: Option<Duration>) -> bool {
        let next = sleep(pause.unwrap_or_default());
        tokio::pin!(next);
        let mut reported = Instant::now();
        let mut changes_due = Instant::now() + CHANGES_INTERVAL;
        while pause.is_some() || self.refresher.topics.has_tasks() {
            tokio::select! {
                () = self.refresher.topics.next_ended() => {}
                () = self.context.responses_again.notified(), if !self.refresher.has_reached() => return true,
                () = self.context.looks.requested() => return true,
                () = &mut next, if pause.is_some() => return true,
                () = tokio::time::sleep_until(reported + REPORT_INTERVAL) => {
                    self.refresher.topics.report(false).await;
                    let began = Instant::now();
                    if !self.context.config.once && began >= changes_due {
                        if timeout(CHANGES_INTERVAL, self.refresher.topics.have_changed()).await == Ok(true) {
                            return true;
                        }
                        changes_due = began + CHANGES_INTERVAL.max(began.elapsed().saturating_mul(CHANGES_PAUSE_FACTOR));
                    }
                    reported = Instant::now();
                }
            }
        }
        false
    }

    /// Copies what has changed while a mirror with `once` was running. The groups are read before the records and
    /// written after them, so that the copies reach all their offsets.
    async fn last_looks(&mut self, mut has_looked: bool) -> Result<(), MirrorError> {
        let mut offset_sync = self.offset_sync().await;
        if self.has_recent_records() {
            sleep(QUIET).await;
        }
        for number in 1..=LAST_LOOKS_MAX {
            let partitions = self.refresher.topics.partitions();
            has_looked = has_looked && self.look_until_done().await?;
            offset_sync.read_patiently().await;
            let grown = if has_looked { self.refresher.topics.copy_again().await } else { Vec::new() };
            self.refresher.topics.wait_for_tasks().await;
            if number == LAST_LOOKS_MAX {
                self.refresher.topics.note_growth(&grown);
            } else if grown.is_empty() && partitions == self.refresher.topics.partitions() {
                break;
            } else if !grown.is_empty() {
                sleep(QUIET).await;
            }
        }
        offset_sync.write_patiently().await;
        self.refresher.publish();
        let mut patience = Patience::default();
        while !self.refresher.topics.report(true).await && patience.waits().await {}
        self.refresher.security_failure()
    }

    /// Does the same for a mirror without `once`, whose tasks still run.
    async fn last_look(&mut self) {
        let mut offset_sync = self.offset_sync().await;
        // The inventory shows a failure.
        let _ = self.look().await;
        offset_sync.read().await;
        // So do the states of partitions that are behind.
        let _ = timeout(FINISH_RECORDS_MAX, self.refresher.topics.caught_up()).await;
        offset_sync.write().await;
        if self.has_recent_records() {
            let grown = self.refresher.topics.growing_within(QUIET).await;
            self.refresher.topics.note_growth(&grown);
        }
    }

    fn has_recent_records(&self) -> bool {
        self.context.registry.cells().iter().any(|(_, handle)| handle.has_copied_within(RECENT))
    }

    /// Ends the periodic copying of committed offsets, and returns its state.
    async fn offset_sync(&mut self) -> OffsetSync {
        self.stop_groups.cancel();
        let ended = match self.groups.take() {
            Some(task) => task
                .await
                .inspect_err(|error| tracing::error!(%error, "the task for committed offsets ended early"))
                .ok(),
            None => None,
        };
        ended.unwrap_or_else(|| OffsetSync::new(Arc::clone(&self.context)))
    }
}
