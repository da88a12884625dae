//! Reads which application has read or written what.
//!
//! It limits the number of applications: the clients of any further one count as `(all others)`.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use verbatim_protocol::clock::now_ms;

use crate::applications::Client;
use crate::cluster::link::ClusterLink;
use crate::cluster::store::Content;
use crate::records::accesses::{AFTER_SEPARATOR, Access, OTHERS, Observation, Operation, SEPARATOR, stored};
use crate::records::usage::{Resource, Use};

/// Limits the applications, so that arbitrary client ids cannot fill the topic of the gateways.
const APPLICATIONS_MAX: usize = 1_000;

/// The records that are read under one lock, for which the responses to clients wait.
const PIECE_MAX: usize = 500;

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
