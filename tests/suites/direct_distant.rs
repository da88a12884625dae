//! Direct copies into a distant broker: shared round trips, appends in flight, and the forecasts for a source that grows too fast.

use crate::inventory::{Running, check};
use anyhow::{Context, anyhow, ensure};
use serde_json::Value;
use std::process::Command;
use std::thread;
use std::time::Duration;
use tokio::runtime::Runtime;
use verbatim_client::cluster::{Cluster, ClusterConfig, Quota};
use verbatim_tests::bench::{self, Topic};
use verbatim_tests::distance::Line;
use verbatim_tests::kafka::{Kafka, STEADY};
use verbatim_tests::migration::Migrating;
use verbatim_tests::parts::{self, Part};
use verbatim_tests::{programs, run, tools, watch_for};

const PATIENCE: Duration = Duration::from_secs(120);
const ROUND_TRIP: Duration = Duration::from_millis(60);

#[test]
fn distant_copies_share_round_trips_and_stay_right() -> anyhow::Result<()> {
    let line = Line::bind(ROUND_TRIP)?;
    let settings = [STEADY, &["group.initial.rebalance.delay.ms=0"]].concat();
    let (Some(_), Some(source), Some(target)) =
        (tools::python("history.py")?, Kafka::start()?, line.start_broker(&settings)?)
    else {
        return Ok(());
    };
    let scene = Scene { source, target, line };
    let parts: Vec<Part<'_>> = vec![
        ("memory", Box::new(|| scene.all_partitions_with_transactions_advance())),
        ("growth", Box::new(|| scene.the_plan_warns_while_the_source_grows_too_fast())),
        // Its quota remains.
        ("queue", Box::new(|| scene.no_queued_append_follows_a_promotion())),
    ];
    parts::in_lanes("direct_distant", 1, parts)
}

struct Scene {
    source: Kafka,
    target: Kafka,
    line: Line,
}

impl Scene {
    /// Copies with memory that holds only a quarter of the partitions as a whole.
    fn all_partitions_with_transactions_advance(&self) -> anyhow::Result<()> {
        let topic =
            Topic { name: "shared", partitions: 16, records: 3_840, transaction: 64, ..Topic::UNCOMPRESSED };
        topic.fill(&self.source)?;
        let _mirror =
            Running::start(self.command("mirror --direct --topics shared --buffered-bytes-max 1048576")?)?;
        let client = bench::client(&self.target)?;
        let ends = || (0..16).map(|index| client.latest((topic.name, index)).map_or(0, |(end, _)| end));
        watch_for("nearly complete partition", PATIENCE, || Ok(ends().find(|end| *end >= 250)))?;
        ensure!(ends().all(|end| end > 0), "some partitions wait for others: {:?}", Vec::from_iter(ends()));
        watch_for("complete copy", PATIENCE, || Ok(ends().all(|end| end == 300).then_some(())))?;
        check(run::run(&mut self.command("verify --topics shared")?, b"")?, 0, &["same-records"]).map(drop)
    }

    fn the_plan_warns_while_the_source_grows_too_fast(&self) -> anyhow::Result<()> {
        let client = bench::client(&self.source)?;
        let python = tools::python("history.py")?.context("no Python")?;
        // This rules out chains, with which the copy would keep up.
        client.create_topic("growing", 1, &[("message.timestamp.type", "LogAppendTime")])?;
        let script = python.script().context("no script")?;
        // Several producers outrun the copy even on a slow machine. The lines of the script serve as values.
        let producers = (0..3).map(|_| {
            let mut producer = Command::new(python.program());
            producer
                .arg(script)
                .args([&self.source.bootstrap(), "growing", "1", "1000000"])
                .arg(script)
                .args(["none", "1", "0"]);
            Running::start(producer)
        });
        let producers = producers.collect::<anyhow::Result<Vec<_>>>()?;
        watch_for("transactions", PATIENCE, || {
            Ok(client.stable(("growing", 0)).ok().filter(|end| *end > 400))
        })?;
        let plan = || Migrating::start(self.command("migrate --direct --topics growing --dry-run")?)?.end(0);
        plan()?.says(&[
            r#""falls_behind":true"#,
            "may never catch up: growing-0",
            "run the command near the target",
        ])?;
        self.a_copy_that_falls_behind_shows_no_time()?;
        drop(producers);
        let ended = plan()?;
        ended.says(&[r#""falls_behind":false"#])?.never_says(&["catch up"])?;
        let seconds = ended.values.iter().find_map(|value| value.get("seconds").and_then(Value::as_u64));
        // Up to three transactions of two offsets share a gap, and each gap takes two round trips.
        let least = ROUND_TRIP * u32::try_from(client.stable(("growing", 0))? / 6)? * 2;
        ensure!(seconds >= Some(least.as_secs()), "the estimate is below {least:?}: {ended}");
        Ok(())
    }

    fn a_copy_that_falls_behind_shows_no_time(&self) -> anyhow::Result<()> {
        let line = "mirror --direct --topics growing --rename growing=late --report-interval-ms 1000";
        let mirror = Running::start(self.command(line)?)?;
        let text = watch_for("advice", PATIENCE, || {
            Ok(Some(mirror.texts().concat()).filter(|text| text.contains("stop its producers")))
        })?;
        ensure!(text.contains("falling behind") && !text.contains(" left;"), "{text}");
        Ok(())
    }

    /// Copies under a quota: a broker reads the next request of a connection only after the throttle time of the previous one.
    fn no_queued_append_follows_a_promotion(&self) -> anyhow::Result<()> {
        let topic = Topic { name: "queued", partitions: 1, records: 4_000, ..Topic::UNCOMPRESSED };
        bench::client(&self.source)?.create_topic(topic.name, 1, &[("max.message.bytes", "200000")])?;
        topic.produce(&self.source.bootstrap(), None)?;
        let quota =
            Quota { key: "producer_byte_rate".to_owned(), entity: [("client-id".to_owned(), None)].into() };
        let limited = Runtime::new()?.block_on(async {
            Cluster::new(ClusterConfig::new(self.target.addresses()))
                .alter_quotas(&[(quota, Some(50_000.0))], false)
                .await
        });
        limited?.into_iter().try_for_each(|outcome| outcome.map_err(|error| anyhow!("{error:?}")))?;
        let _mirror = Running::start(self.command("mirror --direct --topics queued")?)?;
        let client = bench::client(&self.target)?;
        let end = || client.latest((topic.name, 0)).map_or(0, |(end, _)| end);
        let before = watch_for("throttled copy", PATIENCE, || Ok(Some(end()).filter(|end| *end > 500)))?;
        let properties = tempfile::NamedTempFile::new()?;
        std::fs::write(&properties, "client.id=operator")?;
        let mut promote = Command::new(programs::verbatim()?);
        promote.args([
            "promote",
            "--force",
            "--topics",
            topic.name,
            "--bootstrap-server",
            &self.target.bootstrap(),
            "--command-config",
        ]);
        check(run::run(promote.arg(properties.path()), b"")?, 0, &[])?;
        let promoted = end();
        ensure!((before + 1..4_000).contains(&promoted), "no append was queued: {before}, then {promoted}");
        thread::sleep(Duration::from_secs(10));
        ensure!(end() == promoted, "the copy has grown from {promoted} to {} after its promotion", end());
        Ok(())
    }

    fn command(&self, line: &str) -> anyhow::Result<Command> {
        let mut command = Command::new(programs::verbatim()?);
        command.args(line.split(' ')).args([
            "--source",
            &self.source.bootstrap(),
            "--target",
            &self.line.address().to_string(),
        ]);
        Ok(command)
    }
}
