//! Creates the topics of direct copies without claiming them. Any later mirror takes them for its own.

use std::collections::BTreeMap;

use verbatim_client::BoxFuture;
use verbatim_client::cluster::{ClusterError, Topics};

use super::admin::NewCopy;
use super::{Target, count, fitting};
use crate::configs;
use crate::mirror::MirrorConfig;
use crate::verify::Both;

/// Creates them for these topics of the source, unless they exist. Returns the reason for each topic that fails.
///
/// # Errors
/// The source does not answer.
pub fn create_placeholders<'a>(
    config: &'a MirrorConfig,
    topics: &'a [&'a str],
    only_check: bool,
) -> BoxFuture<'a, Result<BTreeMap<String, String>, ClusterError>> {
    Box::pin(async move {
        let (source, target) = config.clusters();
        let listed =
            source.topics(Topics::Named(&Vec::from_iter(topics.iter().map(ToString::to_string)))).await?;
        let settings = configs::read(&source, topics).await?;
        let new = Vec::from_iter(listed.iter().map(|topic| NewCopy {
            name: &topic.name,
            partitions: count(topic),
            source_id: topic.id,
            source_replicas: source.replication_factor(&topic.name),
            source: settings.get(&topic.name).and_then(|found| found.as_ref().ok()),
            wanted: &config.target_config,
            replicas: config.replication_factor,
        }));
        let admin = Target::new(config, Both { source: &source, target: &target });
        let mut failures = BTreeMap::new();
        let mut rest = new.as_slice();
        while !rest.is_empty() {
            // Checks are divided into requests by themselves.
            let count = if only_check { rest.len() } else { fitting(rest.iter().map(|new| new.partitions)) };
            let some = rest.split_off(..count).unwrap_or_default();
            let results = some.iter().zip(admin.create_topics(some, only_check).await);
            failures.extend(
                results.filter_map(|(new, result)| Some((new.name.to_owned(), result.err()?.to_string()))),
            );
        }
        Ok(failures)
    })
}
