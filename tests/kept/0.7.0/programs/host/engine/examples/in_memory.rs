//! A minimal broker: the engine, the module `exact-mirroring`, and a storage of its own in memory.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::{self, Write};

use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_engine::contract::Request;
use verbatim_engine::{
    Cause, Engine, Judge, Limits, Log, LogState, Module, Slot, Storage, StoredBatch, denied_code,
    exact_policy, plain_request,
};

/// The batches of one partition, by their last offsets.
#[derive(Default)]
pub(crate) struct Batches(BTreeMap<i64, StoredBatch>);

impl Storage for Batches {
    fn read(&mut self, offset: i64) -> io::Result<Option<StoredBatch>> {
        Ok(self.0.range(offset..).next().map(|(_, batch)| batch.clone()))
    }

    fn append(&mut self, batch: StoredBatch) -> io::Result<()> {
        self.0.insert(batch.last_offset(), batch);
        Ok(())
    }

    fn truncate(&mut self, end: i64) -> io::Result<()> {
        self.0.split_off(&end);
        Ok(())
    }

    fn delete_before(&mut self, start: i64) -> io::Result<()> {
        self.0 = self.0.split_off(&start);
        Ok(())
    }

    fn commit(&mut self, _state: &LogState) -> io::Result<()> {
        // With a disk: flush the batches, and then save the state.
        Ok(())
    }
}

/// Writes one record as a client would, and describes the response.
fn send(
    log: &mut Log<Batches>,
    judge: &mut dyn Judge<Log<Batches>>,
    offset: i64,
    epoch: i32,
) -> Result<String, Box<dyn Error>> {
    let now_ms = 1_700_000_000_000;
    let record = NewRecord::new(0, now_ms).value(b"hello");
    let batch = BatchBuilder::new(offset).leader_epoch(epoch).record(record).build()?;
    let position = log.state().position();
    // A broker takes these fields from the request's exact-produce tag, never from its own log.
    let request = Request {
        has_tag: true,
        expected_end: position.end,
        epoch_before: position.epoch_before_end,
        source_end: offset.saturating_add(1),
        source_epoch: epoch,
        ..plain_request(now_ms)
    };
    let epoch_entries = Vec::new();

    let response = match log.produce(judge, request, epoch_entries, &batch.into()) {
        Ok(plan) if plan.appends().is_empty() => "stored before".to_owned(),
        Ok(_) => "appended".to_owned(),
        Err(denied) => format!("error {}", denied_code(&denied).number),
    };
    Ok(format!("offset {offset}, epoch {epoch}: {response}, the log ends at {}", log.state().end))
}

fn main() -> Result<(), Box<dyn Error>> {
    run(&mut io::stdout())
}

pub(crate) fn run(out: &mut dyn Write) -> Result<(), Box<dyn Error>> {
    let engine = Engine::new(Limits::default())?;
    let slot = Slot::new("admission", Module::load(&engine, verbatim_artifact::exact_mirroring()?)?);
    let mut judge = slot.follower();

    let topic_id = (0, 1);
    let mut log = Log::new(exact_policy(topic_id, 0), Batches::default())?;
    for (offset, epoch) in [(100, 5), (100, 5), (5000, 7), (5001, 6)] {
        writeln!(out, "{}", send(&mut log, &mut judge, offset, epoch)?)?;
    }

    let generation = slot.switch(Module::load(&engine, verbatim_artifact::redact()?)?, Cause::Swap);
    writeln!(out, "{}", send(&mut log, &mut judge, 5001, 7)?)?;
    writeln!(out, "requests that the second module has judged: {}", generation.counts().calls)?;
    Ok(())
}
