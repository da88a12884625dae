//! ApiVersions, v0 to v4.
//!
//! - Returns the table [`verbatim_protocol::APIS`]. Only supported APIs are advertised. Produce is supported from
//!   v3 but advertised from v0, because librdkafka compresses only for brokers that advertise v0. Apache
//!   Kafka 4 does the same.
//! - A member of a cluster also advertises the APIs that it passes on, and reports the features of the stock brokers.
//! - A request with an unknown version is answered in v0 with 35 and the table (KIP-511) before it reaches
//!   this code.
//!
//! Not supported: features on a standalone host; client names, which are not recorded.

use kafka_protocol::messages::ApiVersionsResponse;
use kafka_protocol::messages::api_versions_response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use kafka_protocol::protocol::StrBytes;
use verbatim_metadata::Features;
use verbatim_protocol::response;

use crate::cluster::passed_on;
use crate::host::Host;

/// The first version with features.
const WITH_FEATURES: i16 = 3;
/// The first version whose clients can read a supported feature with the lowest level 0.
const WITH_LEVEL_ZERO: i16 = 4;

pub(super) fn handle(host: &Host, version: i16) -> ApiVersionsResponse {
    let mut response = response::api_versions(|key| host.serves(key)).with_finalized_features_epoch(-1);
    let Some(cluster) = &host.cluster else { return response };
    response.api_keys.extend(passed_on(&cluster.peers).map(|(key, (min, max))| {
        ApiVersion::default().with_api_key(key).with_min_version(min).with_max_version(max)
    }));
    if version < WITH_FEATURES {
        return response;
    }
    let Features { supported, finalized, epoch, .. } = cluster.member.features();
    let supported = supported.into_iter().filter(|(_, (min, _))| *min > 0 || version >= WITH_LEVEL_ZERO);
    let supported = supported.map(|(name, (min, max))| {
        let named = SupportedFeatureKey::default().with_name(StrBytes::from_string(name));
        named.with_min_version(min).with_max_version(max)
    });
    let finalized = finalized.into_iter().map(|(name, level)| {
        let named = FinalizedFeatureKey::default().with_name(StrBytes::from_string(name));
        named.with_min_version_level(level).with_max_version_level(level)
    });
    response
        .with_supported_features(supported.collect())
        .with_finalized_features(finalized.collect())
        .with_finalized_features_epoch(epoch)
}
