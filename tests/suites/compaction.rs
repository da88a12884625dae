//! A standalone host compacts copies that have `produce.at.offset.compaction`, independently of their source.

use anyhow::ensure;
use std::time::Duration;
use verbatim_tests::BesideLog as _;
use verbatim_tests::client::Client;
use verbatim_tests::exact::{EXACT, batch, order};
use verbatim_tests::host::{Home, Host};
use verbatim_tests::kafka::maker::Maker;
use verbatim_tests::kafka::{Kafka, LIVELY, STEADY};
use verbatim_tests::{segments, wait_for};

/// The config that enables compaction, in the format of command lines.
pub(crate) const COMPACTION: &str = "produce.at.offset.compaction=true";
const PATIENCE: Duration = Duration::from_secs(120);
/// The number of keys in each partition of the source.
const KEYS: i32 = 12;
/// Writes batches of every codec, of idempotent producers and of transactions, with tombstones.
const ROUND: &str = "
    write compacted 0 {round} 3 20 enable.idempotence=false keys=12 step=400
    write compacted 0 {round} 2 7 compression.type=gzip keys=12 step=400
    write compacted 0 {round} 2 5 compression.type=snappy keys=12
    write compacted 0 {round} 1 9 compression.type=lz4 keys=12
    write compacted 0 {round} 1 4 compression.type=zstd keys=12
    transact compacted 1 {round} 12 commit first
    transact compacted 1 {round} 5 abort second
    transact compacted 1 {round} 7 commit second
    transact compacted 1 {round} 3 abort first
";

fn home() -> anyhow::Result<Home> {
    Ok(Home::new()?.arguments(&["--retention-check-interval-ms", "100"]))
}

/// Returns the number of records on the disk of a host, without markers.
fn records(home: &Home, topic: &str, index: u32) -> anyhow::Result<i32> {
    let headers = segments::headers(&segments::log_bytes(&home.data(), topic, index)?)?;
    Ok(headers.iter().filter(|one| !one.attributes.is_control()).map(|one| one.record_count).sum())
}

/// Waits until a partition has at most this number of records. Its files may be replaced while they are read.
fn shrinks_to(home: &Home, (topic, index): (&str, u32), count: i32) -> anyhow::Result<()> {
    wait_for("compaction", PATIENCE, || {
        Ok(records(home, topic, index).ok().filter(|left| *left <= count).map(drop))
    })
}

#[test]
fn a_copy_is_compacted_continued_and_verified() -> anyhow::Result<()> {
    let Some(kafka) = Kafka::start_with(1, &[LIVELY, STEADY].concat())? else { return Ok(()) };
    let Some(mut maker) = Maker::start(&kafka.bootstrap(), 1)? else { return Ok(()) };
    maker
        .run("create compacted 2 1 cleanup.policy=compact segment.ms=5000 min.cleanable.dirty.ratio=0.01")?;
    let home = home()?;
    let mut round = |round: u32| {
        let host = home.start()?;
        let sides = ["--source", &kafka.bootstrap(), "--target", &host.bootstrap(), "--topics", "compacted"];
        maker.run_all(&ROUND.replace("{round}", &round.to_string()))?;
        host.verbatim(&[&["mirror", "--once", "--compact"], &sides[..]].concat(), b"")?.success()?;
        shrinks_to(&home, ("compacted", 0), KEYS)?;
        shrinks_to(&home, ("compacted", 1), KEYS)?;
        let report = host.verbatim(&[&["verify"], &sides[..]].concat(), b"")?.success()?;
        ensure!(report.contains("2 compacted-equal"), "{report}");
        if round.is_multiple_of(2) {
            host.stop()?
        } else {
            host.kill()?
        }
        Ok(report)
    };
    let reports =
        (1..=5).map(&mut round).collect::<anyhow::Result<String>>().beside("the host", || home.log())?;
    ensure!(reports.contains("both sides are compacted"), "{reports}");
    Ok(())
}

#[test]
fn only_topics_with_the_property_are_compacted_also_after_a_promotion() -> anyhow::Result<()> {
    let home = home()?;
    let host = home.start()?;
    let client = Client::connect(host.address())?;
    let log = [batch(0, 1, &["a", "b"])?, batch(2, 1, &["c", "d"])?].concat();
    let policy = "cleanup.policy=compact";
    let lag = "max.compaction.lag.ms=1";
    let write = |host: &Host, topic: &str, properties: &[&str]| {
        host.create_topic(topic, 1, &[&[EXACT, lag], properties].concat())?;
        ensure!(client.produce((topic, 0), Some(&order((0, -1), (0, 4), 1)), &log)?.error_code == 0);
        Ok(())
    };
    write(&host, "a-without-property", &[policy])?;
    write(&host, "b-without-policy", &[COMPACTION])?;
    write(&host, "compacted", &[policy, COMPACTION])?;
    shrinks_to(&home, ("compacted", 0), 2)?;
    let repeated = client.produce(("compacted", 0), Some(&order((0, -1), (0, 4), 1)), &log)?;
    ensure!(repeated.error_code == 0, "{repeated:?}");

    host.verbatim(&["promote", "compacted", "--force"], b"")?.success()?;
    ensure!(client.produce(("compacted", 0), None, &batch(0, 0, &["e", "f"])?)?.error_code == 0);
    shrinks_to(&home, ("compacted", 0), 2)?;
    for topic in ["a-without-property", "b-without-policy"] {
        ensure!(segments::log_bytes(&home.data(), topic, 0)? == log, "{topic}");
    }
    let refused = write(&host, "redacted", &[policy, COMPACTION, "produce.at.offset.rewrite=allow"]);
    ensure!(refused.is_err_and(|error| format!("{error:#}").contains("cannot be compacted")));
    host.stop()
}
