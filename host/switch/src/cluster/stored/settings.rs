//! A gateway's access to the records that are not about switches: its rules and its ports.

use bytes::Bytes;
use uuid::Uuid;

use crate::cluster::link::ClusterLink;
use crate::cluster::store::Entry;
use crate::ignored::Ignored as _;

#[derive(Debug, Default)]
pub struct Settings {
    /// Tells one state from another, within this process.
    pub changes: u64,
    /// The offset after the last record that changes how writes are judged.
    pub revision: i64,
    pub records: Vec<(String, Bytes)>,
}

impl ClusterLink {
    /// Creates the topic of the gateways unless it exists, checks it, and reads it.
    pub async fn prepare(&self) -> anyhow::Result<()> {
        self.store.prepare().await?;
        self.id().await.ignored("the id of the cluster is unknown, so no switch is possible yet");
        Ok(())
    }

    /// Returns the settings as they were read last, or `None` if their `changes` still equals `known`.
    pub fn settings(&self, known: u64) -> Option<Settings> {
        let content = self.store.content();
        (content.changes != known).then(|| Settings {
            changes: content.changes,
            revision: content.revision,
            records: content.settings().map(|(key, record)| (key.clone(), record.value.clone())).collect(),
        })
    }

    /// Writes records, and reads them. Those of a deployment fit into one batch, and so take effect together.
    pub async fn write(&self, entries: &[Entry]) -> anyhow::Result<()> {
        self.store.write(entries).await
    }

    /// Returns the id of the topic of the gateways, which is nil in old clusters.
    pub fn topic_id(&self) -> Uuid {
        self.store.content().position.unwrap_or_default().topic_id
    }

    /// Returns the number of its replicas if a cluster of this size should give it more.
    pub fn too_few_replicas(&self, brokers: usize) -> Option<usize> {
        self.store.too_few_replicas(brokers)
    }
}
