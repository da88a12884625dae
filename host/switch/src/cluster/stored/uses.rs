//! Reads what clients have used, and deletes the uses that are too old.

use std::collections::{BTreeMap, BTreeSet};

use verbatim_protocol::clock::now_ms;

use crate::cluster::link::ClusterLink;
use crate::records::usage::{Resource, UNUSED, Use};

impl ClusterLink {
    /// Returns the last uses by name.
    pub(crate) fn used(&self, resource: Resource) -> BTreeMap<String, Use> {
        let prefix = resource.key("");
        let all = self.store.under(&prefix).into_iter();
        all.filter_map(|(key, value)| {
            Some((key.strip_prefix(&prefix)?.to_owned(), serde_json::from_slice(&value).ok()?))
        })
        .collect()
    }

    /// Returns the names whose latest usage record is at or after this offset.
    pub(crate) fn used_since(&self, resource: Resource, offset: i64) -> BTreeSet<String> {
        let content = self.store.content();
        let prefix = resource.key("");
        let later = content.under(&prefix).filter(|(_, record)| record.offset >= offset);
        later.filter_map(|(key, _)| Some(key.strip_prefix(&prefix)?.to_owned())).collect()
    }

    /// Returns the offset after the last use of a topic that this process has known for [`UNUSED`].
    pub(crate) fn unused_below(&self) -> i64 {
        let content = self.store.content();
        let prefix = Resource::Topic.key("");
        let old = content.under(&prefix).filter(|(_, record)| record.read.elapsed() > UNUSED);
        old.map(|(_, record)| record.offset.saturating_add(1)).max().unwrap_or(0)
    }

    /// Returns the topics that clients have used, and for each whether a gateway has found it unused lately.
    pub(crate) fn used_topics(&self) -> anyhow::Result<BTreeMap<String, bool>> {
        let below = self.reports()?.values().map(|report| report.unused_below).max().unwrap_or(0);
        let content = self.store.content();
        let prefix = Resource::Topic.key("");
        let all =
            content.under(&prefix).filter_map(|(key, record)| Some((key.strip_prefix(&prefix)?, record)));
        Ok(all.map(|(name, record)| (name.to_owned(), record.offset < below)).collect())
    }

    pub(crate) async fn forget_old_uses(&self) -> anyhow::Result<()> {
        let old = Resource::ALL.into_iter().flat_map(|resource| {
            let old = self
                .used(resource)
                .into_iter()
                .filter(move |(_, used)| now_ms().saturating_sub(used.at_ms) > resource.kept_ms());
            // The clock of the gateway that has stored it may be wrong.
            let is_idle = move |key: &String| self.store.age(key) > Some(2 * resource.refreshed());
            old.map(move |(name, _)| resource.key(&name)).filter(is_idle).map(|key| (key, None))
        });
        let old = Vec::from_iter(old);
        let of_ids = Resource::TransactionalId.key("");
        // Kafka has forgotten these ids too, and Flink has a new one for each checkpoint.
        let ids = old.iter().filter_map(|(key, _)| key.strip_prefix(&of_ids));
        let claims =
            ids.flat_map(|id| self.store.removal(&Resource::TransactionalId.claim_register(id))).collect();
        self.store.write(&[old, claims].concat()).await
    }
}
