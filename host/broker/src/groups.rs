//! Consumer groups with their members and committed offsets.
//!
//! This host coordinates all groups with Kafka's classic protocol (JoinGroup, SyncGroup, Heartbeat,
//! LeaveGroup). Committed offsets and the current generation of each group are stored on disk, so that
//! members can continue after a restart.
//!
//! - [`group`], [`rebalance`] and [`coordinator`] implement the state of members and generations without a
//!   clock or waiting. The current time is a parameter, and due responses are returned.
//! - [`runner`] adds the clock and the requests that wait for a response.
//! - [`offsets`] and [`generation`] define the stored data, [`journal`] its files, and [`offset_store`] the thread
//!   that writes them.
//! - This file combines members and offsets.

pub(crate) mod coordinator;
mod generation;
pub(crate) mod group;
mod journal;
mod member;
pub(crate) mod messages;
pub(crate) mod offset_store;
pub(crate) mod offsets;
mod rebalance;
mod runner;
pub(crate) mod subscription;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::sync::oneshot;
use uuid::Uuid;
use verbatim_log::{Io, LogError};
use verbatim_protocol::clock::now_ms;
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::names::RECEIPT_PREFIX;

use self::coordinator::{Bounds, Keep};
use self::group::{Group, Rules};
use self::messages::{Join, Leaving, MemberIdentity, Response, Sync};
use self::offset_store::{Kept, OffsetStore, Setup};
use self::offsets::{Change, Committed, OfGroup, Stored};
use self::runner::{Runner, millis};
use crate::catalogue::{Catalogue, PartitionId};
use crate::config::Config;
use crate::errors::ApiError;

/// The interval at which expired offsets and unused groups are removed (Kafka's
/// `offsets.retention.check.interval.ms`).
const EXPIRY_INTERVAL: Duration = Duration::from_secs(600);

/// Opens the committed offsets as a start does, and returns true if it has to leave out damaged ones.
///
/// # Errors
/// Fails if the files cannot be read.
pub(crate) fn are_damaged(data: &Path, io: Arc<dyn Io>) -> Result<bool, LogError> {
    Ok(journal::Journal::open(data, io)?.0.was_damaged)
}

/// The groups of a running host.
pub(crate) struct Groups {
    /// The wall clock at the start, in milliseconds since 1970.
    begun_ms: i64,
    retention_ms: i64,
    runner: Arc<Runner>,
    offset_store: OffsetStore,
}

impl Groups {
    /// Reads the committed offsets of topics that exist according to `is_known`, and starts the thread that
    /// writes offsets.
    ///
    /// # Errors
    /// Fails if the files cannot be read or the thread cannot be started.
    pub(crate) fn start(
        config: &Config,
        data: &Path,
        io: Arc<dyn Io>,
        is_known: impl Fn(Uuid) -> bool,
    ) -> Result<(Self, JoinHandle<()>), LogError> {
        let limits = &config.limits;
        let setup = Setup { flush: config.flush, bytes_max: limits.group_offsets_bytes_max };
        let (offset_store, thread) = OffsetStore::start(data, io, setup, is_known)?;
        let rules = Rules {
            members_max: limits.group_members_max,
            initial_delay_ms: millis(config.group_initial_rebalance_delay),
            session_ms: (limits.group_session_ms_min, limits.group_session_ms_max),
        };
        let bounds = Bounds { groups_max: limits.groups_max, bytes_max: limits.group_members_bytes_max };
        let groups = Self {
            begun_ms: now_ms(),
            retention_ms: i64::try_from(config.group_offsets_retention.as_millis()).unwrap_or(i64::MAX),
            runner: Arc::new_cyclic(|runner| Runner::new(rules, bounds, keep(&offset_store, runner))),
            offset_store,
        };
        Ok((groups, thread))
    }

    /// Restores the members from before the restart with full session timeouts. Must be called immediately
    /// before the host accepts requests.
    pub(crate) fn resume(&self) {
        let offsets = self.offset_store.offsets();
        for (group, generation) in offsets.generations() {
            self.runner.act(|coordinator, now, _| coordinator.restore(now, group, generation));
        }
    }

    /// Returns the store of committed offsets.
    pub(crate) fn offset_store(&self) -> &OffsetStore {
        &self.offset_store
    }

    /// Handles JoinGroup. The response is sent when the new generation begins.
    pub(crate) fn join(&self, group: &str, join: &Join) -> oneshot::Receiver<Response> {
        self.runner.ask(|coordinator, now, token, due| coordinator.join(now, group, join, token, due))
    }

    /// Handles SyncGroup. The response is sent when the leader's assignment is available.
    pub(crate) fn sync(
        &self,
        group: &str,
        who: MemberIdentity<'_>,
        sync: Sync,
    ) -> oneshot::Receiver<Response> {
        self.runner.ask(|coordinator, now, token, due| coordinator.sync(now, group, who, sync, token, due))
    }

    pub(crate) fn heartbeat(&self, group: &str, who: MemberIdentity<'_>) -> Result<(), ErrorCode> {
        self.runner.act(|coordinator, now, _| coordinator.heartbeat(now, group, who))
    }

    /// Handles LeaveGroup. Returns a result for each member.
    pub(crate) fn leave(&self, group: &str, members: &[Leaving<'_>]) -> Vec<Result<(), ErrorCode>> {
        self.runner.act(|coordinator, now, due| coordinator.leave(now, group, members, due))
    }

    /// Commits offsets if the client may do so. Returns `None` if there are none.
    pub(crate) async fn commit(
        &self,
        group: &str,
        who: MemberIdentity<'_>,
        offsets: Vec<Stored>,
    ) -> Result<Option<Kept>, ErrorCode> {
        self.change(group, |members, now| {
            members.commit(now, who)?;
            Ok((!offsets.is_empty()).then(|| Change::Commit { group: group.to_owned(), offsets }))
        })
        .await
    }

    /// Validates a change of a group and submits it to the store. No member can join or leave in between.
    pub(crate) async fn change(
        &self,
        group: &str,
        judge: impl FnOnce(&mut Group, u64) -> Result<Option<Change>, ErrorCode>,
    ) -> Result<Option<Kept>, ErrorCode> {
        coordinator::check_id(group)?;
        let reservation = self.offset_store.reserve().await;
        self.runner.act(|coordinator, now, _| {
            coordinator.alone(now, group, |members| {
                Ok(judge(members, now)?.map(|change| reservation.submit(change)))
            })
        })
    }

    /// Calls a function with a group that has members or had some recently.
    pub(crate) fn inspect<T>(&self, group: &str, look: impl FnOnce(&Group) -> T) -> Option<T> {
        self.runner.coordinator().inspect(group, look)
    }

    /// Calls a function with each of these groups.
    pub(crate) fn inspect_all<T>(&self, look: impl Fn(&Arc<str>, &Group) -> T) -> Vec<T> {
        self.runner.coordinator().inspect_all(look)
    }

    /// Deletes a group without members and its offsets.
    pub(crate) async fn delete(&self, group: &str) -> Result<Option<Kept>, ErrorCode> {
        let has_offsets = self.offset_store.offsets().group(group).is_some();
        self.change(group, |members, _| {
            let was_there = members.clear()?;
            let change = || Change::ForgetGroup { group: group.to_owned() };
            (was_there || has_offsets).then(|| Some(change())).ok_or(ErrorCode::GroupIdNotFound)
        })
        .await
    }

    /// Removes the committed offsets of a deleted topic.
    pub(crate) async fn forget_topic(&self, topic: Uuid) {
        if !self.offset_store.offsets().has_topic(topic) {
            return;
        }
        if let Err(error) =
            offset_store::kept(self.offset_store.begin(Change::forget_topic(topic)).await).await
        {
            tracing::error!(%error, "the committed offsets of a deleted topic cannot be removed now; the next start removes them");
        }
    }

    /// Removes expired offsets of groups without members, and unused groups. `copies` contains the last time at which each
    /// topic may have been a copy.
    async fn expire(&self, copies: &HashMap<Uuid, i64>) -> Result<(), ApiError> {
        let now = now_ms();
        let until = now.saturating_sub(self.retention_ms);
        let groups: Vec<Arc<str>> =
            self.offset_store.offsets().groups().map(|(id, _)| Arc::clone(id)).collect();
        for group in groups {
            let old =
                self.offset_store.offsets().group(&group).map(|offsets| self.expired(&group, offsets, now));
            let mut old = old.unwrap_or_default();
            if self.is_mirrored(&group) {
                // The source decides how long they live, also while it cannot be reached.
                old.retain(|id| copies.get(&id.topic).is_none_or(|last| *last <= until));
            }
            if old.is_empty() {
                continue;
            }
            tracing::info!(group = &*group, partitions = old.len(), "committed offsets have expired");
            // Members may have joined in the meantime.
            let judge = |members: &mut Group, _| {
                Ok(members.is_unused().then(|| Change::forget(group.to_string(), old, Some(until))))
            };
            if let Ok(Some(pending)) = self.change(&group, judge).await {
                offset_store::kept(pending).await?;
            }
        }
        let is_empty = |group: &str| self.offset_store.offsets().group(group).is_none();
        self.runner.coordinator().forget_unused(is_empty);
        Ok(())
    }

    /// Returns true if a mirror has committed offsets for this group.
    fn is_mirrored(&self, group: &str) -> bool {
        let has_receipt = || self.offset_store.offsets().group(&format!("{RECEIPT_PREFIX}{group}")).is_some();
        group.starts_with(RECEIPT_PREFIX) || has_receipt()
    }

    /// Returns the expired offsets of a group. Offsets expire only if the group has no members, after the
    /// retention time has passed since both the last member left and the offset was committed. The time
    /// before the host's start does not count, because it is unknown how long the group was empty.
    fn expired(&self, group: &str, offsets: &OfGroup, now: i64) -> Vec<PartitionId> {
        let since = self.inspect(group, |members| members.is_unused().then(|| members.since()));
        let since = match since {
            Some(None) => return Vec::new(),
            Some(Some(since)) => since,
            None => self.runner.coordinator().forgotten_since(),
        };
        let empty_since = self.begun_ms.saturating_add(i64::try_from(since).unwrap_or(i64::MAX));
        let is_old = |one: &Committed| now.saturating_sub(one.at_ms.max(empty_since)) >= self.retention_ms;
        offsets.iter().filter(|(_, one)| is_old(one)).map(|(id, _)| *id).collect()
    }
}

/// Returns the function that stores generations and reports the results to the groups.
fn keep(offset_store: &OffsetStore, runner: &Weak<Runner>) -> Keep {
    let take = offset_store.submitter();
    let runner = Weak::clone(runner);
    Box::new(move |group, ticket, generation| {
        let change = Change::Generation { group: group.to_string(), generation };
        let runner = Weak::clone(&runner);
        let group = Arc::clone(group);
        let done = move |outcome: Result<(), ApiError>| {
            // If the groups no longer exist, no clients are waiting.
            runner.upgrade().into_iter().for_each(|runner| runner.kept(&group, (ticket, outcome.is_ok())));
        };
        take(change, Box::new(done));
    })
}

/// Processes timeouts of groups while the host runs.
pub(crate) async fn run_timers(groups: Weak<Groups>) {
    let Some(runner) = groups.upgrade().map(|running| Arc::clone(&running.runner)) else { return };
    while groups.strong_count() > 0 {
        tokio::select! {
            () = tokio::time::sleep(runner.tick()) => {}
            () = runner.coordinator().earlier.notified() => {}
        }
    }
}

/// Removes expired offsets periodically while the host runs.
pub(crate) async fn expire_periodically(groups: Weak<Groups>, catalogue: Arc<Catalogue>) {
    let mut copies = HashMap::new();
    while let Some(running) = groups.upgrade() {
        let snapshot = catalogue.snapshot();
        let next = now_ms().saturating_add(i64::try_from(EXPIRY_INTERVAL.as_millis()).unwrap_or(0));
        copies.retain(|id, _| snapshot.topic_by_id(*id).is_some());
        copies.extend(
            snapshot.topics.values().filter(|topic| topic.config.exact).map(|topic| (topic.id, next)),
        );
        drop(snapshot);
        if let Err(error) = running.expire(&copies).await {
            tracing::warn!(%error, "expired offsets cannot be removed now");
        }
        drop(running);
        tokio::time::sleep(EXPIRY_INTERVAL).await;
    }
}
