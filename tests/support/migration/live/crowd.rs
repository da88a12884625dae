//! Many small applications, each with its own topic and group, and the idle transactional ids that others have left.

use super::Plain;
use crate::client::Client;
use crate::migration::PATIENCE;
use crate::{bench, tools, wait_for};
use anyhow::{Context as _, anyhow, ensure};
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;
use verbatim_protocol::messages::{FindCoordinatorRequest, InitProducerIdRequest, TransactionalId};

const CONNECTIONS: u64 = 16;

/// The size of a crowd.
#[derive(Clone, Copy, Debug)]
pub struct Size {
    /// The number of applications.
    pub applications: u64,
    /// The partitions of each.
    pub partitions: u64,
    /// The transactional ids.
    pub idle_ids: u64,
}

/// The program `tools/python/crowd.py`, which is killed when this is dropped.
pub struct Crowd {
    child: Child,
    output: BufReader<ChildStdout>,
}

impl Crowd {
    /// Starts it at clusters of one broker, and waits until each partition is written and read. Returns `None` without Python.
    pub fn start(site: &Plain, size: Size) -> anyhow::Result<Option<Self>> {
        let Some(tool) = tools::python("crowd.py")? else { return Ok(None) };
        let broker = bench::client(site.active())?;
        for number in 0..size.applications {
            bench::create_topic(&broker, &format!("crowd-{number}"), size.partitions.try_into()?)?;
        }
        leave_idle_ids(site, size.idle_ids)?;
        let mut command = Command::new(tool.program());
        command.args(tool.script()).arg(site.gateway.bootstrap());
        command.args([size.applications, size.partitions].map(|number| number.to_string()));
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let mut crowd = Self { output: BufReader::new(child.stdout.take().context("no output")?), child };
        crowd.longest_write().map(|_| Some(crowd))
    }

    /// Returns the longest wait of a write since the last call. Fails unless each record so far was read once and in order.
    pub fn longest_write(&mut self) -> anyhow::Result<Duration> {
        writeln!(self.child.stdin.as_ref().context("no input")?)?;
        let mut line = String::new();
        self.output.read_line(&mut line)?;
        Ok(Duration::from_secs_f64(line.trim().parse().with_context(|| format!("the crowd says: {line}"))?))
    }
}

impl Drop for Crowd {
    fn drop(&mut self) {
        _ = self.child.kill().and_then(|()| self.child.wait());
    }
}

fn leave_idle_ids(site: &Plain, count: u64) -> anyhow::Result<()> {
    let address = site.gateway.broker(1)?;
    let start_some = |first: u64| {
        let client = Client::connect(address)?;
        client.call(
            &FindCoordinatorRequest::default().with_key_type(1).with_coordinator_keys(vec!["idle".into()]),
        )?;
        for number in (first..count).filter(|number| number % CONNECTIONS == first) {
            let request = InitProducerIdRequest::default()
                .with_transactional_id(Some(TransactionalId(format!("idle-{number}").into())))
                .with_transaction_timeout_ms(60_000);
            wait_for("producer id", PATIENCE, || {
                let code = client.call(&request)?.error_code;
                ensure!([0, 14, 15, 16].contains(&code), "InitProducerId has the error {code}");
                Ok((code == 0).then_some(()))
            })?;
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        let threads =
            Vec::from_iter((0..CONNECTIONS.min(count)).map(|first| scope.spawn(move || start_some(first))));
        threads.into_iter().try_for_each(|thread| thread.join().unwrap_or_else(|_| Err(anyhow!("a panic"))))
    })
}
