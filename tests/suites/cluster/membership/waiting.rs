//! Hosts in a cluster that is not ready.

use super::super::refused::is_refused;
use super::super::verbatim;
use super::{PATIENCE, Trial};
use anyhow::{Context, ensure};
use std::fs;
use verbatim_protocol::messages::{BrokerId, UnregisterBrokerRequest};
use verbatim_tests::client::Client;
use verbatim_tests::host::{Home, free_address};
use verbatim_tests::kafka::Kafka;
use verbatim_tests::wait_for;

pub(super) fn wrong_logins_are_final(kafka: &Kafka) -> anyhow::Result<()> {
    let login = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
                 sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username=\"a\" password=\"b\";";
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("login.properties");
    for (option, expected) in
        [("--join-config", "cannot ask broker"), ("--controllers-config", "from controller")]
    {
        for properties in [login, "security.protocol=SSL"] {
            fs::write(&file, properties)?;
            is_refused(kafka, &Home::new()?, &[option, &file.display().to_string()], expected)?;
        }
    }
    Ok(())
}

/// Starts the first host of a cluster that lacks a broker for the default replication factor, and removes it afterwards.
pub(super) fn a_host_waits_for_enough_brokers(kafka: &mut Kafka) -> anyhow::Result<()> {
    let broker = Client::connect(kafka.listener(1, "PLAINTEXT")?)?;
    let unregister = |node| {
        let response = broker.call(&UnregisterBrokerRequest::default().with_broker_id(BrokerId(node)))?;
        ensure!(response.error_code == 0, "{response:?}");
        Ok(())
    };
    kafka.kill(2)?;
    unregister(2)?;
    let home = Home::new()?.arguments(&["--join", &kafka.bootstrap(), "--node-id", "105"]);
    let host = home.start()?;
    let logs = |text: &str| {
        wait_for(text, PATIENCE, || Ok(home.log().contains(text).then_some(()))).with_context(|| home.log())
    };
    logs("topic __verbatim needs 2 brokers, but the cluster has 1")?;
    kafka.start_again(2)?;
    logs("serves on")?;
    host.stop()?;
    unregister(105)?;
    wait_for("both brokers", PATIENCE, || Ok((broker.brokers()? == 2).then_some(())))
}

impl Trial {
    pub(super) fn hosts_wait_for_their_cluster(&mut self) -> anyhow::Result<()> {
        let bootstrap = self.kafka.bootstrap();
        let home = Home::new()?.arguments(&["--join", &bootstrap, "--node-id", "104"]);
        let data = home.data().display().to_string();
        let dry_run = [
            "serve",
            "--dry-run",
            "--data",
            &data,
            "--listen=127.0.0.1:0",
            "--node-id=104",
            "--join",
            &bootstrap,
        ];
        let first = free_address()?;
        let second = free_address()?;
        let refused = verbatim(&[&dry_run[..], &["--controllers", &format!("{first},{second}")]].concat())?;
        let names = |address| refused.stderr.contains(&format!("controller {address}: connecting failed"));
        ensure!(!refused.status.success() && names(first) && names(second), "{refused}");

        (1..=2).try_for_each(|id| self.kafka.kill(id))?;
        let refused = verbatim(&dry_run)?;
        ensure!(!refused.status.success() && refused.stderr.contains("cannot ask broker"), "{refused}");
        let waits = |count: usize| {
            wait_for("reason", PATIENCE, || {
                let log = home.log();
                let is_reason = |line: &&str| {
                    line.contains("waiting for the cluster") && line.contains("cannot ask broker")
                };
                Ok((log.lines().filter(is_reason).count() >= count).then_some(()))
            })
        };
        let stopped = home.start()?;
        waits(1)?;
        stopped.stop()?;
        let waiting = home.start()?;
        waits(2)?;

        // The running host can no longer tell whether its metadata is right.
        let brokers = || Client::connect(self.host.address()).map(|client| client.brokers().ok());
        wait_for("refusal of Metadata", PATIENCE, || Ok(brokers()?.is_none().then_some(())))?;
        (1..=2).try_for_each(|id| self.kafka.start_again(id))?;
        wait_for("both hosts", PATIENCE, || Ok((brokers()? == Some(4)).then_some(())))
            .with_context(|| home.log())?;
        ensure!(Client::connect(waiting.address())?.brokers()? >= 3 && self.host.is_running());
        Ok(())
    }
}
