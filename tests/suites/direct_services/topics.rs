//! Writes a topic of each kind with Kafka's Java client, and compares it with its copy as librdkafka reads both.

use crate::direct_readers::side::{PATIENCE, now};
use anyhow::ensure;
use serde_json::{Value, json};
use std::net::SocketAddr;
use verbatim_tests::kafka::target::{Target, at_leader};
use verbatim_tests::tools::Tool;
use verbatim_tests::{segments, wait_for};

/// More than the default of `segment.ms`.
const TEN_DAYS: i64 = 864_000_000;

/// A cluster without a relay.
pub(super) trait Site {
    fn addresses(&self) -> Vec<SocketAddr>;

    /// Runs commands of an operator.
    fn operate(&self, commands: &str) -> anyhow::Result<String>;
}

impl Site for Target {
    fn addresses(&self) -> Vec<SocketAddr> {
        self.kafka.addresses()
    }

    fn operate(&self, commands: &str) -> anyhow::Result<String> {
        self.run(commands)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Plain,
    /// Begins above offset 0.
    Trimmed,
    /// Has the gaps of a cleaner.
    Compacted,
    /// Has both, and `cleanup.policy=compact,delete`.
    Windowed,
    /// Has committed and aborted transactions.
    Transactions,
}

impl Kind {
    pub(super) const ALL: &[Self] =
        &[Self::Plain, Self::Trimmed, Self::Compacted, Self::Windowed, Self::Transactions];

    /// Creates a topic, and commits an offset for the group with the same name.
    pub(super) fn fill(self, site: &dyn Site, topic: &str) -> anyhow::Result<()> {
        let now = now()?;
        let batch = |producer: &str, age: i64, keys: &str| {
            let records: String = keys.chars().map(|key| format!(" {}:{key}:30", now - age)).collect();
            format!("batch {topic} 0 {producer}{records}\n")
        };
        let transaction = |end| format!("{}end none/t {end}\n", batch("none/t", 0, "ab"));
        let table =
            || batch("none", TEN_DAYS, "abxxxcyyydxy") + &batch("none", 900, "e") + &batch("none", 0, "f");
        let (configs, writes) = match self {
            Self::Plain | Self::Trimmed => ("", batch("none", 900, "abcde") + &batch("none", 0, "abcde")),
            // kfake applies retention whatever the policy is.
            Self::Compacted if topic.contains("kfake") => ("cleanup.policy=compact retention.ms=-1", table()),
            Self::Compacted => ("cleanup.policy=compact", table()),
            Self::Windowed => ("cleanup.policy=compact,delete retention.ms=-1", table()),
            Self::Transactions => ("", ["commit", "abort", "commit"].map(transaction).concat()),
        };
        site.operate(&format!("create {topic} 1 1 {configs}\n{writes}commit {topic} {topic} 0 6"))?;
        at_leader(&site.addresses(), (topic, 0), |leader| {
            wait_for("cleaner and markers", PATIENCE, || {
                let batches = segments::headers(&leader.fetch_all((topic, 0), 0)?)?;
                Ok((batches.iter().map(|one| one.record_count).sum::<i32>() == self.stored()).then_some(()))
            })
        })?;
        if matches!(self, Self::Trimmed | Self::Windowed) {
            site.operate(&format!("trim {topic} 0 1"))?;
        }
        Ok(())
    }

    /// Returns the number of records and markers that remain after the cleaner.
    const fn stored(self) -> i32 {
        match self {
            Self::Plain | Self::Trimmed => 10,
            Self::Compacted | Self::Windowed => 8,
            Self::Transactions => 9,
        }
    }
}

/// Creates a topic of each of these kinds. Returns their names, and the options that move them with their groups.
pub(super) fn fill(site: &dyn Site, prefix: &str, kinds: &[Kind]) -> anyhow::Result<(Vec<String>, String)> {
    let names = Vec::from_iter(kinds.iter().map(|kind| format!("{prefix}-{kind:?}").to_lowercase()));
    kinds.iter().zip(&names).try_for_each(|(kind, name)| kind.fill(site, name))?;
    let options = format!("--topics {0} --groups {0}", names.join("|"));
    Ok((names, options))
}

/// Compares the records, ends, committed offsets and cleanup policies of a source and a target.
pub(super) fn check_same(
    consumer: &Tool,
    [source, target]: [&dyn Site; 2],
    names: &[impl AsRef<str>],
) -> anyhow::Result<()> {
    let names = Vec::from_iter(names.iter().map(AsRef::as_ref));
    let expected = contents(consumer, source, &names)?;
    let found = contents(consumer, target, &names)?;
    ensure!(expected == found, "the source has {expected}, but the target {found}");
    Ok(())
}

fn contents(consumer: &Tool, site: &dyn Site, names: &[&str]) -> anyhow::Result<Value> {
    let addresses = site.addresses();
    let mut facts = Vec::new();
    let mut line = Vec::from_iter(addresses.iter().map(ToString::to_string)).join(",") + " read_committed";
    for &topic in names {
        let name = (topic, 0);
        let (start, end) =
            at_leader(&addresses, name, |leader| Ok((leader.earliest(name)?.0, leader.latest(name)?.0)))?;
        line += &format!(" {topic} 0 {start} - {end}");
        let committed = site.operate(&format!("offset {topic} {topic} 0"))?;
        facts.push(json!([topic, end, committed, site.operate(&format!("setting {topic} cleanup.policy"))?]));
    }
    let mut records = consumer.json_lines(&Vec::from_iter(line.split(' ')))?;
    records.retain(|record| record.get("offset").is_some());
    ensure!(!records.is_empty(), "{names:?} have no records");
    let fields = ["offset", "timestamp", "key", "value", "headers"];
    facts.extend(records.iter().map(|record| json!(fields.map(|field| record.get(field)))));
    Ok(facts.into())
}
