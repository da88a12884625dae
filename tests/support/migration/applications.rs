//! Producers and consumers with librdkafka, and the records that they have written and read.

use crate::java::Dialogue;
use crate::kafka::target::Target;
use crate::tools;
use anyhow::{Context, ensure};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::process::{Command, Stdio};

/// The partition, the offset and the value of a record.
pub type Record = (i32, i64, String);

/// The running program `tests/tools/python/applications.py`, which is killed when it is dropped.
#[derive(Debug)]
pub struct Applications(Dialogue);

/// The records of one topic, in all clusters.
#[derive(Debug, Default, Deserialize)]
pub struct Ledger {
    /// The acknowledged records, without those of aborted transactions.
    pub acknowledged: Vec<Record>,
    /// The records that the group of each protocol has read.
    pub read: BTreeMap<String, Vec<Record>>,
}

impl Applications {
    /// The roles of producers and of consumers.
    pub const ALL: &str = "idempotent transactional classic consumer";

    /// Starts applications with these roles, and waits until they work. Their values begin with `name`.
    ///
    /// # Errors
    /// Fails if Python is missing, or if one of them fails.
    pub fn start(cluster: &Target, topic: &str, name: &str, roles: &str) -> anyhow::Result<Self> {
        Self::start_busy(cluster, topic, name, roles, 0)
    }

    /// Starts applications whose producers each write this number of records per second, or a few if it is 0.
    ///
    /// # Errors
    /// As [`Applications::start`].
    pub fn start_busy(
        cluster: &Target,
        topic: &str,
        name: &str,
        roles: &str,
        rate: u32,
    ) -> anyhow::Result<Self> {
        let python = tools::python("applications.py")?.context("no Python")?;
        let mut command = Command::new(python.program());
        command.args(python.script()).args([cluster.bootstrap(), topic, name]).args(roles.split(' '));
        command.env("RECORDS_PER_SECOND", rate.to_string());
        let mut dialogue = Dialogue::start_with(&mut command, Stdio::inherit())?;
        ensure!(dialogue.response().context("the applications do not work")? == "ready");
        Ok(Self(dialogue))
    }

    /// Stops them, and leaves records for the consumers. Returns the number of acknowledged records.
    ///
    /// # Errors
    /// Fails if one of them has failed.
    pub fn stop(self, ledger: &mut Ledger) -> anyhow::Result<usize> {
        self.end("stop", ledger)
    }

    /// Stops them when the consumers have read everything.
    ///
    /// # Errors
    /// Fails if one of them has failed.
    pub fn drain(self, ledger: &mut Ledger) -> anyhow::Result<usize> {
        self.end("drain", ledger)
    }

    fn end(mut self, line: &str, ledger: &mut Ledger) -> anyhow::Result<usize> {
        let Ledger { acknowledged, read } = serde_json::from_str(&self.0.ask(line)?)?;
        read.into_iter().for_each(|(group, records)| ledger.read.entry(group).or_default().extend(records));
        ledger.acknowledged.extend_from_slice(&acknowledged);
        Ok(acknowledged.len())
    }
}

impl Ledger {
    /// Checks that each group has read each acknowledged record once, at its offset, and nothing else.
    ///
    /// # Errors
    /// Names the first records that are lost, unknown or repeated.
    pub fn check(&self) -> anyhow::Result<()> {
        let written: BTreeSet<&Record> = self.acknowledged.iter().collect();
        ensure!(!written.is_empty() && !self.read.is_empty(), "nothing was written or read");
        for (group, records) in &self.read {
            let mut read = BTreeSet::new();
            let repeated: Vec<_> = records.iter().filter(|record| !read.insert(*record)).collect();
            let lost: Vec<_> = written.difference(&read).take(5).collect();
            let unknown: Vec<_> = read.difference(&written).take(5).collect();
            ensure!(
                repeated.is_empty() && lost.is_empty() && unknown.is_empty(),
                "group {group}: lost {lost:?}, unknown {unknown:?}, {} repeated from {:?} on",
                repeated.len(),
                repeated.first()
            );
        }
        Ok(())
    }
}
