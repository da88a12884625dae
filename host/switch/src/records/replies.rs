//! The permissions that applications need, and what a cluster has replied when their logins asked for them. Makes no request.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::applications::{printable, stem};
use crate::records::accesses::{Observation, Operation};
use crate::records::usage::Resource;

/// The limits of the interval at which a gateway asks.
pub(crate) const INTERVAL_MIN: Duration = Duration::from_secs(5);
pub(crate) const INTERVAL_MAX: Duration = Duration::from_secs(60);
/// The number of an application's transactional ids above which one stands for all with its stem. Flink has one for each checkpoint.
const IDS_MAX: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Permission {
    Read,
    Write,
    Group,
    Transaction,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Need {
    pub(crate) permission: Permission,
    pub(crate) name: String,
}

/// The needs of each application.
pub(crate) type Needs = BTreeMap<String, BTreeSet<Need>>;

/// The replies to one application. Each need was put to the cluster that does not own its resource.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Replies {
    /// The reason why the application cannot log in.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) refusal: Option<String>,
    /// The names of its user at the cluster with the route, and at the other one.
    pub(crate) users: [Option<User>; 2],
    /// The number of its needs at that time, or 0 if the lists are not complete.
    pub(crate) asked: usize,
    /// What only the owner allows, and what the other cluster has not told.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) denied: BTreeSet<Need>,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) untold: BTreeSet<Need>,
    /// What both clusters deny. It was revoked, or the application has only changed a topic in another way than by writing.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) needless: BTreeSet<Need>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct User {
    pub(crate) principal: String,
    /// True if its login has no user name.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_guess: bool,
}

/// Returns the interval at which a gateway asks for this many applications. Each opens connections, which services limit.
pub(crate) fn interval(applications: usize) -> Duration {
    Duration::from_secs(applications.try_into().unwrap_or(u64::MAX)).clamp(INTERVAL_MIN, INTERVAL_MAX)
}

impl Need {
    pub(crate) const fn resource(&self) -> Resource {
        match self.permission {
            Permission::Read | Permission::Write => Resource::Topic,
            Permission::Group => Resource::Group,
            Permission::Transaction => Resource::TransactionalId,
        }
    }

    pub(crate) fn is_of_topic(&self) -> bool {
        self.resource() == Resource::Topic
    }
}

impl fmt::Display for Need {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = match self.permission {
            Permission::Read => "Read on the topic",
            Permission::Write => "Write on the topic",
            Permission::Group => "Read on the group",
            Permission::Transaction => "Write on the transactional id",
        };
        write!(out, "{words} {}", printable(&self.name))
    }
}

impl Replies {
    /// Returns whether a need was allowed, given the number that the application has now.
    pub(crate) fn to(&self, need: &Need, needs: usize) -> Option<bool> {
        match self.denied.contains(need) {
            true => Some(false),
            false => (self.asked >= needs && !self.untold.contains(need)).then_some(true),
        }
    }
}

impl Observation {
    pub(crate) fn needs(&self) -> Needs {
        let mut all = Needs::new();
        for access in &self.accesses {
            let permission = match access.operation {
                Operation::Read => Permission::Read,
                Operation::Write | Operation::TransactedWrite => Permission::Write,
                Operation::Group | Operation::TransactedCommit => Permission::Group,
                Operation::Transaction => Permission::Transaction,
            };
            all.entry(access.application.clone())
                .or_default()
                .insert(Need { permission, name: access.name.clone() });
        }
        for needs in all.values_mut() {
            let mut stems = BTreeSet::new();
            let mut ids = 0;
            needs.retain(|need| {
                let is_id = need.permission == Permission::Transaction;
                ids += usize::from(is_id);
                !is_id || stems.len() < IDS_MAX && stems.insert(stem(&need.name)) || ids <= IDS_MAX
            });
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::accesses::Access;

    #[test]
    fn many_transactional_ids_make_few_needs() {
        let names = (0..1_000).map(|number| format!("sink-{number}")).chain(["till".to_owned()]);
        let accesses = names.map(|name| Access {
            application: "flink".to_owned(),
            operation: Operation::Transaction,
            name,
        });
        let needs = Observation { accesses: accesses.collect(), ..Observation::default() }.needs();
        let names = Vec::from_iter(needs.values().flatten().map(|need| need.name.as_str()));
        assert_eq!((names.len(), names.last()), (IDS_MAX + 1, Some(&"till")));
    }

    #[test]
    fn a_need_that_is_newer_than_the_replies_is_not_allowed_yet() {
        let need = Need { permission: Permission::Write, name: "orders".to_owned() };
        let replies = Replies { asked: 1, ..Replies::default() };
        assert_eq!([1, 2].map(|needs| replies.to(&need, needs)), [Some(true), None]);
    }
}
