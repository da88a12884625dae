//! Hosts join clusters of earlier versions of Apache Kafka.

use super::refused::is_refused;
use super::{NODE, PATIENCE, Trial, verbatim};
use anyhow::{Context, ensure};
use regex::Regex;
use rustix::process::Signal;
use verbatim_protocol::messages::DescribeClusterRequest;
use verbatim_tests::client::Client;
use verbatim_tests::host::Home;
use verbatim_tests::kafka::{Kafka, LIVELY};
use verbatim_tests::{BesideLog as _, parts, tools, wait_for};

/// The newest version, which all other tests use. `make soak` installs those between it and the oldest one.
const CURRENT: &str = "4.4.0";
/// Each broker is a rack.
const RACKS: [&str; 3] = ["1:broker.rack=b", "2:broker.rack=c", "3:broker.rack=a"];

#[test]
#[ignore = "long: failovers in clusters of earlier versions"]
fn hosts_join_the_documented_versions() -> anyhow::Result<()> {
    let page = std::fs::read_to_string(verbatim_tests::workspace().join("docs/exact/cluster.md"))?;
    let row = Regex::new(r"(?m)^\| (\d\S+) \| (required|optional) \|")?;
    let rows: Vec<[&str; 2]> = row.captures_iter(&page).map(|row| row.extract().1).collect();
    ensure!(rows.last() == Some(&[CURRENT, "optional"]), "{rows:?}");
    let [earlier @ .., _] = &rows[..] else { anyhow::bail!("no versions") };
    earlier.iter().filter(|[version, _]| parts::is_selected(version)).try_for_each(
        |&[version, controllers]| {
            let check = || joins(version, controllers == "required").with_context(|| version.to_owned());
            tools::for_part(&format!("Kafka {version}"), check)
        },
    )
}

fn joins(version: &str, needs_controllers: bool) -> anyhow::Result<()> {
    let selected = format!("version={version}");
    let settings = [LIVELY, &RACKS, &["default.replication.factor=3", "controllers=all", &selected]].concat();
    let Some(kafka) = Kafka::start_with(3, &settings)? else { return Ok(()) };
    let controllers = ["--controllers", &kafka.controllers()];
    if needs_controllers {
        is_refused(&kafka, &Home::new()?, &[], "set --controllers")?;
    }
    any_controller_may_come_first(&kafka)?;
    let Some(mut trial) = Trial::start(kafka, if needs_controllers { &controllers } else { &[] })? else {
        return Ok(());
    };
    let done = trial
        .ordinary_topics_are_moved(version)
        .and_then(|()| trial.copies_survive_a_kill(version))
        .and_then(|()| trial.features_are_those_of_stock_brokers())
        .and_then(|()| trial.all_copies_are_promoted());
    done.beside("Kafka", || trial.kafka.log()).beside("the host", || trial.home.log())
}

/// Checks that a host finds the active controller after a standby, which names no address before Kafka 3.9.
fn any_controller_may_come_first(kafka: &Kafka) -> anyhow::Result<()> {
    let all = kafka.controllers();
    let home = Home::new()?;
    let data = home.data().display().to_string();
    all.split(',').try_for_each(|first| {
        let join =
            ["--node-id=100", "--join", &kafka.bootstrap(), "--controllers", &format!("{first},{all}")];
        verbatim(&[&["serve", "--dry-run", "--listen=127.0.0.1:0", "--data", &data], &join[..]].concat())?
            .success()
            .map(drop)
    })
}

impl Trial {
    /// Stops the only broker in the host's rack. Before Kafka 3.9, the amended registration has a new epoch.
    fn the_host_changes_its_rack(&mut self) -> anyhow::Result<()> {
        let host = Client::connect(self.host.address())?;
        let rack = || {
            let brokers = host.call(&DescribeClusterRequest::default())?.brokers;
            anyhow::Ok(brokers.into_iter().find(|one| one.broker_id == NODE).and_then(|own| own.rack))
        };
        let before = wait_for("rack", PATIENCE, rack)?;
        let broker =
            RACKS.iter().position(|setting| setting.ends_with(before.as_str())).context("no such rack")? + 1;
        self.kafka.freeze(broker, true)?;
        wait_for("another rack", PATIENCE, || Ok(rack()?.filter(|now| *now != before)))?;
        self.kafka.freeze(broker, false)?;
        self.copies_are_identical()
    }

    /// Repeats moves, because the conditions for their end differ between versions.
    fn ordinary_topics_are_moved(&mut self, version: &str) -> anyhow::Result<()> {
        // From 4.3 on, the host refuses ordinary topics.
        if version >= "4.3" {
            return Ok(());
        }
        self.ordinary_topics_do_not_wait_for_a_stopped_broker()?;
        // Earlier controllers ignore `unclean.leader.election.enable`.
        if version >= "3.9" { self.ordinary_topics_keep_their_data() } else { Ok(()) }
    }

    fn copies_survive_a_kill(&mut self, version: &str) -> anyhow::Result<()> {
        self.copies_of_every_kind_are_replicated()?;
        // A cordoned host keeps its rack while a broker is registered there.
        if version < "4.3" {
            self.the_host_changes_its_rack()?;
        }
        self.host.signal(Signal::KILL)?;
        wait_for("another leader", PATIENCE, || {
            let partitions = self.partitions("orders")?;
            let is_led = partitions.iter().all(|one| one.leader_id.0 != NODE && one.leader_id.0 >= 0);
            Ok(is_led.then_some(()))
        })?;
        self.host = self.home.start()?;
        self.copies_are_identical()
    }
}
