//! Answers ApiVersions with what both the broker and the gateway offer.
//!
//! A gateway that can switch or has switched offers less, which `translation::offers` decides.

use verbatim_protocol::messages::ApiVersionsResponse;
use verbatim_protocol::messages::api_versions_response::ApiVersion;
use verbatim_protocol::{ApiKey, ErrorCode};

use super::api::Api;

/// Reduces a broker's response to what the gateway offers. Returns it with the version in which a client gets it (KIP-511).
pub(crate) fn offer(mut response: ApiVersionsResponse, asked: i16) -> (i16, ApiVersionsResponse) {
    response.api_keys.retain_mut(|api| {
        let Some((min, max)) = Api::of(api.api_key).map(|own| own.versions.clone().into_inner()) else {
            return false;
        };
        api.min_version = api.min_version.max(min);
        api.max_version = api.max_version.min(max);
        api.min_version <= api.max_version
    });
    // Clients before version 4 fail on features whose minimum version is 0.
    response.supported_features.retain(|feature| asked >= 4 || feature.min_version > 0);
    response.unknown_tagged_fields.clear();
    response.throttle_time_ms = 0;
    let own = response.api_keys.iter().find(|api| api.api_key == ApiKey::ApiVersions.number());
    if own.is_some_and(|own| (own.min_version..=own.max_version).contains(&asked)) {
        return (asked, response);
    }
    let refusal = ApiVersionsResponse::default().with_api_keys(Vec::from_iter(own.cloned()));
    (0, refusal.with_error_code(ErrorCode::UnsupportedVersion.number()))
}

/// Works like [`offer`] while the broker does not respond.
pub(crate) fn outage(asked: i16) -> (i16, ApiVersionsResponse) {
    let own = ApiVersion::default().with_api_key(ApiKey::ApiVersions.number()).with_max_version(i16::MAX);
    // With group.protocol=consumer, franz-go keeps its partitions only after an error of a coordinator.
    let failed = ApiVersionsResponse::default().with_error_code(ErrorCode::CoordinatorNotAvailable.number());
    offer(failed.with_api_keys(vec![own]), asked)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_both_sides_know_is_offered() {
        let of = |apis: &[(i16, i16, i16)]| {
            let api = |&(key, min, max)| {
                ApiVersion::default().with_api_key(key).with_min_version(min).with_max_version(max)
            };
            ApiVersionsResponse::default().with_api_keys(apis.iter().map(api).collect())
        };
        let broker = of(&[(0, 0, 99), (1, 16, 99), (3, 1, 5), (18, 0, 3), (58, 0, 0), (10_000, 0, 1)]);
        assert_eq!(offer(broker.clone(), 3), (3, of(&[(0, 0, 12), (3, 1, 5), (18, 0, 3)])));
        assert_eq!(offer(broker, 4), (0, of(&[(18, 0, 3)]).with_error_code(35)));
    }

    #[test]
    fn an_outage_is_reported_in_a_version_that_both_sides_know() {
        let reported = [3, 99].map(outage).map(|(version, response)| (version, response.error_code));
        assert_eq!(reported, [(3, 15), (0, 35)]);
    }
}
