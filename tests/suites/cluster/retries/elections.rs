//! The host is lost while it has the only in-sync replica, and the other replicas have different data.

use super::super::{NODE, PATIENCE, partitions, reassign, write};
use super::Site;
use anyhow::{Context, ensure};
use serde_json::{Value, json};
use std::fs;
use std::process::Command;
use verbatim_tests::client::Client;
use verbatim_tests::exact::{EXACT, batch, order};
use verbatim_tests::{programs, run, wait_for};

/// The copies that get their leaders while the host is gone, and after it has returned with an empty disk.
const GONE: &str = "gone";
const WIPED: &str = "wiped";

impl Site {
    pub(super) fn the_replica_with_most_data_is_elected(&mut self) -> anyhow::Result<()> {
        self.lose_the_only_replica_in_sync()?;
        let shown = self.status_shows(
            "gone-0 has no leader; replicas: 100 (not running), 2 (ends at 1 in epoch 1), 3 (ends at 2 in epoch 7)",
        )?;
        let elect =
            format!("verbatim cluster elect --bootstrap-server {}", self.kafka.listener(1, "PLAINTEXT")?);
        ensure!(shown.contains(&format!("with: {elect} --allow-unresponsive-brokers\n")), "{shown}");

        let refused = self.at_broker(&["cluster", "elect"])?;
        ensure!(
            refused.status.code() == Some(1) && refused.stdout.contains("do not answer: 100;"),
            "{refused}"
        );
        let mistyped = self.at_broker(&["cluster", "elect", "--topics", "gon"])?;
        ensure!(
            mistyped.status.code() == Some(1) && mistyped.stderr.contains("no copy matches gon"),
            "{mistyped}"
        );
        let allowed =
            ["cluster", "elect", "--topics", GONE, "--allow-unresponsive-brokers", "--output", "json"];
        for (option, result) in [(&["--dry-run"][..], "can be elected"), (&[], "elected")] {
            ensure!(self.leader_of(GONE)? == -1);
            let printed: Value =
                serde_json::from_str(&self.at_broker(&[&allowed, option].concat())?.success()?)?;
            let found = ["kind", "leader", "lost_from", "result"]
                .map(|field| printed.pointer(&format!("/0/{field}")));
            ensure!(
                json!(found) == json!(["election", 3, 2, result]) && printed.get(1).is_none(),
                "{printed}"
            );
        }
        ensure!(self.leader_of(WIPED)? == -1);

        self.start(NODE)?;
        self.status_shows(
            "wiped-0 has no leader; replicas: 100 (ends at 0), 2 (ends at 1 in epoch 1), 3 (ends at 2",
        )?;
        let status: Value =
            serde_json::from_str(&self.at_broker(&["cluster", "status", "--output", "json"])?.stdout)?;
        ensure!(status.get("command") == Some(&json!(elect)), "{status}");
        let mut shell = Command::new("sh");
        let path = format!("{}:{}", programs::profile_folder()?.display(), std::env::var("PATH")?);
        let elected = run::run(shell.args(["-c", &elect]).env("PATH", path), b"")?.success()?;
        ensure!(elected.contains("wiped  0          3       offsets from 2 on  elected"), "{elected}");

        for topic in [GONE, WIPED] {
            self.is_led_by(topic, NODE, 3)?;
            write(self.home(NODE)?.address(), topic, &order((2, 7), (0, 3), 7), &batch(2, 7, &["c"])?)?;
        }
        let nothing = self.at_broker(&["cluster", "elect"])?.success()?;
        ensure!(nothing.contains("no partition of these copies lacks a leader"), "{nothing}");
        Ok(())
    }

    /// Leaves one record on broker 2 and two on broker 3, which follows it in the order of the replicas. The host had three.
    fn lose_the_only_replica_in_sync(&mut self) -> anyhow::Result<()> {
        let address = self.home(NODE)?.address();
        for topic in [GONE, WIPED] {
            let create = ["topic", "create", topic, "--replication-factor", "2", "--config", EXACT];
            self.hosts.get(&NODE).context("no host")?.verbatim(&create, b"")?.success()?;
            self.is_led_by(topic, NODE, 3)?;
            let replicas = [NODE, 2, 3].map(Into::into);
            reassign(&Client::connect(address)?, topic, &replicas)?;
            wait_for("moved replicas", PATIENCE, || {
                Ok(partitions(&self.broker()?, topic)?
                    .iter()
                    .any(|one| one.replica_nodes == replicas)
                    .then_some(()))
            })?;
        }
        for (offset, before, epoch, frozen) in [(0, -1, 1, None), (1, 1, 7, Some(2)), (2, 7, 7, Some(3))] {
            frozen.into_iter().try_for_each(|broker| self.kafka.freeze(broker, true))?;
            for topic in [GONE, WIPED] {
                self.is_led_by(topic, NODE, 3 - usize::try_from(offset)?)?;
                write(
                    address,
                    topic,
                    &order((offset, before), (0, offset + 1), epoch),
                    &batch(offset, epoch, &["a"])?,
                )?;
            }
        }
        self.hosts.remove(&NODE).context("no host")?.kill()?;
        fs::remove_dir_all(self.home(NODE)?.data())?;
        [2, 3].into_iter().try_for_each(|broker| self.kafka.freeze(broker, false))
    }

    fn leader_of(&self, topic: &str) -> anyhow::Result<i32> {
        Ok(partitions(&self.broker()?, topic)?.first().context("no partition")?.leader_id.0)
    }
}
