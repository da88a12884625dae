//! Names that a request repeats: descriptions are returned once, and changes are refused. Also tests
//! responses above the size limit.

use verbatim_protocol::ApiKey;
use verbatim_protocol::messages::metadata_request::MetadataRequestTopic;
use verbatim_protocol::messages::*;

use crate::support::{Host, SET, SUBTRACT, text, topic};

/// A number of repetitions for which separate responses would exceed the host's memory limit.
const TIMES: usize = 5_000;

fn group(id: &str) -> GroupId {
    GroupId(text(id))
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_groups_topics_and_partitions_are_described_once() {
    let host = Host::start().await;
    host.create("plain", 2, &[]).await;
    commit(&host, "g").await;
    let named = |indices: &[i32]| {
        offset_fetch_request::OffsetFetchRequestTopics::default()
            .with_name(topic("plain"))
            .with_partition_indexes(indices.to_vec())
    };
    let asked = offset_fetch_request::OffsetFetchRequestGroup::default()
        .with_group_id(group("g"))
        .with_topics(Some(vec![named(&[1, 1, 0, 1]), named(&[0, 1]), named(&[2, 0])]));
    let request = OffsetFetchRequest::default().with_groups(vec![asked; TIMES]);
    let response = host.client.call(&request).await.unwrap();
    assert_eq!(response.groups.len(), 1);
    let described = |topic: &offset_fetch_response::OffsetFetchResponseTopics| {
        topic.partitions.iter().map(|one| (one.partition_index, one.committed_offset)).collect::<Vec<_>>()
    };
    let described: Vec<_> = response.groups[0].topics.iter().map(described).collect();
    assert_eq!(described, [vec![(1, 7), (0, 7)], vec![(2, -1)]]);
    for version in 1..=7 {
        let asked = offset_fetch_request::OffsetFetchRequestTopic::default()
            .with_name(topic("plain"))
            .with_partition_indexes(vec![1; TIMES]);
        let request =
            OffsetFetchRequest::default().with_group_id(group("g")).with_topics(Some(vec![asked; 2]));
        let response = host.client.send(version, &request).await.unwrap();
        assert_eq!(
            (response.topics.len(), response.topics[0].partitions.len()),
            (1, 1),
            "OffsetFetch v{version}"
        );
    }
    let asked = offset_for_leader_epoch_request::OffsetForLeaderTopic::default()
        .with_topic(topic("plain"))
        .with_partitions(vec![offset_for_leader_epoch_request::OffsetForLeaderPartition::default(); TIMES]);
    let response =
        host.client.call(&OffsetForLeaderEpochRequest::default().with_topics(vec![asked; 2])).await.unwrap();
    assert_eq!(response.topics.iter().map(|one| one.partitions.len()).sum::<usize>(), 1);
    let request = DescribeGroupsRequest::default().with_groups(vec![group("g"); TIMES]);
    assert_eq!(host.client.call(&request).await.unwrap().groups.len(), 1);
    let keys = [vec![text("g"); TIMES], vec![text("h")]].concat();
    let request = FindCoordinatorRequest::default().with_coordinator_keys(keys);
    assert_eq!(host.client.call(&request).await.unwrap().coordinators.len(), 2);
    let request = DeleteGroupsRequest::default().with_groups_names(vec![group("g"); TIMES]);
    let response = host.client.call(&request).await.unwrap();
    assert_eq!((response.results.len(), response.results[0].error_code), (1, 0));
}

async fn commit(host: &Host, id: &str) {
    let one = |index| {
        offset_commit_request::OffsetCommitRequestPartition::default()
            .with_partition_index(index)
            .with_committed_offset(7)
    };
    let named = offset_commit_request::OffsetCommitRequestTopic::default()
        .with_name(topic("plain"))
        .with_partitions(vec![one(0), one(1)]);
    let request = OffsetCommitRequest::default()
        .with_group_id(group(id))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![named]);
    let response = host.client.call(&request).await.unwrap();
    assert_eq!(response.topics[0].partitions[0].error_code, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_changes_in_a_request_are_refused() {
    let host = Host::start().await;
    host.create("plain", 1, &[]).await;
    let new = create_topics_request::CreatableTopic::default()
        .with_name(topic("new"))
        .with_num_partitions(1)
        .with_replication_factor(1);
    let response =
        host.client.call(&CreateTopicsRequest::default().with_topics(vec![new; TIMES])).await.unwrap();
    assert_eq!((response.topics.len(), response.topics[0].error_code), (1, 42));
    let more = create_partitions_request::CreatePartitionsTopic::default()
        .with_name(topic("plain"))
        .with_count(2)
        .with_assignments(None);
    let request = CreatePartitionsRequest::default().with_topics(vec![more; TIMES]);
    let response = host.client.call(&request).await.unwrap();
    assert_eq!((response.results.len(), response.results[0].error_code), (1, 42));
    let gone = delete_topics_request::DeleteTopicState::default().with_name(Some(topic("plain")));
    let response =
        host.client.call(&DeleteTopicsRequest::default().with_topics(vec![gone; TIMES])).await.unwrap();
    assert_eq!((response.responses.len(), response.responses[0].error_code), (1, 42));
    let altered = alter_configs_request::AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(text("plain"))
        .with_configs(vec![
            alter_configs_request::AlterableConfig::default()
                .with_name(text("retention.ms"))
                .with_value(Some(text("5"))),
        ]);
    let response =
        host.client.call(&AlterConfigsRequest::default().with_resources(vec![altered; 2])).await.unwrap();
    let codes: Vec<i16> = response.responses.iter().map(|one| one.error_code).collect();
    assert_eq!(codes, [42, 42]);
    let changed = incremental_alter_configs_request::AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(text("plain"))
        .with_configs(vec![
            incremental_alter_configs_request::AlterableConfig::default()
                .with_name(text("retention.ms"))
                .with_value(Some(text("5"))),
        ]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![changed; 2]);
    let response = host.client.call(&request).await.unwrap();
    let codes: Vec<i16> = response.responses.iter().map(|one| one.error_code).collect();
    assert_eq!(codes, [42, 42]);
    let (code, described) = host.alter("plain", &[("retention.ms", SET, Some("5")); 2], false).await;
    assert_eq!(
        (code, described.as_str()),
        (42, "a request must not name a config more than once, times=`2`")
    );
    // A value above the maximum length is refused before it is compared with the current list.
    let long = "x,".repeat(20_000);
    assert_eq!(host.alter("plain", &[("cleanup.policy", SUBTRACT, Some(&long))], false).await.0, 40);
    assert_eq!(host.metadata("plain").await.partitions.len(), 1);
    assert_eq!(host.metadata("new").await.error_code, 3);
    assert_eq!(host.describe("plain").await["retention.ms"].1, 5, "the config still has its default");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_oversized_response_only_closes_its_connection() {
    let host = Host::with_config(|config| {
        config.limits.request_bytes_max = 64 << 10;
        config.limits.in_flight_bytes_per_connection_max = 64 << 10;
    })
    .await;
    host.create("wide", 300, &[]).await;
    host.create("narrow", 1, &[]).await;
    let ask = |name: &str| {
        let asked = MetadataRequestTopic::default().with_name(Some(topic(name)));
        MetadataRequest::default().with_topics(Some(vec![asked]))
    };
    for (request, is_told) in
        [(ask("narrow"), true), (ask("wide"), false), (MetadataRequest::default().with_topics(None), false)]
    {
        let other = host.connect().await;
        let response = other.call(&request).await;
        assert_eq!(response.is_ok(), is_told, "{request:?}: {response:?}");
    }
    assert_eq!(host.metadata("narrow").await.error_code, 0);
    // All topics are created. Only the configs of some of them are omitted.
    let new = |index: usize| {
        create_topics_request::CreatableTopic::default()
            .with_name(topic(&format!("new-{index}")))
            .with_num_partitions(-1)
            .with_replication_factor(-1)
    };
    let request = CreateTopicsRequest::default().with_topics((0..9).map(new).collect());
    let response = host.client.call(&request).await.unwrap();
    let described: Vec<(i16, i16, bool)> = response
        .topics
        .iter()
        .map(|one| (one.error_code, one.topic_config_error_code, one.configs.iter().flatten().count() > 0))
        .collect();
    assert_eq!((described[0], described[8]), ((0, 0, true), (0, 10, false)));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_number_of_partitions_per_request_is_limited() {
    let host = Host::start().await;
    let ask = |name: &str, partitions| {
        create_topics_request::CreatableTopic::default()
            .with_name(topic(name))
            .with_num_partitions(partitions)
            .with_replication_factor(-1)
    };
    for (second, codes) in [(4_000, [0, 0]), (4_001, [44, 44])] {
        let request = CreateTopicsRequest::default()
            .with_topics(vec![ask("a", 6_000), ask("b", second)])
            .with_validate_only(true);
        let response = host.client.call(&request).await.unwrap();
        assert_eq!([0, 1].map(|at| response.topics[at].error_code), codes, "{second}");
    }
}

/// Long names are truncated in error messages. A name of 32 KB, repeated for each of many partitions, would
/// exceed the memory limit.
#[tokio::test(flavor = "multi_thread")]
async fn long_names_are_truncated_in_messages() {
    let host = Host::start().await;
    let part = |index| produce_request::PartitionProduceData::default().with_index(index);
    let data = produce_request::TopicProduceData::default()
        .with_name(topic(&"x".repeat(32_000)))
        .with_partition_data((0..100).map(part).collect());
    let request = ProduceRequest::default().with_acks(-1).with_topic_data(vec![data]);
    for version in ApiKey::Produce.api().min..=12 {
        let response = host.client.send(version, &request).await.unwrap();
        let parts = &response.responses[0].partition_responses;
        assert_eq!((parts.len(), parts[0].error_code), (100, 3));
        let text = parts[99].error_message.as_ref().map_or(0, |text| text.len());
        assert!((version < 8) == (text == 0) && text < 400, "{text} bytes in v{version}");
    }
}
