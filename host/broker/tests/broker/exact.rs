//! Exact writes over the network: their conditions, the response's tag, and the state after a restart.

use bytes::Bytes;
use verbatim_broker::{FlushPolicy, format_topic_id};
use verbatim_protocol::messages::produce_request::PartitionProduceData;
use verbatim_protocol::tag::{AnswerTag, EpochEntry, RequestTag, TAG};

use crate::support::{EXACT, Fetch, Host, answer_tag, batch, order};

#[tokio::test(flavor = "multi_thread")]
async fn r26_an_exact_topic_takes_tagged_writes_of_its_source_for_all_replicas_only() {
    let host = Host::start().await;
    let source = uuid::Uuid::from_u128(7);
    host.exact("copy", &[("produce.at.offset.source.topic.id", &format_topic_id(source))]).await;
    host.create("plain", 1, &[]).await;
    let written = batch(100, 5, &["a"]);
    let tagged = order((0, -1), (101, 5));
    assert_eq!(host.produce("copy", &written, None).await.error_code, 44);
    assert_eq!(host.produce("plain", &batch(0, 0, &["a"]), Some(&tagged)).await.error_code, 44);
    let (response, _) = host.produce_as(12, 1, "copy", &written, Some(&tagged)).await;
    assert_eq!((response.error_code, answer_tag(&response).end), (44, 0));
    let other = RequestTag { source_topic_id: [9; 16], ..tagged.clone() };
    let response = host.produce("copy", &written, Some(&other)).await;
    assert_eq!((response.error_code, answer_tag(&response).end), (103, 0));
    let right = RequestTag { source_topic_id: *source.as_bytes(), ..tagged.clone() };
    assert_eq!(host.write("copy", &written, &right).await.end, 101);
    // An unknown source id matches any topic.
    assert_eq!(host.write("copy", &batch(101, 5, &["b"]), &order((101, 5), (102, 5))).await.end, 102);
}

#[tokio::test(flavor = "multi_thread")]
async fn r26a_an_invalid_tag_is_refused() {
    let host = Host::start().await;
    host.exact("copy", &[]).await;
    host.write("copy", &batch(7, 3, &["a"]), &order((0, -1), (8, 3))).await;
    for bytes in [&b""[..], &[2; 67], &[1; 66]] {
        let mut partition =
            PartitionProduceData::default().with_records(Some(Bytes::from(batch(0, 0, &["a"]))));
        partition.unknown_tagged_fields.insert(TAG, Bytes::copy_from_slice(bytes));
        let (response, _) = host.produce_raw(12, -1, "copy", partition).await;
        let text = response.error_message.clone().unwrap_or_default();
        assert_eq!(response.error_code, 42, "{text:?}");
        assert!(text.contains("12486"), "{text:?}");
        assert_eq!(
            answer_tag(&response),
            AnswerTag { end: 8, shown_epoch: 3, last_epoch: 3, diverged: None }
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_tag_of_the_response_contains_the_position() {
    let host = Host::start().await;
    host.exact("copy", &[]).await;
    let near = batch(100, 5, &["a", "b"]);
    let far = batch(5_000_000_000, 7, &["c"]);
    let position = host.write("copy", &near, &order((0, -1), (102, 6))).await;
    assert_eq!(position, AnswerTag { end: 102, shown_epoch: 6, last_epoch: 5, diverged: None });
    let position = host.write("copy", &far, &order((102, 5), (5_000_000_001, 7))).await;
    assert_eq!(position, AnswerTag { end: 5_000_000_001, shown_epoch: 7, last_epoch: 7, diverged: None });

    // R22: the response contains the actual end and epoch.
    let response = host.produce("copy", &batch(102, 5, &["x"]), Some(&order((102, 5), (103, 7)))).await;
    assert_eq!((response.error_code, answer_tag(&response)), (1, position));
    // R23: the response contains the first difference.
    let response = host
        .produce("copy", &batch(100, 5, &["a", "z"]), Some(&order((5_000_000_001, 7), (5_000_000_001, 7))))
        .await;
    assert_eq!((response.error_code, answer_tag(&response).end), (87, 5_000_000_001));
    assert!(matches!(answer_tag(&response).diverged, Some(100 | 101)), "{:?}", answer_tag(&response));
    // R21: a stored batch is acknowledged at its offset, and nothing is appended.
    let response = host.produce("copy", &near, Some(&order((0, -1), (102, 6)))).await;
    assert_eq!(
        (response.error_code, response.base_offset, answer_tag(&response).end),
        (0, 100, 5_000_000_001)
    );
    // The two batches are in different segments, and a read does not cross segments.
    assert_eq!(host.fetch("copy", Fetch::at(0)).await.records, Some(Bytes::from(near)));
    assert_eq!(host.fetch("copy", Fetch::at(102)).await.records, Some(Bytes::from(far)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_names_the_batch_and_leaves_other_partitions_alone() {
    let host = Host::start().await;
    host.exact("copy", &[]).await;
    let batches = [batch(10, 5, &["a"]), batch(11, 4, &["b"])].concat();
    let response = host.produce("copy", &batches, Some(&order((0, -1), (12, 5)))).await;
    assert_eq!((response.error_code, response.base_offset, response.log_start_offset), (74, -1, -1));
    assert_eq!(response.record_errors[0].batch_index, 1);
    assert!(response.error_message.is_some());
    assert_eq!((answer_tag(&response).end, answer_tag(&response).last_epoch), (0, -1));
    assert_eq!(host.list("copy", -1, false).await.1, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn r36b_transactional_writes_to_normal_topics_are_refused_and_repetitions_are_not_stored() {
    let host = Host::start().await;
    host.create("plain", 1, &[]).await;
    let idempotent = crate::support::builder(0, 0, &["a", "b"]).producer(9, 0, 0).build().unwrap();
    for _ in 0..2 {
        let response = host.produce("plain", &idempotent, None).await;
        assert_eq!((response.error_code, response.base_offset), (0, 0));
    }
    let gap = crate::support::builder(0, 0, &["c"]).producer(9, 0, 5).build().unwrap();
    assert_eq!(host.produce("plain", &gap, None).await.error_code, 45);
    let transactional =
        crate::support::builder(0, 0, &["c"]).producer(9, 0, 2).transactional().build().unwrap();
    assert_eq!(host.produce("plain", &transactional, None).await.error_code, 53);
    assert_eq!(host.list("plain", -1, false).await.1, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn facts_and_epochs_of_a_copy_are_its_sources_after_a_restart() {
    let host = Host::start().await;
    host.exact("copy", &[]).await;
    host.create("plain", 1, &[]).await;
    let written = batch(100, 5, &["a", "b"]);
    host.write("copy", &written, &order((0, -1), (102, 5))).await;
    // A request without records advances the end, begins an epoch without data, and moves the start beyond
    // the first batch.
    let tail = RequestTag {
        source_start: 101,
        end_to: Some(110),
        entries: vec![EpochEntry { epoch: 8, start: 110 }],
        ..order((102, 5), (120, 9))
    };
    let answered = host.write("copy", &[], &tail).await;
    assert_eq!(answered, AnswerTag { end: 110, shown_epoch: 9, last_epoch: 8, diverged: None });
    let host = host.restart().await;
    assert_eq!(host.shown("copy").await, 9);
    assert_eq!(host.list("copy", -2, false).await, (0, 101, -1, 5));
    assert_eq!(host.list("copy", -1, false).await, (0, 110, -1, 9));
    assert_eq!(host.epoch_end("copy", 5, -1).await, (0, 5, 110));
    assert_eq!(host.fetch("copy", Fetch::at(101)).await.records, Some(Bytes::from(written)));
    let answered = host.write("copy", &batch(115, 9, &["c"]), &order((110, 5), (120, 9))).await;
    assert_eq!(answered.end, 116);
    // The epoch of a normal partition increases with each start.
    assert_eq!(host.shown("plain").await, 1);
    let host = host.restart().await;
    assert_eq!((host.shown("plain").await, host.shown("copy").await), (2, 9));
}

#[tokio::test(flavor = "multi_thread")]
async fn r30_a_request_may_contain_several_epochs() {
    let host = Host::start().await;
    host.exact("copy", &[]).await;
    let written = [batch(10, 3, &["a"]), batch(20, 5, &["b"]), batch(21, 6, &["c"])].concat();
    let tag = RequestTag {
        // Epoch 4 has no data left, epoch 5 began before its remaining data, and epoch 7 has no data yet.
        entries: [(4, 15), (5, 18), (7, 22)].map(|(epoch, start)| EpochEntry { epoch, start }).into(),
        ..order((0, -1), (22, 7))
    };
    let answered = host.write("copy", &written, &tag).await;
    assert_eq!(answered, AnswerTag { end: 22, shown_epoch: 7, last_epoch: 7, diverged: None });
    assert_eq!(host.fetch("copy", Fetch::at(10)).await.records, Some(Bytes::from(written)));
    for (asked, answered) in
        [(3, (0, 3, 15)), (4, (0, 4, 18)), (5, (0, 5, 21)), (6, (0, 6, 22)), (7, (0, 7, 22))]
    {
        assert_eq!(host.epoch_end("copy", asked, -1).await, answered, "epoch {asked}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn r31_a_truncation_is_applied_only_if_the_topic_allows_it() {
    let host = Host::start().await;
    host.exact("copy", &[]).await;
    host.write("copy", &[batch(0, 1, &["a"]), batch(1, 1, &["b"])].concat(), &order((0, -1), (2, 1))).await;
    let rewind = RequestTag { truncate_to: Some(1), ..order((2, 1), (1, 2)) };
    assert_eq!(host.produce("copy", &[], Some(&rewind)).await.error_code, 44);
    let allowed = [("produce.at.offset.rewind", crate::support::SET, Some("truncate"))];
    assert_eq!(host.alter("copy", &allowed, false).await.0, 0);
    let response = host.produce("copy", &batch(1, 2, &["c"]), Some(&rewind)).await;
    assert_eq!((response.error_code, answer_tag(&response).end, answer_tag(&response).last_epoch), (0, 2, 2));
    let expected = [batch(0, 1, &["a"]), batch(1, 2, &["c"])].concat();
    assert_eq!(host.fetch("copy", Fetch::at(0)).await.records, Some(Bytes::from(expected)));
    assert_eq!(host.create("other", 1, &[EXACT, ("produce.at.offset.rewind", "sometimes")]).await.0, 40);
}

#[tokio::test(flavor = "multi_thread")]
async fn r12_an_exact_topic_only_has_the_hosts_batch_limit() {
    let large = batch(5, 1, &["a", &"x".repeat(2_000)]);
    let host = Host::with_config(|config| config.limits.exact_batch_bytes_max = large.len() - 1).await;
    host.exact("copy", &[("max.message.bytes", "10"), ("segment.bytes", "100")]).await;
    let response =
        host.produce("copy", &[batch(4, 1, &["b"]), large].concat(), Some(&order((0, -1), (7, 1)))).await;
    assert_eq!(
        (response.error_code, answer_tag(&response).end, response.record_errors[0].batch_index),
        (10, 0, 1)
    );
    let fits = batch(5, 1, &["a", &"x".repeat(1_999)]);
    assert_eq!(host.write("copy", &fits, &order((0, -1), (7, 1))).await.end, 7);
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_data_is_readable_and_survives_a_clean_restart() {
    for flush in [FlushPolicy::Always, FlushPolicy::Interval, FlushPolicy::Never] {
        let host = Host::with_config(|config| {
            config.flush = flush;
            config.append_threads = Some(1);
        })
        .await;
        host.exact("copy", &[]).await;
        let written = batch(5, 1, &["a"]);
        host.write("copy", &written, &order((0, -1), (6, 1))).await;
        let fetched = host.fetch("copy", Fetch::at(0)).await;
        assert_eq!(
            (fetched.high_watermark, fetched.records),
            (6, Some(Bytes::from(written.clone()))),
            "{flush:?}"
        );
        let host = host.restart().await;
        assert_eq!(host.fetch("copy", Fetch::at(0)).await.records, Some(Bytes::from(written)), "{flush:?}");
    }
}
