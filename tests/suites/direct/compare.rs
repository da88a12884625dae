//! Compares a source with its copies, as the Java consumer and librdkafka see them.

use super::Scene;
use anyhow::{Context, ensure};
use serde::Deserialize;
use std::fmt;
use std::net::SocketAddr;
use verbatim_tests::kafka::target::{User, at_leader};
use verbatim_tests::tools::{self, Tool};

/// The isolation levels.
pub(super) const COMMITTED: &str = "read_committed";
pub(super) const UNCOMMITTED: &str = "read_uncommitted";

/// The parts of a record that a direct copy keeps. Bytes are in hexadecimal.
#[derive(Clone, PartialEq, Eq, Deserialize)]
pub(super) struct Record {
    pub(super) offset: i64,
    timestamp: i64,
    key: Option<String>,
    value: Option<String>,
    headers: Vec<(String, Option<String>)>,
}

impl Record {
    fn is_replaced_in(&self, log: &[Self]) -> bool {
        log.iter().any(|later| later.key == self.key && later.offset > self.offset)
    }
}

impl fmt::Debug for Record {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { offset, timestamp, key, value, headers } = self;
        let value = value.as_ref().map(|value| format!("{value:.240}"));
        write!(
            out,
            "offset {offset}, timestamp {timestamp}, key {key:?}, value {value:?}, headers {headers:?}"
        )
    }
}

/// Offsets of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Range {
    pub(super) topic: String,
    pub(super) index: i32,
    pub(super) start: i64,
    pub(super) end: i64,
}

impl Range {
    /// Returns the offsets from the log start to the end for this isolation level.
    pub(super) fn of(cluster: &[SocketAddr], name: (&str, i32), isolation: &str) -> anyhow::Result<Self> {
        at_leader(cluster, name, |leader| {
            let end = if isolation == COMMITTED { leader.stable(name)? } else { leader.latest(name)?.0 };
            Ok(Self { topic: name.0.to_owned(), index: name.1, start: leader.earliest(name)?.0, end })
        })
    }

    /// Returns the same offsets in a user's copy.
    pub(super) fn in_copy(&self, user: User) -> Self {
        Self { topic: user.copy_of(&self.topic), ..self.clone() }
    }

    pub(super) fn name(&self) -> (&str, i32) {
        (&self.topic, self.index)
    }

    /// Checks that the partition has exactly these offsets, for both isolation levels.
    pub(super) fn check_in(&self, cluster: &[SocketAddr]) -> anyhow::Result<()> {
        [COMMITTED, UNCOMMITTED].into_iter().try_for_each(|isolation| {
            let found = Self::of(cluster, self.name(), isolation)?;
            ensure!(found == *self, "with {isolation}: {found:?}, expected {self:?}");
            Ok(())
        })
    }
}

/// The programs that print the records of ranges.
pub(super) struct Consumers {
    pub(super) java: Tool,
    librdkafka: Tool,
}

impl Consumers {
    pub(super) fn find() -> anyhow::Result<Option<Self>> {
        let both = tools::find("java-sequence")?.zip(tools::python("sequence.py")?);
        Ok(both.map(|(java, librdkafka)| Self { java, librdkafka }))
    }
}

/// Returns the records of each range.
pub(super) fn read(
    consumer: &Tool,
    cluster: &[SocketAddr],
    isolation: &str,
    ranges: &[Range],
) -> anyhow::Result<Vec<Vec<Record>>> {
    let bootstrap: Vec<String> = cluster.iter().map(ToString::to_string).collect();
    let words =
        ranges.iter().map(|Range { topic, index, start, end }| format!(" {topic} {index} {start} - {end}"));
    let line = format!("{} {isolation}{}", bootstrap.join(","), words.collect::<String>());
    let output = consumer.output(&line.split(' ').collect::<Vec<_>>(), b"")?;
    ensure!(output.status.success(), "{}: {}", output.command, output.stderr);
    let mut lines = output.stdout.lines();
    let records = |range: &Range| {
        let lines = lines.by_ref().take_while(|line| !line.starts_with("{\"position\""));
        let mut records = lines.map(serde_json::from_str).collect::<Result<Vec<Record>, _>>()?;
        records.retain(|record| record.offset < range.end);
        Ok(records)
    };
    ranges.iter().map(records).collect()
}

/// Checks that a copy has exactly the expected records.
pub(super) fn same_records(copy: &Range, expected: &[Record], found: &[Record]) -> anyhow::Result<()> {
    let at = expected.iter().zip(found).take_while(|(expected, found)| expected == found).count();
    let expected = expected.get(at);
    let found = found.get(at);
    ensure!(expected == found, "{copy:?} has {found:?}, but the source has {expected:?}");
    Ok(())
}

impl Scene {
    /// Compares partitions with a user's copies, and returns the number of committed records. With `read_committed`, both
    /// sides must have the same offsets and records. With `read_uncommitted`, a copy must show nothing that its source lacks.
    pub(super) fn compare(
        &self,
        source: &[SocketAddr],
        user: User,
        names: &[(&str, i32)],
    ) -> anyhow::Result<usize> {
        let target = self.target.kafka.addresses();
        let Consumers { java, librdkafka } = &self.consumers;
        let ranges = |isolation| -> anyhow::Result<Vec<Range>> {
            names.iter().map(|name| Range::of(source, *name, isolation)).collect()
        };
        let stable = ranges(COMMITTED)?;
        let mut copies: Vec<Range> = stable.iter().map(|range| range.in_copy(user)).collect();
        // A topic that is only compacted refuses DeleteRecords, so that markers fill the offsets before its start.
        let undeletable = User::Fixed.copy_of("shortened");
        copies.iter_mut().filter(|copy| copy.topic == undeletable).for_each(|copy| copy.start = 0);
        copies.iter().try_for_each(|copy| copy.check_in(&target))?;
        let committed = read(java, source, COMMITTED, &stable)?;
        let written = read(java, source, UNCOMMITTED, &ranges(UNCOMMITTED)?)?;
        for (name, consumer) in [("Java", java), ("librdkafka", librdkafka)] {
            let found = read(consumer, &target, COMMITTED, &copies)?;
            for (copy, (expected, found)) in copies.iter().zip(committed.iter().zip(&found)) {
                let mut expected = expected.clone();
                // The times of this partition's markers decide whether its copy is compacted further.
                if copy.name() == (&user.copy_of("compacted"), 2) {
                    expected.retain(|record| found.contains(record) || !record.is_replaced_in(found));
                }
                same_records(copy, &expected, found).context(name)?;
            }
            let found = read(consumer, &target, UNCOMMITTED, &copies)?;
            for (copy, (written, found)) in copies.iter().zip(written.iter().zip(&found)) {
                let mut written = written.iter();
                let extra = found.iter().find(|found| !written.any(|written| written == *found));
                ensure!(
                    extra.is_none(),
                    "{name} with {UNCOMMITTED}: {copy:?} has {extra:?}, which the source lacks"
                );
            }
        }
        Ok(committed.iter().map(Vec::len).sum())
    }
}
