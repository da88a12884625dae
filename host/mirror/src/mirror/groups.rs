//! Copies the committed offsets of groups without translation: the offset, leader epoch and metadata remain the same.
//!
//! A round reads the source, reads the target, [decides](decide) about each group, and [writes](write).

mod confirm;
mod copies;
mod decide;
mod history;
mod retention;
mod write;

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

pub(super) use copies::{CommitLimit, Copies};
use decide::{Decision, GroupSyncState};
use futures_util::future::OptionFuture;
use retention::Retention;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use verbatim_client::cluster::Cluster;
use verbatim_net::backoff::Patience;
use verbatim_protocol::ApiKey;

use super::config::MirrorConfig;
use super::context::MirrorContext;
use super::state::GroupStatus;
use crate::backoff::BACKOFF;
use crate::direct::DirectConfig;
use crate::groups::{AtSource, AtTarget, Listing, client};
use crate::inventory::{Item, Kind, State};
use crate::mirror::status::NoteKind;
use crate::selection::{Patterns, unmatched};
use crate::verify::Both;

/// The interval between two rounds, and the time before the first one of a mirror without `once`.
const INTERVAL: Duration = Duration::from_secs(5);
const FIRST_PAUSE: Duration = Duration::from_millis(500);

/// The time for which a requested round waits for the copies, and the interval at which it looks at them.
const REACHED_MAX: Duration = Duration::from_secs(1);
const REACHED_PAUSE: Duration = Duration::from_millis(10);
/// Consumers may move to the target while a source does not answer.
const LISTING_AGE_MAX: Duration = Duration::from_secs(1);
/// The beginning of a note about a pattern without a group.
const NO_GROUP: &str = "no consumer group of the source matches";

/// The task that copies committed offsets.
pub(super) struct OffsetSync {
    context: Arc<MirrorContext>,
    groups: Groups,
    /// The last responses of the source.
    source: AtSource,
}

/// The state that remains between rounds.
struct Groups {
    patterns: Patterns,
    source: Cluster,
    target: Cluster,
    writers: Vec<Cluster>,
    memories: BTreeMap<String, GroupSyncState>,
    retention: Retention,
    /// The patterns that no round has matched.
    never_matched: Option<Vec<String>>,
    /// The groups that waves have moved to the target.
    moved: BTreeSet<String>,
    direct: Option<DirectConfig>,
}

impl OffsetSync {
    pub(super) fn new(context: Arc<MirrorContext>) -> Self {
        Self { groups: Groups::new(&context.config), context, source: AtSource::default() }
    }

    /// Copies offsets periodically until `stop` is cancelled.
    pub(super) async fn run(mut self, stop: CancellationToken) -> Self {
        let context = Arc::clone(&self.context);
        let rounds = async {
            let mut backoff = BACKOFF;
            let mut pause = if self.context.config.once { INTERVAL } else { FIRST_PAUSE };
            while !self.groups.patterns.is_empty() {
                let is_awaited = timeout(pause, self.context.commits.requested()).await.is_ok();
                let begun = Instant::now();
                let mut listing = Listing::of(&self.groups.target).await;
                self.source = self.groups.read(&listing).await;
                if begun.elapsed() > LISTING_AGE_MAX {
                    listing = Listing::of(&self.groups.target).await;
                }
                pause = if self.write_with(&listing, is_awaited).await {
                    backoff.succeed();
                    INTERVAL
                } else {
                    backoff.fail().clamp(FIRST_PAUSE, INTERVAL)
                };
                self.context.commits.complete(begun);
            }
        };
        let _ = context.until(stop.cancelled(), pin!(rounds)).await;
        self
    }

    /// Reads the offsets of the source.
    pub(super) async fn read(&mut self) {
        if !self.groups.patterns.is_empty() {
            let listing = Listing::of(&self.groups.target).await;
            self.source = self.groups.read(&listing).await;
        }
    }

    /// Does the same as [`Self::read`], and repeats it after temporary errors.
    pub(super) async fn read_patiently(&mut self) {
        let mut patience = Patience::default();
        self.read().await;
        while is_incomplete(&self.source) && patience.waits().await {
            self.read().await;
        }
    }

    /// Updates the target and the status. Returns false after a temporary error.
    pub(super) async fn write(&mut self) -> bool {
        if self.groups.patterns.is_empty() {
            return true;
        }
        let listing = Listing::of(&self.groups.target).await;
        self.write_with(&listing, false).await
    }

    /// Does the same with a recent list of the target's groups. If someone awaits the round, it gives the copies a moment to reach the
    /// offsets, so that no second round is needed.
    async fn write_with(&mut self, listing: &Listing, is_awaited: bool) -> bool {
        let MirrorContext { registry, config, .. } = &*self.context;
        let target = self.groups.target.clone();
        // The commits reuse this check, and report its failure.
        let (at_target, _) = tokio::join!(biased; self.groups.read_target(listing, &self.source), timeout(REACHED_MAX, OptionFuture::from(is_awaited.then(|| target.check_permit(ApiKey::OffsetCommit)))));
        let mut copies = Copies::of_board(registry);
        let begun = Instant::now();
        while is_awaited && copies.are_behind(&self.source.groups) && begun.elapsed() < REACHED_MAX {
            sleep(REACHED_PAUSE).await;
            copies = Copies::of_board(registry);
        }
        let mut decisions = self.groups.decide(&self.source, &at_target, &copies);
        confirm::confirm(&self.groups.source, &mut decisions, || Copies::of_board(registry)).await;
        let change =
            OptionFuture::from(self.context.admin.direct().map(|direct| direct.claims.changes.begin())).await;
        let Groups { target, writers, memories, .. } = &mut self.groups;
        write::write(target, writers, &mut decisions, memories).await;
        drop(change);
        let (items, statuses) = self.groups.results(&self.source, listing, decisions, config.once);
        let unknown = items.iter().find(|item| item.state == State::Unknown);
        match unknown {
            Some(item) => registry.fails(Kind::Group, item),
            None => registry.works(Kind::Group),
        }
        let is_known = unknown.is_none();
        self.source.warnings.iter().for_each(|warning| registry.note("", format!("--groups: {warning}")));
        registry.set_groups(statuses);
        registry.set_items(Kind::Group, items);
        is_known
    }

    /// Does the same as [`Self::write`], and repeats the round after temporary errors of the target.
    pub(super) async fn write_patiently(&mut self) {
        let mut patience = Patience::default();
        while !self.write().await && !is_incomplete(&self.source) && patience.waits().await {
            self.read().await;
        }
        self.context.registry.set_notes("", NoteKind::Failure(Kind::Group), None);
    }
}

/// Predicts the items and the offsets of the groups for a mirror that copies the partitions up to these ends.
pub(super) async fn plan(
    config: &MirrorConfig,
    copies: &Copies,
) -> (Vec<Item>, Vec<GroupStatus>, Vec<String>) {
    let mut groups = Groups::new(config);
    let mut patience = Patience::default();
    if groups.patterns.is_empty() {
        return Default::default();
    }
    loop {
        let listing = Listing::of(&groups.target).await;
        let source = groups.read(&listing).await;
        let target = groups.read_target(&listing, &source).await;
        let mut decisions = groups.decide(&source, &target, copies);
        decisions.iter_mut().for_each(Decision::predict);
        let (items, statuses) = groups.results(&source, &listing, decisions, false);
        if items.iter().all(|item| item.state != State::Unknown) || !patience.waits().await {
            return (items, statuses, source.warnings);
        }
    }
}

impl Groups {
    fn new(config: &MirrorConfig) -> Self {
        let (source, target) = config.clusters();
        Self {
            patterns: Patterns::new(&config.groups),
            source: client(source.config()),
            target: client(target.config()).with_permit_of(&target),
            writers: Vec::new(),
            memories: BTreeMap::new(),
            retention: Retention::default(),
            never_matched: None,
            moved: BTreeSet::new(),
            direct: config.target_config.direct().cloned(),
        }
    }

    async fn read(&mut self, target: &Listing) -> AtSource {
        let known: BTreeSet<String> = self.memories.keys().cloned().collect();
        let mut source = AtSource::read(&self.source, target, &self.patterns, &known).await;
        match DirectConfig::owned_by_target(self.direct.as_ref()).await {
            Ok(owned) => {
                source.groups.retain(|group, _| !owned.groups.contains(group));
                self.moved = owned.groups;
            }
            Err(error) => source.groups.values_mut().for_each(|found| *found = Err(error.clone())),
        }
        // At a direct copy, a consumer would take a leader epoch of the source for a truncation.
        for found in source.groups.values_mut().flatten().filter(|_| self.direct.is_some()) {
            found.offsets.values_mut().for_each(|commit| commit.leader_epoch = -1);
        }
        for (group, found) in &source.groups {
            match found {
                Ok(found) if found.offsets.is_empty() && !known.contains(group) => {}
                Ok(found) => self.memories.entry(group.clone()).or_default().history.observe(&found.offsets),
                Err(_) => {}
            }
        }
        source
    }

    async fn read_target(&mut self, listing: &Listing, source: &AtSource) -> AtTarget {
        let target = AtTarget::read(&self.target, listing, &source.groups).await;
        self.retention
            .update(
                Both { source: &self.source, target: &self.target },
                Both { source: &source.groups, target: &target.groups },
            )
            .await;
        target
    }

    fn decide(&mut self, source: &AtSource, target: &AtTarget, copies: &Copies) -> Vec<Decision> {
        let mut decisions = Vec::new();
        for (group, at_source) in &source.groups {
            let (Some(at_target), Some(receipts)) = (target.groups.get(group), target.receipts.get(group))
            else {
                continue;
            };
            let mut unknown = GroupSyncState::default();
            let memory = self.memories.get_mut(group).unwrap_or(&mut unknown);
            let is_requested = source.requested.contains(group);
            let facts =
                decide::Facts { group, is_requested, source: at_source, target: at_target, receipts, copies };
            decisions.extend(facts.decide(memory, self.retention.renewal()));
        }
        decisions
    }

    /// Returns the items and the offsets after a round. With `once`, a pattern must have matched in any round.
    fn results(
        &mut self,
        source: &AtSource,
        target: &Listing,
        decisions: Vec<Decision>,
        once: bool,
    ) -> (Vec<Item>, Vec<GroupStatus>) {
        let present: BTreeSet<&str> = decisions.iter().map(|decision| decision.group.as_str()).collect();
        self.memories.retain(|group, _| present.contains(group.as_str()));
        let mut patterns =
            self.patterns.unmatched(present.iter().copied().chain(self.moved.iter().map(String::as_str)));
        patterns.retain(|pattern| {
            !once || self.never_matched.as_ref().is_none_or(|before| before.contains(pattern))
        });
        patterns.retain(|pattern| !source.is_empty || pattern != crate::groups::EVERY_GROUP);
        let mut items: Vec<Item> =
            source.gap.iter().cloned().chain(target.gap("target", &self.patterns)).collect();
        if items.is_empty() {
            items.extend(unmatched(Kind::Group, &patterns, &[], NO_GROUP));
        }
        self.never_matched = Some(patterns);
        items.extend(self.retention.item());
        items.extend(decide::without_receipts(&decisions));
        items.extend(decisions.iter().map(Decision::item));
        let statuses =
            decisions.into_iter().flat_map(|decision| decision.rows).filter_map(|row| row.status());
        (items, statuses.collect())
    }
}

/// Returns true if a temporary error hides groups of the source or their offsets.
fn is_incomplete(source: &AtSource) -> bool {
    let is_unknown = source.gap.as_ref().is_some_and(|gap| gap.state == State::Unknown);
    is_unknown || source.groups.values().any(|found| found.as_ref().is_err_and(|error| error.is_temporary()))
}
