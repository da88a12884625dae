//! Mirrored topics with real consumers: the Java consumer and librdkafka read the same records on both sides, a
//! consumer that is ahead of the copy waits, and a consumer that moves continues with the next record, wherever it
//! stopped.

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Read};
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use verbatim_client::cluster::{Cluster, ClusterConfig, Topics};
use verbatim_fakes::Random;
use verbatim_tests::client::Client;
use verbatim_tests::exact::order;
use verbatim_tests::host::{Home, Host};
use verbatim_tests::kafka::maker::Maker;
use verbatim_tests::kafka::sources::{EveryKind, partitions};
use verbatim_tests::kafka::{Kafka, LIVELY};
use verbatim_tests::responses::Responses;
use verbatim_tests::tools::{self, Tool};
use verbatim_tests::{run, segments, soak};

/// The time limit for each step of a consumer.
const PATIENCE: Duration = Duration::from_secs(120);

/// Partitions in which consumers move at every offset. They contain empty batches, gaps, markers, and aborted and
/// open transactions.
const STOPS_IN: &[(&str, i32)] = &[("compacted", 0), ("compacted", 1), ("compacted", 2), ("transactions", 0)];

/// A range of a partition in the format of the programs: topic, partition, offset, leader epoch or `-`, and end.
type Stretch = [String; 5];

#[test]
fn consumers_read_the_same_on_both_sides_and_can_move_at_any_offset() -> anyhow::Result<()> {
    let Some(readers) = readers()? else { return Ok(()) };
    let Some(mover) = tools::find("java-move-at-each-stop")? else { return Ok(()) };
    let seed = Random::announced("readers_see_the_same_on_both_sides").number() >> 1;
    let Some(source) = EveryKind::shared()? else { return Ok(()) };
    let home = Home::new()?;
    let host = home.start()?;
    mirror_once(source, &host, ".*")?;
    for (turn, isolation) in (seed..).zip(["read_uncommitted", "read_committed"]) {
        let stretches = whole_partitions(source, isolation)?;
        for reader in &readers {
            let at_source = sequence(reader, &source.bootstrap(), isolation, &stretches)?;
            let copied = sequence(reader, &host.bootstrap(), isolation, &stretches)?;
            ensure!(at_source.len() > 1_000, "{} lines", at_source.len());
            same(&at_source, &copied).with_context(|| format!("{isolation} by {reader:?}"))?;
        }
        // Each isolation level uses half of the partitions; another seed selects the others.
        let places = (turn..).zip(STOPS_IN).filter(|(turn, _)| soak() || turn % 2 == 0);
        for (_, place) in places {
            moves_at_every_stop(&mover, source, &host, isolation, *place)
                .with_context(|| format!("{place:?} at {isolation}"))?;
        }
    }
    host.stop()
}

#[test]
#[ignore = "long: real consumers that are ahead of a copy"]
fn a_consumer_ahead_of_the_copy_waits_and_then_continues() -> anyhow::Result<()> {
    let Some(readers) = readers()? else { return Ok(()) };
    let Some(mut kafka) = Kafka::start_with(1, LIVELY)? else { return Ok(()) };
    let Some(mut maker) = Maker::start(&kafka.bootstrap(), 1)? else { return Ok(()) };
    maker.run("create early 1 1 retention.ms=-1")?;
    maker.run("write early 0 1 4 5 enable.idempotence=false")?;
    let home = Home::new()?;
    let host = home.start()?;
    mirror_once(&kafka, &host, "early")?;
    for round in 2..=3 {
        kafka.stop(1)?;
        kafka.start_again(1)?;
        maker.run(&format!("write early 0 {round} 6 5 enable.idempotence=false"))?;
    }
    let source = Client::connect(first(&kafka)?)?;
    let (end, current) = source.latest(("early", 0))?;
    let copied = declare_source_end(&kafka, &host)?;
    ensure!(copied + 10 < end, "the copy ends at {copied}, the source at {end}");

    // One position directly after the copied data, and one further ahead, also with its epoch. With an earlier epoch, a consumer
    // waits before its first fetch, which the suite `mirror_behind` tests.
    let mut early = Vec::new();
    for (position, epoch) in
        [(copied + 1, "-".to_owned()), (end - 3, "-".to_owned()), (end - 3, current.to_string())]
    {
        let stretch = ["early".to_owned(), "0".to_owned(), position.to_string(), epoch, end.to_string()];
        for reader in &readers {
            early.push((position, Waiting::start(reader, &host.bootstrap(), &stretch)?));
        }
    }
    for (position, reader) in &early {
        let output = reader.lines.recv_timeout(PATIENCE).with_context(|| format!("nothing at {position}"))?;
        let polled =
            serde_json::from_str::<Value>(&output).is_ok_and(|value| value == json!({"polled": true}));
        ensure!(polled, "at {position}, and the copy ends at {copied}: {output}");
    }
    for (position, reader) in &mut early {
        let ended = reader.child.try_wait()?;
        ensure!(ended.is_none(), "at {position}, and the copy ends at {copied}: {ended:?}");
    }
    mirror_once(&kafka, &host, "early")?;
    for (position, reader) in early {
        let lines = reader.finish()?;
        let offsets: Vec<i64> = lines.iter().filter_map(|line| line.get("offset")?.as_i64()).collect();
        ensure!(offsets == (position..end).collect::<Vec<_>>(), "at {position} of {end}: {offsets:?}");
    }
    host.stop()
}

/// A running consumer that reports when its first poll returned no records. It is killed when it is dropped.
struct Waiting {
    child: Child,
    lines: Receiver<String>,
    errors: Option<JoinHandle<String>>,
}

impl Waiting {
    fn start(reader: &Tool, bootstrap: &str, stretch: &Stretch) -> anyhow::Result<Self> {
        let mut command = Command::new(reader.program());
        command.args(reader.script()).args([bootstrap, "read_uncommitted"]).args(stretch);
        command.env("TELL_POLLED", "1").stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().with_context(|| format!("cannot start {command:?}"))?;
        let output = BufReader::new(child.stdout.take().context("no standard output")?);
        let mut errors = child.stderr.take().context("no standard error")?;
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
        let errors = thread::spawn(move || {
            let mut text = String::new();
            // Output before an error is still useful.
            let _ = errors.read_to_string(&mut text);
            text
        });
        Ok(Self { child, lines, errors: Some(errors) })
    }

    /// Returns the remaining output of the consumer.
    fn finish(mut self) -> anyhow::Result<Vec<Value>> {
        let status = run::wait(&mut self.child, PATIENCE)?;
        let errors = self.errors.take().and_then(|errors| errors.join().ok()).unwrap_or_default();
        let lines: Vec<String> = self.lines.iter().collect();
        ensure!(status.success(), "{status}: {lines:?}\n{errors}");
        lines.iter().map(|line| serde_json::from_str(line).with_context(|| line.clone())).collect()
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        // The consumer may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns the consumers under test: the Java consumer and librdkafka.
fn readers() -> anyhow::Result<Option<[Tool; 2]>> {
    Ok(tools::find("java-sequence")?.zip(tools::python("sequence.py")?).map(<[Tool; 2]>::from))
}

/// Returns the output of a consumer for several ranges.
fn sequence(
    reader: &Tool,
    bootstrap: &str,
    isolation: &str,
    stretches: &[Stretch],
) -> anyhow::Result<Vec<Value>> {
    let stretches = stretches.iter().flatten().map(String::as_str);
    reader.json_lines(&[bootstrap, isolation].into_iter().chain(stretches).collect::<Vec<_>>())
}

/// Returns all partitions of the source, from their log start to the end at this isolation level.
fn whole_partitions(kafka: &Kafka, isolation: &str) -> anyhow::Result<Vec<Stretch>> {
    let mut stretches = Vec::new();
    for partition in partitions() {
        let (start, end) = bounds(kafka, isolation, (partition.topic, partition.index))?;
        if end > start {
            let index = partition.index.to_string();
            let start = start.to_string();
            let end = end.to_string();
            stretches.push([partition.topic.to_owned(), index, start, "-".to_owned(), end]);
        }
    }
    Ok(stretches)
}

/// Returns the log start offset and the end at this isolation level.
fn bounds(kafka: &Kafka, isolation: &str, place: (&str, i32)) -> anyhow::Result<(i64, i64)> {
    let client = Client::connect(first(kafka)?)?;
    let end = match isolation {
        "read_committed" => Responses::ask(&kafka.addresses(), place, &[])?.last_stable_offset,
        _ => client.latest(place)?.0,
    };
    Ok((client.earliest(place)?.0, end))
}

fn same(source: &[Value], copy: &[Value]) -> anyhow::Result<()> {
    for (at, (source, copy)) in source.iter().zip(copy).enumerate() {
        ensure!(source == copy, "line {at}: {source} at the source, {copy} at the copy");
    }
    ensure!(source.len() == copy.len(), "{} lines at the source, {} at the copy", source.len(), copy.len());
    Ok(())
}

/// Checks that a consumer that moves to the copy at any offset receives the same records as at the source.
fn moves_at_every_stop(
    mover: &Tool,
    kafka: &Kafka,
    host: &Host,
    isolation: &str,
    (topic, index): (&str, i32),
) -> anyhow::Result<()> {
    let (start, end) = bounds(kafka, isolation, (topic, index))?;
    let numbers = [i64::from(index), start, end].map(|number| number.to_string());
    let sides = [kafka.bootstrap(), host.bootstrap()];
    let mut arguments = vec![sides[0].as_str(), &sides[1], isolation, topic];
    arguments.extend(numbers.iter().map(String::as_str));
    let lines = mover.json_lines(&arguments)?;
    let (all, moves) = lines.split_first().context("no line")?;
    let all = all.get("offsets").and_then(Value::as_array).context("no offsets")?;
    let all: Vec<i64> = all.iter().filter_map(Value::as_i64).collect();
    ensure!(all.len() > 10, "{all:?}");
    let mut stops = Vec::new();
    let mut with_epoch = 0;
    for line in moves {
        let number = |name: &str| line.get(name).and_then(Value::as_i64);
        ensure!(line.get("difference") == Some(&Value::Null), "{line}");
        let stop = number("position").context("no position")?;
        let left = all.iter().filter(|offset| **offset >= stop).count();
        ensure!(number("records") == Some(i64::try_from(left)?), "{left} records are left: {line}");
        stops.push(stop);
        with_epoch += i64::from(number("epoch").is_some());
    }
    stops.dedup();
    ensure!(stops == (start..=end).collect::<Vec<_>>(), "from {start} to {end}: {stops:?}");
    // All stops except those up to the first record have a preceding record.
    let first = all.first().context("no records")?;
    ensure!(with_epoch == end - first, "{with_epoch} stops with an epoch, from {first} to {end}");
    Ok(())
}

/// Declares the current end of the source to the copy, as a mirror does with every request. Returns the end of the
/// copy.
fn declare_source_end(kafka: &Kafka, host: &Host) -> anyhow::Result<i64> {
    let cluster = Cluster::new(ClusterConfig::new([kafka.bootstrap()]));
    let names = ["early".to_owned()];
    let topics = tokio::runtime::Runtime::new()?.block_on(cluster.topics(Topics::Named(&names)))?;
    let id = topics.first().context("no topic")?.id;
    let (source_end, source_epoch) = Client::connect(first(kafka)?)?.latest(("early", 0))?;
    let copy = Client::connect(host.address())?;
    let (end, _) = copy.latest(("early", 0))?;
    let mut tag = order((end, epoch_at(&copy, end - 1)?), (0, source_end), source_epoch);
    tag.source_topic_id = id.into_bytes();
    let response = copy.produce(("early", 0), Some(&tag), &[])?;
    ensure!(response.error_code == 0, "{response:?}");
    Ok(end)
}

/// Runs a mirror until it has caught up.
fn mirror_once(kafka: &Kafka, host: &Host, topics: &str) -> anyhow::Result<()> {
    let source = kafka.bootstrap();
    host.verbatim(&["mirror", "--source", &source, "--topics", topics, "--once"], b"")?.success().map(drop)
}

fn first(kafka: &Kafka) -> anyhow::Result<SocketAddr> {
    kafka.addresses().first().copied().context("no broker")
}

/// Returns the leader epoch of the batch that contains an offset.
fn epoch_at(client: &Client, offset: i64) -> anyhow::Result<i32> {
    let headers = segments::headers(&client.fetch(("early", 0), offset)?.records)?;
    Ok(headers.first().context("nothing there")?.leader_epoch)
}
