//! The APIs and versions that a broker supports.

use std::collections::HashMap;

use kafka_protocol::messages::ApiVersionsResponse;
use verbatim_protocol::api::ApiKey;

use super::error::ClientError;

/// The API with which controllers elect their leader.
const VOTE: i16 = 52;

/// The version ranges that a broker advertises, by API key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BrokerVersions {
    ranges: HashMap<i16, (i16, i16)>,
}

impl BrokerVersions {
    /// Returns true for a listener of controllers in a KRaft cluster. They support votes but not Metadata.
    pub(super) fn is_controllers(&self) -> bool {
        self.ranges.contains_key(&VOTE) && !self.ranges.contains_key(&ApiKey::Metadata.number())
    }

    /// Returns the broker's version range of an API if it supports it.
    pub fn range(&self, key: ApiKey) -> Option<(i16, i16)> {
        self.range_of(key.number())
    }

    /// Returns the broker's version range of the API with this number, which need not be known here.
    pub fn range_of(&self, number: i16) -> Option<(i16, i16)> {
        self.ranges.get(&number).copied()
    }

    /// Returns the highest version in `min..=max` that both the broker and this crate support.
    ///
    /// # Errors
    /// [`ClientError::NoVersion`].
    pub fn highest(&self, key: ApiKey, min: i16, max: i16) -> Result<i16, ClientError> {
        let broker = self.range(key);
        let api = key.api();
        broker
            .map(|(low, high)| (low.max(min).max(api.min), high.min(max).min(api.max)))
            .filter(|(low, high)| low <= high)
            .map(|(_, high)| high)
            .ok_or_else(|| ClientError::NoVersion {
                key,
                asked_min: min,
                asked_max: max,
                broker: broker.map_or_else(|| "none".to_owned(), |(low, high)| format!("{low} to {high}")),
            })
    }
}

impl From<&ApiVersionsResponse> for BrokerVersions {
    fn from(response: &ApiVersionsResponse) -> Self {
        let ranges = response.api_keys.iter().map(|row| (row.api_key, (row.min_version, row.max_version)));
        Self { ranges: ranges.collect() }
    }
}
