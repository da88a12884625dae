//! `verbatim cluster`: shows the state of copies in a Kafka cluster, elects leaders for them, and takes a host out of it.

use std::path::Path;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use serde_json::Value;
use verbatim_admin::connect::Bootstrap;

use super::block_on;
use super::client::ClientProperties;
use super::control::Operation;
use super::control::client::{HostAddress, print_progress};
use super::output::Output;
use super::serve::ServeOptions;
use super::terminal::print_message;
use super::text::counted;

mod elect;
mod status;

#[derive(Debug, Subcommand)]
pub(super) enum Cluster {
    /// Show the brokers of a cluster, and the replicas of each copy with their lag
    ///
    /// The exit code is 1 if a copy has no leader or fewer replicas than requested or in sync.
    Status,
    /// Give each partition of a copy that has no leader to the running replica with the most data
    ///
    /// This is an unclean election: records that this replica lacks are lost, unless a mirror copies them again. It needs
    /// no running host. The exit code is 1 if a partition remains without a leader.
    Elect(elect::Elect),
    /// Take a running host out of its cluster
    ///
    /// The command moves all partitions to their other replicas, stops the host, and removes its registration. It refuses
    /// while the host has the only in-sync replica of a partition. Copies that were not promoted remain read-only.
    Leave(Leave),
}

#[derive(Debug, Args)]
pub(super) struct Leave {
    /// Only check that the host can leave, and count the partitions that would move
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    host: HostAddress,
}

/// Returns the options with which another command reads the same files as this one.
pub(super) fn file_options(config: Option<&Path>, properties: Option<&ClientProperties>) -> String {
    let properties = match properties {
        Some(ClientProperties::File(file)) => Some(file.as_path()),
        _ => None,
    };
    let option =
        |name: &str, file: Option<&Path>| Some(format!(" --{name}={}", quoted(&file?.to_string_lossy())));
    [option("config-file", config), option("command-config", properties)].into_iter().flatten().collect()
}

/// Quotes a word for a shell if necessary.
fn quoted(word: &str) -> String {
    let is_plain = |char: char| char.is_ascii_alphanumeric() || "-_.,:/".contains(char);
    if !word.is_empty() && word.chars().all(is_plain) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

impl Cluster {
    pub(super) fn run(
        self,
        file: &ServeOptions,
        bootstrap: &Bootstrap,
        files: &str,
        output: Output,
    ) -> anyhow::Result<ExitCode> {
        match self {
            Self::Status => {
                let mut status = block_on(verbatim_admin::status::status(bootstrap, &print_message))?;
                status.advise(&format!(
                    "verbatim cluster elect --bootstrap-server {}{files}",
                    quoted(&bootstrap.address)
                ));
                output.write("cluster", &status, || status::lines(&status))?;
                Ok(if status.problems.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
            }
            Self::Elect(elect) => block_on(elect.run(bootstrap, output)).map(|()| ExitCode::SUCCESS),
            Self::Leave(Leave { host, dry_run: true }) => {
                let done = host.request(file.data.as_deref(), Operation::CheckLeave, &[], |_| ())?;
                let count = done.get("partitions").and_then(Value::as_u64).unwrap_or_default();
                let moving = counted(count, "partition");
                output.write("left", &done, || format!("the host can leave, and would move {moving}"))?;
                Ok(ExitCode::SUCCESS)
            }
            Self::Leave(Leave { host, dry_run: false }) => {
                let done =
                    host.request(file.data.as_deref(), Operation::Leave, &[], print_progress(output))?;
                let node = done.get("node").and_then(Value::as_i64).unwrap_or_default();
                output.write("left", &done, || format!("node {node} has left the cluster and stopped"))?;
                Ok(ExitCode::SUCCESS)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_name_cannot_add_a_command() {
        let properties = ClientProperties::File("a'; $(b)".into());
        let options = file_options(Some(Path::new("/etc/verbatim.toml")), Some(&properties));
        assert_eq!(options, r" --config-file=/etc/verbatim.toml --command-config='a'\''; $(b)'");
    }
}
