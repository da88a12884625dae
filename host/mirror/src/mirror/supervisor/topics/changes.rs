//! Finds out what has changed at the source since the last check.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{self, At, Partition, TopicInfo, TopicSettings};

use super::{Stage, Topics};
use crate::direct::records;
use crate::mirror::state::{PartitionStatus, State};
use crate::mirror::status::StatusHandle;
use crate::mirror::target::count;
use crate::{concurrently, configs};

/// Number of partitions whose offsets are requested at the same time.
const ASKING_MAX: usize = 128;
/// The pause between two checks whether the copies have caught up.
const POLL: Duration = Duration::from_millis(20);

impl Topics {
    /// Returns the promoted topics that are direct copies again, because their applications have returned.
    pub(super) async fn copies_again(&self) -> Vec<String> {
        let promoted = Vec::from_iter(self.known.iter().filter(|(_, known)| known.topic.is_promoted()));
        let Some(direct) = self.context.admin.direct().filter(|_| !promoted.is_empty()) else {
            return Vec::new();
        };
        let store = &direct.claims.store;
        // After a failure, the next check finds them.
        _ = store.sync().await;
        let is_copy = |copy: &str| store.state(copy).is_ok_and(|state| state.stage == records::Stage::Copy);
        promoted
            .into_iter()
            .filter(|(_, known)| is_copy(&known.topic.copy))
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// Returns true if a topic of the source has new partitions or other configs, or must be copied again.
    pub(in super::super) async fn have_changed(&self) -> bool {
        if !self.copies_again().await.is_empty() {
            return true;
        }
        let current = self.known.iter().filter(|(_, known)| matches!(known.stage, Stage::Current));
        let names: Vec<String> = current.map(|(name, _)| name.clone()).collect();
        if names.is_empty() {
            return false;
        }
        let source = &self.context.source;
        let listed = source.topics(cluster::Topics::Named(&names)).await.unwrap_or_default();
        let is_grown =
            |info: &TopicInfo| self.known.get(&info.name).is_some_and(|known| known.running < count(info));
        let configs = configs::read(source, &Vec::from_iter(names.iter().map(String::as_str)))
            .await
            .unwrap_or_default();
        let mut configs =
            configs.iter().filter_map(|(name, found)| Some((self.known.get(name)?, found.as_ref().ok()?)));
        listed.iter().any(is_grown) || configs.any(|(known, found)| known.source_digest != digest(found))
    }

    /// Returns the topics whose source grows within this time.
    pub(in super::super) async fn growing_within(&self, time: Duration) -> Vec<String> {
        let before = self.positions().await;
        sleep(time).await;
        let grown = before
            .into_iter()
            .filter(|(_, handle, position)| position.is_some_and(|at| handle.status().source_end > at.1));
        let mut topics: Vec<String> = grown.map(|(partition, ..)| partition.topic).collect();
        topics.sort_unstable();
        topics.dedup();
        topics
    }

    /// Starts the partitions of a mirror with `once` again whose source has changed since they had caught up. Returns
    /// the topics that have new records.
    pub(in super::super) async fn copy_again(&mut self) -> Vec<String> {
        let mut grown = Vec::new();
        let changed = self.changed_copies().await;
        for (partition, handle, position) in self.positions().await {
            let PartitionStatus { source_start, end, source_epoch, .. } = handle.status();
            if position != Some((source_start, end, source_epoch)) || changed.contains(&partition) {
                grown.extend(position.filter(|position| position.1 > end).map(|_| partition.topic.clone()));
                handle.reopen();
                self.begin(&partition.topic, partition.index);
            }
        }
        for (partition, _) in self.context.registry.cells().iter().filter(|(_, handle)| handle.is_promoted())
        {
            self.begin(&partition.topic, partition.index);
        }
        grown.dedup();
        grown
    }

    /// Returns the partitions whose direct copies may have been written to since they had caught up.
    async fn changed_copies(&self) -> BTreeSet<Partition> {
        let context = &self.context;
        let mut asked = Vec::<BoxFuture<'_, _>>::new();
        let is_watched =
            |handle: &StatusHandle| context.admin.direct().is_some() && handle.state() == State::CaughtUp;
        for (partition, handle) in
            context.registry.cells().into_iter().filter(|(_, handle)| is_watched(handle))
        {
            asked.push(Box::pin(async move {
                let end = context
                    .target
                    .list_offset(&context.config.rename.target(&partition), At::Latest, false)
                    .await;
                (end.ok().flatten().map(|end| end.offset) != Some(handle.status().end)).then_some(partition)
            }));
        }
        concurrently(ASKING_MAX, asked).await.into_iter().flatten().collect()
    }

    /// Waits until the copies that had caught up have reached the present ends of their sources, and so have new ones.
    pub(in super::super) async fn caught_up(&self) {
        let positions = self.positions().await;
        let lacks = |(_, handle, position): &(_, Arc<StatusHandle>, Option<(i64, i64, i32)>)| {
            position.is_some_and(|at| handle.status().end < at.1)
        };
        let is_new = |status: &PartitionStatus| status.state == State::Aligning;
        while positions.iter().any(lacks) || self.context.registry.uncopied().values().any(is_new) {
            sleep(POLL).await;
        }
    }

    /// Requests start, end and leader epoch of the source for each partition that has caught up.
    async fn positions(&self) -> Vec<(Partition, Arc<StatusHandle>, Option<(i64, i64, i32)>)> {
        let source = &self.context.source;
        let is_direct = self.context.admin.direct().is_some();
        let mut asked: Vec<BoxFuture<'_, _>> = Vec::new();
        for (partition, handle) in
            self.context.registry.cells().into_iter().filter(|(_, handle)| handle.state() == State::CaughtUp)
        {
            asked.push(Box::pin(async move {
                let position = async {
                    let start = source.list_offset(&partition, At::Earliest, false).await.ok()??.offset;
                    let end = source.list_offset(&partition, At::Latest, is_direct).await.ok()??.offset;
                    Some((start, end, source.partition(&partition, false).await.ok()?.leader_epoch))
                };
                let position = position.await;
                (partition, handle, position)
            }));
        }
        concurrently(ASKING_MAX, asked).await
    }

    /// Records that these topics were still written to when the mirror ended.
    pub(in super::super) fn note_growth(&mut self, topics: &[String]) {
        for name in topics {
            self.known.get_mut(name).into_iter().for_each(|known| known.report.grows = true);
            self.context.registry.note(
                name,
                "producers still write to the source; stop them and mirror again before a promotion",
            );
        }
    }
}

/// Returns a hash of the effective configs of a source.
pub(super) fn digest(source: &TopicSettings) -> u64 {
    let mut hasher = DefaultHasher::new();
    configs::effective(source).iter().for_each(|(name, one)| (name, &one.value).hash(&mut hasher));
    hasher.finish()
}
