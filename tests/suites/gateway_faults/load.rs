//! Idempotent producers of three client families, and a transactional loop that copies what they write.

use super::application::{ACKNOWLEDGED, Application};
use super::ledger::Sent;
use super::site::eventually;
use super::{INPUT, OUTPUT, PARTITIONS};
use anyhow::{Context as _, ensure};
use std::collections::BTreeSet;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use verbatim_fakes::Random;
use verbatim_tests::tools::{self, Tool};
use verbatim_tests::{BesideLog as _, soak, workspace};

/// After a refusal, also by a broker, librdkafka raises its epoch and sends all unanswered batches under the new one, so that brokers
/// store them again. Hence one of its producers may repeat records, and a second one, which must not, gets only valid values.
pub(super) const MAY_REPEAT: &str = "librdkafka-with-refusals";
pub(super) const NEVER_REFUSED: &str = "librdkafka-without-refusals";

pub(crate) struct Load {
    pub(super) producers: Vec<Application>,
    pub(super) copier: Application,
    /// The number of values that each producer has got.
    sent: AtomicUsize,
}

impl Load {
    pub(crate) fn is_installed() -> anyhow::Result<bool> {
        Ok(tools::python("fed.py")?.is_some()
            && tools::find("go-fed")?.is_some()
            && tools::find("kcat")?.is_some())
    }

    pub(super) fn start(bootstrap: &str) -> anyhow::Result<Self> {
        let producers = vec![
            java(bootstrap, INPUT)?,
            start(MAY_REPEAT, tools::python("fed.py")?, &[bootstrap, INPUT])?,
            start(NEVER_REFUSED, tools::python("fed.py")?, &[bootstrap, INPUT])?,
            start("franz-go", tools::find("go-fed")?, &[bootstrap, INPUT])?,
        ];
        let copier = start(
            "the transactional loop",
            tools::python("transactional_loop.py")?,
            &[bootstrap, INPUT, OUTPUT],
        )?;
        Ok(Self { producers, copier, sent: AtomicUsize::new(0) })
    }

    /// Gives each producer its next value.
    pub(super) fn feed(&self, generation: u32, random: &mut Random) -> anyhow::Result<()> {
        let number = self.sent.fetch_add(1, Ordering::SeqCst);
        for producer in &self.producers {
            let partition = u8::try_from(random.index(PARTITIONS.into()))?;
            // A refusal fails a whole backlog, so the other partitions are spared.
            let is_valid = partition > 0
                || producer.name == NEVER_REFUSED
                || !random.one_in(if soak() { 15 } else { 5 });
            let sent = Sent {
                id: is_valid.then(String::new),
                producer: producer.name.to_owned(),
                partition,
                number,
                generation,
            };
            producer
                .send(partition, &serde_json::to_string(&sent)?)
                .beside(producer.name, || producer.log())?;
        }
        Ok(())
    }

    /// Waits until each application has written a value to each partition that is sent from now on.
    pub(super) fn wait_for_progress(&self) -> anyhow::Result<()> {
        let next = self.sent.load(Ordering::SeqCst);
        for application in self.producers.iter().chain([&self.copier]) {
            eventually(&format!("progress of {}", application.name), || {
                let results = application.results()?;
                let recent = results.iter().rev().take(500).filter(|(_, result)| result == ACKNOWLEDGED);
                let new =
                    recent.filter_map(|(value, _)| Sent::read(value).ok()).filter(|sent| sent.number >= next);
                let partitions = BTreeSet::from_iter(new.map(|sent| sent.partition));
                ensure!(
                    partitions.len() == usize::from(PARTITIONS),
                    "only in {partitions:?}, last {:?}",
                    results.last()
                );
                Ok(())
            })
            .beside(application.name, || application.log())?;
        }
        Ok(())
    }

    pub(super) fn wait_for_results(&self) -> anyhow::Result<()> {
        eventually("result for each value", || {
            for producer in &self.producers {
                let results = producer.results()?.len();
                let sent = self.sent.load(Ordering::SeqCst);
                ensure!(results == sent, "{} has {results} of {sent}", producer.name);
            }
            Ok(())
        })
    }
}

pub(crate) fn java(bootstrap: &str, topic: &str) -> anyhow::Result<Application> {
    let line = format!(
        "-Xmx128m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -cp target/tools/kafka/libs/* tests/tools/gateway/Fed.java {bootstrap} {topic}"
    );
    start("Java", tools::find("java")?, &Vec::from_iter(line.split(' ')))
}

pub(crate) fn start(
    name: &'static str,
    tool: Option<Tool>,
    arguments: &[&str],
) -> anyhow::Result<Application> {
    let tool = tool.with_context(|| format!("no program for {name}"))?;
    let mut command = Command::new(tool.program());
    Application::start(name, command.args(tool.script()).args(arguments).current_dir(workspace()))
}
