//! The status page and its data.

use std::sync::Arc;

use serde_json::Value;
use verbatim_broker::NativeJudges;
use verbatim_policy::ExactMirroring;
use verbatim_test_disk::{Fault, Kind, SimDisk};

use super::{get, listening, scrape};
use crate::support::{Fetch, Host, batch};

pub(super) async fn status(host: &Host) -> Value {
    let response = get(host, "/status.json").await;
    assert!(response.status == 200 && response.headers.contains("content-type: application/json"));
    serde_json::from_str(&response.body).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_page_allows_only_its_own_style_and_script() {
    let host = Host::with_config(listening).await;
    let page = get(&host, "/").await;
    assert!(page.status == 200 && page.body.starts_with("<!doctype html>"));
    let policy = page.headers.lines().find(|line| line.starts_with("content-security-policy: ")).unwrap();
    assert!(
        policy.contains("default-src 'none'; style-src 'sha256-") && !policy.contains("unsafe"),
        "{policy}"
    );
    assert!(
        !page.body.contains("innerHTML") && !page.body.contains("://"),
        "no markup from data, no other hosts"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn partitions_are_listed_with_their_positions_up_to_a_limit() {
    let host = Host::with_config(listening).await;
    let new = status(&host).await;
    assert_eq!((&new["host"]["state"], &new["host"]["topics"]), (&"running".into(), &0.into()));
    host.create("a", 1, &[]).await;
    host.create("many", 150, &[]).await;
    host.produce("a", &batch(0, 0, &["x", "y"]), None).await;
    let status = status(&host).await;
    let first = &status["partitions"]["first"][0];
    assert_eq!([&first["topic"], &first["state"]], ["a", "normal"]);
    assert_eq!([&first["start"], &first["end"]], [0, 2]);
    assert_eq!(status["partitions"]["omitted"], 51);
    assert_eq!(status["host"]["partitions"], 151);
    // The disk of this machine may be almost full.
    let mut problems = status["problems"]["first"].as_array().unwrap().iter();
    assert!(
        problems.all(|problem| problem["problem"].to_string().contains("of the disk is free")),
        "{status}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_that_is_online_but_fails_is_a_problem() {
    let disk = Arc::new(SimDisk::default());
    let host = Host::with_all(disk.clone(), Arc::new(NativeJudges(ExactMirroring)), listening).await;
    for name in ["full", "unreadable"] {
        host.create(name, 1, &[]).await;
        assert_eq!(host.produce(name, &batch(0, 0, &["a"]), None).await.error_code, 0);
    }
    assert_eq!(scrape(&host).await.of("verbatim_problems"), 0.0);
    disk.set_rule(|operation| match operation.kind {
        Kind::Write => Some(Fault::Full),
        Kind::Read => Some(Fault::Fail),
        _ => None,
    });
    assert_eq!(host.produce("full", &batch(0, 0, &["b"]), None).await.error_code, 56);
    assert_eq!(host.fetch("unreadable", Fetch::at(0)).await.error_code, 56);
    disk.clear_faults();
    let status = status(&host).await;
    for (index, name, text) in [(0, "full", "no space left"), (1, "unreadable", "offset 0 cannot be read")] {
        let problem = &status["problems"]["first"][index];
        assert_eq!(problem["subject"], format!("partition {name}-0"));
        assert!(problem["problem"].as_str().unwrap().contains(text), "{problem}");
        assert_eq!(status["partitions"]["first"][index]["state"], "failing");
    }
    assert_eq!(scrape(&host).await.of("verbatim_problems"), 2.0);
}
