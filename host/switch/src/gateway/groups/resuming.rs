//! Tells where the members of a dissolved group resume in partitions without a commit.
//!
//! With `auto.offset.reset=latest`, they would skip all that is written during the move. A commit in their place would be wrong for any
//! other policy, and would outlive them. So a member that asks for the end of such a partition gets the one from before the switch.
//!
//! ListOffsets names no member, and many clients have their library's client id. A reset is therefore expected only from the moment at
//! which a member learns that there is no commit, until it has asked. The gateways share this, because it may ask through another one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use verbatim_client::cluster::Partition;

use super::MovedGroup;
use crate::gateway::era::Era;
use crate::records::encoding::entry;

/// The time in which members get their partitions again.
const RESUMED_WITHIN: Duration = Duration::from_secs(60);
/// The time for which a reset is expected, and for which it still is after a request: that may have been another client's.
const ASKED_WITHIN: Duration = Duration::from_secs(30);
const REPEATED_WITHIN: Duration = Duration::from_secs(1);

/// A client that may be a member of dissolved groups.
pub struct Resuming<'a> {
    era: &'a Era,
    groups: Vec<MovedGroup<'a>>,
    client_id: String,
    principal: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Reset {
    client_id: String,
    principal: String,
    has_asked: bool,
}

impl Era {
    /// Returns `None` unless a member with this client id may still look for its positions.
    pub fn resuming(&self, client_id: &str, principal: &str) -> Option<Resuming<'_>> {
        let mut groups = if self.is_recent() { self.groups() } else { Vec::new() };
        groups.retain(|moved| {
            !moved.group.ends.is_empty()
                && moved.group.members.iter().any(|member| member.client_id == client_id)
                && (moved.settled().is_none() || moved.age() < RESUMED_WITHIN)
        });
        (!groups.is_empty()).then(|| Resuming {
            era: self,
            groups,
            client_id: client_id.to_owned(),
            principal: principal.to_owned(),
        })
    }
}

impl Resuming<'_> {
    /// Notes that the client has found no commit of this group for these partitions, and will reset its positions.
    pub async fn expect_resets(&self, group: &str, partitions: &BTreeSet<Partition>) -> anyhow::Result<()> {
        let Some(moved) = self.groups.iter().find(|moved| moved.group.id == group) else { return Ok(()) };
        let own = partitions.iter().filter(|partition| moved.earlier_end(partition).is_some());
        let entries = own.map(|partition| entry(moved.reset_key(partition), &self.reset(false)));
        self.era.link.store.write_combined(Vec::from_iter(entries)).await
    }

    /// Notes that the client asks for the offsets of these partitions. Returns the end offset from before the switch
    /// for each expected reset.
    pub async fn take_resets(
        &self,
        partitions: &BTreeSet<Partition>,
    ) -> anyhow::Result<BTreeMap<Partition, i64>> {
        let store = &self.era.link.store;
        let mut ends = BTreeMap::new();
        let mut asked = Vec::new();
        store.sync().await?;
        for partition in partitions {
            let expected = |has_asked, within| {
                self.groups.iter().find_map(|moved| {
                    let end = moved.earlier_end(partition)?;
                    let key = moved.reset_key(partition);
                    (store.get(&key) == Some(self.reset(has_asked)) && store.age(&key)? < within)
                        .then_some((end, key))
                })
            };
            let first = expected(false, ASKED_WITHIN);
            asked.extend(first.clone().map(|(_, key)| entry(key, &self.reset(true))));
            ends.extend(
                first.or_else(|| expected(true, REPEATED_WITHIN)).map(|(end, _)| (partition.clone(), end)),
            );
        }
        store.write_combined(asked).await.map(|()| ends)
    }

    fn reset(&self, has_asked: bool) -> Reset {
        Reset { client_id: self.client_id.clone(), principal: self.principal.clone(), has_asked }
    }
}

impl MovedGroup<'_> {
    fn earlier_end(self, partition: &Partition) -> Option<i64> {
        self.group.ends.get(&partition.topic)?.get(&partition.index).copied()
    }

    fn reset_key(self, partition: &Partition) -> String {
        format!("{}{}/{}", self.key("reset"), partition.topic, partition.index)
    }
}
