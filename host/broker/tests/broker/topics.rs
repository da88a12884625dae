//! Topics and their configs: creation, description, changes, deletion and restarts.

use verbatim_batch::NewRecord;
use verbatim_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use verbatim_protocol::messages::create_topics_request::CreatableTopic;
use verbatim_protocol::messages::delete_topics_request::DeleteTopicState;
use verbatim_protocol::messages::describe_configs_request::DescribeConfigsResource;
use verbatim_protocol::messages::metadata_request::MetadataRequestTopic;
use verbatim_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, DescribeConfigsRequest,
    MetadataRequest,
};
use verbatim_protocol::tag::Marked as _;

use crate::support::{
    APPEND, COPY, DELETE, EXACT, Fetch, Host, SET, SUBTRACT, TIME_MS, batch, builder, order, text, topic,
};

#[tokio::test(flavor = "multi_thread")]
async fn small_segments_are_refused_on_normal_topics() {
    let host = Host::with_config(|config| config.limits.segment_bytes_min = 1 << 20).await;
    let small = ("segment.bytes", "14");
    let (code, refused) = host.create("plain", 1, &[small]).await;
    assert!(code == 40 && refused.contains("at least 1048576"), "{code} {refused}");
    host.create("plain", 1, &[("segment.bytes", "1048576")]).await;
    assert_eq!(host.alter("plain", &[(small.0, SET, Some(small.1))], false).await.0, 40);
    host.exact("copy", &[small, ("segment.ms", "1"), ("segment.index.bytes", "4")]).await;
    let batches: Vec<Vec<u8>> =
        (0..4_096).map(|base| builder(base, 0, &[]).record(record(base)).build().unwrap()).collect();
    host.write("copy", &batches.concat(), &order((0, -1), (4_096, 0))).await;
    assert!(segments(&host) <= 2, "one request made {} segments", segments(&host));
    assert_eq!(host.describe("copy").await[small.0].0, "14");
    // The value prevents neither the promotion nor later writes.
    assert_eq!(host.alter("copy", &[("produce.at.offset", DELETE, None)], false).await.0, 0);
    assert_eq!(host.produce("copy", &batch(0, 0, &["a"]), None).await.error_code, 0);
    // Batches that are too far apart for one segment begin a new segment each, so their number per request is
    // limited.
    host.exact("far", &[]).await;
    let far = |count: i64| (0..count).flat_map(|at| batch(at << 32, 0, &["a"])).collect::<Vec<u8>>();
    let response = host.produce("far", &far(17), Some(&order((0, -1), (1 << 40, 0)))).await;
    assert_eq!(response.error_code, 10, "{:?}", response.error_message);
    host.write("far", &far(16), &order((0, -1), (1 << 40, 0))).await;
}

/// Creates a record with a timestamp one second after that of the previous offset.
fn record(offset: i64) -> NewRecord<'static> {
    NewRecord::new(0, TIME_MS + offset * 1_000).value(b"value")
}

/// Returns the number of segments of the topic `copy`.
fn segments(host: &Host) -> usize {
    let files = std::fs::read_dir(host.data().join("copy-0")).unwrap();
    files.filter(|file| file.as_ref().unwrap().path().extension().is_some_and(|kind| kind == "log")).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn long_values_are_refused() {
    let host = Host::start().await;
    const LIST: &str = "leader.replication.throttled.replicas";
    let fits = "x".repeat(32_767);
    let long = "x".repeat(32_768);
    let (code, refused) = host.create("long", 1, &[(LIST, &long)]).await;
    assert!(code == 40 && refused.contains("at most 32767 bytes, length=`32768`"), "{code} {refused}");
    assert_eq!(host.create("fits", 1, &[(LIST, &fits)]).await.0, 0);
    for (operation, value) in [(SET, long.as_str()), (APPEND, "y")] {
        assert_eq!(host.alter("fits", &[(LIST, operation, Some(value))], false).await.0, 40);
    }
    assert_eq!(host.describe("fits").await[LIST].0, fits);
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_topics_are_refused_by_name() {
    let host = Host::start().await;
    assert_eq!(host.create("there", 1, &[]).await.0, 0);
    for (name, partitions, config, code, part) in [
        ("there", 1, None, 36, "there"),
        ("a/b", 1, None, 17, "a/b"),
        ("n", 0, None, 37, "`0`"),
        ("n", -2, None, 37, "`-2`"),
        ("n", 10_001, None, 37, "10000"),
        ("n", 1, Some(("no.such.property", "1")), 40, "no.such.property"),
        ("n", 1, Some(("retention.ms", "x")), 40, "retention.ms"),
        ("n", 1, Some(("compression.type", "zstd")), 40, "producer"),
        ("n", 1, Some(("produce.module", "missing")), 40, "missing"),
        ("n", 1, Some(("produce.at.offset", "maybe")), 40, "true or false"),
    ] {
        let (found, text) = host.create(name, partitions, config.as_slice()).await;
        assert_eq!(found, code, "{name} {partitions} {config:?}: {text}");
        assert!(text.contains(part), "{text} lacks {part}");
    }
    assert_eq!(host.metadata("n").await.error_code, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_and_assignments_beyond_one_node_are_refused() {
    let host = Host::start().await;
    let new = |factor| {
        CreatableTopic::default().with_name(topic("n")).with_num_partitions(1).with_replication_factor(factor)
    };
    let assigned = new(-1).with_assignments(vec![Default::default()]);
    for (asked, code) in [(vec![new(2)], 38), (vec![assigned], 39), (vec![new(1), new(1)], 42)] {
        let response = host.client.call(&CreateTopicsRequest::default().with_topics(asked)).await.unwrap();
        assert!(response.topics.iter().all(|topic| topic.error_code == code), "{response:?}");
    }
    assert_eq!(host.create_as("n", 3, &[], true).await.0, 0);
    assert_eq!(host.metadata("n").await.error_code, 3, "the request only validates");
}

#[tokio::test(flavor = "multi_thread")]
async fn properties_are_described_with_their_sources_and_survive_a_restart() {
    let host = Host::start().await;
    assert_eq!(host.create("t", 2, &[("retention.ms", "1000"), ("cleanup.policy", "compact")]).await.0, 0);
    let host = host.restart().await;
    let rows = host.describe("t").await;
    assert_eq!(rows["retention.ms"], ("1000".to_owned(), 1));
    assert_eq!(rows["cleanup.policy"], ("compact".to_owned(), 1));
    assert_eq!(rows["segment.bytes"], ("1073741824".to_owned(), 5));
    assert_eq!(rows["produce.at.offset"], ("false".to_owned(), 5));
    let found = host.metadata("t").await;
    assert_eq!((found.error_code, found.partitions.len()), (0, 2));
    let by_id = MetadataRequestTopic::default().with_topic_id(found.topic_id).with_name(None);
    let response =
        host.client.call(&MetadataRequest::default().with_topics(Some(vec![by_id]))).await.unwrap();
    assert_eq!(response.topics[0].name, Some(topic("t")));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_broker_describes_its_configuration() {
    let host = Host::start().await;
    let ask = |kind, name: &str| {
        DescribeConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(text(name))
            .with_configuration_keys(None)
    };
    let request = DescribeConfigsRequest::default()
        .with_include_synonyms(true)
        .with_include_documentation(true)
        .with_resources(vec![ask(4, "1"), ask(4, "2"), ask(2, "none"), ask(8, "1")]);
    let response = host.client.call(&request).await.unwrap();
    let codes: Vec<i16> = response.results.iter().map(|result| result.error_code).collect();
    assert_eq!(codes, [0, 42, 3, 42]);
    let row =
        response.results[0].configs.iter().find(|row| row.name.as_str() == "message.max.bytes").unwrap();
    assert!(row.read_only && row.config_type == 3 && !row.synonyms.is_empty());
    assert!(row.documentation.as_ref().is_some_and(|doc| doc.contains("batch")));
}

#[tokio::test(flavor = "multi_thread")]
async fn properties_of_normal_topics_change_together_or_not_at_all() {
    let host = Host::start().await;
    host.create("t", 1, &[]).await;
    let changes = [("cleanup.policy", APPEND, Some("compact")), ("retention.ms", SET, Some("5"))];
    assert_eq!(host.alter("t", &changes, false).await.0, 0);
    let rows = host.describe("t").await;
    assert_eq!((rows["cleanup.policy"].0.as_str(), rows["retention.ms"].0.as_str()), ("delete,compact", "5"));
    let changes = [("cleanup.policy", SUBTRACT, Some("delete")), ("retention.ms", DELETE, None)];
    assert_eq!(host.alter("t", &changes, false).await.0, 0);
    let rows = host.describe("t").await;
    assert_eq!((rows["cleanup.policy"].0.as_str(), rows["retention.ms"].1), ("compact", 5));
    // R15 applies from now on.
    assert_eq!(host.produce("t", &batch(0, 0, &["no key"]), None).await.error_code, 87);
    for (changes, code) in [
        (vec![("max.message.bytes", SET, Some("10")), ("retention.ms", SET, Some("x"))], 40),
        (vec![("retention.ms", APPEND, Some("1"))], 40),
        (vec![("compression.type", SET, Some("gzip"))], 40),
        (vec![("produce.at.offset", SET, Some("true"))], 40),
        (vec![("produce.at.offset.rewrite", SET, Some("allow"))], 40),
        (vec![("produce.module", SET, Some("missing"))], 40),
        (vec![("retention.ms", 9, Some("1"))], 42),
    ] {
        assert_eq!(host.alter("t", &changes, false).await.0, code, "{changes:?}");
    }
    assert_eq!(
        host.describe("t").await["max.message.bytes"].1,
        5,
        "a refused change must not be applied partially"
    );
    assert_eq!(
        host.alter("t", &[("produce.at.offset", DELETE, None)], false).await.0,
        0,
        "there is nothing to remove"
    );
    assert_eq!(host.alter("none", &[("retention.ms", DELETE, None)], false).await.0, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_mirror_changes_properties_that_affect_the_data() {
    let host = Host::start().await;
    host.exact("own", &[]).await;
    assert_eq!(host.alter("own", &[("retention.ms", SET, Some("5"))], false).await.0, 0);
    host.exact("copy", &[COPY, ("compression.type", "zstd")]).await;
    for (changes, marked, code) in [
        (vec![("retention.ms", SET, Some("5"))], false, 44),
        (vec![("retention.ms", SET, Some("5"))], true, 0),
        (vec![("min.insync.replicas", SET, Some("2"))], false, 0),
        (vec![("produce.at.offset.validation", SET, Some("records"))], false, 0),
        (vec![("produce.at.offset", SET, Some("true"))], true, 40),
        (vec![("produce.at.offset.rewrite", SET, Some("allow"))], true, 40),
    ] {
        assert_eq!(host.alter("copy", &changes, marked).await.0, code, "{changes:?} marked {marked}");
    }
    // R41: two replicas are required, and there is only one.
    let response = host.produce("copy", &batch(0, 0, &["a"]), Some(&order((0, -1), (1, 0)))).await;
    assert_eq!(response.error_code, 19);
}

/// Many tools send only the configs that they change in AlterConfigs.
#[tokio::test(flavor = "multi_thread")]
async fn replacing_all_properties_keeps_protective_ones() {
    let host = Host::start().await;
    let own = [
        ("produce.at.offset.rewind", "truncate"),
        ("produce.at.offset.rewrite", "allow"),
        ("produce.at.offset.source.topic.id", "AAAAAAAAAAAAAAAAAAAAAQ"),
        ("produce.at.offset.validation", "records"),
        ("produce.module", "exact-mirroring"),
    ];
    host.exact("copy", &[&own[..], &[("min.insync.replicas", "1"), ("segment.ms", "9")]].concat()).await;
    host.create("plain", 1, &[("retention.ms", "7")]).await;
    assert_eq!(host.replace("copy", &[("min.insync.replicas", "1")]).await, (0, String::new()));
    let rows = host.describe("copy").await;
    for (name, value) in own.into_iter().chain([EXACT]) {
        assert_eq!(rows[name], (value.to_owned(), 1), "{name}");
    }
    assert_eq!(rows["segment.ms"].1, 5, "other properties are replaced");
    assert_eq!(host.replace("copy", &[("produce.at.offset.validation", "header")]).await.0, 0);
    assert_eq!(host.describe("copy").await["produce.at.offset.validation"].0, "header");
    assert_eq!(host.replace("plain", &[("segment.bytes", "2000000")]).await.0, 0);
    let rows = host.describe("plain").await;
    assert_eq!((rows["retention.ms"].1, rows["segment.bytes"].0.as_str()), (5, "2000000"));
}

#[tokio::test(flavor = "multi_thread")]
async fn partitions_are_added_and_those_of_a_copy_by_its_mirror_only() {
    let host = Host::start().await;
    host.exact("copy", &[COPY]).await;
    host.exact("own", &[]).await;
    host.create("plain", 2, &[]).await;
    let grow = async |name: &str, count, marked| {
        let asked =
            CreatePartitionsTopic::default().with_name(topic(name)).with_count(count).with_assignments(None);
        let mut request = CreatePartitionsRequest::default().with_topics(vec![asked]);
        if marked {
            request.set_mark();
        }
        host.client.call(&request).await.unwrap().results[0].error_code
    };
    for (name, count, marked, code) in [
        ("copy", 2, false, 44),
        ("copy", 2, true, 0),
        ("own", 2, false, 0),
        ("plain", 2, false, 37),
        ("plain", 3, false, 0),
        ("none", 3, false, 3),
    ] {
        assert_eq!(grow(name, count, marked).await, code, "{name} {count} {marked}");
    }
    let host = host.restart().await;
    assert_eq!(host.metadata("copy").await.partitions.len(), 2);
    let codes: Vec<i16> =
        host.metadata("plain").await.partitions.iter().map(|part| part.error_code).collect();
    assert_eq!(codes, [0, 0, 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_topic_is_gone_with_its_data_and_its_name_is_free() {
    let host = Host::start().await;
    host.create("t", 2, &[]).await;
    host.produce("t", &batch(0, 0, &["old"]), None).await;
    let id = host.metadata("t").await.topic_id;
    let delete = async |state| {
        let response =
            host.client.call(&DeleteTopicsRequest::default().with_topics(vec![state])).await.unwrap();
        response.responses[0].error_code
    };
    let by_id = DeleteTopicState::default().with_name(None).with_topic_id(id);
    assert_eq!(delete(by_id.clone()).await, 0);
    assert_eq!(delete(by_id).await, 100);
    assert_eq!(delete(DeleteTopicState::default().with_name(Some(topic("t")))).await, 3);
    assert_eq!(delete(DeleteTopicState::default().with_name(None)).await, 42);
    assert!(!host.data().join("t-0").exists() && !host.data().join("t-1").exists());
    assert_eq!(host.fetch("t", Fetch::at(0)).await.error_code, 3);
    assert_eq!(host.create("t", 1, &[]).await.0, 0);
    assert_ne!(host.metadata("t").await.topic_id, id);
    assert_eq!(host.list("t", -1, false).await.1, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_partition_is_offline_by_name_and_the_others_serve() {
    let host = Host::start().await;
    host.create("good", 1, &[]).await;
    host.create("bad", 1, &[]).await;
    host.produce("bad", &batch(0, 0, &["x"]), None).await;
    let folder = host.data().join("bad-0");
    let left = host.stop().await;
    std::fs::rename(&folder, folder.with_extension("gone")).unwrap();
    let host = Host::start_in(left).await;
    let response = host.produce("bad", &batch(0, 0, &["y"]), None).await;
    assert_eq!(response.error_code, 56);
    assert!(response.error_message.unwrap().contains("bad"));
    let partition = &host.metadata("bad").await.partitions[0];
    assert_eq!((partition.error_code, partition.leader_id.0, partition.offline_replicas.len()), (5, -1, 1));
    assert_eq!(host.fetch("bad", Fetch::at(0)).await.error_code, 56);
    assert_eq!(host.produce("good", &batch(0, 0, &["y"]), None).await.error_code, 0);
}
