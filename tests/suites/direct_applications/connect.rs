//! A distributed worker of Kafka Connect finds its connectors, their states and their offsets in the copies of its topics.
//!
//! A source connector reads the file `input` into the topic `lines`, and a sink connector writes that to the file `output`.

use super::{compact_eagerly, read, until, wait_for_gaps};
use crate::direct_readers::side::{Side, both};
use anyhow::{Context, ensure};
use serde_json::{Value, json};
use std::fs::{self, File};
use std::io::Write as _;
use std::ops::Range;
use tempfile::TempDir;
use verbatim_tests::BesideLog;
use verbatim_tests::connect::Worker;
use verbatim_tests::tools::Tool;

const TOPICS: &str = "worker-configs,worker-offsets,worker-status";
pub(crate) const SETTINGS: &str = "
    group.id=workers
    key.converter=org.apache.kafka.connect.storage.StringConverter
    value.converter=org.apache.kafka.connect.storage.StringConverter
    config.storage.topic=worker-configs
    config.storage.replication.factor=1
    offset.storage.topic=worker-offsets
    offset.storage.replication.factor=1
    offset.storage.partitions=1
    status.storage.topic=worker-status
    status.storage.replication.factor=1
    status.storage.partitions=1
    offset.flush.interval.ms=200
    scheduled.rebalance.max.delay.ms=0";

pub(super) fn connectors_continue(
    sides @ [source, target]: [&Side; 2],
    tool: &Tool,
    kcat: &Tool,
) -> anyhow::Result<()> {
    source.run("create lines 1 1")?;
    let mut first = Worker::start(tool, &source.kafka, TempDir::new()?, SETTINGS)?;
    compact_eagerly(source, TOPICS)?;
    begin(&first).beside("the worker", || first.log())?;
    first.stop()?;
    TOPICS.split(',').try_for_each(|topic| wait_for_gaps(source, (topic, 0)))?;
    source.migrate(target, &format!("--topics lines,{TOPICS} --groups connect-sink"))?;

    let [stayed, moved] = both(sides, |side| {
        let folder = TempDir::new()?;
        for file in ["input", "output"] {
            fs::copy(first.folder().join(file), folder.path().join(file))?;
        }
        let mut worker = Worker::start(tool, &side.kafka, folder, SETTINGS)?;
        let state = finish(&worker).beside("the worker", || worker.log())?;
        worker.stop()?;
        for text in [fs::read_to_string(worker.folder().join("output"))?, read(kcat, side, "lines", "%s\n")?]
        {
            ensure!(text == lines(0..500), "not every line has arrived once: {text:?}");
        }
        Ok(state)
    })?;
    ensure!(moved == stayed, "the worker reports {moved:?} instead of {stayed:?}");
    Ok(())
}

/// Leaves a running source, a paused sink that lags, and the tombstones of a deleted connector.
fn begin(worker: &Worker) -> anyhow::Result<()> {
    File::create(worker.folder().join("input"))?;
    let source = json!({"connector.class": "FileStreamSource", "file": "input", "topic": "lines"});
    let sink = json!({"connector.class": "FileStreamSink", "file": "output", "topics": "lines"});
    ask(worker, "PUT", "/deleted/config", &source)?;
    wait_for_state(worker, "deleted", "RUNNING")?;
    ask(worker, "DELETE", "/deleted", &Value::Null)?;
    for (name, config) in [("source", source), ("sink", sink)] {
        ask(worker, "PUT", &format!("/{name}/config"), &config)?;
        wait_for_state(worker, name, "RUNNING")?;
    }
    [0..100, 100..200, 200..300].into_iter().try_for_each(|numbers| append(worker, numbers))?;
    wait_for_sink(worker, 300)?;
    ask(worker, "PUT", "/sink/pause", &Value::Null)?;
    wait_for_state(worker, "sink", "PAUSED")?;
    append(worker, 300..400)
}

/// Lets both connectors process the rest, and returns what the worker knows about them.
fn finish(worker: &Worker) -> anyhow::Result<Vec<Value>> {
    append(worker, 400..500)?;
    wait_for_state(worker, "sink", "PAUSED")?;
    ask(worker, "PUT", "/sink/resume", &Value::Null)?;
    wait_for_sink(worker, 500)?;
    let paths = ["?expand=info", "/source/offsets", "/source/topics", "/sink/offsets", "/sink/topics"];
    paths.into_iter().map(|path| get(worker, path)).collect()
}

fn lines(numbers: Range<usize>) -> String {
    numbers.map(|number| format!("line {number}\n")).collect()
}

/// Appends lines to the input, and waits until the source connector has stored its position after them.
fn append(worker: &Worker, numbers: Range<usize>) -> anyhow::Result<()> {
    let mut input = File::options().append(true).open(worker.folder().join("input"))?;
    input.write_all(lines(numbers).as_bytes())?;
    wait_for_field(worker, "/source/offsets", "/offsets/0/offset/position", &json!(input.metadata()?.len()))
}

fn wait_for_sink(worker: &Worker, offset: usize) -> anyhow::Result<()> {
    wait_for_field(worker, "/sink/offsets", "/offsets/0/offset/kafka_offset", &json!(offset))
}

fn wait_for_state(worker: &Worker, connector: &str, state: &str) -> anyhow::Result<()> {
    wait_for_field(worker, &format!("/{connector}/status"), "/tasks/0/state", &json!(state))
}

fn wait_for_field(worker: &Worker, path: &str, field: &str, expected: &Value) -> anyhow::Result<()> {
    until(&format!("{expected} in {path}"), || Ok(get(worker, path)?.pointer(field) == Some(expected)))
        .with_context(|| format!("{:?}", worker.request("GET", &format!("/connectors{path}"), &Value::Null)))
}

fn get(worker: &Worker, path: &str) -> anyhow::Result<Value> {
    Ok(serde_json::from_str(&ask(worker, "GET", path, &Value::Null)?)?)
}

/// Repeats a request about connectors, which a worker refuses while it rebalances.
fn ask(worker: &Worker, method: &str, path: &str, body: &Value) -> anyhow::Result<String> {
    let send = || worker.request(method, &format!("/connectors{path}"), body);
    send().or_else(|first| {
        let mut response = None;
        let repeated = until("success", || {
            response = send().ok();
            Ok(response.is_some())
        });
        repeated.ok().and(response).ok_or(first)
    })
}
