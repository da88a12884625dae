//! Moves a group with `group.protocol=consumer`, whose assignment only a coordinator can choose.
//!
//! Once all members have been heard, they are told to give up their partitions, as in any rebalance. No one joins until all have confirmed
//! this, so that each partition's next owner finds the last commit. The wait ends at a time limit, or once the remaining members are
//! silent.
//!
//! `host/gateway/src/translation/members.rs` answers the heartbeats, sets their interval, and delays the joins.

use std::time::Duration;

use tokio::time::timeout;

use super::{MovedGroup, Settled, State};
use crate::ignored::Ignored as _;
use crate::named;
use crate::records::encoding::entry;
use crate::records::handover::Member;
use crate::records::saved_commits::Commits;

const PRESENT: &str = "present";
const COMMITTED: &str = "committed";
const REVOKED: &str = "revoked";
/// The interval at which a member's heartbeat is stored for the other gateways.
const STORED: Duration = Duration::from_secs(10);
/// Kafka's defaults for the end of a session, and for giving up partitions.
const SESSION: Duration = Duration::from_secs(45);
const REBALANCE: Duration = Duration::from_secs(300);
/// The longest time for which a commit waits to read the records of other gateways. Its client would soon time out.
const SYNC_MAX: Duration = Duration::from_millis(200);

/// The response to a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Instruction {
    Keep,
    Revoke,
}

impl MovedGroup<'_> {
    pub async fn heartbeat(self, member: &Member, owns_nothing: bool) -> anyhow::Result<Instruction> {
        if self.age_of(PRESENT, member).is_none_or(|age| age > STORED) {
            self.mark(PRESENT, member).await?;
        }
        if !self.are_all_heard() {
            return Ok(Instruction::Keep);
        }
        if owns_nothing || !member.has_partitions {
            self.release(member).await?;
        }
        Ok(Instruction::Revoke)
    }

    /// Records that a member owns no partition.
    pub async fn release(self, member: &Member) -> anyhow::Result<()> {
        if self.age_of(REVOKED, member).is_some() { Ok(()) } else { self.mark(REVOKED, member).await }
    }

    /// Returns the offsets that a member has committed since the revocation began, through any gateway. Returns `None` before it.
    pub async fn commits(self, member: &Member) -> Option<Commits> {
        let store = &self.era.link.store;
        let key = self.key(COMMITTED) + &member.id;
        let read = timeout(SYNC_MAX, store.sync()).await.map_err(Into::into).flatten();
        read.ignored("a member's commits through other gateways may be unknown");
        let mut all: Commits = store.get(&key).unwrap_or_default();
        for (topic, offsets) in self.era.commits.lock().get(&key).into_iter().flatten() {
            let known = all.entry(topic.clone()).or_default();
            for (index, offset) in offsets {
                known.entry(*index).and_modify(|known| *known = *offset.max(known)).or_insert(*offset);
            }
        }
        self.are_all_heard().then_some(all)
    }

    pub async fn store_commits(self, member: &Member, commits: Commits) {
        let stored = entry(self.key(COMMITTED) + &member.id, &commits);
        self.era.commits.lock().insert(stored.0.clone(), commits);
        // An error is harmless: the coordinator has the commits, and the participant reports problems of the topic.
        self.era
            .link
            .store
            .write_combined(vec![stored])
            .await
            .ignored("the other gateways do not know a member's last commits");
    }

    /// Lets the members join if none is left to wait for.
    pub(super) async fn dissolve(self) -> anyhow::Result<()> {
        if self.era.begun.elapsed() < REBALANCE && self.awaited().any(|one| !self.is_silent(one)) {
            return Ok(());
        }
        // This gateway may have been paused or cut off.
        self.era.link.store.sync().await?;
        if self.era.begun.elapsed() >= REBALANCE || self.awaited().all(|one| self.is_silent(one)) {
            let problem = named(self.awaited().map(Member::name))
                .map(|late| format!("{late} did not give up its partitions in time"));
            self.propose(1, &State::Settled(Settled::Dissolved { problem })).await?;
        }
        Ok(())
    }

    fn are_all_heard(self) -> bool {
        self.awaited().all(|one| self.age_of(PRESENT, one).is_some() || self.is_silent(one))
    }

    fn awaited(&self) -> impl Iterator<Item = &Member> {
        self.group.members.iter().filter(|one| self.age_of(REVOKED, one).is_none())
    }

    fn is_silent(self, member: &Member) -> bool {
        self.age_of(PRESENT, member).unwrap_or_else(|| self.era.begun.elapsed()) > SESSION + STORED
    }

    fn age_of(self, kind: &str, member: &Member) -> Option<Duration> {
        self.era.link.store.age(&(self.key(kind) + &member.id))
    }

    async fn mark(self, kind: &str, member: &Member) -> anyhow::Result<()> {
        self.era.link.store.write_combined(vec![entry(self.key(kind) + &member.id, &true)]).await
    }
}
