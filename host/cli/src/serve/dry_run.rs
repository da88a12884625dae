//! `verbatim serve --dry-run`: checks everything that a start depends on, and changes nothing.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Context as _;
use serde::Serialize;
use tokio::net::TcpSocket;
use verbatim_broker::{Broker, Config, DryRun, StartError};
use verbatim_modules::Modules;

use super::super::output::Output;

#[derive(Serialize)]
struct Checked {
    version: &'static str,
    data: PathBuf,
    /// The addresses that are taken for those of the running host.
    addresses_in_use: Vec<SocketAddr>,
    #[serde(flatten)]
    found: DryRun,
}

/// Prints the result. Returns an error if the host would not start, or if anything would not work afterwards.
pub(super) async fn run(
    config: Config,
    modules: Modules,
    control: Option<SocketAddr>,
    output: Output,
) -> anyhow::Result<()> {
    tracing::info!("dry run: messages about changes describe what a start would do");
    let mut addresses: Vec<_> = config.listen.iter().map(|listener| ("listen", listener.address)).collect();
    addresses.extend(config.metrics_listen.map(|address| ("metrics-listen", address)));
    addresses.extend(control.map(|address| ("control-listen", address)));
    // The ports are expected to be those of the host that runs in this folder.
    let may_be_in_use = verbatim_log::folder::is_locked(&config.data);
    let addresses_in_use = check_addresses(&addresses, may_be_in_use).context("the host would not start")?;
    let data = std::path::absolute(&config.data).unwrap_or_else(|_| config.data.clone());
    let unrestored = modules.unrestored();
    let mut found = Broker::dry_run(config, Arc::new(modules)).await.context("the host would not start")?;
    found.problems.extend(unrestored.iter().map(|(name, error)| {
        format!("the module that was swapped in as {name} would be replaced by the configured one: {error}; swap it in again")
    }));
    let checked = Checked { version: crate::VERSION, data, addresses_in_use, found };
    output.write("dry-run", &checked, || checked.lines())?;
    let count = checked.found.problems.len();
    anyhow::ensure!(count == 0, "the host would start, but not serve everything, problems=`{count}`");
    Ok(())
}

/// Returns the addresses that are in use, if that is permitted.
fn check_addresses(
    addresses: &[(&'static str, SocketAddr)],
    may_be_in_use: bool,
) -> Result<Vec<SocketAddr>, StartError> {
    let mut in_use = Vec::new();
    for (index, &(option, address)) in addresses.iter().enumerate() {
        let failed = |source| StartError::Listen { option, address, source };
        if addresses.iter().take(index).any(|(_, earlier)| overlap(*earlier, address)) {
            return Err(failed(io::Error::other("another option has the same port; choose another one")));
        }
        match bind(address) {
            Err(error) if may_be_in_use && error.kind() == ErrorKind::AddrInUse => in_use.push(address),
            bound => bound.map_err(failed)?,
        }
    }
    Ok(in_use)
}

fn overlap(one: SocketAddr, other: SocketAddr) -> bool {
    let covers = |wide: SocketAddr, narrow: SocketAddr| {
        wide.ip() == narrow.ip() || wide.ip().is_unspecified() && (wide.is_ipv6() || narrow.is_ipv4())
    };
    one.port() != 0 && one.port() == other.port() && (covers(one, other) || covers(other, one))
}

/// Reserves an address for a moment, without accepting connections.
fn bind(address: SocketAddr) -> io::Result<()> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)
}

impl Checked {
    fn lines(&self) -> Vec<String> {
        let DryRun { is_new, is_in_use, topics, partitions, bytes, problems, .. } = &self.found;
        let state = match (is_new, is_in_use) {
            (true, _) => "new",
            (false, true) => "in use by a running host",
            (false, false) => "not in use",
        };
        let data = self.data.display();
        let mut lines = vec![format!(
            "data {data} ({state}): topics {topics}, intact partitions {partitions}, bytes {bytes}"
        )];
        let in_use =
            |address| format!("{address} is in use: the start fails unless it belongs to the running host");
        lines.extend(self.addresses_in_use.iter().map(in_use));
        lines.extend(problems.iter().map(|problem| format!("problem: {problem}")));
        if problems.is_empty() {
            lines.push(format!("verbatim {} would start; nothing was changed", self.version));
        }
        lines
    }
}
