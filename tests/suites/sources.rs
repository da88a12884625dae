//! Mirrors from old versions of Apache Kafka, from tiered storage, and from other implementations.

mod direct;
mod disguise;
mod implementations;
mod recreated;
mod zookeeper;

use anyhow::ensure;
use regex::Regex;
use verbatim_client::cluster::ClusterConfig;
use verbatim_mirror::mirror::MirrorConfig;
use verbatim_tests::host::Host;

/// Returns the configuration of a mirror of these topics.
fn config(source: &str, target: &Host, topics: &str) -> anyhow::Result<MirrorConfig> {
    let config = MirrorConfig::new(ClusterConfig::new([source]), ClusterConfig::new([target.bootstrap()]));
    Ok(MirrorConfig { topics: vec![Regex::new(topics)?], ..config })
}

/// Runs a command, and checks its exit code and words of its output. Adds both clusters unless it is a promotion.
fn expect((source, target): (&str, &Host), command: &str, code: i32, words: &[&str]) -> anyhow::Result<()> {
    let mut arguments = Vec::from_iter(command.split(' '));
    let address = target.bootstrap();
    if !command.starts_with("promote") {
        arguments.extend(["--source", source, "--target", &address]);
    }
    let output = target.verbatim(&arguments, b"")?;
    let has = |word: &&str| output.stdout.contains(word) || output.stderr.contains(word);
    ensure!(
        output.status.code() == Some(code) && words.iter().all(has),
        "expected {code} and {words:?}: {output}"
    );
    Ok(())
}
