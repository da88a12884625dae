//! Handles names that a request repeats. Each is processed once, because descriptions and changes can cost
//! much more than a name in a request.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::hash::Hash;

use kafka_protocol::messages::TopicName;
use verbatim_protocol::error::ErrorCode;

use crate::errors::ApiError;

/// Omits items whose key has occurred before.
pub(super) fn once<T, K: Eq + Hash>(
    items: impl IntoIterator<Item = T>,
    key: impl Fn(&T) -> K,
) -> impl Iterator<Item = T> {
    let mut seen = HashSet::new();
    items.into_iter().filter(move |item| seen.insert(key(item)))
}

/// Counts how often a request changes the same resource. Such changes are refused, because the result would
/// depend on their order.
pub(super) struct Repeated<K>(HashMap<K, usize>);

impl<K: Eq + Hash> Repeated<K> {
    pub(super) fn count(keys: impl IntoIterator<Item = K>) -> Self {
        let mut counts = HashMap::new();
        for key in keys {
            let count: &mut usize = counts.entry(key).or_default();
            *count = count.saturating_add(1);
        }
        Self(counts)
    }

    /// Checks that the request names the resource only once.
    ///
    /// # Errors
    /// Returns INVALID_REQUEST if it does not.
    pub(super) fn check(&self, key: &K, what: &str) -> Result<(), ApiError> {
        match self.0.get(key) {
            Some(count) if *count > 1 => {
                let text = format!("a request must not name a {what} more than once, times=`{count}`");
                Err(ApiError::new(ErrorCode::InvalidRequest, text))
            }
            _ => Ok(()),
        }
    }
}

/// Returns the requested topics and partitions in the order of the request, each partition once.
pub(super) fn partitions_once(
    asked: Vec<(TopicName, Vec<i32>)>,
) -> impl Iterator<Item = (TopicName, Vec<i32>)> {
    let mut seen = HashSet::new();
    asked.into_iter().filter_map(move |(topic, mut indices)| {
        let was_empty = indices.is_empty();
        indices.retain(|index| seen.insert((topic.clone(), *index)));
        (was_empty || !indices.is_empty()).then_some((topic, indices))
    })
}

/// Returns the requested partitions by topic, sorted, each once.
pub(super) fn partitions(
    asked: impl IntoIterator<Item = (TopicName, Vec<i32>)>,
) -> BTreeMap<TopicName, BTreeSet<i32>> {
    let mut wanted: BTreeMap<TopicName, BTreeSet<i32>> = BTreeMap::new();
    for (topic, indices) in asked {
        wanted.entry(topic).or_default().extend(indices);
    }
    wanted
}
