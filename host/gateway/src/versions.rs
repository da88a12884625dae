//! The requests that a gateway offers. Any other could carry records past the rules, or the address of a broker to a client.

mod asked;

use verbatim_protocol::messages::ApiVersionsResponse;
use verbatim_protocol::messages::api_versions_response::ApiVersion;
use verbatim_protocol::{ApiKey, ErrorCode};

pub(crate) use self::asked::Asked;

/// The APIs of a broker in Apache Kafka 4.4, each with its last version.
#[rustfmt::skip]
const APIS: &[(i16, i16)] = &[
    (0, 12), // Produce: version 13 has no topic names, by which rules are selected
    (1, 15), // Fetch: version 16 can end with addresses, so that it could not be passed on in pieces
    (2, 11), // ListOffsets
    (3, 13), // Metadata
    (8, 10), // OffsetCommit
    (9, 10), // OffsetFetch
    (10, 6), // FindCoordinator
    (11, 9), // JoinGroup
    (12, 4), // Heartbeat
    (13, 5), // LeaveGroup
    (14, 5), // SyncGroup
    (15, 6), // DescribeGroups
    (16, 5), // ListGroups
    (17, 1), // SaslHandshake
    (18, 4), // ApiVersions: version 5 names a node, which the gateway does not check
    (19, 7), // CreateTopics
    (20, 6), // DeleteTopics
    (21, 2), // DeleteRecords
    (22, 6), // InitProducerId
    (23, 4), // OffsetForLeaderEpoch
    (24, 5), // AddPartitionsToTxn
    (25, 4), // AddOffsetsToTxn
    (26, 5), // EndTxn
    (27, 2), // WriteTxnMarkers
    (28, 6), // TxnOffsetCommit
    (29, 3), // DescribeAcls
    (30, 3), // CreateAcls
    (31, 3), // DeleteAcls
    (32, 4), // DescribeConfigs
    (33, 2), // AlterConfigs
    (34, 2), // AlterReplicaLogDirs
    (35, 5), // DescribeLogDirs
    (36, 2), // SaslAuthenticate
    (37, 3), // CreatePartitions
    (38, 3), // CreateDelegationToken
    (39, 2), // RenewDelegationToken
    (40, 2), // ExpireDelegationToken
    (41, 3), // DescribeDelegationToken
    (42, 3), // DeleteGroups
    (43, 2), // ElectLeaders
    (44, 1), // IncrementalAlterConfigs
    (45, 1), // AlterPartitionReassignments
    (46, 0), // ListPartitionReassignments
    (47, 0), // OffsetDelete
    (48, 1), // DescribeClientQuotas
    (49, 1), // AlterClientQuotas
    (50, 0), // DescribeUserScramCredentials
    (51, 0), // AlterUserScramCredentials
    (55, 2), // DescribeQuorum
    (57, 2), // UpdateFeatures
    (60, 2), // DescribeCluster
    (61, 0), // DescribeProducers
    (64, 0), // UnregisterBroker
    (65, 0), // DescribeTransactions
    (66, 2), // ListTransactions
    (68, 1), // ConsumerGroupHeartbeat
    (69, 1), // ConsumerGroupDescribe
    (71, 0), // GetTelemetrySubscriptions
    (72, 0), // PushTelemetry
    (74, 1), // ListConfigResources
    (75, 0), // DescribeTopicPartitions
    (76, 1), // ShareGroupHeartbeat
    (77, 1), // ShareGroupDescribe
    (78, 2), // ShareFetch
    (79, 2), // ShareAcknowledge
    (80, 1), // AddRaftVoter
    (81, 0), // RemoveRaftVoter
    (83, 0), // InitializeShareGroupState
    (84, 0), // ReadShareGroupState
    (85, 1), // WriteShareGroupState
    (86, 0), // DeleteShareGroupState
    (87, 1), // ReadShareGroupStateSummary
    (88, 1), // StreamsGroupHeartbeat
    (89, 1), // StreamsGroupDescribe
    (90, 1), // DescribeShareGroupOffsets
    (91, 0), // AlterShareGroupOffsets
    (92, 0), // DeleteShareGroupOffsets
    (93, 0), // StreamsGroupTopologyDescriptionUpdate
    (94, 0), // UnregisterController
];

/// DescribeConfigs, ShareFetch and ShareAcknowledge, whose first responses had other fields.
const WITHOUT_VERSION_0: [i16; 3] = [32, 78, 79];

fn range(key: i16) -> Option<(i16, i16)> {
    let (_, max) = APIS.get(APIS.binary_search_by_key(&key, |(key, _)| *key).ok()?)?;
    // Produce is refused below version 3, but librdkafka only compresses if version 0 is listed.
    let min = i16::from(WITHOUT_VERSION_0.contains(&key));
    Some((min, *max))
}

pub(crate) fn is_offered(key: i16, version: i16) -> bool {
    range(key).is_some_and(|(min, max)| (min..=max).contains(&version))
}

/// Reduces a broker's response to what the gateway offers. Returns it with the version in which a client gets it (KIP-511).
pub(crate) fn offer(mut response: ApiVersionsResponse, asked: i16) -> (i16, ApiVersionsResponse) {
    response.api_keys.retain_mut(|api| {
        let Some((min, max)) = range(api.api_key) else { return false };
        (api.min_version, api.max_version) = (api.min_version.max(min), api.max_version.min(max));
        api.min_version <= api.max_version
    });
    // Clients before version 4 fail on such features.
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
        assert!(APIS.is_sorted() && is_offered(0, 12) && !is_offered(0, 13) && !is_offered(58, 0));
    }

    #[test]
    fn an_outage_is_reported_in_a_version_that_both_sides_know() {
        let reported = [3, 99].map(outage).map(|(version, response)| (version, response.error_code));
        assert_eq!(reported, [(3, 15), (0, 35)]);
    }
}
