//! Which application has read or written what. Each access is a [use](crate::records::usage) with a name of three parts.
//!
//! For waves, it leaves out tools that only reset groups, and counts the internal topics of Kafka Streams as written by their group's
//! users.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::applications::streams_group;
use crate::records::usage::Resource;

pub(crate) const OTHERS: &str = "(all others)";
/// No application name contains a tab. `AFTER_SEPARATOR` is the next character in the order of keys.
pub(crate) const SEPARATOR: char = '\t';
pub(crate) const AFTER_SEPARATOR: char = '\n';

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operation {
    Read,
    /// Also any other change of a topic.
    Write,
    Group,
    Transaction,
    /// A write to a topic and a commit for a group that are part of a transaction.
    TransactedWrite,
    TransactedCommit,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Access {
    pub(crate) application: String,
    pub(crate) operation: Operation,
    /// The topic, the group or the transactional id.
    pub(crate) name: String,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Observation {
    pub(crate) accesses: BTreeSet<Access>,
    pub(crate) time: Duration,
}

impl Operation {
    const ALL: [Self; 6] = [
        Self::Read,
        Self::Write,
        Self::Group,
        Self::Transaction,
        Self::TransactedWrite,
        Self::TransactedCommit,
    ];

    const fn word(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Group => "group",
            Self::Transaction => "transaction",
            Self::TransactedWrite => "transacted-write",
            Self::TransactedCommit => "transacted-commit",
        }
    }
}

impl Access {
    pub(crate) fn parse(stored: &str) -> Option<Self> {
        let (application, rest) = stored.split_once(SEPARATOR)?;
        let (word, name) = rest.split_once(SEPARATOR)?;
        let operation = Operation::ALL.into_iter().find(|operation| operation.word() == word)?;
        Some(Self { application: application.to_owned(), operation, name: name.to_owned() })
    }

    pub(crate) fn subject(&self) -> (Resource, &str) {
        let resource = match self.operation {
            Operation::Read | Operation::Write | Operation::TransactedWrite => Resource::Topic,
            Operation::Group | Operation::TransactedCommit => Resource::Group,
            Operation::Transaction => Resource::TransactionalId,
        };
        (resource, &self.name)
    }

    pub(crate) fn is_of_topic(&self) -> bool {
        self.subject().0 == Resource::Topic
    }
}

impl Observation {
    /// Returns the topics that the users of these groups read.
    pub(crate) fn read_by(&self, groups: &BTreeSet<String>) -> BTreeSet<String> {
        let with = |operation| self.accesses.iter().filter(move |one| one.operation == operation);
        let users = BTreeSet::from_iter(
            with(Operation::Group).filter(|one| groups.contains(&one.name)).map(|one| &one.application),
        );
        with(Operation::Read)
            .filter(|one| users.contains(&one.application))
            .map(|one| one.name.clone())
            .collect()
    }

    /// Leaves out the commits of tools that reset the groups of others. A tool neither reads nor has transactions.
    pub(crate) fn without_resets(mut self) -> Self {
        let is_work = |one: &&Access| matches!(one.operation, Operation::Read | Operation::Transaction);
        let workers =
            BTreeSet::from_iter(self.accesses.iter().filter(is_work).map(|one| one.application.clone()));
        let of_workers =
            |one: &&Access| one.operation == Operation::Group && workers.contains(&one.application);
        let groups = BTreeSet::from_iter(self.accesses.iter().filter(of_workers).map(|one| one.name.clone()));
        self.accesses.retain(|one| {
            one.operation != Operation::Group
                || workers.contains(&one.application)
                || !groups.contains(&one.name)
        });
        self
    }

    /// Counts the users of a group as the writers of its internal topics of Kafka Streams. Some of these get no record for weeks.
    pub(crate) fn with_internal_topics(mut self, topics: &BTreeSet<String>) -> Self {
        let mut users = BTreeMap::<&str, Vec<&String>>::new();
        for one in self.accesses.iter().filter(|one| one.operation == Operation::Group) {
            users.entry(&one.name).or_default().push(&one.application);
        }
        let mut writes = Vec::new();
        for topic in topics {
            let owners = streams_group(topic, |id| users.contains_key(id)).and_then(|id| users.get(id));
            writes.extend(owners.into_iter().flatten().map(|application| Access {
                application: (*application).clone(),
                operation: Operation::Write,
                name: topic.clone(),
            }));
        }
        self.accesses.extend(writes);
        self
    }
}

pub(crate) fn stored(application: &str, operation: Operation, name: &str) -> String {
    format!("{application}{SEPARATOR}{}{SEPARATOR}{name}", operation.word())
}
