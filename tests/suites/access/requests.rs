//! A request of every API about a topic that exists and one that does not, and the error codes in its response.

mod groups;
mod settings;

pub(super) use self::groups::commit;
pub(crate) use self::groups::find_coordinator;
use verbatim_protocol::ApiKey;
use verbatim_protocol::messages::create_topics_request::CreatableTopic;
use verbatim_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use verbatim_protocol::messages::delete_topics_request::DeleteTopicState;
use verbatim_protocol::messages::describe_producers_request::TopicRequest;
use verbatim_protocol::messages::describe_topic_partitions_request::TopicRequest as NamedTopic;
use verbatim_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use verbatim_protocol::messages::metadata_request::MetadataRequestTopic;
use verbatim_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use verbatim_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use verbatim_protocol::messages::*;
use verbatim_protocol::protocol::StrBytes;
use verbatim_tests::client::Client;
use verbatim_tests::exact::batch;

pub(crate) const EXISTING: &str = "orders";
pub(crate) const MISSING: &str = "none";
/// A topic that requests delete.
pub(crate) const DOOMED: &str = "doomed";
/// A topic whose committed offset is never deleted, so that its group continues to exist.
pub(crate) const KEPT: &str = "kept";
pub(crate) const GROUP: &str = "billing";

const BOTH: [&str; 2] = [EXISTING, MISSING];

/// Error codes and authorized operations, each with the name of its resource.
pub(crate) type Seen = anyhow::Result<Vec<(String, i32)>>;

/// Sends a request and returns what its response permits.
pub(crate) type Ask = fn(&Client) -> Seen;

/// A request for each API.
pub(crate) const TABLE: &[(ApiKey, Ask)] = &[
    (ApiKey::Produce, produce),
    (ApiKey::Fetch, fetch),
    (ApiKey::ListOffsets, list_offsets),
    (ApiKey::Metadata, metadata),
    (ApiKey::OffsetCommit, groups::offset_commit),
    (ApiKey::OffsetFetch, groups::offset_fetch),
    (ApiKey::FindCoordinator, find_coordinator),
    (ApiKey::JoinGroup, groups::join_group),
    (ApiKey::Heartbeat, groups::heartbeat),
    (ApiKey::LeaveGroup, groups::leave_group),
    (ApiKey::SyncGroup, groups::sync_group),
    (ApiKey::DescribeGroups, groups::describe_groups),
    (ApiKey::ListGroups, groups::list_groups),
    (ApiKey::SaslHandshake, |client| one(client.call(&SaslHandshakeRequest::default())?.error_code)),
    (ApiKey::SaslAuthenticate, |client| one(client.call(&SaslAuthenticateRequest::default())?.error_code)),
    (ApiKey::ApiVersions, |client| {
        let request = ApiVersionsRequest::default().with_client_software_name(text("test"));
        one(client.call(&request.with_client_software_version(text("1")))?.error_code)
    }),
    (ApiKey::CreateTopics, create_topics),
    (ApiKey::DeleteTopics, delete_topics),
    (ApiKey::DeleteRecords, delete_records),
    (ApiKey::InitProducerId, |client| one(client.call(&InitProducerIdRequest::default())?.error_code)),
    (ApiKey::OffsetForLeaderEpoch, offset_for_leader_epoch),
    (ApiKey::WriteTxnMarkers, write_txn_markers),
    (ApiKey::DescribeAcls, settings::describe_acls),
    (ApiKey::CreateAcls, settings::create_acls),
    (ApiKey::DeleteAcls, settings::delete_acls),
    (ApiKey::DescribeConfigs, settings::describe_configs),
    (ApiKey::AlterConfigs, settings::alter_configs),
    (ApiKey::DescribeLogDirs, |client| one(client.call(&DescribeLogDirsRequest::default())?.error_code)),
    (ApiKey::CreatePartitions, settings::create_partitions),
    (ApiKey::DeleteGroups, groups::delete_groups),
    (ApiKey::IncrementalAlterConfigs, settings::incremental_alter_configs),
    (ApiKey::OffsetDelete, groups::offset_delete),
    (ApiKey::DescribeClientQuotas, settings::describe_client_quotas),
    (ApiKey::AlterClientQuotas, settings::alter_client_quotas),
    (ApiKey::DescribeUserScramCredentials, settings::describe_user_scram_credentials),
    (ApiKey::AlterUserScramCredentials, settings::alter_user_scram_credentials),
    (ApiKey::DescribeCluster, describe_cluster),
    (ApiKey::DescribeProducers, describe_producers),
    (ApiKey::ListTransactions, |client| one(client.call(&ListTransactionsRequest::default())?.error_code)),
    (ApiKey::ListConfigResources, |client| {
        one(client.call(&ListConfigResourcesRequest::default())?.error_code)
    }),
    (ApiKey::DescribeTopicPartitions, describe_topic_partitions),
];

fn one(code: i16) -> Seen {
    Ok(vec![(String::new(), code.into())])
}

/// Sorts the codes, because the order of a response does not matter.
fn by_name<'a>(codes: impl IntoIterator<Item = (&'a str, i32)>) -> Seen {
    let mut codes: Vec<_> = codes.into_iter().map(|(name, code)| (name.to_owned(), code)).collect();
    codes.sort();
    Ok(codes)
}

pub(crate) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

fn name(topic: &str) -> TopicName {
    TopicName(text(topic))
}

fn produce(client: &Client) -> Seen {
    let batch = batch(0, 0, &["a"])?;
    let mut codes = Vec::new();
    for topic in BOTH {
        codes.push((topic, client.produce((topic, 0), None, &batch)?.error_code.into()));
    }
    by_name(codes)
}

fn fetch(client: &Client) -> Seen {
    let mut codes = Vec::new();
    for topic in BOTH {
        codes.push((topic, client.fetch((topic, 0), 0)?.error_code.into()));
    }
    by_name(codes)
}

fn list_offsets(client: &Client) -> Seen {
    let latest = ListOffsetsPartition::default().with_timestamp(-1);
    let topic =
        |topic| ListOffsetsTopic::default().with_name(name(topic)).with_partitions(vec![latest.clone()]);
    let request = ListOffsetsRequest::default().with_replica_id((-1).into());
    let response = client.call(&request.with_topics(BOTH.map(topic).to_vec()))?;
    let topics = response.topics.iter();
    by_name(topics.flat_map(|topic| {
        topic.partitions.iter().map(|partition| (topic.name.as_str(), partition.error_code.into()))
    }))
}

fn metadata(client: &Client) -> Seen {
    let named = |topic| MetadataRequestTopic::default().with_name(Some(name(topic)));
    let request = MetadataRequest::default().with_include_topic_authorized_operations(true);
    let all = client.call(&request.clone().with_topics(None))?;
    let named = client.call(&request.with_topics(Some(BOTH.map(named).to_vec())))?;
    let topics = all.topics.iter().chain(&named.topics);
    by_name(topics.filter_map(|topic| {
        let name = topic.name.as_ref()?.as_str();
        let is_known = BOTH.contains(&name);
        let seen =
            if topic.error_code == 0 { topic.topic_authorized_operations } else { topic.error_code.into() };
        is_known.then_some((name, seen))
    }))
}

fn create_topics(client: &Client) -> Seen {
    let topic = |topic| {
        CreatableTopic::default().with_name(name(topic)).with_num_partitions(1).with_replication_factor(1)
    };
    let request = CreateTopicsRequest::default().with_timeout_ms(30_000).with_validate_only(true);
    let response = client.call(&request.with_topics(vec![topic("new"), topic(EXISTING)]))?;
    by_name(response.topics.iter().flat_map(|topic| {
        let has_properties = topic.configs.as_ref().is_some_and(|configs| !configs.is_empty());
        [
            topic.error_code.into(),
            topic.topic_config_error_code.into(),
            topic.num_partitions,
            i32::from(has_properties),
        ]
        .map(|seen| (topic.name.as_str(), seen))
    }))
}

fn delete_topics(client: &Client) -> Seen {
    let topic = |topic| DeleteTopicState::default().with_name(Some(name(topic)));
    let request = DeleteTopicsRequest::default().with_timeout_ms(30_000);
    let response = client.call(&request.with_topics(vec![topic(DOOMED), topic(MISSING)]))?;
    by_name(
        response
            .responses
            .iter()
            .filter_map(|topic| Some((topic.name.as_ref()?.as_str(), topic.error_code.into()))),
    )
}

fn delete_records(client: &Client) -> Seen {
    let topic = |topic| {
        let partitions = vec![DeleteRecordsPartition::default()];
        DeleteRecordsTopic::default().with_name(name(topic)).with_partitions(partitions)
    };
    let request = DeleteRecordsRequest::default().with_timeout_ms(30_000);
    let response = client.call(&request.with_topics(BOTH.map(topic).to_vec()))?;
    let topics = response.topics.iter();
    by_name(topics.flat_map(|topic| {
        topic.partitions.iter().map(|partition| (topic.name.as_str(), partition.error_code.into()))
    }))
}

fn offset_for_leader_epoch(client: &Client) -> Seen {
    let topic = |topic| {
        let partitions = vec![OffsetForLeaderPartition::default().with_leader_epoch(0)];
        OffsetForLeaderTopic::default().with_topic(name(topic)).with_partitions(partitions)
    };
    let request = OffsetForLeaderEpochRequest::default().with_topics(BOTH.map(topic).to_vec());
    let response = client.call(&request)?;
    let topics = response.topics.iter();
    by_name(topics.flat_map(|topic| {
        topic.partitions.iter().map(|partition| (topic.topic.as_str(), partition.error_code.into()))
    }))
}

/// Names only a missing topic, because Kafka also writes markers without a transaction.
fn write_txn_markers(client: &Client) -> Seen {
    let topic = WritableTxnMarkerTopic::default().with_name(name(MISSING)).with_partition_indexes(vec![0]);
    let marker = WritableTxnMarker::default().with_producer_id(ProducerId(1)).with_topics(vec![topic]);
    let response = client.call(&WriteTxnMarkersRequest::default().with_markers(vec![marker]))?;
    let topics = response.markers.iter().flat_map(|marker| &marker.topics);
    by_name(topics.flat_map(|topic| {
        topic.partitions.iter().map(|partition| (topic.name.as_str(), partition.error_code.into()))
    }))
}

fn describe_cluster(client: &Client) -> Seen {
    let request = DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
    let response = client.call(&request)?;
    by_name([("code", response.error_code.into()), ("operations", response.cluster_authorized_operations)])
}

fn describe_producers(client: &Client) -> Seen {
    let topic = |topic| TopicRequest::default().with_name(name(topic)).with_partition_indexes(vec![0]);
    let request = DescribeProducersRequest::default().with_topics(BOTH.map(topic).to_vec());
    let response = client.call(&request)?;
    let topics = response.topics.iter();
    by_name(topics.flat_map(|topic| {
        topic.partitions.iter().map(|partition| (topic.name.as_str(), partition.error_code.into()))
    }))
}

fn describe_topic_partitions(client: &Client) -> Seen {
    let named = |topic| NamedTopic::default().with_name(name(topic));
    let request = DescribeTopicPartitionsRequest::default().with_response_partition_limit(2_000);
    let all = client.call(&request)?;
    let named = client.call(&request.with_topics(BOTH.map(named).to_vec()))?;
    let topics = all.topics.iter().chain(&named.topics).filter_map(|topic| {
        let name = topic.name.as_ref()?.as_str();
        let seen = [topic.error_code.into(), topic.topic_authorized_operations];
        BOTH.contains(&name).then_some(seen.map(|seen| (name, seen)))
    });
    by_name(topics.flatten())
}
