//! Hands the groups that had members at a switch to their new coordinators. The members of a classic group keep their partitions
//! (`rebuilding`, `stand_ins`). Those with `group.protocol=consumer` give them up, and join again (`revoking`).

mod rebuilding;
mod removal;
mod resuming;
mod revoking;
mod seats;
mod stand_ins;

use std::sync::OnceLock;
use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

pub use self::resuming::Resuming;
pub use self::revoking::Instruction;
pub(crate) use self::seats::Seat;
use crate::cluster::store::Current;
use crate::gateway::era::{Era, Settled};
use crate::gateway::spares::Spares;
use crate::records::handover::{ERAS, Group, Member};

/// The protocol type of consumers, with either group protocol.
pub(crate) const CONSUMER: &str = "consumer";
const INTERVAL: Duration = Duration::from_millis(20);
/// The time in which the members of a dissolved group join it again.
pub const REJOINED_WITHIN: Duration = Duration::from_secs(5);

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum State {
    /// The gateway with this id rebuilds the group.
    Claimed(String),
    Settled(Settled),
}

#[derive(Clone, Copy)]
pub struct MovedGroup<'a> {
    pub(crate) era: &'a Era,
    pub(crate) index: usize,
    pub(crate) group: &'a Group,
    pub(crate) result: &'a OnceLock<(Settled, Instant)>,
}

impl Era {
    /// Returns a group that had members at the switch.
    pub fn group(&self, id: &str) -> Option<MovedGroup<'_>> {
        self.group_at(self.handover.groups.binary_search_by(|group| group.id.as_str().cmp(id)).ok()?)
    }

    fn group_at(&self, index: usize) -> Option<MovedGroup<'_>> {
        Some(MovedGroup {
            era: self,
            index,
            group: self.handover.groups.get(index)?,
            result: self.settled.get(index)?,
        })
    }

    pub(crate) fn groups(&self) -> Vec<MovedGroup<'_>> {
        (0..self.settled.len()).filter_map(|index| self.group_at(index)).collect()
    }

    /// Returns the groups that the cluster does not coordinate yet.
    pub(crate) fn unsettled(&self) -> Vec<MovedGroup<'_>> {
        self.groups().into_iter().filter(|group| group.settled().is_none()).collect()
    }
}

impl<'a> MovedGroup<'a> {
    pub fn member(self, id: &str) -> Option<&'a Member> {
        self.group.members.iter().find(|member| member.id == id)
    }

    pub fn is_classic(self) -> bool {
        self.group.protocol.is_some()
    }

    pub fn settled(self) -> Option<&'a Settled> {
        if self.result.get().is_none()
            && let State::Settled(settled) = self.state().ok()??.value
        {
            _ = self.result.set((settled, Instant::now()));
        }
        self.result.get().map(|(settled, _)| settled)
    }

    /// Returns the time for which the group has been settled.
    pub fn age(self) -> Duration {
        self.result.get().map_or(Duration::ZERO, |(_, since)| since.elapsed())
    }

    pub async fn until_settled(self) -> &'a Settled {
        loop {
            match self.settled() {
                Some(settled) => return settled,
                None => sleep(INTERVAL).await,
            }
        }
    }

    /// Waits until the coordinator has the members, as far as they still run.
    pub async fn until_arrived(self) {
        if matches!(self.until_settled().await, Settled::Dissolved { .. })
            && self.era.is_recent()
            && let Some(left) = REJOINED_WITHIN.checked_sub(self.age())
        {
            sleep(left).await;
        }
    }

    fn key(self, kind: &str) -> String {
        format!("{ERAS}{}/group/{}/{kind}/", self.era.number, self.index)
    }

    fn state(self) -> anyhow::Result<Option<Current<State>>> {
        self.era.link.store.current(&self.key("state"))
    }

    async fn propose(self, step: u64, state: &State) -> anyhow::Result<bool> {
        let store = &self.era.link.store;
        let register = self.key("state");
        store.write_combined(store.replacement(&register, step, state)).await?;
        store.is_current(&register, step, state)
    }

    async fn settle(self, gateway: &str, turns: &Semaphore, seats: &Spares<Seat>) {
        while self.settled().is_none() {
            let result = if self.is_classic() {
                self.rebuild(gateway, turns, seats).await
            } else {
                self.dissolve().await
            };
            if let Err(error) = result {
                tracing::warn!(
                    group = self.group.id,
                    error = format!("{error:#}"),
                    "the group has not moved yet"
                );
                sleep(Duration::from_secs(1)).await;
            }
            sleep(INTERVAL).await;
        }
        let group = self.group.id.as_str();
        match self.settled() {
            Some(Settled::Dissolved { problem: Some(problem) }) => {
                tracing::warn!(group, problem, "a group continues at its last commits")
            }
            Some(Settled::Dissolved { problem: None }) => {
                tracing::debug!(group, "a group has moved, and its members join again")
            }
            _ => tracing::debug!(group, "a group has moved with its members"),
        }
    }
}

/// Does the part of the gateway with this id, until all groups are settled.
pub(crate) async fn settle_all(era: &Era, gateway: &str, seats: &Spares<Seat>) {
    let turns = Semaphore::new(rebuilding::REBUILT_MAX);
    let due = Vec::from_iter(era.unsettled().into_iter().map(|group| group.settle(gateway, &turns, seats)));
    let groups = join_all(due).await.len();
    if groups > 0 {
        tracing::info!(groups, switches = era.number, "all groups of the switch have moved");
    }
}
