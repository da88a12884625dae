//! `verbatim health`: checks a running host or gateway, for container runtimes and scripts.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context as _;
use clap::Args;
use serde::Serialize;
use verbatim_admin::connect::{Bootstrap, CONNECT_MAX, Side, connect};
use verbatim_net::client::Security;

use super::Usage;
use super::control::client::{gateway_readiness, port};
use super::output::Output;
use super::serve::{ServeOptions, parse_listeners};
use super::values::address::listening;

#[derive(Debug, Args)]
pub(super) struct Health {
    /// Address at which the host serves its health checks, as for `serve` [default: none]
    #[arg(long, env = "VERBATIM_METRICS_LISTEN", value_name = "HOST:PORT")]
    metrics_listen: Option<String>,
    /// As for `serve`: if it is set, the check uses TLS, without verifying the host's certificate [default: none]
    #[arg(long, env = "VERBATIM_METRICS_CONFIG", value_name = "FILE")]
    metrics_config: Option<PathBuf>,
    /// Address at which the host accepts Kafka clients, as for `serve`; the first one is used, unless there is
    /// --metrics-listen [default: 127.0.0.1:9092]
    #[arg(long, env = "VERBATIM_LISTEN", value_name = "[NAME://]HOST:PORT")]
    listen: Vec<String>,
    /// Port of a gateway on this machine, as in its --listen, to check instead of a host
    #[arg(long, value_name = "PORT", value_parser = port)]
    gateway: Option<u16>,
    /// Also require that all partitions are online, which needs --metrics-listen, or that the gateway forwards requests
    #[arg(long)]
    ready: bool,
}

/// The result of a check.
#[derive(Serialize)]
struct Checked {
    healthy: bool,
    address: String,
    reason: String,
}

impl Health {
    /// Checks a gateway. Returns `None` if a host is meant.
    pub(super) fn of_gateway(&self, output: Output) -> anyhow::Result<Option<ExitCode>> {
        let Some(found) = gateway_readiness(self.gateway) else { return Ok(None) };
        let found = found.map(|(is_ready, reason)| (is_ready || !self.ready, reason.trim_end().to_owned()));
        report("gateway".to_owned(), found, output).map(Some)
    }

    pub(super) fn run(
        self,
        file: &ServeOptions,
        security: &Security,
        output: Output,
    ) -> anyhow::Result<ExitCode> {
        let metrics = self.metrics_listen.as_deref().or(file.metrics_listen.as_deref());
        let metrics = listening("health", "metrics-listen", metrics)?.map(reachable);
        let listen = if self.listen.is_empty() { &file.listen } else { &self.listen };
        let kafka = parse_listeners(listen, &[])?.first().map(|first| reachable(first.address));
        if self.ready && metrics.is_none() {
            return Err(
                Usage("--ready needs --metrics-listen, the address of the health checks".to_owned()).into()
            );
        }
        let path = if self.ready { "/readyz" } else { "/healthz" };
        let address = metrics.or(kafka).context("the host has no address")?;
        let has_tls = self.metrics_config.is_some() || file.metrics_config.is_some();
        let found = super::block_on(async {
            match metrics {
                // Certificates are rarely issued for the loopback address.
                Some(address) if has_tls => asked(address, path, &security.unverified()?).await,
                Some(address) => asked(address, path, &Security::default()).await,
                None => connected(address, security).await,
            }
        });
        report(address.to_string(), found, output)
    }
}

fn report(
    address: String,
    found: anyhow::Result<(bool, String)>,
    output: Output,
) -> anyhow::Result<ExitCode> {
    let (healthy, reason) = found.unwrap_or_else(|error| (false, format!("{error:#}")));
    let checked = Checked { healthy, address, reason };
    output.write("health", &checked, || {
        let state = if healthy { "healthy" } else { "unhealthy" };
        format!("{state}: {}: {}", checked.address, checked.reason.lines().collect::<Vec<_>>().join("; "))
    })?;
    Ok(if healthy { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Returns the address at which a host on this machine can be reached if it listens on this one.
fn reachable(mut listen: SocketAddr) -> SocketAddr {
    if listen.ip().is_unspecified() {
        listen.set_ip(if listen.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() });
    }
    listen
}

/// Requests a health check from a host. Returns whether it succeeded, and its text.
async fn asked(address: SocketAddr, path: &str, security: &Security) -> anyhow::Result<(bool, String)> {
    let answer = security.get(address, path, CONNECT_MAX).await?;
    let (status, text) = answer
        .filter(|(status, _)| [200, 503].contains(status))
        .context("the response is not that of a health check: check --metrics-listen and --metrics-config")?;
    Ok((status == 200, String::from_utf8_lossy(&text).trim_end().to_owned()))
}

/// Connects to a host like a Kafka client.
async fn connected(address: SocketAddr, security: &Security) -> anyhow::Result<(bool, String)> {
    let bootstrap = Bootstrap::new(address.to_string(), security.clone(), Side::HOST);
    connect(&bootstrap).await?;
    Ok((true, "accepts Kafka clients".to_owned()))
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_host_that_listens_everywhere_is_reached_by_loopback() {
        for (listen, address) in
            [("0.0.0.0:1", "127.0.0.1:1"), ("[::]:1", "[::1]:1"), ("10.0.0.1:1", "10.0.0.1:1")]
        {
            assert_eq!(reachable(listen.parse().unwrap()), address.parse().unwrap());
        }
    }
}
