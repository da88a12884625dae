//! All replicas of a copy with `produce.at.offset.compaction` are compacted, each by its own broker.

use super::promotion::FORCED;
use super::{PATIENCE, Trial};
use crate::compaction::COMPACTION;
use anyhow::ensure;
use rustix::process::Signal;
use std::ops::Range;
use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_tests::client::Client;
use verbatim_tests::exact::{EXACT, TIMESTAMP_MS, order};
use verbatim_tests::{segments, wait_for};

const TOPIC: &str = "compacted";
const SETTINGS: [&str; 6] = [
    EXACT,
    COMPACTION,
    "cleanup.policy=compact",
    "delete.retention.ms=200",
    "min.cleanable.dirty.ratio=0",
    "segment.ms=500",
];

impl Trial {
    pub(super) fn all_replicas_are_compacted(&mut self) -> anyhow::Result<()> {
        self.host.create_topic(TOPIC, 1, &SETTINGS)?;
        self.copy_offsets(0..1)?;
        self.is_replicated((TOPIC, 0), 0, &record(0)?)?;
        // Kafka removes a tombstone only in a later pass, which needs further records.
        let mut end = 1;
        wait_for("compacted replicas", PATIENCE, || {
            self.copy_offsets(end..end + 1)?;
            end += 1;
            Ok((end > 20 && self.is_clean()).then_some(()))
        })?;
        // The host gets its data back from the compacted replica, and continues.
        self.host.signal(Signal::KILL)?;
        wait_for("end of the host", PATIENCE, || Ok((!self.host.is_running()).then_some(())))?;
        std::fs::remove_dir_all(self.home.data())?;
        self.host = self.home.start()?;
        let host = Client::connect(self.host.address())?;
        wait_for("leading host", PATIENCE, || Ok(host.latest((TOPIC, 0)).ok().filter(|(at, _)| *at == end)))?;
        self.copy_offsets(end..end + 10)?;
        wait_for("compacted replicas", PATIENCE, || Ok(self.is_clean().then_some(())))?;
        let read = host.fetch_all((TOPIC, 0), 0)?;
        ensure!(contains(&read, b"constant") && read.ends_with(&record(end + 9)?));
        self.promote(TOPIC, &FORCED)?.success()?;
        self.has_settings(TOPIC, &[("delete.retention.ms", "200"), ("min.compaction.lag.ms", "0")])
    }

    fn copy_offsets(&self, mut offsets: Range<i64>) -> anyhow::Result<()> {
        offsets.try_for_each(|offset| {
            let before = if offset == 0 { -1 } else { 1 };
            self.write(TOPIC, &order((offset, before), (0, offset + 1), 1), &record(offset)?)
        })
    }

    /// Returns true if no replica has the erased key or many updates, and all have the constant one.
    fn is_clean(&self) -> bool {
        [self.home.data(), self.kafka.data()].iter().all(|data| {
            let log = segments::log_bytes(data, TOPIC, 0).unwrap_or_default();
            let is_small = segments::headers(&log).is_ok_and(|headers| headers.len() < 8);
            is_small && contains(&log, b"constant") && !contains(&log, b"erased")
        })
    }
}

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}

/// Returns the batch of the source at an offset. Each one begins a segment.
fn record(offset: i64) -> anyhow::Result<Vec<u8>> {
    let record = NewRecord::new(0, TIMESTAMP_MS + offset * 1_000);
    let record = match offset {
        0 => record.key(b"erased").value(b"private"),
        1 => record.key(b"constant").value(b"1"),
        2 => record.key(b"erased"),
        _ => record.key(b"updated").value(b"2"),
    };
    Ok(BatchBuilder::new(offset).leader_epoch(1).record(record).build()?)
}
