//! Recognizes the copies of a cluster that this host does not have, because it has not adopted them yet or because they are on
//! other hosts.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::DescribeConfigsResponse;
use verbatim_metadata::Image;
use verbatim_protocol::error::ErrorCode;

use super::configs;
use crate::catalogue::values::Values;
use crate::cluster::{Cluster, Stage, has_configs_of_copies, only_host};
use crate::errors::ApiError;
use crate::host::Host;

/// The time to wait for the metadata of a topic that a stock broker already knows.
const METADATA_MAX: Duration = Duration::from_secs(1);

/// The nature of a topic according to the metadata and the records.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Missing,
    Ordinary,
    Copy,
    /// The topic has the configs of a copy but no record, and a host has a replica. It is being created or deleted.
    Unfinished,
    /// The same without such a replica. It is an ordinary topic if the records are current.
    Similar,
}

fn kind(cluster: &Cluster, image: &Image, name: &str) -> Kind {
    let Some(topic) = image.topic(name) else { return Kind::Missing };
    match cluster.last_record(topic.id) {
        Some(record) if record.stage() < Some(Stage::Restored) => Kind::Copy,
        None if has_configs_of_copies(image, name) => {
            if hosts(image, name).is_empty() {
                Kind::Similar
            } else {
                Kind::Unfinished
            }
        }
        _ => Kind::Ordinary,
    }
}

/// Returns the hosts with a replica of a topic's first partition.
fn hosts(image: &Image, name: &str) -> Vec<i32> {
    let first = image.topic(name).and_then(|topic| topic.partitions.first());
    let replicas = first.into_iter().flat_map(|partition| &partition.replicas).copied();
    replicas.filter(|node| image.brokers.get(node).is_some_and(|broker| broker.is_host)).collect()
}

/// Decides which topics of a request may be copies.
pub(super) struct Copies<'a> {
    cluster: &'a Cluster,
    image: Arc<Image>,
    /// False if the records were needed, but could not be read.
    are_records_current: bool,
}

impl<'a> Copies<'a> {
    /// Reads the latest records if one of these topics looks like a copy, but is unknown to this host.
    pub(super) async fn learn(host: &Host, cluster: &'a Cluster, names: Vec<&str>) -> Self {
        let image = cluster.member.image();
        let snapshot = host.catalogue.snapshot();
        let is_undecided = |name: &&str| {
            snapshot.topic(name).is_none()
                && matches!(kind(cluster, &image, name), Kind::Unfinished | Kind::Similar)
        };
        let are_records_current = !names.iter().any(is_undecided) || cluster.refresh().await.is_ok();
        Self { cluster, image: cluster.member.image(), are_records_current }
    }

    /// Returns true unless the topic is known to be no copy. Stock brokers and the controller must not be asked about it.
    pub(super) fn may_include(&self, name: &str) -> bool {
        match kind(self.cluster, &self.image, name) {
            Kind::Copy | Kind::Unfinished => true,
            Kind::Similar => !self.are_records_current,
            Kind::Missing => !self.cluster.member.is_current(),
            Kind::Ordinary => false,
        }
    }
}

/// Returns the configs of a copy that this host does not have.
///
/// # Errors
/// Returns a retriable error if the topic has no record.
pub(in crate::api) fn recorded(host: &Host, name: &str) -> Result<Values, ApiError> {
    let found = host.cluster.as_ref().and_then(|cluster| {
        let image = cluster.member.image();
        let topic = image.topic(name)?;
        let record = cluster.last_record(topic.id);
        // A client that creates this topic again completes its creation.
        (record.is_some() || only_host(&image, topic) != Some(cluster.member.node())).then_some(record)
    });
    let record = found.ok_or_else(|| ApiError::unknown_topic(name))?;
    record.map(|record| record.properties).ok_or_else(|| unrecorded(name))
}

/// Checks that this host has a topic if that may be a copy. Otherwise it cannot change the topic.
///
/// # Errors
/// Returns a retriable error.
pub(in crate::api) fn check_held(host: &Host, name: &str) -> Result<(), ApiError> {
    let Some(cluster) = host.cluster.as_ref().filter(|_| host.catalogue.snapshot().topic(name).is_none())
    else {
        return Ok(());
    };
    let image = cluster.member.image();
    match kind(cluster, &image, name) {
        Kind::Missing | Kind::Ordinary => Ok(()),
        Kind::Unfinished | Kind::Similar => Err(unrecorded(name)),
        Kind::Copy => {
            let hosts = hosts(&image, name).iter().map(i32::to_string).collect::<Vec<_>>().join(",");
            let text = format!(
                "this host does not have the copy at the moment; try again, or ask a host with a replica, hosts=`{hosts}`, \
                 topic=`{name}`"
            );
            Err(ApiError::new(ErrorCode::NotController, text))
        }
    }
}

/// Replaces the responses of a stock broker about copies that this host did not know when it passed the request on.
pub(super) async fn withhold(host: &Host, response: &mut DescribeConfigsResponse) {
    let Some(cluster) = &host.cluster else { return };
    let mut described: Vec<_> = response
        .results
        .iter_mut()
        .filter(|one| one.resource_type == configs::TOPIC && one.error_code == 0)
        .collect();
    let mut images = cluster.member.images();
    let has_all = |image: &Arc<Image>| described.iter().all(|one| image.topic(&one.resource_name).is_some());
    // A topic that has just been deleted never arrives.
    let _ = tokio::time::timeout(METADATA_MAX, images.wait_for(has_all)).await;
    let image = cluster.member.image();
    for result in &mut described {
        let error = match kind(cluster, &image, &result.resource_name) {
            Kind::Ordinary | Kind::Similar => continue,
            Kind::Missing => ApiError::unknown_topic(&result.resource_name),
            Kind::Copy | Kind::Unfinished => unrecorded(&result.resource_name),
        };
        (result.error_code, result.error_message) = error.fields();
        result.configs.clear();
    }
}

fn unrecorded(name: &str) -> ApiError {
    let text = format!(
        "the topic is a copy that is being created or deleted, or the topic __verbatim cannot be read; try again, topic=`{name}`"
    );
    ApiError::new(ErrorCode::LeaderNotAvailable, text)
}
