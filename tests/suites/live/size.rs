//! Partitions, groups and transactional ids fit into the default hold, and long transactions are awaited before it.

use std::thread::{scope, sleep};
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use serde_json::Value;
use verbatim_client::cluster::{At, Cluster, ClusterConfig, Partition};
use verbatim_client::committed::Scan;
use verbatim_protocol::ApiKey;
use verbatim_protocol::messages::FindCoordinatorRequest;
use verbatim_tests::kafka::STRONG;
use verbatim_tests::migration::live::{Crowd, Plain, Size};
use verbatim_tests::migration::{Ended, PATIENCE};
use verbatim_tests::{announce, bench, wait_for};

use super::raw::{self, OLD_MS, PRODUCER_FENCED, Producer, TIMEOUT_MS};
use crate::gateway::wire::Wire;

#[test]
fn a_crowd_moves_to_a_distant_cluster_after_a_long_transaction() -> anyhow::Result<()> {
    let Some(mut site) = Plain::start(1, [Duration::ZERO, Duration::from_millis(40)])? else { return Ok(()) };
    let Some(mut crowd) = Crowd::start(&site, Size { applications: 10, partitions: 10, idle_ids: 3_000 })?
    else {
        return Ok(());
    };
    bench::client(site.active())?.create_topic(raw::TOPIC, 1, &[])?;
    let refusal = [
        "would pause writes for about",
        "exceeds the hold of 1s",
        "nearer to the target",
        "nothing was changed",
    ];
    site.migrate("--groups .* --yes --hold-ms 1000")?.end(1)?.says(&refusal)?;

    let wire = &mut Wire::connect(site.gateway.broker(1)?)?;
    let zombie = Producer::start(wire, Some("rare"), TIMEOUT_MS)?;
    let mut idle = Producer::start(wire, Some("rare"), TIMEOUT_MS)?;
    ensure!(idle.begin(wire, 0, "before")? == 0 && idle.end(wire, true)? == 0);
    let mut long = Producer { age_ms: OLD_MS, ..Producer::start(wire, Some("sink-0-1"), TIMEOUT_MS)? };
    ensure!(long.begin(wire, 0, "first")? == 0);
    let mut command = site.migrate("--groups .* --yes")?;
    command.until("wait", |status| {
        status.to_string().contains("the transactions of sink-0-1 have left no gap")
    })?;
    // The transaction now counts as long, and others go on.
    sleep(Duration::from_secs(3));
    crowd.longest_write()?;
    let mut other = Producer::start(wire, Some("shop"), TIMEOUT_MS)?;
    ensure!(other.begin(wire, 0, "other")? == 0 && other.end(wire, true)? == 0);
    ensure!(command.is_running());

    // As Flink does, begin the next transaction before the last one ends.
    let mut next = Producer::start(wire, Some("sink-0-2"), TIMEOUT_MS)?;
    let mut second = Wire::connect(site.gateway.broker(1)?)?;
    scope(|scope| {
        let begun = scope.spawn(|| next.begin(&mut second, 0, "second"));
        sleep(Duration::from_millis(500));
        ensure!(long.end(wire, true)? == 0);
        ensure!(begun.join().map_err(|_| anyhow!("a panic"))?? == 0);
        Ok(())
    })?;
    report(&site.end_switch(command)?, &mut crowd)?;
    ensure!(next.end(wire, true)? == 0 && long.end(wire, true)? == 0);
    ensure!(zombie.begin(wire, 0, "zombie")? == PRODUCER_FENCED);
    ensure!(idle.begin(wire, 1, "after")? == 0 && idle.end(wire, true)? == 0);
    a_stored_producer_id_works_without_the_gateway(&site, wire)?;
    questions_share_requests(&site)
}

#[test]
#[ignore = "long: the size of an ordinary company's cluster"]
fn a_large_crowd_moves_within_the_default_hold() -> anyhow::Result<()> {
    let Some(mut site) = Plain::start_with(1, [Duration::ZERO; 2], &[STRONG])? else { return Ok(()) };
    let Some(mut crowd) = Crowd::start(&site, Size { applications: 200, partitions: 10, idle_ids: 100_000 })?
    else {
        return Ok(());
    };
    report(&site.switch()?, &mut crowd)?;
    // The crowd would hide both by its retries.
    let log = site.gateway.log();
    ensure!(!log.contains("its route in time"), "the gateway has lost its lease\n{log}");
    ensure!(!log.contains("the gateway begins again"), "the claim of a group has expired\n{log}");
    Ok(())
}

#[test]
#[ignore = "long: the gateways end an idle attempt after three minutes"]
fn a_command_outlasts_its_attempt() -> anyhow::Result<()> {
    let Some(mut site) = Plain::start(1, [Duration::ZERO; 2])? else { return Ok(()) };
    bench::client(site.active())?.create_topic(raw::TOPIC, 1, &[])?;
    let wire = &mut Wire::connect(site.gateway.broker(1)?)?;
    let direct = &mut Wire::connect(site.active().bootstrap().parse()?)?;
    // The first search creates the coordinators' topic.
    direct.call(3, &FindCoordinatorRequest::default().with_key("rare".into()).with_key_type(1))?;
    let mut idle = Producer::start(wire, Some("rare"), TIMEOUT_MS)?;
    ensure!(idle.begin(wire, 0, "before")? == 0 && idle.end(wire, true)? == 0);
    let mut abandoned = Producer { age_ms: OLD_MS, ..Producer::start(direct, Some("gone"), TIMEOUT_MS)? };
    ensure!(abandoned.begin(direct, 0, "abandoned")? == 0);
    let mut command = site.migrate("--yes")?;
    command.until("wait", |status| {
        status.to_string().contains("The cut-over waits: a transaction has been open")
    })?;
    wait_for("end of the attempt", 5 * PATIENCE, || {
        Ok(site.gateway.get("/status.json")?.1.contains(r#""stage":"serving""#).then_some(()))
    })?;
    ensure!(idle.begin(wire, 1, "meanwhile")? == 0 && idle.end(wire, true)? == 0);
    ensure!(abandoned.end(direct, false)? == 0);
    site.end_switch(command)?;
    ensure!(idle.begin(wire, 2, "after")? == 0 && idle.end(wire, true)? == 0);
    Ok(())
}

fn report(ended: &Ended, crowd: &mut Crowd) -> anyhow::Result<()> {
    let predicted = ended
        .last("migration-plan")?
        .pointer("/live/pause_ms")
        .and_then(Value::as_u64)
        .context("the plan predicts no pause")?;
    announce(&format!(
        "live: a write has waited for {:.1?}; {predicted} ms were predicted",
        crowd.longest_write()?
    ));
    Ok(())
}

/// Does what Flink does when it restores a savepoint: it commits the transaction that is stored there.
fn a_stored_producer_id_works_without_the_gateway(site: &Plain, wire: &mut Wire) -> anyhow::Result<()> {
    let mut stored = Producer::start(wire, Some("sink-0-3"), TIMEOUT_MS)?;
    ensure!(stored.begin(wire, 0, "third")? == 0);
    let direct = &mut Wire::connect(site.active().bootstrap().parse()?)?;
    ensure!(stored.end(direct, true)? == 0);
    Ok(())
}

/// Asks a distant broker about many partitions at once, each of which has another end.
fn questions_share_requests(site: &Plain) -> anyhow::Result<()> {
    const COUNT: i32 = 64;
    let broker = bench::client(site.active())?;
    let line = site.active_line()?;
    bench::create_topic(&broker, "asked", COUNT.try_into()?)?;
    for index in 0..COUNT {
        let records = (0..=index).map(|_| ("key", None));
        let batch = verbatim_client::table::batch(-1, records);
        wait_for("leader", PATIENCE, || {
            Ok((broker.produce(("asked", index), None, &batch)?.error_code == 0).then_some(()))
        })?;
    }
    let cluster = Cluster::new(ClusterConfig::new([line.address().to_string()]));
    let before = line.requests(ApiKey::OffsetForLeaderEpoch);
    let ask = |index| {
        let cluster = cluster.clone();
        let of = Partition { topic: "asked".to_owned(), index };
        async move {
            let end = i64::from(index) + 1;
            let fetched =
                Scan::new(&cluster, &of, 0..end).next().await.ok().flatten().map(|batch| batch.end());
            let listed = cluster.list_offset(&of, At::Latest, false).await?.map(|listed| listed.offset);
            ensure!([fetched, listed, Some(cluster.epoch_end(&of, 0).await?.end)] == [Some(end); 3], "{of}");
            Ok(())
        }
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime
        .block_on(async { tokio::task::JoinSet::from_iter((0..COUNT).map(ask)).join_all().await })
        .into_iter()
        .collect::<anyhow::Result<()>>()?;
    let requests = line.requests(ApiKey::OffsetForLeaderEpoch) - before;
    ensure!(requests < 32, "{requests} requests for {COUNT} partitions");
    Ok(())
}
