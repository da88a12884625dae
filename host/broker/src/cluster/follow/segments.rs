//! Asks stock brokers for their segment sizes, and revives followers that a change of them has stopped.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;
use uuid::Uuid;
use verbatim_metadata::Image;
use verbatim_protocol::messages::DescribeConfigsRequest;
use verbatim_protocol::messages::describe_configs_request::DescribeConfigsResource;
use verbatim_protocol::protocol::StrBytes;

use crate::catalogue::Catalogue;
use crate::cluster::Cluster;
use crate::partition::Partitions;
use crate::partition::segments::{OF_BROKERS, SegmentSizes};

/// The interval between two comparisons of the sizes.
const INTERVAL: Duration = Duration::from_secs(1);
/// The time after which all brokers know a change.
const SPREAD_MAX: Duration = Duration::from_secs(1);
/// The time in which a working follower that lacks batches fetches again.
const SILENT_MAX: Duration = Duration::from_secs(2);
/// The resource type of brokers in DescribeConfigs.
const BROKER: i8 = 4;
/// The sources of a value from a broker's file, and of Kafka's default.
const STARTED_WITH: [i8; 2] = [4, 5];

/// The sizes of all copies that set one, and of all brokers.
type Sizes = (BTreeMap<Uuid, usize>, BTreeMap<i32, usize>);

/// Keeps the known sizes current until the task is cancelled.
pub(super) async fn run(cluster: &Arc<Cluster>, catalogue: &Catalogue, partitions: &Arc<Partitions>) {
    let mut known = Sizes::default();
    let mut checks = Vec::new();
    loop {
        let image = cluster.member.image();
        let sizes = &partitions.segment_sizes;
        let mut asking = JoinSet::new();
        for node in cluster.peers.nodes().into_iter().filter(|node| sizes.started(&image, *node).is_none()) {
            let Some(epoch) = image.brokers.get(&node).map(|broker| broker.epoch) else { continue };
            let cluster = Arc::clone(cluster);
            let sizes = Arc::clone(sizes);
            asking.spawn(async move {
                if let Some(bytes) = started_with(&cluster, node).await {
                    sizes.set_started(node, epoch, bytes);
                }
            });
        }
        asking.join_all().await;
        let current = current(&image, catalogue, sizes);
        if current != known {
            known = current;
            checks.push(Instant::now() + SPREAD_MAX);
        }
        if let Some(since) = checks.extract_if(.., |changed| changed.elapsed() >= SILENT_MAX).last() {
            revive(catalogue, partitions, since).await;
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

async fn started_with(cluster: &Cluster, node: i32) -> Option<usize> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(BROKER)
        .with_resource_name(StrBytes::from_string(node.to_string()))
        .with_configuration_keys(Some(vec![StrBytes::from_static_str(OF_BROKERS)]));
    let request =
        DescribeConfigsRequest::default().with_resources(vec![resource]).with_include_synonyms(true);
    let response = cluster.peers.ask(node, &request).await.ok()?;
    let synonyms = &response.results.first()?.configs.first()?.synonyms;
    synonyms
        .iter()
        .find(|synonym| STARTED_WITH.contains(&synonym.source))?
        .value
        .as_ref()?
        .trim()
        .parse()
        .ok()
}

fn current(image: &Image, catalogue: &Catalogue, sizes: &SegmentSizes) -> Sizes {
    let snapshot = catalogue.snapshot();
    let topics =
        snapshot.visible().filter_map(|topic| Some((topic.id, SegmentSizes::of_topic(image, &topic.name)?)));
    let brokers = image.brokers.keys().filter_map(|node| Some((*node, sizes.of_broker(image, *node)?)));
    (topics.collect(), brokers.collect())
}

/// Begins a new leader epoch where a follower has stopped. It learns of a change at another moment than this host, and may have
/// got too much.
async fn revive(catalogue: &Catalogue, partitions: &Partitions, since: Instant) {
    for reader in partitions.each(&catalogue.snapshot()).into_iter().filter_map(|one| one.slot.ok()) {
        let id = reader.id();
        if reader.leadership().is_some_and(|led| led.has_stalled_follower(reader.view().batches_end, since)) {
            // A host that is shutting down has no followers.
            let _ = partitions.appender(id).update(move |worker| worker.renew_epoch(id)).await;
        }
    }
}
