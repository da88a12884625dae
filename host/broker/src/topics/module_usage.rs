//! Reports which topics use which module.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use verbatim_topics::{MirrorClient, TopicKeys};

use super::Topics;
use crate::catalogue::{Topic, module_keys};

/// The limits of [`ModuleUsage::latest_batches`] for each partition. Its first batch may be larger.
const LATEST_OFFSETS: i64 = 20;
const LATEST_BYTES: usize = 256 << 10;

/// Reports which topics use which module, for hosts that replace modules at run time. Cheap to clone. Returns
/// nothing after the broker has been shut down.
#[derive(Clone, Debug)]
pub struct ModuleUsage {
    pub(super) host: Weak<Topics>,
    /// Whether the copies that only other hosts store count too.
    is_of_cluster: bool,
}

impl ModuleUsage {
    pub(crate) fn new(topics: &Arc<Topics>) -> Self {
        Self { host: Arc::downgrade(topics), is_of_cluster: false }
    }

    /// Returns a view that also reports the copies of the other hosts of the cluster.
    #[must_use]
    pub fn of_cluster(&self) -> Self {
        Self { is_of_cluster: true, ..self.clone() }
    }

    pub(super) fn all(&self) -> Vec<Arc<Topic>> {
        let Some(topics) = self.host.upgrade() else { return Vec::new() };
        let snapshot = topics.catalogue.snapshot();
        let copies = if self.is_of_cluster { topics.copies() } else { Vec::new() };
        let elsewhere = copies.into_iter().filter(|(_, copy)| !snapshot.topics.contains_key(&copy.name));
        let elsewhere = elsewhere.filter_map(|(id, copy)| copy.topic(id, 0).ok().map(Arc::new));
        snapshot.topics.values().cloned().chain(elsewhere).collect()
    }

    /// Returns the topics that use a module.
    fn chosen(&self, module: &str) -> Vec<Arc<Topic>> {
        self.all().into_iter().filter(|topic| topic.config.modules().any(|name| name == module)).collect()
    }

    /// Returns the names of the exact or normal topics that use a module. A topic that is being promoted
    /// counts as both.
    #[must_use]
    pub fn topics(&self, module: &str, exact: bool) -> Vec<String> {
        let chosen = self.chosen(module).into_iter();
        let of_mode =
            chosen.filter(|topic| if exact { topic.is_exact_on_disk() } else { !topic.config.exact });
        of_mode.map(|topic| topic.name.clone()).collect()
    }

    /// Returns the name of the topic whose id has these high and low 64 bits.
    #[must_use]
    pub fn topic_name(&self, (high, low): (u64, u64)) -> Option<String> {
        let snapshot = self.host.upgrade()?.catalogue.snapshot();
        snapshot.topic_by_id(uuid::Uuid::from_u64_pair(high, low)).map(|topic| topic.name.clone())
    }

    /// Returns a few of the latest batches of a topic, for up to this number of the partitions that this host can read. Blocks
    /// the thread.
    #[must_use]
    pub fn latest_batches(&self, topic: &str, partitions: usize) -> Vec<Bytes> {
        let Some(topics) = self.host.upgrade() else { return Vec::new() };
        let snapshot = topics.catalogue.snapshot();
        let Some(topic) = snapshot.topic(topic) else { return Vec::new() };
        let latest = |index| {
            let reader = topics.partitions.opened(topic, index).ok()?;
            let view = reader.view();
            let from = view.end.saturating_sub(LATEST_OFFSETS).max(view.start);
            Some(reader.log.read(from, LATEST_BYTES, view.end, true).ok()?.bytes)
                .filter(|bytes| !bytes.is_empty())
        };
        (0..topic.partitions).filter_map(latest).take(partitions).collect()
    }

    /// Returns the mirrors that have recently written to topics that use a module, each with the number of
    /// these topics.
    #[must_use]
    pub fn mirrors(&self, module: &str) -> BTreeMap<MirrorClient, usize> {
        let Some(topics) = self.host.upgrade() else { return BTreeMap::new() };
        topics.mirrors.of(self.chosen(module).iter().map(|topic| topic.id))
    }

    /// Returns the topics that use a module and have module keys, or all that use a rule. `described` is the name in the module's
    /// description.
    #[must_use]
    pub fn keys(&self, module: &str, described: &str) -> Vec<TopicKeys> {
        let Some(topics) = self.host.upgrade() else { return Vec::new() };
        let chosen = self.chosen(module);
        let names = topics.judges.names();
        let keys = |topic: &Arc<Topic>| TopicKeys {
            topic: topic.name.clone(),
            read: module_keys::read(&topic.values, &names, described),
            // A rule is not responsible for the keys of the topic's module.
            unread: match topic.config.module == module {
                true => topic.unsupported_keys(&names, described).map(str::to_owned).collect(),
                false => Vec::new(),
            },
        };
        // A rule may require keys, so that their absence counts too.
        let is_rule = topics.judges.is_rule(module);
        chosen
            .iter()
            .map(keys)
            .filter(|keys| is_rule || !keys.read.is_empty() || !keys.unread.is_empty())
            .collect()
    }
}
