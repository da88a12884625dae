//! A writer to a growing topic of a host while it is mirrored. It writes exactly, to create the log of a real source:
//! ordinary and idempotent batches, transactions that are committed, aborted or left open, leader epochs, and a log
//! start that moves.

use super::source::FLOW;
use anyhow::Context;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, SystemTime};
use tokio::runtime::Runtime;
use verbatim_batch::{BatchBuilder, ControlType, NewRecord, place};
use verbatim_client::exact_producer::{Config, ExactPartition, ExactProducer, SourcePosition, Target, Write};
use verbatim_fakes::Random;

/// The producers of each partition: an idempotent one, one whose transactions end, and one that leaves its last
/// transaction open.
const IDEMPOTENT: i64 = 1_000;
const ENDING: i64 = 2_000;
const LEAVING: i64 = 3_000;

/// A thread that writes to all partitions of the growing topic.
#[derive(Debug)]
pub(super) struct Flow {
    halted: Arc<AtomicBool>,
    start: Arc<AtomicI64>,
    writer: JoinHandle<anyhow::Result<()>>,
}

impl Flow {
    /// Starts writing. The seed determines the data.
    pub(super) fn start(address: SocketAddr, partitions: u32, seed: u64) -> Self {
        let halted = Arc::new(AtomicBool::new(false));
        let start = Arc::new(AtomicI64::new(0));
        let until = Arc::clone(&halted);
        let from = Arc::clone(&start);
        let writer = thread::spawn(move || {
            Runtime::new()?.block_on(async {
                let producer = ExactProducer::start(Config::new(address.to_string()));
                let mut logs = Vec::new();
                for index in 0..i32::try_from(partitions)? {
                    logs.push(Log::open(&producer, index, seed).await?);
                }
                while !until.load(Ordering::Relaxed) {
                    for log in &mut logs {
                        let batch = log.next()?;
                        log.write(batch, from.load(Ordering::Relaxed)).await?;
                    }
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
                for log in &mut logs {
                    let batch = log.data(Some((LEAVING, true)))?;
                    log.write(batch, from.load(Ordering::Relaxed)).await?;
                }
                Ok(())
            })
        });
        Self { halted, start, writer }
    }

    /// Moves the log start of the first partition to this offset.
    pub(super) fn trim(&self, start: i64) {
        self.start.fetch_max(start, Ordering::Relaxed);
    }

    /// Stops writing.
    pub(super) fn halt(self) -> anyhow::Result<()> {
        self.halted.store(true, Ordering::Relaxed);
        self.writer.join().map_err(|_| anyhow::anyhow!("the writer panicked"))?
    }
}

/// The state of a partition that is written like by its leader.
struct Log {
    copy: ExactPartition,
    index: i32,
    /// The timestamps must be recent: otherwise, a restarted host would expire the producers, but a running one would
    /// not.
    begun_ms: i64,
    random: Random,
    batches: u64,
    end: i64,
    epoch: i32,
    /// The next sequence number of each producer.
    sequences: [i32; 3],
    /// True if the producer whose transactions end has an open one.
    is_open: bool,
}

impl Log {
    async fn open(producer: &ExactProducer, index: i32, seed: u64) -> anyhow::Result<Self> {
        let mut copy = producer.open(Target::new(FLOW, index)).await?;
        copy.resume_at(0, -1).await?;
        let random = Random::new(seed.wrapping_add(index.unsigned_abs().into()));
        let begun_ms = i64::try_from(SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?.as_millis())?;
        let nothing = Self {
            copy,
            index,
            begun_ms,
            random,
            batches: 0,
            end: 0,
            epoch: 0,
            sequences: [0; 3],
            is_open: false,
        };
        Ok(nothing)
    }

    /// Writes a batch with this number of offsets and waits for the acknowledgement.
    async fn write(&mut self, (batch, count): (Vec<u8>, i32), start: i64) -> anyhow::Result<()> {
        let from = self.end;
        self.end += i64::from(count);
        self.batches += 1;
        // The log start of the other partitions does not move.
        let start = if self.index == 0 { start } else { 0 };
        let source = SourcePosition { start, end: self.end, epoch: self.epoch };
        let write = Write { from, batches: batch.into(), entries: Vec::new(), end_to: None, source };
        let written = self.copy.write(write).await?.await.with_context(|| format!("batch at {from}"))?;
        anyhow::ensure!(written.end == self.end, "the batch at {from}: {written:?}");
        Ok(())
    }

    /// Creates the next batch and returns it with its number of offsets.
    fn next(&mut self) -> anyhow::Result<(Vec<u8>, i32)> {
        if self.batches % 60 == 59 {
            self.epoch += 1;
        }
        match self.random.below(6) {
            0 | 1 => self.data(None),
            2 => self.data(Some((IDEMPOTENT, false))),
            3 if self.is_open => {
                self.is_open = false;
                let kind = if self.random.below(2) == 0 { ControlType::Commit } else { ControlType::Abort };
                self.marker(kind)
            }
            _ => {
                self.is_open = true;
                self.data(Some((ENDING, true)))
            }
        }
    }

    fn data(&mut self, producer: Option<(i64, bool)>) -> anyhow::Result<(Vec<u8>, i32)> {
        let count = 1 + i32::try_from(self.random.below(4))?;
        let value = "x".repeat(usize::try_from(self.random.below(900))?);
        let mut builder = BatchBuilder::new(self.end).leader_epoch(self.epoch);
        if let Some((id, is_transactional)) = producer {
            let at = usize::try_from(id / 1_000 - 1)?;
            let sequence = self.sequences.get_mut(at).context("no such producer")?;
            builder = builder.producer(id + i64::from(self.index), 0, *sequence);
            *sequence += count;
            if is_transactional {
                builder = builder.transactional();
            }
        }
        for delta in 0..count {
            builder = builder.record(NewRecord::new(delta, self.time()).value(value.as_bytes()));
        }
        Ok((builder.build().map_err(|error| anyhow::anyhow!("{error:?}"))?, count))
    }

    fn marker(&self, kind: ControlType) -> anyhow::Result<(Vec<u8>, i32)> {
        let id = ENDING + i64::from(self.index);
        let marker = BatchBuilder::marker(self.end, (id, 0), self.time(), kind, 0);
        let mut marker = marker.map_err(|error| anyhow::anyhow!("{error:?}"))?;
        place(&mut marker, self.end, self.epoch).map_err(|error| anyhow::anyhow!("{error:?}"))?;
        Ok((marker, 1))
    }

    fn time(&self) -> i64 {
        self.begun_ms.saturating_add(self.end)
    }
}
