//! The features of Kafka that this host supports.

use std::collections::BTreeMap;

use super::Member;
use crate::Image;

/// The lowest and highest supported level of each feature.
///
/// The controller refuses a broker that does not support a finalized level, and an upgrade that a registered broker does not
/// support. Raise a maximum only after a review of what the new level changes for brokers. `metadata.version` 33 belongs to
/// Kafka 4.4.
pub(super) const SUPPORTED: &[(&str, i16, i16)] = &[
    ("eligible.leader.replicas.version", 0, 1),
    ("group.version", 0, 1),
    ("kraft.version", 0, 1),
    // Older levels do not notice that a host has lost its disk.
    ("metadata.version", 17, 33),
    ("share.version", 0, 2),
    ("streams.version", 0, 1),
    ("transaction.version", 0, 2),
];

/// A feature that only Verbatim hosts register, so that they recognize each other. Controllers accept unknown features.
pub(super) const HOST: &str = "verbatim.version";
/// Its highest level. Hosts of level 1 do not apply patterns to the copies that they create, and those of level 2 watch no module.
pub(super) const HOST_LEVEL: i16 = 3;

/// The level of `metadata.version` from which on brokers can be cordoned (4.3-IV0).
const WITH_CORDONS: i16 = 30;

/// The features of a cluster, as its brokers report them in ApiVersions.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Features {
    /// The lowest and the highest level of each feature that a stock broker supports.
    pub supported: BTreeMap<String, (i16, i16)>,
    /// The level of each enabled feature.
    pub finalized: BTreeMap<String, i16>,
    /// The offset in the metadata log up to which these levels apply.
    pub epoch: i64,
}

impl Member {
    /// Returns the features of the cluster.
    #[must_use]
    pub fn features(&self) -> Features {
        // The levels must not be older than their epoch.
        let epoch = self.heartbeats.progress.last_offset();
        let image = self.image();
        let stock = image.brokers.iter().filter(|(_, broker)| !broker.is_host);
        let node = stock.min_by_key(|(_, broker)| !broker.is_active()).map(|(node, _)| node);
        let supported = node.and_then(|node| image.supported.get(node)).map(|levels| (**levels).clone());
        let mut finalized = image.features.clone();
        if image.quorum.version > 0 {
            finalized.insert("kraft.version".to_owned(), image.quorum.version);
        }
        Features { supported: supported.unwrap_or_default(), finalized, epoch }
    }
}

impl Image {
    /// Returns true if a broker was last started as a host of at least this level.
    #[doc(hidden)]
    pub fn has_host_level(&self, node: i32, needed: u8) -> bool {
        self.supported
            .get(&node)
            .and_then(|levels| levels.get(HOST))
            .is_some_and(|(_, level)| *level >= needed.into())
    }
}

/// Returns true if the controller places no partitions on cordoned brokers.
pub(super) fn has_cordons(image: &Image) -> bool {
    image.features.get("metadata.version").is_some_and(|level| *level >= WITH_CORDONS)
}

/// Returns the first finalized feature that this host does not support.
pub(super) fn unsupported(finalized: &BTreeMap<String, i16>) -> Option<(&str, i16)> {
    let is_supported = |name: &str, level: i16| {
        SUPPORTED.iter().any(|(known, low, high)| *known == name && (*low..=*high).contains(&level))
    };
    finalized
        .iter()
        .map(|(name, level)| (name.as_str(), *level))
        .find(|(name, level)| !is_supported(name, *level))
}
