//! Hosts in a cluster that is not running.

use super::super::verbatim;
use super::{PATIENCE, Trial};
use anyhow::{Context, ensure};
use verbatim_tests::client::Client;
use verbatim_tests::host::{Home, free_address};
use verbatim_tests::wait_for;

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
        let [first, second] = [free_address()?, free_address()?];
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
