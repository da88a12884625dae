//! Hosts join clusters of earlier versions of Apache Kafka.

use super::{NODE, PATIENCE, Trial};
use anyhow::Context;
use rustix::process::Signal;
use verbatim_tests::BesideLog as _;
use verbatim_tests::kafka::{Kafka, LIVELY};

/// The oldest supported version.
const OLDEST: &str = "3.7.2";
/// The versions between it and the current one. `make soak` installs them.
const OTHERS: [&str; 6] = ["3.8.1", "3.9.1", "4.0.0", "4.1.0", "4.2.0", "4.3.0"];

#[test]
fn hosts_join_clusters_of_earlier_versions() -> anyhow::Result<()> {
    let others = if verbatim_tests::soak() { &OTHERS[..] } else { &[] };
    [OLDEST]
        .iter()
        .chain(others)
        .try_for_each(|version| joins(version).with_context(|| (*version).to_owned()))
}

fn joins(version: &str) -> anyhow::Result<()> {
    let version = format!("version={version}");
    let settings = [LIVELY, &["default.replication.factor=3", &version]].concat();
    let Some(kafka) = Kafka::start_with(3, &settings)? else { return Ok(()) };
    // The brokers of early versions do not report the address of their controller.
    let controllers = kafka.controllers();
    let Some(mut trial) = Trial::start(kafka, &["--controllers", &controllers])? else { return Ok(()) };
    let done = trial.copies_survive_a_kill().and_then(|()| trial.all_copies_are_promoted());
    done.beside("Kafka", || trial.kafka.log()).beside("the host", || trial.home.log())
}

impl Trial {
    fn copies_survive_a_kill(&mut self) -> anyhow::Result<()> {
        self.copies_of_every_kind_are_replicated()?;
        self.host.signal(Signal::KILL)?;
        verbatim_tests::wait_for("another leader", PATIENCE, || {
            let partitions = self.partitions("orders")?;
            let is_led = partitions.iter().all(|one| one.leader_id.0 != NODE && one.leader_id.0 >= 0);
            Ok(is_led.then_some(()))
        })?;
        self.host = self.home.start()?;
        self.copies_are_identical()
    }
}
