//! A real Prometheus with the alert rules of the manual. Only their waits are shorter, which `alerts-test.yml` tests.

use crate::host::free_address;
use crate::run::{self, Killed};
use crate::{tools, wait_for, workspace};
use anyhow::{Context, ensure};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::time::Duration;
use tempfile::TempDir;

const PATIENCE: Duration = Duration::from_secs(120);
/// The times within the expressions, and those for tests.
const SHORTER: [(&str, &str); 2] =
    [("lag_seconds) > 60", "lag_seconds) > 2"), ("hold_seconds > 20", "hold_seconds > 1")];

/// A server, which is killed when it is dropped.
#[derive(Debug)]
pub struct Prometheus {
    _process: Killed,
    address: SocketAddr,
    folder: TempDir,
}

impl Prometheus {
    /// Starts a server, and waits until it has read the metrics at each of these addresses.
    ///
    /// # Errors
    /// Fails if Prometheus is not installed, or does not get them in time.
    pub fn watch(targets: &[SocketAddr]) -> anyhow::Result<Self> {
        let program = tools::find("prometheus")?.context("Prometheus is missing: run `make tools`")?;
        let folder = TempDir::with_prefix("verbatim-prometheus-")?;
        let path = |name: &str| folder.path().join(name).display().to_string();
        fs::write(
            path("alerts.yml"),
            hurried(&fs::read_to_string(workspace().join("docs/examples/alerts.yml"))?)?,
        )?;
        let configuration = json!({
            "global": { "scrape_interval": "1s", "evaluation_interval": "1s" },
            "rule_files": [path("alerts.yml")],
            "scrape_configs": [{ "job_name": "verbatim", "file_sd_configs": [{ "files": [path("targets.json")] }] }],
        });
        fs::write(path("prometheus.yml"), configuration.to_string())?;
        fs::write(path("targets.json"), json!([{ "targets": targets }]).to_string())?;
        let address = free_address()?;
        let mut command = Command::new(program.program());
        command.arg(format!("--config.file={}", path("prometheus.yml")));
        command
            .arg(format!("--storage.tsdb.path={}", path("data")))
            .arg(format!("--web.listen-address={address}"));
        let process = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        let server = Self { _process: Killed(process), address, folder };
        // A counter needs a sample before its increase.
        let all_up = format!("count(max_over_time(up[1m]) == 1) == {}", targets.len());
        wait_for("first samples", PATIENCE, || Ok(server.has_data(&all_up).unwrap_or(false).then_some(())))?;
        Ok(server)
    }

    /// Removes all targets, as when their pods have gone.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn forget_targets(&self) -> anyhow::Result<()> {
        Ok(fs::write(self.folder.path().join("targets.json"), "[]")?)
    }

    /// Returns true if a query has a result.
    ///
    /// # Errors
    /// Fails if the server does not accept it.
    pub fn has_data(&self, query: &str) -> anyhow::Result<bool> {
        Ok(!self.query(query)?.is_empty())
    }

    /// Returns the names of the alerts that fire.
    ///
    /// # Errors
    /// Fails if the server does not answer.
    pub fn firing(&self) -> anyhow::Result<BTreeSet<String>> {
        let all = self.query(r#"ALERTS{alertstate="firing"}"#)?;
        Ok(all
            .iter()
            .filter_map(|one| one.pointer("/metric/alertname")?.as_str())
            .map(str::to_owned)
            .collect())
    }

    /// Waits until an alert fires.
    ///
    /// # Errors
    /// Fails if it does not in time.
    pub fn fires(&self, alert: &str) -> anyhow::Result<()> {
        wait_for(&format!("alert {alert}"), PATIENCE, || Ok(self.firing()?.contains(alert).then_some(())))
    }

    /// Waits until the rules have been evaluated on samples from after this call, and then until no alert fires.
    ///
    /// # Errors
    /// Fails with the alerts that do not end.
    pub fn is_quiet(&self) -> anyhow::Result<()> {
        let now = std::time::UNIX_EPOCH.elapsed()?.as_secs_f64();
        let is_later = format!("min(timestamp(up)) > {}", now + 2.0);
        let quiet = wait_for("end of all alerts", PATIENCE, || {
            Ok((self.has_data(&is_later)? && self.firing()?.is_empty()).then_some(()))
        });
        quiet.with_context(|| format!("{:?}", self.firing()))
    }

    fn query(&self, query: &str) -> anyhow::Result<Vec<Value>> {
        let mut curl = Command::new("curl");
        curl.args(["-s", "--noproxy", "*", "--data-urlencode", &format!("query={query}")]);
        let response = run::run(curl.arg(format!("http://{}/api/v1/query", self.address)), b"")?.success()?;
        let result = serde_json::from_str::<Value>(&response)?
            .pointer("/data/result")
            .and_then(Value::as_array)
            .cloned();
        result.context(response)
    }
}

fn hurried(rules: &str) -> anyhow::Result<String> {
    let mut rules =
        Vec::from_iter(rules.lines().filter(|line| !line.trim_start().starts_with("for: "))).join("\n");
    for (usual, short) in SHORTER {
        ensure!(rules.contains(usual), "no alert has `{usual}`");
        rules = rules.replace(usual, short);
    }
    Ok(rules)
}
