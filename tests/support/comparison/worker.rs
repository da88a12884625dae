//! The process that runs MirrorMaker's connectors.

use super::PATIENCE;
use crate::host::free_address;
use crate::kafka::Kafka;
use crate::tools::Tool;
use crate::{bench, wait_for};
use anyhow::ensure;
use serde_json::Value;
use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;

/// A standalone worker of Kafka Connect, which is killed when it is dropped.
#[derive(Debug)]
pub(super) struct Worker {
    pub(super) child: Child,
    address: SocketAddr,
    folder: TempDir,
}

impl Worker {
    /// Starts a worker that writes to this cluster, and waits until it accepts connectors.
    pub(super) fn start(tool: &Tool, target: &Kafka) -> anyhow::Result<Self> {
        let (folder, address) = (tempfile::tempdir()?, free_address()?);
        let properties = format!(
            "bootstrap.servers={}\n\
             listeners=http://{address}\n\
             key.converter=org.apache.kafka.connect.converters.ByteArrayConverter\n\
             value.converter=org.apache.kafka.connect.converters.ByteArrayConverter\n\
             header.converter=org.apache.kafka.connect.converters.ByteArrayConverter\n\
             offset.storage.file.filename=offsets\n\
             plugin.discovery=service_load\n",
            target.bootstrap()
        );
        fs::write(folder.path().join("properties"), properties)?;
        let log = File::create(folder.path().join("log"))?;
        let mut command = Command::new(tool.program());
        // The command has its own options for Java, with a larger heap.
        command.arg("properties").current_dir(&folder).env_remove(bench::JAVA_OPTIONS);
        let child = command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?;
        let mut worker = Self { child, address, folder };
        wait_for("answer of MirrorMaker's worker", PATIENCE, || {
            ensure!(worker.child.try_wait()?.is_none(), "MirrorMaker's worker ended\n{}", worker.log());
            Ok(worker.request("GET", "/health", &Value::Null).ok())
        })?;
        Ok(worker)
    }

    /// Sends a request to the REST interface, and checks that it succeeds.
    pub(super) fn request(&self, method: &str, path: &str, body: &Value) -> anyhow::Result<()> {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let headers = format!("content-type: application/json\r\ncontent-length: {}", body.len());
        let mut stream = TcpStream::connect(self.address)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.write_all(format!("{method} {path} HTTP/1.0\r\n{headers}\r\n\r\n{body}").as_bytes())?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        let succeeded = response.split(' ').nth(1).is_some_and(|status| status.starts_with('2'));
        ensure!(succeeded, "{method} {path}: {response}");
        Ok(())
    }

    pub(super) fn log(&self) -> String {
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
