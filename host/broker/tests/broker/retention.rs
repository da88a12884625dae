//! Retention: by size, by time, after changes at run time, on an exact topic only on request, and never on a copy.

use std::time::{Duration, Instant};

use verbatim_batch::frames;
use verbatim_broker::Config;

use crate::support::{COPY, DELETE, EXACT, Fetch, Host, SET, TIME_MS, batch, order};

/// The maximum wait for an expected change.
const PATIENCE: Duration = Duration::from_secs(60);
const NEVER: &str = "-1";
const RETENTION: (&str, &str) = ("produce.at.offset.retention", "true");

fn often(config: &mut Config) {
    config.retention_check_interval = Duration::from_millis(20);
}

/// Values for a batch of which two fit into a segment.
fn values() -> [&'static str; 3] {
    ["0123456789", "0123456789", "0123456789"]
}

async fn fill(host: &Host, name: &str, batches: i64) {
    for index in 0..batches {
        let response = host.produce(name, &batch(0, 0, &values()), None).await;
        assert_eq!((response.error_code, response.base_offset % 3), (0, 0), "batch {index}");
    }
}

async fn create(host: &Host, name: &str, more: &[(&str, &str)]) {
    let length = batch(0, 0, &values()).len();
    let segment = (2 * length).to_string();
    let configs = [&[("segment.bytes", segment.as_str())], more].concat();
    assert_eq!(host.create(name, 1, &configs).await, (0, String::new()));
}

async fn start(host: &Host, name: &str) -> i64 {
    let (code, offset, ..) = host.list(name, -2, false).await;
    assert_eq!(code, 0);
    offset
}

/// Waits until the log start offset has this value.
async fn reaches(host: &Host, name: &str, offset: i64) {
    let begun = Instant::now();
    loop {
        let now = start(host, name).await;
        assert!(now <= offset, "the start moved to {now}, expected {offset}");
        if now == offset {
            return;
        }
        assert!(begun.elapsed() < PATIENCE, "the start remains at {now}, expected {offset}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Waits until retention has removed the data of another topic twice. All segments that were due before have
/// been removed by then.
async fn wait_for_two_checks(host: &Host, name: &str) {
    create(host, name, &[("retention.ms", "1")]).await;
    for round in 1..=2 {
        fill(host, name, 1).await;
        reaches(host, name, 3 * round).await;
    }
}

fn segments(host: &Host, folder: &str) -> usize {
    let names = std::fs::read_dir(host.data().join(folder)).unwrap().map(|entry| entry.unwrap().file_name());
    names.filter(|name| name.to_str().unwrap().ends_with(".log")).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_by_size_removes_the_oldest_segments() {
    let host = Host::with_config(often).await;
    let kept = (5 * batch(0, 0, &values()).len()).to_string();
    create(&host, "t", &[("retention.ms", NEVER), ("retention.bytes", &kept)]).await;
    fill(&host, "t", 9).await;
    // There are 9 batches in segments of 2. Without the first 4 batches, 5 remain. Removing 2 more would
    // leave less than the minimum size.
    reaches(&host, "t", 12).await;
    wait_for_two_checks(&host, "other").await;
    assert_eq!(start(&host, "t").await, 12);
    assert_eq!(host.fetch("t", Fetch::at(11)).await.error_code, 1);
    let whole = host.fetch("t", Fetch::at(13)).await;
    let first = frames(whole.records.as_ref().unwrap()).next().unwrap().header().unwrap();
    assert_eq!((whole.error_code, first.base_offset), (0, 12));
    assert_eq!(host.list("t", TIME_MS, false).await, (0, 12, TIME_MS, 0));
    assert_eq!(segments(&host, "t-0"), 3);
    let host = host.restart().await;
    assert_eq!((start(&host, "t").await, segments(&host, "t-0")), (12, 3));
    assert_eq!(host.produce("t", &batch(0, 0, &values()), None).await.base_offset, 27);
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_by_time_can_remove_all_records() {
    let host = Host::with_config(often).await;
    create(&host, "t", &[("retention.ms", NEVER)]).await;
    fill(&host, "t", 5).await;
    wait_for_two_checks(&host, "other").await;
    assert_eq!((start(&host, "t").await, segments(&host, "t-0")), (0, 3), "retention by time is disabled");
    // The records are years old.
    assert_eq!(host.alter("t", &[("retention.ms", SET, Some("3600000"))], false).await.0, 0);
    reaches(&host, "t", 15).await;
    assert_eq!(host.list("t", -1, false).await.1, 15);
    assert_eq!(host.list("t", TIME_MS, false).await, (0, -1, -1, -1));
    assert_eq!(host.fetch("t", Fetch::at(14)).await.error_code, 1);
    assert_eq!(host.fetch("t", Fetch::at(15)).await.error_code, 0);
    let host = host.restart().await;
    assert_eq!((start(&host, "t").await, segments(&host, "t-0")), (15, 1));
    assert_eq!(host.produce("t", &batch(0, 0, &values()), None).await.base_offset, 15);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_compacted_topic_keeps_what_is_old() {
    let host = Host::with_config(often).await;
    create(&host, "t", &[("retention.ms", "1"), ("cleanup.policy", "compact")]).await;
    let keyed = |key: &'static str| {
        let record = verbatim_batch::NewRecord::new(0, TIME_MS).key(key.as_bytes()).value(b"v");
        verbatim_batch::BatchBuilder::new(0).leader_epoch(0).record(record).build().unwrap()
    };
    for key in ["a", "b", "c"] {
        assert_eq!(host.produce("t", &keyed(key), None).await.error_code, 0);
    }
    wait_for_two_checks(&host, "other").await;
    assert_eq!(start(&host, "t").await, 0);
    let both = [("cleanup.policy", SET, Some("compact,delete"))];
    assert_eq!(host.alter("t", &both, false).await.0, 0);
    reaches(&host, "t", 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_skips_exact_topics_until_their_promotion() {
    let host = Host::with_config(often).await;
    let short = [("retention.ms", "1"), ("retention.bytes", "0"), ("segment.bytes", "300")];
    let configs = [&[EXACT], &short[..]].concat();
    assert_eq!(host.create("copy", 1, &configs).await, (0, String::new()));
    let mut end = 0;
    let mut epoch = -1;
    for _ in 0..6 {
        host.write("copy", &batch(end, 4, &values()), &order((end, epoch), (end + 3, 4))).await;
        end += 3;
        epoch = 4;
    }
    wait_for_two_checks(&host, "other").await;
    assert_eq!((start(&host, "copy").await, segments(&host, "copy-0")), (0, 3));
    for segment in [0, 6, 12] {
        let whole = host.fetch("copy", Fetch::at(segment)).await.records.unwrap();
        assert_eq!(frames(&whole).count(), 2, "from {segment} on");
    }
    assert_eq!(host.alter("copy", &[("produce.at.offset", DELETE, None)], false).await, (0, String::new()));
    reaches(&host, "copy", 18).await;
    let response = host.produce("copy", &batch(0, 0, &values()), None).await;
    assert_eq!((response.error_code, response.base_offset), (0, 18));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_exact_topic_has_retention_on_request_unless_it_is_a_copy() {
    let host = Host::with_config(often).await;
    let (code, text) = host.create("copy", 1, &[EXACT, COPY, RETENTION]).await;
    assert!(code == 40 && text.contains("set the retention there"), "{text}");
    create(&host, "reported", &[EXACT, RETENTION, ("produce.at.offset.report", "[]")]).await;
    let kept = (3 * batch(0, 0, &values()).len()).to_string();
    create(&host, "own", &[EXACT, ("retention.ms", NEVER), ("retention.bytes", &kept)]).await;
    for name in ["reported", "own"] {
        let mut before = (0, -1);
        for base in [0, 3, 100, 103, 200, 203] {
            host.write(name, &batch(base, 4, &values()), &order(before, (base + 3, 4))).await;
            before = (base + 3, 4);
        }
    }
    assert_eq!(host.alter("own", &[(RETENTION.0, SET, Some("true"))], false).await.0, 0);
    reaches(&host, "own", 100).await;
    assert_eq!(segments(&host, "own-0"), 2);
    // The records are years old.
    assert_eq!(host.alter("own", &[("retention.ms", DELETE, None)], false).await.0, 0);
    reaches(&host, "own", 206).await;
    wait_for_two_checks(&host, "other").await;
    assert_eq!(start(&host, "reported").await, 0);
    let host = host.restart().await;
    assert_eq!((start(&host, "own").await, segments(&host, "own-0")), (206, 1));
    host.write("own", &batch(206, 4, &values()), &order((206, 4), (209, 4))).await;
}
