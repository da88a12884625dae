//! Random logs that grow while they are copied. Their source is a host, so that a seed also determines their gaps.

use super::compare::Range;
use anyhow::Context;
use verbatim_fakes::Random;
use verbatim_tests::client::Client;
use verbatim_tests::host::{Home, Host};
use verbatim_tests::script::Script;

/// The number of partitions of each topic.
const PARTITIONS: i32 = 2;

/// The kinds of logs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// Has no gaps, but begins above zero.
    Plain,
    /// Has committed and aborted transactions, of which some overlap.
    Transactional,
    /// Has small gaps inside and between its batches, and a large one near its beginning.
    Compacted,
}

/// A host with one topic of each kind.
pub(super) struct Logs {
    /// The pattern for the topics.
    pub(super) topics: String,
    pub(super) host: Host,
    _home: Home,
    client: Client,
    scripts: Vec<(Kind, Script)>,
    random: Random,
}

impl Logs {
    /// Creates topics whose names begin with `name`, and writes their first records.
    pub(super) fn start(name: &str, seed: u64) -> anyhow::Result<Self> {
        let home = Home::new()?;
        let mut random = Random::new(seed);
        let host = home.start()?;
        let client = Client::connect(host.address())?;
        let mut scripts = Vec::new();
        for (kind, start, policy) in [
            (Kind::Plain, 1 + i64::try_from(random.below(300_000))?, "delete"),
            (Kind::Transactional, 0, "delete"),
            (Kind::Compacted, 0, "compact"),
        ] {
            let topic = format!("{name}-{kind:?}").to_lowercase();
            for mut script in
                Script::create(&client, (&topic, PARTITIONS), start, &[("cleanup.policy", policy)])?
            {
                script.add(2, 1, None)?;
                if kind == Kind::Compacted && script.index == 0 {
                    script.skip(30_000);
                }
                script.add(2, 1, None)?;
                scripts.push((kind, script));
            }
        }
        let mut logs = Self { topics: format!("{name}-.*"), host, _home: home, client, scripts, random };
        logs.grow()?;
        Ok(logs)
    }

    /// Adds a few batches to each partition, and leaves no transaction open.
    pub(super) fn grow(&mut self) -> anyhow::Result<()> {
        for (kind, script) in &mut self.scripts {
            let mut below = |bound| i32::try_from(self.random.below(bound)).context("too large");
            let records = 1 + below(4)?;
            match kind {
                Kind::Plain => script.add(records * records, 1, None)?,
                Kind::Transactional => {
                    script.add(records, 1, Some(1))?;
                    if below(4)? == 0 {
                        script.add(1, 1, Some(2))?;
                        script.end(2, below(2)? == 0)?;
                    }
                    script.end(1, below(5)? > 0)?;
                }
                Kind::Compacted => {
                    script.skip(below(3)?.into());
                    script.add(records, 1 + i32::from(below(4)? == 0), None)?;
                }
            }
            script.send(&self.client)?;
        }
        Ok(())
    }

    /// Sets the age of further records.
    pub(super) fn set_age(&mut self, age_ms: i64) {
        self.scripts.iter_mut().for_each(|(_, script)| script.age_ms = age_ms);
    }

    /// Returns the kind and the offsets of each partition.
    pub(super) fn ranges(&self) -> Vec<(Kind, Range)> {
        let range = |(kind, script): &(Kind, Script)| {
            let (start, end) = script.range();
            (*kind, Range { topic: script.topic.clone(), index: script.index, start, end })
        };
        self.scripts.iter().map(range).collect()
    }
}

/// Creates a compacted topic with one partition. Its script has a record from a minute ago, which is not yet sent.
pub(super) fn compacted_with_old_record(client: &Client, topic: &str) -> anyhow::Result<Script> {
    let scripts = Script::create(client, (topic, 1), 0, &[("cleanup.policy", "compact")])?;
    let mut script = scripts.into_iter().next().context("no partition")?;
    script.age_ms = 60_000;
    script.add(1, 1, None)?;
    Ok(script)
}
