//! Auto-creation of topics by Metadata requests, as with Kafka's `auto.create.topics.enable`.

use std::sync::Arc;

use kafka_protocol::messages::MetadataRequest;
use verbatim_net::server::RequestContext;
use verbatim_protocol::error::ErrorCode;

use super::names;
use crate::access::Access;
use crate::acls::{CLUSTER, Operation, Resource};
use crate::catalogue;
use crate::catalogue::values::Values;
use crate::cluster::{Cluster, create_topics};
use crate::errors::ApiError;
use crate::host::{Caller, Host};
use crate::topics::NewTopic;

/// The maximum number of topics created per request. Clients repeat the request for the others.
const TOPICS_MAX: usize = 100;
/// The first version in which the client states whether it allows auto-creation. Older versions always allow
/// it.
const ALLOWED_FROM: i16 = 4;
/// The names of Kafka's internal topics.
pub(super) const INTERNAL: [&str; 4] =
    ["__consumer_offsets", "__transaction_state", "__share_group_state", "__cluster_metadata"];

/// Returns true if host and client allow the creation of missing topics.
pub(super) fn is_allowed(host: &Host, version: i16, request: &MetadataRequest) -> bool {
    let is_enabled =
        host.cluster.as_ref().map_or(host.config.auto_create_topics, |cluster| cluster.auto_creates_topics);
    is_enabled && (version < ALLOWED_FROM || request.allow_auto_topic_creation)
}

/// Checks whether the client may create a topic.
///
/// # Errors
/// Returns TOPIC_AUTHORIZATION_FAILED.
pub(super) fn check_access(access: &Access, name: &str) -> Result<(), ApiError> {
    if access.may(Operation::Create, Resource::Cluster, CLUSTER) {
        return Ok(());
    }
    access.topic(Operation::Create, name)
}

/// Creates the missing topics that a request names, if host and client allow it and the client has the permission. If a
/// creation fails, it is logged, and the response reports an unknown topic.
pub(super) async fn create_missing(
    host: &Arc<Host>,
    access: &Access,
    version: i16,
    request: &MetadataRequest,
) {
    if host.cluster.is_some() {
        return;
    }
    let snapshot = host.catalogue.snapshot();
    let is_missing = |name: &str| snapshot.topic(name).is_none() && snapshot.may_be_auto_created(name);
    for name in creatable(Caller { host, access }, version, request, is_missing) {
        let host = Arc::clone(host);
        let new = NewTopic { name, partitions: -1, replicas: 1, values: Values::new() };
        let name = new.name.clone();
        let created = super::finished(async move { host.topics.create(new, false).await }).await;
        match created {
            // Another client may have created the topic in the meantime.
            Ok(Err(error)) if error.code != ErrorCode::TopicAlreadyExists => {
                tracing::warn!(topic = name, %error, "auto-creation of a topic failed");
            }
            _ => {}
        }
    }
}

/// Asks the controller to create the missing topics that a request names, with the identity of the client.
pub(super) async fn create_in_cluster(
    caller: Caller<'_>,
    cluster: &Cluster,
    context: &RequestContext,
    request: &MetadataRequest,
) {
    let image = cluster.member.image();
    let names = creatable(caller, context.head.version, request, |name| image.topic(name).is_none());
    if !names.is_empty()
        && let Err(error) = create_topics(cluster, context, &names).await
    {
        tracing::warn!(%error, "auto-creation of topics failed");
    }
}

/// Returns the missing topics that a request may create.
fn creatable(
    Caller { host, access }: Caller<'_>,
    version: i16,
    request: &MetadataRequest,
    is_missing: impl Fn(&str) -> bool,
) -> Vec<String> {
    if !is_allowed(host, version, request) {
        return Vec::new();
    }
    let named = request.topics.iter().flatten().filter(|asked| asked.topic_id.is_nil());
    let named = names::once(named.filter_map(|asked| asked.name.as_ref()), |name| *name);
    let missing = named.filter(|name| {
        is_missing(name)
            && is_creatable(name)
            && access.may(Operation::Describe, Resource::Topic, name)
            && check_access(access, name).is_ok()
    });
    missing.take(TOPICS_MAX).map(|name| name.to_string()).collect()
}

fn is_creatable(name: &str) -> bool {
    catalogue::check_name(name).is_ok() && !INTERNAL.contains(&name)
}
