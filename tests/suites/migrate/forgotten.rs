//! Producers and consumers that the operator has not stopped.

use super::interrupted::traces;
use anyhow::ensure;
use verbatim_tests::migration::{Applications, Clusters, Ledger, Mode};

pub(super) fn a_producer_prevents_the_cut_over(
    clusters: &Clusters,
    mode: Mode,
    topic: &str,
) -> anyhow::Result<()> {
    let Clusters { old, new, .. } = clusters;
    let mut ledger = Ledger::default();
    old.run(&format!("create {topic} 2 1"))?;
    Applications::start(old, topic, "first", Applications::ALL)?.stop(&mut ledger)?;
    let forgotten = Applications::start(old, topic, "forgotten", "idempotent")?;
    let before = traces(old, topic)?;
    let ended = clusters.migrate(mode, topic, "--yes --timeout-ms 12000")?.end(1)?;
    ended.says(&["nothing was promoted", &format!("producers still write to {topic}")])?;
    forgotten.stop(&mut ledger)?;
    clusters.migrate(mode, topic, "--yes")?.end(0)?;
    ensure!(traces(old, topic)? == before, "the source was changed");
    Applications::start(new, topic, "second", Applications::ALL)?.drain(&mut ledger)?;
    ledger.check()
}

pub(super) fn a_fence_stops_the_producer(clusters: &Clusters, mode: Mode, topic: &str) -> anyhow::Result<()> {
    let Clusters { old, new, .. } = clusters;
    let mut ledger = Ledger::default();
    old.run(&format!("create {topic} 2 1"))?;
    for (name, cluster, option) in [("first", old, ""), ("second", new, "--back")] {
        let forgotten = Applications::start(cluster, topic, name, "idempotent transactional")?;
        Applications::start(cluster, topic, name, "classic")?.stop(&mut ledger)?;
        let ended = clusters.migrate(mode, topic, &format!("--yes --fence {option}"))?.end(0)?;
        ended.says(&["writes remain denied"])?;
        forgotten.stop(&mut ledger)?;
    }
    Applications::start(old, topic, "third", "idempotent transactional classic")?.drain(&mut ledger)?;
    // A paused abort that is killed just after its request leaves such a fence.
    old.run(&format!("acl DENY __verbatim_fence WRITE TOPIC {topic}\n acl DENY * WRITE TOPIC {topic}"))?;
    let repeated = clusters.migrate(mode, topic, "--yes --back")?.end(0)?;
    repeated.says(&[&format!("denies all writes to {topic}")])?;
    ledger.check()
}

pub(super) fn a_failed_cut_over_lifts_the_fence(
    clusters: &Clusters,
    mode: Mode,
    topic: &str,
) -> anyhow::Result<()> {
    let old = &clusters.old;
    let mut ledger = Ledger::default();
    old.run(&format!("create {topic} 2 1"))?;
    let applications = Applications::start(old, topic, "first", "idempotent consumer")?;
    let before = traces(old, topic)?;
    let ended = clusters.migrate(mode, topic, "--yes --fence --timeout-ms 5000")?.end(1)?;
    ended.says(&["nothing was promoted", &format!("consumers are still active in {topic}-consumer")])?;
    ensure!(traces(old, topic)? == before, "the fence remains");
    applications.stop(&mut ledger)?;
    clusters.migrate(mode, topic, "--abort")?.end(0)?;
    Applications::start(old, topic, "second", "idempotent consumer")?.drain(&mut ledger)?;
    ledger.check()
}
