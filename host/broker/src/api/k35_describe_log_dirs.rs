//! DescribeLogDirs, v1 to v4.
//!
//! - Returns the absolute path of the data folder with the total and the available bytes of its volume (v4).
//! - The size of a partition is that of its segments without indexes. Null topics request all partitions.
//!   Requested partitions that do not exist are omitted, as in Kafka. A partition that is named several times
//!   is listed once.
//! - Needs Describe for the cluster. Otherwise, the error is 31.
//! - The lag is 0 and there are no future logs, because a single node has no other replicas.
//!
//! Not supported: partitions that could not be opened when the host started.

use std::path::Path;

use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::names;
use super::size::{Size, TooLarge};
use crate::access::Access;
use crate::acls::Operation;
use crate::catalogue::Topic;
use crate::host::Host;

/// Reported if the size of the volume is unknown.
const UNKNOWN_BYTES: i64 = -1;

pub(super) async fn handle(
    host: &Host,
    access: &Access,
    request: DescribeLogDirsRequest,
) -> Result<DescribeLogDirsResponse, TooLarge> {
    if let Err(error) = access.cluster(Operation::Describe) {
        return Ok(DescribeLogDirsResponse::default().with_error_code(error.code.number()));
    }
    let data = std::path::absolute(&host.config.data).unwrap_or_else(|_| host.config.data.clone());
    let shown = StrBytes::from_string(data.display().to_string());
    // Run on a blocking thread, because the file system may respond slowly.
    let volume = tokio::task::spawn_blocking(move || volume(&data)).await;
    let (total, usable) = volume.unwrap_or((UNKNOWN_BYTES, UNKNOWN_BYTES));
    let folder = DescribeLogDirsResult::default()
        .with_log_dir(shown)
        .with_topics(topics(host, request.topics)?)
        .with_total_bytes(total)
        .with_usable_bytes(usable);
    Ok(DescribeLogDirsResponse::default().with_results(vec![folder]))
}

/// Returns the total size of the volume and the part available to this process, in bytes.
fn volume(data: &Path) -> (i64, i64) {
    match rustix::fs::statvfs(data) {
        Ok(volume) => {
            let bytes =
                |blocks: u64| i64::try_from(blocks.saturating_mul(volume.f_frsize)).unwrap_or(i64::MAX);
            (bytes(volume.f_blocks), bytes(volume.f_bavail))
        }
        Err(error) => {
            tracing::warn!(data = %data.display(), %error, "the size of the volume cannot be determined");
            (UNKNOWN_BYTES, UNKNOWN_BYTES)
        }
    }
}

fn topics(
    host: &Host,
    asked: Option<Vec<DescribableLogDirTopic>>,
) -> Result<Vec<DescribeLogDirsTopic>, TooLarge> {
    let mut size = Size::new(host);
    let snapshot = host.catalogue.snapshot();
    let mut describe = |topic: &Topic, indices: Vec<u32>| {
        size.add(indices.len().saturating_add(1), topic.name.len())?;
        Ok(described(host, topic, indices))
    };
    let Some(asked) = asked else {
        return snapshot.visible().map(|topic| describe(topic, (0..topic.partitions).collect())).collect();
    };
    let wanted = names::partitions(asked.into_iter().map(|topic| (topic.topic, topic.partitions)));
    let found = wanted.into_iter().filter_map(|(name, indices)| {
        let topic = snapshot.topic(&name)?;
        let indices = indices.into_iter().filter_map(|index| u32::try_from(index).ok());
        Some((topic, indices.filter(|index| *index < topic.partitions).collect()))
    });
    found.map(|(topic, indices)| describe(topic, indices)).collect()
}

fn described(host: &Host, topic: &Topic, indices: Vec<u32>) -> DescribeLogDirsTopic {
    let partition = |index: u32| {
        let reader = host.partitions.opened(topic, index).ok()?;
        Some(
            DescribeLogDirsPartition::default()
                .with_partition_index(i32::try_from(index).unwrap_or(i32::MAX))
                .with_partition_size(i64::try_from(reader.log.size()).unwrap_or(i64::MAX)),
        )
    };
    DescribeLogDirsTopic::default()
        .with_name(TopicName(StrBytes::from_string(topic.name.clone())))
        .with_partitions(indices.into_iter().filter_map(partition).collect())
}
