//! Runs the mirror until the target has everything of a quiet source.
//!
//! The last records and offsets are copied and verified while the source is still being watched, so that both times overlap.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{anyhow, bail};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};
use verbatim_client::cluster::Topics;
use verbatim_mirror::fence;
use verbatim_mirror::inventory::Inventory;
use verbatim_mirror::mirror::state::Snapshot;
use verbatim_mirror::mirror::{Mirror, MirrorConfig};
use verbatim_mirror::selection::Selection;
use verbatim_mirror::verify::Verifier;

use super::groups::Groups;
use super::readiness::{Facts, Obstacle};
use super::report::Stopped;
use super::rhythm::{Rule, later};
use super::source::{Seen, Source};
use super::status::Phase;
use super::target::{Standing, Target};
use super::verification::{Verification, Verified};
use super::{Migration, positions};
use crate::offsets::Ends;

/// The intervals between two decisions, before the cut-over and during it.
const TICKS: [Duration; 2] = [Duration::from_millis(200), Duration::from_millis(20)];
/// The time before the end of the silence at which the last offsets are copied and the last records verified.
const HEAD_START: Duration = Duration::from_millis(800);
/// The pause after an attempt that has failed although the source was quiet.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The time after which a confirmed migration ends at an obstacle that needs the operator.
const LASTING_MAX: Duration = Duration::from_secs(10);
/// The time limit for the writes in flight when the mirror stops.
const STOP_MAX: Duration = Duration::from_secs(20);

/// The state of the source that the copies have.
pub(super) struct Reached {
    pub(super) ends: Ends,
    pub(super) snapshot: Snapshot,
    pub(super) inventory: Inventory,
    /// The time at which the last write was seen.
    pub(super) last_write: Option<Instant>,
}

/// The observations of the tasks.
#[derive(Default)]
struct Observed {
    topics: watch::Sender<Seen<Ends>>,
    groups: watch::Sender<Seen<Groups>>,
    verified: watch::Sender<Verified>,
    target: watch::Sender<Standing>,
    hurry: Notify,
}

struct CutOver<'a> {
    migration: &'a Migration,
    source: &'a Source,
    observed: &'a Observed,
    verifier: Verifier,
    mirror: Mirror,
    /// The time at which the cut-over began, and that since which an obstacle has needed the operator.
    begun: Option<Instant>,
    lasting: Option<Instant>,
    fenced: BTreeSet<String>,
}

/// Copies and verifies, and returns when the mirror has stopped at the ends of a quiet source. `first` contains the topics
/// that the plan has found.
pub(super) async fn reach(
    migration: &Migration,
    config: MirrorConfig,
    target: &Target,
    first: &[&str],
) -> anyhow::Result<Reached> {
    let (client, topics) =
        (migration.clusters.source.clone(), Selection::new(&config.topics, &config.exclude));
    let (source, observed) = (Source { client, topics, groups: config.groups.clone() }, Observed::default());
    let verification =
        Verification::new(&config, target.host.is_none().then(|| target.client.copies.clone()))?;
    let (verifier, status) = (verification.verifier(), || migration.status.subscribe());
    let observing = async {
        tokio::join!(
            source.watch_topics(first, status(), &observed.topics),
            source.watch_groups(first, status(), &observed.groups),
            verification.run(status(), &observed.hurry, &observed.verified),
            target.watch(status(), &observed.target),
        )
    };
    let mirror = Mirror::start(config);
    let mut cut_over = CutOver {
        migration,
        source: &source,
        observed: &observed,
        verifier,
        mirror,
        begun: None,
        lasting: None,
        fenced: BTreeSet::new(),
    };
    let reached = tokio::select! {
        reached = cut_over.run() => reached,
        _ = observing => Err(anyhow!("the source is no longer watched")),
        () = migration.stop.cancelled() => Err(Stopped.into()),
    };
    let stopped = tokio::time::timeout(STOP_MAX, cut_over.mirror.stop()).await;
    let reached = reached?;
    stopped.map_err(|_| anyhow!("{} does not answer the mirror's last requests", target.client.address()))?;
    Ok(reached)
}

impl CutOver<'_> {
    async fn run(&mut self) -> anyhow::Result<Reached> {
        while self.begun.is_none() {
            let obstacle = self.judge(|facts| facts.are_ready()).err();
            if obstacle.is_none() && self.migration.confirmed.is_cancelled() {
                self.begun = Some(Instant::now());
            }
            self.tick(obstacle).await?;
        }
        // After an attempt that was too early, the next one waits for the whole silence.
        let mut head_start = HEAD_START;
        loop {
            self.fence().await?;
            if let Err(obstacle) = self.judge(|facts| facts.are_quiet(Instant::now() + head_start)) {
                self.tick(Some(obstacle)).await?;
                continue;
            }
            match self.attempt().await? {
                Ok(reached) => return Ok(reached),
                Err(obstacle) => {
                    head_start = Duration::ZERO;
                    self.tick(Some(obstacle)).await?;
                    sleep(RETRY_PAUSE).await;
                }
            }
        }
    }

    /// Copies the offsets and verifies the rest. Returns an obstacle if the source changes meanwhile.
    async fn attempt(&mut self) -> anyhow::Result<Result<Reached, Obstacle>> {
        let ends = self.observed.topics.borrow().last.clone();
        self.show(None);
        self.observed.hurry.notify_one();
        self.limited(self.mirror.refresh()).await?;
        loop {
            let (now, is_same) = (Instant::now(), self.observed.topics.borrow().last == ends);
            let waits = self.judge(|facts| {
                facts.are_quiet(now + HEAD_START)?;
                Ok(facts.are_quiet(now).is_err()
                    || !facts.are_verified(&ends) && facts.verified.failures.is_empty())
            });
            match waits {
                Err(obstacle) => return Ok(Err(obstacle)),
                Ok(_) if !is_same => return Ok(Err("the source has changed".into())),
                Ok(true) => self.observed.hurry.notify_one(),
                Ok(false) => return self.limited(self.confirm(ends)).await,
            }
            self.tick(None).await?;
        }
    }

    /// Asks the source again, also for topics and groups that are new.
    async fn confirm(&self, ends: Ends) -> Result<Reached, Obstacle> {
        let (source, topics) = (self.source, ends.keys().map(|partition| partition.topic.clone()).collect());
        let (target, snapshot) = (&self.migration.clusters.target, self.mirror.snapshot());
        let (groups, now, positions) = tokio::join!(
            source.groups(&topics),
            source.ends(Topics::All),
            positions::check(target, &source.groups, &snapshot)
        );
        let asked = source.client.asked(groups.and_then(|groups| Ok((groups, now?))));
        let (groups, now) = asked.map_err(|error| format!("{error:#}"))?;
        if now != ends {
            return Err("the source has changed".into());
        }
        self.judge(|facts| facts.are_complete(&ends, &groups))?;
        positions?;
        let seen = self.observed.topics.borrow();
        let last_write =
            seen.rhythms.values().filter(|rhythm| rhythm.has_changed).map(|rhythm| rhythm.since).max();
        Ok(Reached { ends, snapshot: self.mirror.snapshot(), inventory: self.mirror.inventory(), last_write })
    }

    /// Fences the topics that are not fenced yet, if this is requested.
    async fn fence(&mut self) -> anyhow::Result<()> {
        let topics: Vec<String> = self
            .observed
            .topics
            .borrow()
            .rhythms
            .keys()
            .filter(|topic| !self.fenced.contains(*topic))
            .cloned()
            .collect();
        if self.migration.config.fences && !topics.is_empty() {
            let client = &self.source.client;
            client.asked(
                fence::set(&client.cluster, &Vec::from_iter(topics.iter().map(String::as_str))).await,
            )?;
            self.fenced.extend(topics);
        }
        Ok(())
    }

    fn judge<T>(&self, judge: impl FnOnce(&Facts<'_>) -> T) -> T {
        self.judge_with((&self.mirror.snapshot(), &self.mirror.inventory()), judge)
    }

    fn judge_with<T>(
        &self,
        (snapshot, inventory): (&Snapshot, &Inventory),
        judge: impl FnOnce(&Facts<'_>) -> T,
    ) -> T {
        let Observed { topics, groups, verified, target, .. } = self.observed;
        let (topics, groups, verified, target) =
            (&*topics.borrow(), &*groups.borrow(), &*verified.borrow(), &*target.borrow());
        let rule = Rule { chosen: self.migration.config.quiet, is_fenced: !self.fenced.is_empty() };
        judge(&Facts { snapshot, inventory, topics, groups, verified, target, rule })
    }

    fn show(&self, obstacle: Option<&Obstacle>) {
        let (now, snapshot, inventory) =
            (Instant::now(), Arc::new(self.mirror.snapshot()), Arc::new(self.mirror.inventory()));
        let mut status = self.migration.status.borrow().clone();
        self.judge_with((&snapshot, &inventory), |facts| {
            (status.written, status.active_groups) = (facts.written(now), facts.active_groups(now));
            (status.verified_percent, status.replicas) =
                (facts.verified.percent(&snapshot, &self.verifier), facts.target.replicas);
        });
        status.phase = match (self.begun, obstacle) {
            (Some(_), _) => Phase::CuttingOver,
            (None, Some(_)) => Phase::Copying,
            (None, None) => Phase::Waiting,
        };
        (status.obstacle, status.is_fenced) =
            (obstacle.map(|obstacle| obstacle.text.clone()), !self.fenced.is_empty());
        (status.snapshot, status.inventory) = (snapshot, inventory);
        self.migration.status.send_replace(status);
    }

    /// Shows the status, and waits a moment. Fails if waiting is of no use.
    async fn tick(&mut self, obstacle: Option<Obstacle>) -> anyhow::Result<()> {
        let (begun, [slow, fast]) = (Instant::now(), TICKS);
        self.show(obstacle.as_ref());
        let is_lasting = self.migration.confirmed.is_cancelled()
            && obstacle.as_ref().is_some_and(|obstacle| obstacle.is_lasting);
        // An attempt has no obstacle until its end.
        self.lasting = if is_lasting {
            self.lasting.or(Some(begun))
        } else {
            self.lasting.filter(|_| obstacle.is_none() && self.begun.is_some())
        };
        let partitions = &self.migration.status.borrow().snapshot.clone().partitions;
        if !partitions.is_empty() && partitions.iter().all(|one| one.is_promoted()) {
            return Err(anyhow::Error::new(Stopped).context("another command has promoted the copies"));
        } else if let Some(obstacle) =
            obstacle.filter(|_| is_lasting && self.lasting.is_some_and(|since| since.elapsed() > LASTING_MAX))
        {
            bail!("nothing was promoted: {}", obstacle.text);
        }
        let (pause, deadline) = (
            if self.begun.is_some() { fast } else { slow }.max(begun.elapsed().saturating_mul(10)),
            self.deadline(),
        );
        match tokio::time::timeout(pause, self.mirror.ended()).await {
            Ok(ended) => bail!(
                "{}",
                ended.err().map_or_else(|| "the mirror has ended".to_owned(), |error| error.to_string())
            ),
            Err(_) if deadline.is_some_and(|deadline| deadline < Instant::now()) => Err(self.late()),
            Err(_) => Ok(()),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.begun.zip(self.migration.config.timeout).map(|(begun, time)| later(begun, time))
    }

    async fn limited<T>(&self, work: impl Future<Output = T>) -> anyhow::Result<T> {
        match self.deadline() {
            Some(deadline) => tokio::time::timeout_at(deadline, work).await.map_err(|_| self.late()),
            None => Ok(work.await),
        }
    }

    fn late(&self) -> anyhow::Error {
        let obstacle = self
            .migration
            .status
            .borrow()
            .obstacle
            .clone()
            .unwrap_or_else(|| "the rest was still being copied".to_owned());
        anyhow!("nothing was promoted within --timeout-ms: {obstacle}")
    }
}
