//! The rules: `has-id` refuses values, and `suffix` appends `#` and the generation of its deployment to the others.

use super::{INPUT, OUTPUT, PROBED};
use std::fs;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use verbatim_tests::gateway::Gateway;
use verbatim_tests::{programs, run, workspace};

#[derive(Default)]
pub(super) struct Generations {
    begun: AtomicU32,
    confirmed: AtomicU32,
}

impl Generations {
    /// Deploys the next generation, with another digest and another key, at the gateway with this port.
    pub(super) fn swap(&self, port: u16) -> anyhow::Result<()> {
        let generation = self.begun.fetch_add(1, Ordering::SeqCst) + 1;
        let file = tempfile::NamedTempFile::with_suffix(".wasm")?;
        // A custom section with the name `g`.
        fs::write(
            &file,
            [verbatim_artifact::suffix_rule()?, &[0, 6, 1, b'g'], &generation.to_be_bytes()].concat(),
        )?;
        let mut command = Command::new(programs::verbatim()?);
        command.args(["module", "deploy"]).arg(file.path()).args(["--gateway", &port.to_string()]);
        command.args(["--topics", &[INPUT, OUTPUT, PROBED].join(",")]);
        run::run(command.args(["--config", &format!("suffix.suffix=#{generation}")]), b"")?.success()?;
        self.confirmed.store(generation, Ordering::SeqCst);
        Ok(())
    }

    /// Returns the oldest generation that may judge a record which is sent now.
    pub(super) fn confirmed(&self) -> u32 {
        self.confirmed.load(Ordering::SeqCst)
    }
}

/// Lets topics refuse each value that is not JSON with a string `id`.
pub(crate) fn require_ids(gateway: &Gateway, topics: &[&str]) -> anyhow::Result<()> {
    let rule = workspace().join("tests/modules/kept/has-id.wasm");
    gateway.module(&["deploy", &rule.to_string_lossy(), "--topics", &topics.join(",")])?.success().map(drop)
}

/// Does the same for the topics that match a pattern, now or later.
pub(crate) fn require_future_ids(gateway: &Gateway, pattern: &str) -> anyhow::Result<()> {
    let rule = workspace().join("tests/modules/kept/has-id.wasm");
    gateway
        .module(&["deploy", &rule.to_string_lossy(), "--topics", pattern, "--future-topics"])?
        .success()
        .map(drop)
}

/// Returns a stored value as it was sent, and the generation that has judged it.
pub(super) fn judged(stored: &str) -> Option<(&str, u32)> {
    let (value, generation) = stored.rsplit_once('#')?;
    Some((value, generation.parse().ok()?))
}
