//! Remembers which application has read or written what. Each access is a [use](crate::usage) with a name of three parts.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use verbatim_protocol::clock::now_ms;

use crate::report::Client;
use crate::site::Site;
use crate::usage::{Resource, Usage};

/// Clients choose their ids, and must not be able to fill the topic of the gateways with them.
const APPLICATIONS_MAX: usize = 1_000;
pub(crate) const OTHERS: &str = "(all others)";
/// No application has it in its name. The second character is the next one in the order of keys.
const SEPARATOR: char = '\t';
const AFTER_SEPARATOR: char = '\n';

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operation {
    Read,
    /// Also any other change of a topic.
    Write,
    Group,
    Transaction,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Access {
    pub(crate) application: String,
    pub(crate) operation: Operation,
    /// The topic, the group or the transactional id.
    pub(crate) name: String,
}

#[derive(Debug, Default)]
pub(crate) struct Observation {
    pub(crate) accesses: BTreeSet<Access>,
    pub(crate) time: Duration,
}

impl Operation {
    const ALL: [Self; 4] = [Self::Read, Self::Write, Self::Group, Self::Transaction];

    const fn word(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Group => "group",
            Self::Transaction => "transaction",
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

    pub(crate) const fn is_of_topic(&self) -> bool {
        matches!(self.operation, Operation::Read | Operation::Write)
    }
}

impl Usage {
    pub fn note_access(&self, application: &str, operation: Operation, name: &str) {
        if !name.is_empty() {
            self.note(
                Resource::Access,
                &format!("{application}{SEPARATOR}{}{SEPARATOR}{name}", operation.word()),
            );
        }
    }
}

impl Site {
    /// Returns the name under which the accesses of a client are noted.
    pub fn application_of(&self, client: &Client) -> Arc<str> {
        let (name, content) = (client.application(), self.store.content());
        let (prefix, own) = (Resource::Access.key(""), Resource::Access.key(&format!("{name}{SEPARATOR}")));
        let first_from = |from: String| {
            let (key, _) = content.records.range(from..).next()?;
            Some(key.strip_prefix(&prefix)?.split_once(SEPARATOR)?.0)
        };
        let next = |last: &&str| first_from(format!("{prefix}{last}{AFTER_SEPARATOR}"));
        let mut known = std::iter::successors(first_from(prefix.clone()), next);
        let has_room = content.under(&own).next().is_some() || known.nth(APPLICATIONS_MAX - 1).is_none();
        if has_room { name.into() } else { OTHERS.into() }
    }

    /// Returns the accesses that are remembered, and the time that they cover.
    pub(crate) fn observation(&self) -> Observation {
        let all = self.used(Resource::Access);
        let first_ms = all.values().filter_map(|used| used.first_ms).min();
        let time_ms = first_ms.map_or(0, |first_ms| now_ms().saturating_sub(first_ms));
        Observation {
            accesses: all.keys().filter_map(|stored| Access::parse(stored)).collect(),
            time: Duration::from_millis(time_ms.clamp(0, Resource::Access.kept_ms()).unsigned_abs()),
        }
    }
}
