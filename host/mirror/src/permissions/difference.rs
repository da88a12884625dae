//! What a user may do at only one of two clusters.

use std::fmt;

use serde::Serialize;

use crate::authorizer::CLUSTER;
use crate::denials::{ANY, EVERYONE};

/// Operations that a user loses or gains by a migration.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[non_exhaustive]
pub struct PermissionDifference {
    /// True if only the target allows them, and false if only the source does.
    pub is_gained: bool,
    /// The user. `User:*` stands for those that no ACL of these resources names.
    pub principal: String,
    /// Its address. `*` stands for those that no such ACL names.
    pub host: String,
    /// Kafka's names of the operations.
    pub operations: Vec<String>,
    /// `topic`, `group`, `transactional id` or `cluster`.
    pub resource: &'static str,
    /// The names of single resources.
    pub names: Vec<String>,
    /// The beginnings of further ones, also future ones, as far as they have no narrower ACL. The empty one stands for all.
    pub prefixes: Vec<String>,
    /// The setting that it depends on, if Kafka hides its value.
    pub condition: Option<String>,
}

impl fmt::Display for PermissionDifference {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { principal, host, resource, .. } = self;
        let who = if principal == EVERYONE { "any user without its own ACL" } else { principal };
        let from = if host == ANY { String::new() } else { format!(" from {host}") };
        let named = match self.names.as_slice() {
            [] => None,
            [name] if *resource == "cluster" && name == CLUSTER => Some("the cluster".to_owned()),
            [name] => Some(format!("the {resource} {name}")),
            names => Some(format!("the {resource}s {}", names.join(", "))),
        };
        let others = self.prefixes.iter().map(|prefix| match prefix.as_str() {
            "" => format!("all {resource}s without a narrower ACL, such as new ones"),
            _ => format!("the {resource}s that begin with {prefix} and have no narrower ACL"),
        });
        let verb = if self.is_gained { "gains" } else { "loses" };
        let what = Vec::from_iter(named.into_iter().chain(others));
        write!(out, "{who}{from} {verb} {} on {}", self.operations.join(", "), what.join(", and on "))?;
        self.condition.iter().try_for_each(|condition| write!(out, ", {condition}"))
    }
}
