//! Cases in which a mirror must not continue: it stops the partition with a reason, writes nothing, and continues
//! with the others.

use super::follows::{rewind, rewound_source};
use super::pair::{
    EXACT, Pair, Running, Step, alter, delete_records, delete_topic, only, produce, states, write,
};
use anyhow::{Context, ensure};
use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_client::cluster::ClusterConfig;
use verbatim_mirror::mirror::OnDataLost;
use verbatim_mirror::mirror::state::{PartitionStatus, State};
use verbatim_protocol::tag::RequestTag;
use verbatim_tests::exact::{TIMESTAMP_MS, batch, order};
use verbatim_tests::kafka::Kafka;
use verbatim_tests::segments;

/// Checks the state of a partition, the words in its reason, and that there is a remedy.
fn stopped(found: &PartitionStatus, state: State, words: &[&str]) {
    assert_eq!(found.state, state, "{found:#?}");
    let reason = found.reason.as_deref().unwrap_or_default();
    assert!(words.iter().all(|word| reason.contains(word)), "{words:?} in {reason}");
    assert!(found.remedy.as_deref().is_some_and(|remedy| !remedy.is_empty()), "{found:#?}");
}

fn copied(pair: &Pair, topic: &str) -> anyhow::Result<Vec<u8>> {
    segments::log_bytes(&pair.to.0.data(), topic, 0)
}

#[test]
fn nothing_is_written_to_a_normal_topic_or_to_a_copy_of_another_topic() -> anyhow::Result<()> {
    let pair = Pair::new()?;
    for topic in ["bad-normal", "bad-other", "good"] {
        pair.source.create_topic(topic, 1, &[])?;
        produce(&pair.source, (topic, 0), 4)?;
    }
    pair.copy.create_topic("bad-normal", 1, &[])?;
    let other = [EXACT, &[("produce.at.offset.source.topic.id", "AAAAAAAAAAAAAAAAAAAAAQ")]].concat();
    pair.copy.create_topic("bad-other", 1, &other)?;
    let snapshot = pair.once(&["bad.*", "good"])?;
    let [normal, another, good] = snapshot.partitions.as_slice() else { unreachable!("{snapshot:#?}") };
    stopped(normal, State::TargetNotExact, &["bad-normal", "produce.at.offset=false", "expected true"]);
    stopped(another, State::SourceRecreated, &["AAAAAAAAAAAAAAAAAAAAAQ"]);
    assert_eq!(good.state, State::CaughtUp);
    assert!(copied(&pair, "bad-normal")?.is_empty() && copied(&pair, "bad-other")?.is_empty());
    pair.check_whole("good", 0)?;
    pair.stop()
}

/// The copies have neither batches nor epochs, like a follower that has restarted at its leader's start.
#[test]
fn an_empty_copy_stops_if_the_source_has_records_below_its_start() -> anyhow::Result<()> {
    let pair = Pair::new()?;
    let last = batch(4, 3, &["e"])?;
    for (topic, start) in [("fallen", 0), ("kept", 4)] {
        let batches = [batch(0, 3, &["a", "b", "c", "d"])?, last.clone()].concat();
        let emptied = RequestTag { end_to: Some(4), ..order((0, -1), (4, 4), 1) };
        let writes =
            [(&pair.source, order((0, -1), (start, 5), 3), batches), (&pair.copy, emptied, Vec::new())];
        for (side, tag, batches) in writes {
            side.create_topic(topic, 1, EXACT)?;
            let response = side.produce((topic, 0), Some(&tag), &batches)?;
            ensure!(response.error_code == 0, "{response:?}");
        }
    }
    let snapshot = pair.once(&["fallen", "kept"])?;
    let [fallen, kept] = snapshot.partitions.as_slice() else { unreachable!("{snapshot:#?}") };
    stopped(fallen, State::Diverged, &["has fallen to 0", "empty copy at 4"]);
    assert_eq!((kept.state, copied(&pair, "kept")?), (State::CaughtUp, last), "{kept:#?}");
    pair.stop()
}

#[test]
fn a_copy_that_is_promoted_or_recreated_during_mirroring_is_not_changed() -> anyhow::Result<()> {
    let pair = Pair::new()?;
    for topic in ["normal", "promoted", "removed", "stays"] {
        pair.source.create_topic(topic, 1, &[])?;
        produce(&pair.source, (topic, 0), 4)?;
    }
    let mirror = Running::start(pair.config(&["normal", "promoted", "removed", "stays"])?)?;
    for topic in ["normal", "promoted", "removed", "stays"] {
        mirror.until_end((topic, 0), 12)?;
    }
    alter(&pair.copy, "promoted", ("produce.at.offset", None), false)?;
    delete_topic(&pair.copy, "removed")?;
    delete_topic(&pair.copy, "normal")?;
    pair.copy.create_topic("normal", 1, &[])?;
    let promoted = copied(&pair, "promoted")?;
    for topic in ["normal", "promoted", "removed", "stays"] {
        produce(&pair.source, (topic, 0), 4)?;
    }
    for topic in ["normal", "removed"] {
        let found = mirror.until_state((topic, 0), State::TargetNotExact)?;
        stopped(&found, State::TargetNotExact, &[]);
    }
    stopped(&mirror.until_state(("promoted", 0), State::Diverged)?, State::Diverged, &["from offset 12 on"]);
    mirror.until_end(("stays", 0), 24)?;
    mirror.stop();
    assert_eq!(copied(&pair, "promoted")?, promoted);
    assert!(copied(&pair, "normal")?.is_empty());
    assert!(pair.copy.latest(("removed", 0)).is_err(), "the topic was created again");
    pair.check_whole("stays", 0)?;
    pair.stop()
}

#[test]
fn nothing_is_written_to_apache_kafka_as_target() -> anyhow::Result<()> {
    let Some(kafka) = Kafka::shared()? else { return Ok(()) };
    let pair = Pair::new()?;
    for topic in ["unmade", "unexact"] {
        pair.source.create_topic(topic, 1, &[])?;
        produce(&pair.source, (topic, 0), 4)?;
    }
    let client = verbatim_tests::client::Client::connect(kafka.bootstrap().parse()?)?;
    client.create_topic("unexact", 1, &[])?;
    let mut config = pair.config(&["unmade", "unexact"])?;
    config.target = ClusterConfig::new([kafka.bootstrap()]);
    let snapshot = super::pair::once(config)?;
    for found in &snapshot.partitions {
        stopped(found, State::TargetNotExact, &["is not a Verbatim host", "produce.at.offset"]);
    }
    for topic in ["unmade", "unexact"] {
        let host = &pair.from.1;
        let dry = ["--source", &host.bootstrap(), "--target", &kafka.bootstrap(), "--dry-run"];
        let refused = host.verbatim(&[&["mirror", "--topics", topic], &dry[..]].concat(), b"")?;
        ensure!(refused.status.code() == Some(1), "{refused}");
        ensure!(refused.stdout.contains("is not a Verbatim host"), "{refused}");
    }
    assert_eq!(client.latest(("unexact", 0))?.0, 0);
    assert!(client.latest(("unmade", 0)).is_err());
    pair.stop()
}

#[test]
fn a_source_topic_that_is_deleted_or_recreated_stops_its_partitions() -> anyhow::Result<()> {
    let pair = Pair::new()?;
    for topic in ["recreated", "gone", "stays"] {
        pair.source.create_topic(topic, 1, &[])?;
        produce(&pair.source, (topic, 0), 4)?;
    }
    let mirror = Running::start(pair.config(&["recreated", "gone", "stays"])?)?;
    for topic in ["recreated", "gone", "stays"] {
        mirror.until_end((topic, 0), 12)?;
    }
    delete_topic(&pair.source, "gone")?;
    delete_topic(&pair.source, "recreated")?;
    pair.source.create_topic("recreated", 1, &[])?;
    produce(&pair.source, ("recreated", 0), 9)?;
    let gone = mirror.until_state(("gone", 0), State::SourceRecreated)?;
    stopped(&gone, State::SourceRecreated, &["topic id"]);
    let recreated = mirror.until_state(("recreated", 0), State::SourceRecreated)?;
    stopped(&recreated, State::SourceRecreated, &["topic id"]);
    produce(&pair.source, ("stays", 0), 1)?;
    mirror.until_end(("stays", 0), 15)?;
    mirror.stop();
    assert_eq!(pair.copy.latest(("recreated", 0))?.0, 12);
    // A mirror that is started later also detects this.
    let snapshot = pair.once(&["recreated"])?;
    stopped(only(&snapshot)?, State::SourceRecreated, &["topic id"]);
    pair.stop()
}

#[test]
fn lost_data_stops_the_partition_or_is_skipped_with_a_record() -> anyhow::Result<()> {
    let pair = Pair::new()?;
    pair.source.create_topic("lost", 1, &[])?;
    produce(&pair.source, ("lost", 0), 4)?;
    pair.once(&["lost"])?;
    produce(&pair.source, ("lost", 0), 10)?;
    delete_records(&pair.source, "lost", 0, 31)?;
    let before = copied(&pair, "lost")?;
    let snapshot = pair.once(&["lost"])?;
    stopped(only(&snapshot)?, State::SourceDataLost, &["31", "12"]);
    let remedy = only(&snapshot)?.remedy.clone().unwrap_or_default();
    assert!(remedy.contains("loses its older records"), "{remedy}");
    assert_eq!(copied(&pair, "lost")?, before);

    let mut config = pair.config(&["lost"])?;
    config.on_data_lost = OnDataLost::Skip;
    let snapshot = super::pair::once(config)?;
    let found = only(&snapshot)?;
    assert_eq!((found.state, found.end), (State::CaughtUp, 42));
    let gaps: Vec<_> = found.skipped.iter().map(|gap| (gap.from, gap.to)).collect();
    assert_eq!(gaps, [(12, 31)]);
    assert!(snapshot.notes.iter().any(|note| note.text.contains("12 to 31 are skipped")), "{snapshot:#?}");
    // The batch that contains the log start is copied as a whole.
    assert_eq!(pair.copy.fetch_all(("lost", 0), 31)?, pair.source.fetch_all(("lost", 0), 31)?);
    assert_eq!(pair.copy.earliest(("lost", 0))?, pair.source.earliest(("lost", 0))?);
    assert_eq!(pair.copy.latest(("lost", 0))?, pair.source.latest(("lost", 0))?);
    pair.stop()
}

#[test]
fn a_truncated_source_stops_the_partition_with_the_first_truncated_offset() -> anyhow::Result<()> {
    let pair = Pair::new()?;
    rewound_source(&pair, "cut", &[])?;
    let mirror = Running::start(pair.config(&["cut"])?)?;
    mirror.until_end(("cut", 0), 10)?;
    let before = copied(&pair, "cut")?;
    rewind(&pair, "cut")?;
    let found = mirror.until_state(("cut", 0), State::SourceTruncated)?;
    stopped(&found, State::SourceTruncated, &["first truncated offset is 2", "epoch 3", "epoch there is 1"]);
    mirror.stop();
    assert_eq!(copied(&pair, "cut")?, before);
    // A mirror that is started later also detects this.
    let snapshot = pair.once(&["cut"])?;
    stopped(only(&snapshot)?, State::SourceTruncated, &["first truncated offset is 2"]);
    pair.stop()
}

/// Creates a source that was compacted before but is no longer. `left` is the remainder of the copy's last batch, and
/// another batch follows.
fn cleaned_source(pair: &Pair, topic: &str, left: Option<Vec<u8>>) -> anyhow::Result<()> {
    pair.source.create_topic(topic, 1, EXACT)?;
    let behind = batch(2, 1, &["c"])?;
    let written = [left.unwrap_or_default(), behind].concat();
    let response = pair.source.produce((topic, 0), Some(&order((0, -1), (0, 3), 1)), &written)?;
    ensure!(response.error_code == 0, "{response:?}");
    pair.copy.create_topic(topic, 1, EXACT)?;
    let step = Step { at: (0, -1), batches: &[(0, 1, &["a", "b"])], epoch: 1, end: 2, ..Step::default() };
    write(&pair.copy, (topic, 0), &step)
}

#[test]
fn differences_caused_by_earlier_compaction_are_no_divergence() -> anyhow::Result<()> {
    let pair = Pair::new()?;
    let record = |value| NewRecord::new(1, TIMESTAMP_MS + 1).key(b"k1").value(value);
    let left = |record| BatchBuilder::new(0).leader_epoch(1).last_offset_delta(1).record(record).build();
    cleaned_source(&pair, "gone", None)?;
    cleaned_source(&pair, "rewritten", Some(left(record(b"b".as_slice())).context("a batch")?))?;
    // Compaction changes neither values nor the offset range of batches.
    cleaned_source(&pair, "other", Some(left(record(b"x".as_slice())).context("a batch")?))?;
    cleaned_source(&pair, "shorter", Some(batch(1, 1, &["b"])?))?;
    let snapshot = pair.once(&["gone", "rewritten", "other", "shorter"])?;
    let expected = [
        ("gone", 0, State::CaughtUp),
        ("other", 0, State::Diverged),
        ("rewritten", 0, State::CaughtUp),
        ("shorter", 0, State::Diverged),
    ];
    assert_eq!(states(&snapshot), expected, "{snapshot:#?}");
    for topic in ["gone", "rewritten"] {
        assert_eq!(pair.copy.fetch_all((topic, 0), 2)?, pair.source.fetch_all((topic, 0), 2)?);
    }
    pair.stop()
}

#[test]
fn different_bytes_with_the_same_epochs_are_a_divergence() -> anyhow::Result<()> {
    let pair = Pair::new()?;
    pair.source.create_topic("twin", 1, EXACT)?;
    let step = |values: &'static [&'static str; 2]| Step {
        at: (0, -1),
        batches: Box::leak(Box::new([(0, 1, values.as_slice())])),
        epoch: 1,
        end: 2,
        ..Step::default()
    };
    write(&pair.source, ("twin", 0), &step(&["a", "b"]))?;
    // Create a topic with the same offsets and epochs, but with different bytes.
    pair.copy.create_topic("twin", 1, EXACT)?;
    write(&pair.copy, ("twin", 0), &step(&["a", "B"]))?;
    let snapshot = pair.once(&["twin"])?;
    stopped(
        only(&snapshot)?,
        State::Diverged,
        &["the record at offset 1 differs in value", "offset 0", "crc"],
    );
    assert_eq!(states(&snapshot), [("twin", 0, State::Diverged)]);
    assert!(
        snapshot.notes.iter().any(|note| note.text.contains("does not report the topic")),
        "{snapshot:#?}"
    );
    pair.copy.latest(("twin", 0)).context("the copy was deleted")?;
    pair.stop()
}
