//! Compares the files and responses of source and copy.

use anyhow::{bail, ensure};
use regex::Regex;
use sha2::{Digest, Sha256};
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::time::timeout;
use verbatim_client::cluster::ClusterConfig;
use verbatim_mirror::mirror::state::PartitionStatus;
use verbatim_mirror::mirror::{Mirror, MirrorConfig};
use verbatim_tests::client::Client;
use verbatim_tests::host::{Home, Host};
use verbatim_tests::kafka::Kafka;
use verbatim_tests::kafka::premise::WITHOUT_DATA;
use verbatim_tests::responses::{Responses, leader, times_of};
use verbatim_tests::{announce, segments};

/// The time limit for each step of a mirror.
pub(super) const PATIENCE: Duration = Duration::from_secs(240);

/// Returns the configuration of a mirror from Kafka to a host that checks for changes frequently.
pub(super) fn config(kafka: &Kafka, host: &Host, topics: &[&str]) -> anyhow::Result<MirrorConfig> {
    let source = ClusterConfig::new(kafka.bootstrap().split(','));
    let target = ClusterConfig::new([host.bootstrap()]);
    let topics = topics.iter().map(|topic| Regex::new(topic)).collect::<Result<_, _>>()?;
    let refresh = Duration::from_millis(300);
    Ok(MirrorConfig { topics, refresh, ..MirrorConfig::new(source, target) })
}

/// Mirrors until all partitions have caught up or stopped.
pub(super) fn once(config: MirrorConfig) -> anyhow::Result<Vec<PartitionStatus>> {
    let config = MirrorConfig { once: true, ..config };
    Runtime::new()?.block_on(async {
        let mut mirror = Mirror::start(config);
        match timeout(PATIENCE, mirror.ended()).await {
            Ok(ended) => Ok(ended?.partitions),
            Err(_) => bail!("the mirror did not end: {:#?}", mirror.snapshot()),
        }
    })
}

/// One side of the comparison: the addresses of the cluster, and the data folder of the broker that answers.
pub(super) struct Side<'a> {
    pub(super) addresses: Vec<SocketAddr>,
    pub(super) data: &'a Path,
}

/// Checks that the concatenated segments of source and copy are equal from the batch with the source's log start on,
/// and prints both digests. They must not be empty, except for topics without data.
pub(super) fn same_files(source: &Side<'_>, home: &Home, name: (&str, i32)) -> anyhow::Result<()> {
    let (topic, index) = name;
    let number = u32::try_from(name.1)?;
    let (leader, _) = leader(&source.addresses, name)?;
    let (start, _) = Client::connect(leader)?.earliest(name)?;
    let source = segments::log_bytes(source.data, topic, number)?;
    let source = segments::from_offset(&source, start)?;
    let copy = segments::log_bytes(&home.data(), topic, number)?;
    let ours = digest(source);
    let theirs = digest(&copy);
    announce(&format!(
        "{topic}-{index} from {start}: SHA-256 source {ours} ({} bytes), copy {theirs} ({} bytes)",
        source.len(),
        copy.len()
    ));
    ensure!(source == copy, "{topic}-{index}: source {} bytes, copy {} bytes", source.len(), copy.len());
    ensure!(source.is_empty() == WITHOUT_DATA.contains(&topic), "{topic}-{index}: {} bytes", source.len());
    Ok(())
}

/// Describes the differences between the responses of source and copy.
pub(super) fn differences(
    source: &Side<'_>,
    host: &Host,
    name: (&str, i32),
    is_whole: bool,
) -> anyhow::Result<Vec<String>> {
    let log = segments::log_bytes(source.data, name.0, u32::try_from(name.1)?)?;
    let times = times_of(&log)?;
    let left = segments::headers(&log)?;
    let ours = Responses::ask(&source.addresses, name, &times)?;
    let theirs = Responses::ask(&[host.address()], name, &times)?;
    let found = ours.differences(&theirs, (!is_whole).then_some(left.as_slice()));
    Ok(found.iter().map(|difference| format!("{name:?}: {difference}")).collect())
}

fn digest(bytes: &[u8]) -> String {
    Sha256::digest(bytes).iter().map(|byte| format!("{byte:02x}")).collect()
}
