//! Hosts that cannot join, and why.

use anyhow::ensure;
use std::process::Command;
use verbatim_tests::host::Home;
use verbatim_tests::kafka::Kafka;
use verbatim_tests::{programs, run};

/// Checks that each host ends with a message that names the cause.
pub(super) fn check(kafka: &Kafka) -> anyhow::Result<()> {
    let used = Home::new()?;
    let host = used.start()?;
    host.create_topic("own", 1, &[])?;
    host.stop()?;
    let new = Home::new()?;
    for (home, argument, expected) in [
        (&used, "--node-id=101", "the data folder contains topics of a standalone host"),
        (&new, "--node-id=1", "node id 1 is used by another running broker"),
        (&new, "--listen=PLAINTEXT://127.0.0.1:0", "listeners that this host lacks: INTERNAL; start it with"),
        (&new, "--flush=interval", "use --flush always"),
    ] {
        is_refused(kafka, home, &[argument], expected)?;
    }
    Ok(())
}

impl super::Trial {
    /// Checks the running host's folder and a new one. Neither dry run changes a registration.
    pub(super) fn dry_runs_register_no_host(&mut self) -> anyhow::Result<()> {
        let status = || self.host.verbatim(&["cluster", "status"], b"");
        let new = Home::new()?;
        let before = status()?;
        for (home, node) in [(&self.home, super::NODE), (&new, 101)] {
            let mut command = Command::new(programs::verbatim()?);
            command
                .args(["serve", "--dry-run", "--join", &self.kafka.bootstrap(), "--data"])
                .arg(home.data());
            command.args([
                &format!("--node-id={node}"),
                "--listen=internal://127.0.0.1:0,PLAINTEXT://127.0.0.1:0",
            ]);
            ensure!(run::run(&mut command, b"")?.success()?.contains("would start"));
        }
        let brokers =
            |status: &run::Output| status.stdout.lines().filter(|line| line.contains("127.0.0.1")).count();
        let after = status()?;
        ensure!(brokers(&before) == 4 && brokers(&after) == 4 && !new.data().exists(), "{before}\n{after}");
        Ok(())
    }
}

/// Checks that a host with these arguments cannot join, for the expected reason, and that a dry run predicts this.
pub(crate) fn is_refused(
    kafka: &Kafka,
    home: &Home,
    arguments: &[&str],
    expected: &str,
) -> anyhow::Result<()> {
    let mut command = Command::new(programs::verbatim()?);
    command
        .arg("serve")
        .arg("--data")
        .arg(home.data())
        .env("VERBATIM_JOIN", kafka.bootstrap())
        .args(arguments);
    command.envs([("VERBATIM_NODE_ID", "101"), ("VERBATIM_LISTEN", "127.0.0.1:0")]);
    let started = run::run(&mut command, b"")?;
    for output in [started, run::run(command.arg("--dry-run"), b"")?] {
        ensure!(!output.status.success() && output.stderr.contains(expected), "not {expected:?}: {output}");
    }
    Ok(())
}
