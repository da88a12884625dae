//! Lets the modules of a direct copy try some records of the source, before the copy gets any more of them.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use verbatim_client::cluster::{At, Cluster, Partition, TopicInfo, TopicSettings};
use verbatim_client::committed::{Batch, Scan};
use verbatim_client::table::offset;
use verbatim_protocol::topic_properties::{MODULE, RULES};

use crate::configs::module_configs;
use crate::direct::{DirectConfig, Tried};

const PARTITIONS_MAX: usize = 5;
/// The offsets that are read at each end of a partition.
const OFFSETS: i64 = 20;

/// Returns the warnings and notes of the modules that a copy with these configs has.
pub(super) async fn run(
    direct: &DirectConfig,
    source: &Cluster,
    info: &TopicInfo,
    (copy, configs): (&str, &TopicSettings),
) -> Vec<String> {
    let properties: BTreeMap<String, String> = module_configs(configs);
    let has_modules = properties.contains_key(MODULE) || properties.contains_key(RULES);
    let Some(admission) = direct.admission().filter(|_| has_modules) else { return Vec::new() };
    let mut batches = Vec::new();
    for index in info.partitions.iter().map(|partition| partition.index).take(PARTITIONS_MAX) {
        batches
            .extend(sample(source, &Partition { topic: info.name.clone(), index }).await.unwrap_or_default());
    }
    let tried =
        Tried { topic: info.name.clone(), copy: copy.to_owned(), properties: Arc::new(properties), batches };
    admission.try_copy(tried).await
}

/// Returns the committed batches at the end of a partition, and those at its start, which may have older schemas.
async fn sample(source: &Cluster, partition: &Partition) -> Option<Vec<Bytes>> {
    let start = offset(source, partition, At::Earliest).await.ok()?;
    let end = source.list_offset(partition, At::Latest, true).await.ok()??.offset;
    let last = end.saturating_sub(OFFSETS).max(start)..end;
    let first = start..start.saturating_add(OFFSETS).min(last.start);
    let mut both = Vec::new();
    for range in [last, first] {
        let mut scan = Scan::new(source, partition, range);
        let mut bytes = Vec::new();
        while let Some(Batch { header, payload, is_visible }) = scan.next().await.ok()? {
            if is_visible {
                bytes.extend(header.to_bytes().into_iter().chain(payload));
            }
        }
        both.push(Bytes::from(bytes));
    }
    Some(both)
}
