//! Marks the placeholders that a command is deleting and creating again. Their commits are missing for a moment, so the
//! gateways keep groups from reading or changing them.

use std::time::Duration;

use crate::cluster::link::ClusterLink;
use crate::cluster::store::Entry;
use crate::records::encoding::entry;

const RENEWALS: &str = "switch/renewal/";
/// The time without a repetition of its marks after which a command counts as dead.
pub(crate) const ABANDONED_AFTER: Duration = Duration::from_secs(6);

/// A topic whose placeholder is being renewed.
#[derive(Debug)]
pub struct Renewing {
    pub topic: String,
    pub is_abandoned: bool,
}

pub(crate) fn marks(topics: &[&str]) -> Vec<Entry> {
    topics.iter().map(|topic| entry(format!("{RENEWALS}{topic}"), &true)).collect()
}

pub(crate) fn without_marks(topics: &[&str]) -> Vec<Entry> {
    marks(topics).into_iter().map(|(key, _)| (key, None)).collect()
}

impl ClusterLink {
    /// Returns the renewals as of the last read. Only the cluster with the route has them.
    pub fn renewals(&self) -> Vec<Renewing> {
        let renewing = |key: String| {
            let is_abandoned = self.store.age(&key)? > ABANDONED_AFTER;
            Some(Renewing { topic: key.strip_prefix(RENEWALS)?.to_owned(), is_abandoned })
        };
        self.store.under(RENEWALS).into_keys().filter_map(renewing).collect()
    }
}
