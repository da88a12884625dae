//! Begins a segment at all replicas of a copy, by one write while `segment.ms` is 1.
//!
//! The source may have only one record for this, and a replica that gets it under another config would keep its fillers.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::SessionEnd;
use super::rebatch::Step;
use super::replicas::Replica;
use super::writer::{Writer, now};
use crate::direct::held::ROLLING;
use crate::direct::records::Fillers;
use crate::mirror::partition_error::PartitionError;
use crate::mirror::target::of_target;

/// The time within which a broker's logs apply a config that it reports, and that within which all brokers apply one.
const APPLYING: Duration = Duration::from_millis(500);
const SPREADING: Duration = Duration::from_millis(1_500);
/// The time for which the topic has the config for a replica that fails meanwhile.
const REPLICA_MAX: Duration = Duration::from_secs(45);
/// The time after which a partition that began a segment counts as stopped.
const ABANDONED: Duration = Duration::from_secs(100);
/// The time within which a follower that is in sync has the last write.
const FOLLOWING: Duration = Duration::from_millis(1_500);
const PAUSE: Duration = Duration::from_millis(200);

impl Writer<'_> {
    /// Writes the beginning of a step into a new segment. The next session [completes](Self::complete_roll) this.
    pub(super) async fn roll(&mut self, step: &Step) -> Result<(), SessionEnd> {
        if !self.check_replicas().await? {
            return Ok(());
        }
        self.at.roll =
            Some((self.at.end, if let Step::Append(append) = step { append.max_timestamp } else { now() }));
        self.save().await?;
        self.set_fillers(Some(Fillers::Rolling)).await?;
        // Other partitions wait from now on, but their last appends may still be on their way.
        drop(self.task.topic.appending.write().await);
        self.hold().await?;
        // Another mirror may restore the config at the same time.
        self.spread_config().await?;
        sleep(APPLYING).await;
        if self.spread_config().await? {
            sleep(APPLYING).await;
        }
        match step {
            Step::Gap(_) => self.fill(self.at.end.saturating_add(1)).await,
            Step::Append(append) => self.append(append).await,
        }
    }

    /// Returns the timestamp that a write must exceed to begin a segment after further fillers.
    pub(super) fn assume_segment(&mut self) -> Option<i64> {
        // A marker that arrives while another partition begins a segment does so too, with the current time.
        if self.at.has_markers && self.fillers.is_none() {
            self.at.segment_ms = self.at.segment_ms.max(Some(now()));
        }
        self.at.segment_ms
    }

    /// Returns true if fillers may follow. Otherwise the copy waits until all replicas have the beginning of their segment.
    ///
    /// Before Kafka 4, the latest record of a replica's first fetch dates the segment, and the source may have no later one.
    pub(super) async fn may_write_fillers(&mut self) -> Result<bool, SessionEnd> {
        if self.at.end > self.start && !self.carry_over.cleaning.is_segment_replicated {
            self.carry_over.cleaning.is_segment_replicated = self.check_replicas().await?;
            return Ok(self.carry_over.cleaning.is_segment_replicated);
        }
        Ok(true)
    }

    /// Returns true if all replicas have the whole copy. Otherwise the copy waits.
    pub(super) async fn check_replicas(&mut self) -> Result<bool, SessionEnd> {
        let end = self.at.end;
        let deadline = Instant::now() + FOLLOWING;
        let mut absent = None;
        for Replica { node, is_in_sync } in self.replicas().await? {
            // The metadata may not yet know of the failure that has delayed the last write.
            if !is_in_sync || (end > self.start && !self.wait_for_end(node, end, deadline).await?) {
                absent = Some(node);
                break;
            }
        }
        self.carry_over.cleaning.lacks_replica = absent.is_some();
        if let Some(node) = absent {
            self.show_waiting(format!(
                "waiting until broker {node} of the target is in sync, so that it can remove the fillers"
            ));
        }
        Ok(absent.is_none())
    }

    /// Waits until all replicas know the config. Returns true if one has lacked it.
    async fn spread_config(&self) -> Result<bool, SessionEnd> {
        let begun = Instant::now();
        let mut has_lacked = false;
        for replica in self.replicas().await? {
            while !self.has_config(replica.node, ROLLING).await? {
                if begun.elapsed() > REPLICA_MAX {
                    let reason = format!(
                        "target: broker {} does not report segment.ms=1, without which the fillers remain",
                        replica.node
                    );
                    return Err(PartitionError::retriable(reason).into());
                }
                has_lacked = true;
                self.pause().await?;
                self.direct.hold(&self.task.topic).await?;
            }
        }
        Ok(has_lacked)
    }

    /// Restores the config, once the write has reached all replicas or is known to be lost.
    pub(super) async fn complete_roll(&mut self) -> Result<(), SessionEnd> {
        if self.fillers != Some(Fillers::Rolling) {
            return Ok(());
        }
        let Some((offset, timestamp)) = self.at.roll.filter(|(offset, _)| *offset < self.at.end) else {
            return self.end_roll(Fillers::Writing).await;
        };
        let deadline = Instant::now() + REPLICA_MAX;
        for replica in self.replicas().await? {
            self.wait_for_end(replica.node, offset.saturating_add(1).max(self.start), deadline).await?;
        }
        self.at.segment_ms = Some(timestamp);
        let cleaning = &mut self.carry_over.cleaning;
        cleaning.since = None;
        cleaning.is_kept_new = false;
        cleaning.rolls = cleaning.rolls.saturating_add(1);
        self.save().await?;
        self.end_roll(Fillers::Cleaning).await
    }

    async fn end_roll(&mut self, next: Fillers) -> Result<(), SessionEnd> {
        // The other partitions see the next stage before the config is restored, and the brokers apply it later still.
        self.task.topic.note_roll();
        let entered = self.enter(Some(next)).await;
        self.task.topic.note_roll();
        entered
    }

    /// Waits while another partition begins a segment. Each write would begin one here as well.
    pub(super) async fn wait_for_rolls(&mut self) -> Result<(), SessionEnd> {
        let store = &self.direct.claims.store;
        let mut known = Vec::new();
        let mut since = Instant::now();
        let is_filling = self.fillers == Some(Fillers::Writing);
        let mut must_ask = is_filling;
        if self.fillers.is_some() {
            // The other partition may belong to another mirror.
            self.task
                .stop
                .run_until_cancelled(store.sync())
                .await
                .ok_or(SessionEnd::Done)?
                .map_err(of_target)?;
        }
        loop {
            let mut stages = store.all::<Fillers>(&self.configured.claim).map_err(of_target)?;
            stages.retain(|_, stage| *stage == Fillers::Rolling);
            if !stages.is_empty() {
                self.task.topic.note_roll();
                must_ask = is_filling;
            } else if !self.task.topic.has_rolled_within(SPREADING) {
                if !must_ask || since.elapsed() > REPLICA_MAX {
                    return Ok(());
                }
                must_ask = self.end_leftover_roll().await?;
                // A roll may have begun during the request.
                continue;
            }
            if !stages.keys().eq(&known) {
                known = Vec::from_iter(stages.into_keys());
                since = Instant::now();
            } else if since.elapsed() > ABANDONED {
                for index in &known {
                    store
                        .put(&self.configured.claim, Some(*index), Some(&Fillers::Writing))
                        .await
                        .map_err(of_target)?;
                }
                self.direct.hold(&self.task.topic).await?;
            }
            self.pause().await?;
        }
    }

    /// Restores the config, and returns true, if the leader still has that of a roll. Its partition may have lost its connection.
    ///
    /// Fillers that begin a segment give it their timestamp, and the source may have no later record to begin the next one.
    async fn end_leftover_roll(&self) -> Result<bool, SessionEnd> {
        let node = self.leader.node;
        let unknown =
            || PartitionError::retriable(format!("target: broker {node} does not report segment.ms"));
        let is_left = self.config_at(node, ROLLING.0).await?.ok_or_else(unknown)? == ROLLING.1;
        if is_left {
            self.direct.hold(&self.task.topic).await?;
            self.task.topic.note_roll();
        }
        Ok(is_left)
    }

    /// Returns true once a replica's log ends at this offset or later, or false after the deadline.
    async fn wait_for_end(&self, node: i32, end: i64, deadline: Instant) -> Result<bool, SessionEnd> {
        while !self.reaches(node, end).await? {
            if Instant::now() >= deadline {
                return Ok(false);
            }
            self.pause().await?;
        }
        Ok(true)
    }

    async fn pause(&self) -> Result<(), SessionEnd> {
        sleep(PAUSE).await;
        self.ready().await
    }
}
