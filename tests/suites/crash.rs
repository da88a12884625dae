//! Killing a host by SIGKILL during writes with `flush = always` loses no acknowledged batch, and does not damage
//! epochs and topics.
//!
//! `make test-system` kills the host five times, `make soak` fifty times. `VERBATIM_SEED` reproduces the times.

use anyhow::{Context, ensure};
use std::collections::BTreeMap;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;
use verbatim_batch::{Batch, frames};
use verbatim_fakes::Random;
use verbatim_tests::client::Client;
use verbatim_tests::exact::{EXACT, batch, order};
use verbatim_tests::host::{Home, Host};

const PLAIN: (&str, i32) = ("plain", 0);
const COPY: (&str, i32) = ("copy", 0);

/// Everything that was acknowledged so far, and the epochs after restarts.
#[derive(Default)]
struct Known {
    /// The values of the normal topic by offset.
    plain: BTreeMap<i64, String>,
    /// The number of batches in the exact topic.
    copy_batches: i64,
    /// The topics that were created in the meantime.
    topics: Vec<String>,
    /// The number of restarts.
    restarts: i32,
    /// The leader epochs of the normal topic with their start offsets, which are the ends of the log at the restarts.
    /// An epoch without data has no entry.
    plain_epochs: Vec<(i32, i64)>,
}

#[test]
fn kill_9_loses_nothing_that_was_acknowledged() -> anyhow::Result<()> {
    let mut random = Random::announced("kill_9_loses_nothing_that_was_acknowledged");
    let kills = if verbatim_tests::soak() { 50 } else { 5 };
    let home = Home::new()?;
    let mut host = home.start()?;
    host.create_topic(PLAIN.0, 1, &[])?;
    host.create_topic(COPY.0, 1, &[EXACT])?;
    let mut known = Known { plain_epochs: vec![(0, 0)], ..Known::default() };
    for kill in 1..=kills {
        let context = || format!("kill {kill} of {kills}");
        write_until_killed(host, &mut random, &mut known).with_context(context)?;
        host = home.start().with_context(context)?;
        check(&host, &mut known).with_context(context)?;
    }
    ensure!(
        !known.plain.is_empty() && known.copy_batches > 0 && !known.topics.is_empty(),
        "nothing was written"
    );

    // A clean shutdown must not change the result of the checks.
    host.stop()?;
    check(&home.start()?, &mut known).context("after SIGTERM")
}

/// Runs three writers in parallel until their connections break.
fn write_until_killed(host: Host, random: &mut Random, known: &mut Known) -> anyhow::Result<()> {
    // The kill may come before a thread has run.
    let [plain, copy, topics] = [(); 3].map(|()| Client::connect(host.address()));
    let plain = plain?;
    let copy = copy?;
    let topics = topics?;
    let round = random.number();
    let copied = known.copy_batches;
    let (writing, begun) = mpsc::channel();
    let plain = thread::spawn(move || write_plain(&plain, round, &writing));
    let copy = thread::spawn(move || write_copy(&copy, copied));
    let topics = thread::spawn(move || create_topics(&topics, round));
    begun.recv_timeout(Duration::from_secs(30)).context("nothing is acknowledged")?;
    thread::sleep(random.millis(0, 300));
    host.kill()?;
    let ended = |_| anyhow::anyhow!("a writer panicked");
    known.plain.extend(plain.join().map_err(ended)??);
    known.copy_batches += copy.join().map_err(ended)??;
    known.topics.extend(topics.join().map_err(ended)??);
    Ok(())
}

/// Writes unique values to the normal topic, and signals the first acknowledgement. Returns all acknowledged values
/// by offset.
fn write_plain(
    client: &Client,
    round: u64,
    writing: &mpsc::Sender<()>,
) -> anyhow::Result<Vec<(i64, String)>> {
    let mut acknowledged = Vec::new();
    for i in 0.. {
        let value = format!("{round:x}-{i}");
        let Ok(response) = client.produce(PLAIN, None, &batch(0, 0, &[&value])?) else { break };
        ensure!(response.error_code == 0, "{response:?}");
        acknowledged.push((response.base_offset, value));
        // Only the first acknowledgement is waited for.
        let _ = writing.send(());
    }
    Ok(acknowledged)
}

/// Continues writing to the exact topic, and returns the number of acknowledged batches after the first `from`.
fn write_copy(client: &Client, from: i64) -> anyhow::Result<i64> {
    let mut next = from;
    loop {
        let before = (end_after(next - 1), if next == 0 { -1 } else { epoch_of(next - 1) });
        let order = order(before, (0, end_after(next)), epoch_of(next));
        let Ok(response) = client.produce(COPY, Some(&order), &copy_batch(next)?) else { break };
        ensure!(response.error_code == 0, "batch {next}: {response:?}");
        next += 1;
    }
    Ok(next - from)
}

fn create_topics(client: &Client, round: u64) -> anyhow::Result<Vec<String>> {
    let mut created = Vec::new();
    // A few topics are sufficient; thousands would dominate the runtime of the test.
    for i in 0..5 {
        let topic = format!("t-{round:x}-{i}");
        if client.create_topic(&topic, 1, &[]).is_err() {
            break;
        }
        created.push(topic);
    }
    Ok(created)
}

fn check(host: &Host, known: &mut Known) -> anyhow::Result<()> {
    let client = Client::connect(host.address())?;
    check_plain(&client, known).context("the normal topic")?;
    check_copy(&client, known).context("the exact topic")?;
    for topic in &known.topics {
        let end = client.latest((topic, 0)).with_context(|| format!("topic {topic}"))?;
        assert_eq!(end.0, 0, "topic {topic}");
    }
    Ok(())
}

fn check_plain(client: &Client, known: &mut Known) -> anyhow::Result<()> {
    let (end, epoch) = client.latest(PLAIN)?;
    known.restarts += 1;
    assert_eq!(epoch, known.restarts, "the epoch rises by one with each start");
    known.plain_epochs.retain(|(_, start)| *start < end);
    known.plain_epochs.push((epoch, end));
    for (entry, next) in known.plain_epochs.iter().zip(known.plain_epochs.iter().skip(1)) {
        assert_eq!(client.epoch_end(PLAIN, entry.0)?, (entry.0, next.1), "where epoch {} was cut", entry.0);
    }
    assert_eq!(client.epoch_end(PLAIN, epoch)?, (epoch, end), "the epoch that begins now");

    let bytes = client.fetch_all(PLAIN, 0)?;
    let mut stored = BTreeMap::new();
    for frame in frames(&bytes) {
        let batch = Batch::parse(frame.bytes()).map_err(|error| anyhow::anyhow!("{error}"))?;
        let header = batch.header();
        let entry = known.plain_epochs.iter().rfind(|(_, start)| *start <= header.base_offset);
        assert_eq!(entry.map(|(epoch, _)| *epoch), Some(header.leader_epoch), "{header:?}");
        for record in batch.plain_records().context("compressed")? {
            let record = record.map_err(|error| anyhow::anyhow!("{error}"))?;
            let value = String::from_utf8_lossy(record.value.unwrap_or_default()).into_owned();
            stored.insert(header.base_offset + i64::from(record.offset_delta), value);
        }
    }
    assert_eq!(i64::try_from(stored.len())?, end, "offsets without a gap");
    for (offset, value) in &known.plain {
        assert_eq!(stored.get(offset), Some(value), "acknowledged at offset {offset}");
    }
    Ok(())
}

fn check_copy(client: &Client, known: &mut Known) -> anyhow::Result<()> {
    let (end, epoch) = client.latest(COPY)?;
    let stored = batches_below(end);
    ensure!(stored >= known.copy_batches, "{} batches acknowledged, {stored} left", known.copy_batches);
    known.copy_batches = stored;
    if stored == 0 {
        return Ok(());
    }
    assert_eq!(end, end_after(stored - 1));
    // A batch that was in flight at the kill declared the epoch and end of the source, which may be stored before the
    // batch.
    let declared = (epoch_of(stored), end_after(stored));
    let stored_epoch = epoch_of(stored - 1);
    ensure!(epoch == stored_epoch || epoch == declared.0, "epoch {epoch} is shown, {stored_epoch} is stored");
    let mut expected = Vec::new();
    for i in 0..stored {
        expected.extend(copy_batch(i)?);
    }
    ensure!(client.fetch_all(COPY, 0)? == expected, "the copy's bytes differ from what was written");
    for epoch in 1..stored_epoch {
        let next = i64::from(epoch) * BATCHES_PER_EPOCH;
        assert_eq!(client.epoch_end(COPY, epoch)?, (epoch, base_of(next)), "epochs are the source's");
    }
    let shown = client.epoch_end(COPY, epoch)?;
    ensure!(shown == (epoch, end) || shown == (epoch, declared.1), "{shown:?}, the log's end is {end}");
    Ok(())
}

// The content of the exact topic: batch i has two records from offset 10 i on, and the leader epoch 1 + i / 20.

const BATCHES_PER_EPOCH: i64 = 20;

fn base_of(i: i64) -> i64 {
    i * 10
}

fn end_after(i: i64) -> i64 {
    if i < 0 { 0 } else { base_of(i) + 2 }
}

fn epoch_of(i: i64) -> i32 {
    i32::try_from(1 + i / BATCHES_PER_EPOCH).unwrap_or(i32::MAX)
}

fn copy_batch(i: i64) -> anyhow::Result<Vec<u8>> {
    batch(base_of(i), epoch_of(i), &[&format!("value {i}"), "second"])
}

/// Returns the number of batches in a log with this end.
fn batches_below(end: i64) -> i64 {
    (end + 8) / 10
}
