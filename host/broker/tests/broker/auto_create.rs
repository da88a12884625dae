//! Auto-creation of topics.

use verbatim_protocol::messages::metadata_request::MetadataRequestTopic;
use verbatim_protocol::messages::*;

use crate::support::{Host, batch, topic};

/// Requests metadata. Returns name, error code and number of partitions of each topic.
async fn ask(host: &Host, version: i16, names: &[&str], allow: bool) -> Vec<(String, i16, usize)> {
    let named = |name: &&str| MetadataRequestTopic::default().with_name(Some(topic(name)));
    let request = MetadataRequest::default()
        .with_topics(Some(names.iter().map(named).collect()))
        .with_allow_auto_topic_creation(allow);
    let response = host.client.send(version, &request).await.unwrap();
    let fields = |one: metadata_response::MetadataResponseTopic| {
        (one.name.unwrap_or_default().to_string(), one.error_code, one.partitions.len())
    };
    response.topics.into_iter().map(fields).collect()
}

fn topics(all: &[(&str, i16, usize)]) -> Vec<(String, i16, usize)> {
    all.iter().map(|(name, code, partitions)| ((*name).to_owned(), *code, *partitions)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn topics_are_created_where_host_and_client_allow_it() {
    let host = Host::with_config(|config| {
        config.auto_create_topics = true;
        config.default_partitions = 3;
    })
    .await;
    assert_eq!(ask(&host, 12, &["no"], false).await, topics(&[("no", 3, 0)]));
    let illegal = ["a/b", "__consumer_offsets", "__transaction_state", "__share_group_state"];
    let expected = topics(&[(illegal[0], 17, 0), (illegal[1], 3, 0), (illegal[2], 3, 0), (illegal[3], 3, 0)]);
    assert_eq!(ask(&host, 12, &illegal, true).await, expected);
    // Before v4, clients could not disable auto-creation.
    assert_eq!(ask(&host, 1, &["old"], true).await, topics(&[("old", 0, 3)]));
    assert_eq!(ask(&host, 12, &["new", "new", "old"], true).await, topics(&[("new", 0, 3), ("old", 0, 3)]));
    assert_eq!(host.produce("new", &batch(0, 0, &["a"]), None).await.error_code, 0);
    assert_eq!(host.create("named", -1, &[]).await.0, 0);
    assert_eq!(host.metadata("named").await.partitions.len(), 3);
    let many: Vec<String> = (0..101).map(|index| format!("many-{index}")).collect();
    let many: Vec<&str> = many.iter().map(String::as_str).collect();
    let missing = ask(&host, 12, &many, true).await.iter().filter(|one| one.1 == 3).count();
    assert_eq!(missing, 1, "one request creates at most 100 topics");
    assert!(
        ask(&host, 12, &many, true).await.iter().all(|one| one.1 == 0),
        "the next request creates the others"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn auto_creation_is_disabled_by_default() {
    let host = Host::start().await;
    for version in [1, 12] {
        assert_eq!(ask(&host, version, &["new"], true).await, topics(&[("new", 3, 0)]));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_topics_with_protective_properties_are_not_auto_created() {
    let host = Host::with_config(|config| config.auto_create_topics = true).await;
    let exact = [("produce.at.offset", "true")];
    for (name, properties) in [("exact", &exact[..]), ("plain", &[])] {
        assert_eq!(host.create(name, 1, properties).await.0, 0);
        host.delete(name).await;
    }
    assert_eq!(ask(&host, 12, &["exact", "plain"], true).await, topics(&[("exact", 3, 0), ("plain", 0, 1)]));
    assert_eq!(host.create("exact", 1, &[]).await.0, 0);
    host.delete("exact").await;
    assert_eq!(
        ask(&host, 12, &["exact"], true).await,
        topics(&[("exact", 0, 1)]),
        "the last deleted topic had no such properties"
    );
}
