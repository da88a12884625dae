//! Remembers which application has read or written what. Each access is a [use](crate::records::usage) with a name of three parts.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use verbatim_protocol::clock::now_ms;

use crate::applications::{Client, streams_group};
use crate::cluster::link::ClusterLink;
use crate::cluster::store::Content;
use crate::records::usage::{Resource, Usage, Use};

/// Limits the applications, so that arbitrary client ids cannot fill the topic of the gateways.
const APPLICATIONS_MAX: usize = 1_000;
pub(crate) const OTHERS: &str = "(all others)";
/// The records that are read under one lock, for which the responses to clients wait.
const PIECE_MAX: usize = 500;
/// No application name contains a tab. `AFTER_SEPARATOR` is the next character in the order of keys.
const SEPARATOR: char = '\t';
const AFTER_SEPARATOR: char = '\n';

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
    fn parse(stored: &str) -> Option<Self> {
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

impl Usage {
    pub fn note_access(&self, application: &str, operation: Operation, name: &str) {
        if !name.is_empty() {
            self.note(Resource::Access, &stored(application, operation, name));
        }
    }
}

fn stored(application: &str, operation: Operation, name: &str) -> String {
    format!("{application}{SEPARATOR}{}{SEPARATOR}{name}", operation.word())
}

/// Returns the applications with accesses, without reading all of these.
fn applications(content: &Content) -> impl Iterator<Item = &str> {
    let first_after = |last: String| {
        let prefix = Resource::Access.key("");
        let (key, _) = content.records.range(format!("{prefix}{last}")..).next()?;
        Some(key.strip_prefix(&prefix)?.split_once(SEPARATOR)?.0)
    };
    std::iter::successors(first_after(String::new()), move |last| {
        first_after(format!("{last}{AFTER_SEPARATOR}"))
    })
}

impl ClusterLink {
    /// Returns the name under which the accesses of a client are noted.
    pub fn application_of(&self, client: &Client) -> Arc<str> {
        let name = client.application();
        let content = self.store.content();
        let own = Resource::Access.key(&format!("{name}{SEPARATOR}"));
        let has_room = content.under(&own).next().is_some()
            || applications(&content).nth(APPLICATIONS_MAX - 1).is_none();
        if has_room { name.into() } else { OTHERS.into() }
    }

    /// Returns the applications that have read or written anything.
    pub(crate) fn applications(&self) -> BTreeSet<String> {
        applications(&self.store.content()).map(str::to_owned).collect()
    }

    pub(crate) fn has_any_access(&self, application: &str, operation: Operation) -> bool {
        self.store
            .content()
            .under(&Resource::Access.key(&stored(application, operation, "")))
            .next()
            .is_some()
    }

    pub(crate) fn has_accessed(&self, application: &str, operation: Operation, name: &str) -> bool {
        self.store.content().records.contains_key(&Resource::Access.key(&stored(
            application,
            operation,
            name,
        )))
    }

    /// Returns the accesses that are remembered, and the time that they cover.
    pub(crate) fn observation(&self) -> Observation {
        let prefix = Resource::Access.key("");
        let mut accesses = BTreeSet::new();
        let mut first_ms = now_ms();
        let mut after = prefix.clone();
        while let piece @ [.., (last, _)] = self.records_after(&prefix, &after).as_slice() {
            accesses.extend(piece.iter().filter_map(|(key, _)| Access::parse(key.strip_prefix(&prefix)?)));
            let times =
                piece.iter().filter_map(|(_, value)| serde_json::from_slice::<Use>(value).ok()?.first_ms);
            first_ms = times.fold(first_ms, i64::min);
            after.clone_from(last);
        }
        let time_ms = now_ms().saturating_sub(first_ms).clamp(0, Resource::Access.kept_ms());
        Observation { accesses, time: Duration::from_millis(time_ms.unsigned_abs()) }
    }

    fn records_after(&self, prefix: &str, key: &str) -> Vec<(String, Bytes)> {
        let content = self.store.content();
        let later = content.records.range::<str, _>((Bound::Excluded(key), Bound::Unbounded));
        let piece = later.take_while(|(key, _)| key.starts_with(prefix)).take(PIECE_MAX);
        piece.map(|(key, record)| (key.clone(), record.value.clone())).collect()
    }
}
