//! Apicurio Registry on a loopback port, with its schemas in memory.

mod imitation;

pub use self::imitation::Imitation;
use crate::host::free_address;
use crate::run::{self, Killed};
use crate::tools::{self, Tool};
use crate::{wait_for, workspace};
use anyhow::Context;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

const START_MAX: Duration = Duration::from_secs(240);

/// A registry, which is killed when it is dropped.
#[derive(Debug)]
pub struct Registry {
    /// The address of its version of Confluent's API.
    pub url: String,
    process: Killed,
    python: Tool,
    added: AtomicU32,
}

impl Registry {
    /// Starts a registry. Returns `None` if it is not installed.
    ///
    /// # Errors
    /// Fails if it does not answer in time.
    pub fn start() -> anyhow::Result<Option<Self>> {
        let Some(apicurio) = tools::find("apicurio")? else { return Ok(None) };
        let python = tools::find("registry-python")?.context("no Python")?;
        let address = free_address()?;
        let process =
            Command::new(apicurio.program()).arg(address.port().to_string()).stdout(Stdio::null()).spawn()?;
        let url = format!("http://{address}/apis/ccompat/v6");
        let registry = Self { url, process: Killed(process), python, added: AtomicU32::new(0) };
        wait_for("start of the registry", START_MAX, || Ok(registry.add("first").ok()))?;
        Ok(Some(registry))
    }

    /// Registers a new Avro record with one string, and returns its id.
    ///
    /// # Errors
    /// As [`Self::register`].
    pub fn add(&self, subject: &str) -> anyhow::Result<u32> {
        let field = json!({ "name": format!("field{}", self.added.fetch_add(1, Relaxed)), "type": "string" });
        self.register(subject, &json!({ "type": "record", "name": "Raw", "fields": [field] }).to_string())
    }

    /// Registers an Avro schema, and returns its id.
    ///
    /// # Errors
    /// Fails if the registry refuses it.
    pub fn register(&self, subject: &str, schema: &str) -> anyhow::Result<u32> {
        let mut curl = Command::new("curl");
        let body = json!({ "schema": schema }).to_string();
        curl.args(["-s", "--noproxy", "*", "-H", "Content-Type: application/json", "-d", &body]);
        let response =
            run::run(curl.arg(format!("{}/subjects/{subject}/versions", self.url)), b"")?.success()?;
        let id = serde_json::from_str::<Value>(&response)?.get("id").and_then(Value::as_u64);
        Ok(id.context(response)?.try_into()?)
    }

    /// Registers a JSON Schema with Apicurio's own API. Returns the address of that, and the global id.
    ///
    /// # Errors
    /// Fails if the registry refuses it.
    pub fn register_natively(&self, schema: &str) -> anyhow::Result<(String, u64)> {
        let url = self.url.replace("ccompat/v6", "registry/v2");
        let mut curl = Command::new("curl");
        curl.args([
            "-s",
            "--noproxy",
            "*",
            "-H",
            "Content-Type: application/json",
            "-H",
            "X-Registry-ArtifactType: JSON",
        ]);
        let response =
            run::run(curl.args(["-d", schema]).arg(format!("{url}/groups/default/artifacts")), b"")?
                .success()?;
        let id = serde_json::from_str::<Value>(&response)?.get("globalId").and_then(Value::as_u64);
        Ok((url, id.context(response)?))
    }

    /// Sends a signal to it, for example to freeze it.
    ///
    /// # Errors
    /// Fails if there is no such process.
    pub fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        Ok(kill_process(Pid::from_child(&self.process.0), signal)?)
    }

    /// Returns the command for a script in `tests/tools/registry`.
    pub fn script(&self, name: &str) -> Command {
        let mut command = Command::new(self.python.program());
        command.arg(workspace().join("tests/tools/registry").join(name));
        command
    }
}
