//! Kafka Connect: a worker and its REST interface.

use crate::host::free_address;
use crate::kafka::Kafka;
use crate::tools::Tool;
use crate::{bench, run, wait_for};
use anyhow::{Context, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use tempfile::TempDir;

/// The time limit for starting, answering and stopping.
const PATIENCE: Duration = Duration::from_secs(240);

/// A running worker, which is killed when it is dropped.
#[derive(Debug)]
pub struct Worker {
    child: Child,
    address: SocketAddr,
    folder: TempDir,
}

impl Worker {
    /// Starts a worker for this cluster in a folder, and waits until it accepts connectors.
    ///
    /// # Errors
    /// Fails if it ends or takes too long.
    pub fn start(tool: &Tool, kafka: &Kafka, folder: TempDir, settings: &str) -> anyhow::Result<Self> {
        Self::start_command(Command::new(tool.program()), &kafka.bootstrap(), folder, settings)
    }

    /// Does the same with this command and this address.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub fn start_command(
        mut command: Command,
        bootstrap: &str,
        folder: TempDir,
        settings: &str,
    ) -> anyhow::Result<Self> {
        let address = free_address()?;
        let properties = format!(
            "bootstrap.servers={bootstrap}\nlisteners=http://{address}\nplugin.discovery=service_load\n{settings}\n"
        );
        fs::write(folder.path().join("properties"), properties)?;
        let log = File::create(folder.path().join("log"))?;
        // The command has its own options for Java.
        command.arg("properties").current_dir(&folder).env_remove(bench::JAVA_OPTIONS);
        let child = command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?;
        let mut worker = Self { child, address, folder };
        wait_for("answer of the worker", PATIENCE, || {
            ensure!(worker.child.try_wait()?.is_none(), "the worker ended\n{}", worker.log());
            Ok(worker.request("GET", "/health", &Value::Null).ok())
        })?;
        Ok(worker)
    }

    /// Sends a request to the REST interface, and returns the body of the response.
    ///
    /// # Errors
    /// Fails unless the request succeeds.
    pub fn request(&self, method: &str, path: &str, body: &Value) -> anyhow::Result<String> {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let headers = format!("content-type: application/json\r\ncontent-length: {}", body.len());
        let mut stream = TcpStream::connect(self.address)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.write_all(format!("{method} {path} HTTP/1.0\r\n{headers}\r\n\r\n{body}").as_bytes())?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        let succeeded = response.split(' ').nth(1).is_some_and(|status| status.starts_with('2'));
        ensure!(succeeded, "{method} {path}: {response}");
        Ok(response.split_once("\r\n\r\n").unwrap_or_default().1.to_owned())
    }

    /// Stops the worker with SIGTERM, so that it commits its offsets. Its folder remains.
    ///
    /// # Errors
    /// Fails with the log if it does not end in time.
    pub fn stop(&mut self) -> anyhow::Result<()> {
        kill_process(Pid::from_child(&self.child), Signal::TERM)?;
        run::wait(&mut self.child, PATIENCE).map(drop).with_context(|| self.log())
    }

    /// Returns the process id.
    pub fn process(&self) -> u32 {
        self.child.id()
    }

    /// Returns the folder in which relative paths begin.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Returns the output so far.
    pub fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        // The worker may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
