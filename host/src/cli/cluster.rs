//! `verbatim cluster`: shows the state of copies in a Kafka cluster, and takes a host out of it.

use std::collections::BTreeSet;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use serde_json::Value;

use super::client::Bootstrap;
use super::connect;
use super::control::Operation;
use super::control::client::{HostAddress, print_progress};
use super::output::Output;
use super::serve::ServeOptions;

/// The topic in which hosts record their copies.
pub(super) const RECORDS: &str = "__verbatim";

mod status;
mod survey;

#[derive(Debug, Subcommand)]
pub(super) enum Cluster {
    /// Show the brokers of a cluster, and the replicas of each copy with their lag
    ///
    /// The exit code is 1 if a copy has no leader or too few in-sync replicas.
    Status,
    /// Take a running host out of its cluster
    ///
    /// The command moves all partitions to their other replicas, stops the host, and removes its registration. It refuses
    /// while the host has the only in-sync replica of a partition. Copies that were not promoted remain read-only.
    Leave(Leave),
}

#[derive(Debug, Args)]
pub(super) struct Leave {
    #[command(flatten)]
    host: HostAddress,
}

/// Returns the reason for each partition of these copies that has too few in-sync replicas.
pub(super) async fn missing_replicas(
    bootstrap: &Bootstrap,
    topics: &BTreeSet<&str>,
) -> anyhow::Result<Vec<String>> {
    Ok(survey::survey(bootstrap).await?.problems_of(|topic| topics.contains(topic)))
}

impl Cluster {
    pub(super) fn run(
        self,
        file: &ServeOptions,
        bootstrap: &Bootstrap,
        output: Output,
    ) -> anyhow::Result<ExitCode> {
        match self {
            Self::Status => {
                let status = connect::block_on(survey::survey(bootstrap))?;
                output.write("cluster", &status, || status.lines())?;
                Ok(if status.problems.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
            }
            Self::Leave(Leave { host }) => {
                let done = host.request(file, Operation::Leave, &[], print_progress(output))?;
                let node = done.get("node").and_then(Value::as_i64).unwrap_or_default();
                output.write("left", &done, || format!("node {node} has left the cluster and stopped"))?;
                Ok(ExitCode::SUCCESS)
            }
        }
    }
}
