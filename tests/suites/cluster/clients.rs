//! Every client family works with a joined host as its only bootstrap server. `tests/compat/README.md` describes the programs.

use super::Trial;
use crate::clients::FAMILIES;
use anyhow::{Context as _, anyhow, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use std::thread;
use verbatim_tests::tools::{self, Tool};

/// The offset and the value of a record. A missing value is empty.
pub(super) type Record = (i64, Vec<u8>);

impl Trial {
    pub(super) fn every_client_works_through_the_host(&mut self) -> anyhow::Result<()> {
        let bootstrap = self.host.bootstrap();
        each_uses_a_new_topic(&bootstrap, "joined")?;
        self.maker.run("create by-all 2 3")?;
        let written = each_writes(&bootstrap, ("by-all", 1))?;
        ensure!(each_reads(&bootstrap, ("by-all", 1), written.len())? == written, "{written:?}");
        Ok(())
    }

    /// Reads the copy that was truncated, which the host leads.
    pub(super) fn every_client_reads_a_copy(&mut self) -> anyhow::Result<()> {
        let expected: Vec<Record> = (0..).zip(["a", "b", "c", "d"].map(Vec::from)).collect();
        let read = each_reads(&self.host.bootstrap(), ("cut", 0), expected.len())?;
        ensure!(read == expected, "{read:?}");
        Ok(())
    }
}

/// Lets each family create the topic PREFIX-FAMILY, write a record, read it in a group of the same name, and commit.
pub(super) fn each_uses_a_new_topic(bootstrap: &str, prefix: &str) -> anyhow::Result<()> {
    let Some(groups) = tools::for_part("new topics", || tools::find("kafka-consumer-groups"))? else {
        return Ok(());
    };
    for (family, records) in each(|family| format!("{bootstrap} {prefix}-{family} 0 new {family}"))? {
        ensure!(records == vec![(0, Vec::from(family)); 2], "{family} wrote and read {records:?}");
        let name = format!("{prefix}-{family}");
        let described = groups.succeed(&["--bootstrap-server", bootstrap, "--describe", "--group", &name])?;
        let is_committed = |line: &str| line.split_whitespace().take(4).eq([&name, &name, "0", "1"]);
        ensure!(described.lines().any(is_committed), "{family} has not committed: {described}");
    }
    Ok(())
}

/// Lets each family read the first `count` committed records of a partition, and returns them if all have read the same.
/// kafkajs cannot read lz4 and zstd.
pub(super) fn each_reads(
    bootstrap: &str,
    (topic, index): (&str, i32),
    count: usize,
) -> anyhow::Result<Vec<Record>> {
    let mut all = each(|_| format!("{bootstrap} {topic} {index} read {count}"))?;
    let (last, expected) = all.pop().context("no client is installed")?;
    for (family, records) in all {
        ensure!(records == expected, "{family} read {records:?}, but {last} read {expected:?}");
    }
    Ok(expected)
}

/// Lets each family write its name to a partition, with retries. Returns the records in the order of their offsets.
pub(super) fn each_writes(bootstrap: &str, (topic, index): (&str, i32)) -> anyhow::Result<Vec<Record>> {
    let all = each(|family| format!("{bootstrap} {topic} {index} write {family}"))?;
    ensure!(all.iter().all(|(_, records)| records.len() == 1), "{all:?}");
    let mut written: Vec<Record> = all.into_iter().flat_map(|(_, records)| records).collect();
    written.sort();
    Ok(written)
}

/// Runs the programs of all installed families at the same time, and returns the records that they printed.
fn each(line: impl Fn(&str) -> String + Sync) -> anyhow::Result<Vec<(&'static str, Vec<Record>)>> {
    let families = tools::families(FAMILIES, program)?;
    let line = &line;
    thread::scope(|scope| {
        let start = |(family, program): (&'static str, Tool)| {
            (family, scope.spawn(move || run(family, &program, &line(family))))
        };
        let running: Vec<_> = families.into_iter().map(start).collect();
        let mut all = Vec::new();
        for (family, thread) in running {
            let records = thread.join().map_err(|_| anyhow!("the thread of {family} failed"))?;
            all.push((family, records.context(family)?));
        }
        Ok(all)
    })
}

fn program(family: &str) -> anyhow::Result<Option<Tool>> {
    match family {
        "Java" => tools::find("java-basics"),
        "franz-go" => tools::find("go-basics"),
        "kafkajs" => tools::find("node-basics"),
        _ => tools::python("basics.py"),
    }
}

fn run(family: &str, program: &Tool, line: &str) -> anyhow::Result<Vec<Record>> {
    // The families in Python share one script.
    let library = program.script().map(|_| family);
    let printed = program.succeed(&line.split(' ').chain(library).collect::<Vec<_>>())?;
    let record = |line: &str| {
        let (offset, value) = line.split_once(' ').with_context(|| format!("no record: {line}"))?;
        Ok((offset.parse()?, BASE64_STANDARD.decode(value)?))
    };
    printed.lines().map(record).collect()
}
