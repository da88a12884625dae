//! Finds out how the target's authorizer treats this client. No request returns a client's principal.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::{Instant, sleep};
use uuid::Uuid;
use verbatim_client::cluster::{Acl, Cluster, ClusterError};
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::messages::describe_configs_request::DescribeConfigsResource;
use verbatim_protocol::messages::describe_configs_response::DescribeConfigsResult;
use verbatim_protocol::messages::metadata_request::MetadataRequestTopic;
use verbatim_protocol::messages::{DescribeAclsRequest, DescribeConfigsRequest, MetadataRequest, TopicName};
use verbatim_protocol::names::STATE_TOPIC;

use crate::authorizer::DESCRIBE;
use crate::denials::{EVERYONE, change, denial};
use crate::inventory::now_ms;
use crate::requests::text;

const DENY: i8 = 2;
const BROKER_RESOURCE: i8 = 4;
/// The number that matches every value in a filter.
const EVERY: i8 = 1;
/// The first version of Metadata with the authorized operations.
const OPERATIONS_FROM: i16 = 8;
/// The first one that can forbid the creation of topics.
const WITHOUT_CREATION_FROM: i16 = 4;
const OPEN: &str = "allow.everyone.if.no.acl.found";
/// The time in which a broker learns of changed ACLs, and the interval at which it is asked.
const SPREAD_MAX: Duration = Duration::from_secs(15);
const SPREAD_PAUSE: Duration = Duration::from_millis(20);
/// The age from which the ACLs of an experiment belong to a mirror that was killed.
const ABANDONED_MS: u64 = 600_000;

/// Returns the principals whose denial applies to this client: none for a super user. It denies each of them a topic name
/// that no one uses, and looks which of these names it may no longer describe.
pub(crate) async fn own(
    cluster: &Cluster,
    principals: BTreeSet<String>,
) -> Result<BTreeSet<String>, ClusterError> {
    if principals.is_empty() {
        return Ok(principals);
    }
    let prefix = format!("{STATE_TOPIC}.probe.{}.{}.", now_ms(), Uuid::new_v4().simple());
    let acl = |name: &str, principal: &str| Acl { operation: DESCRIBE, ..denial(name, principal) };
    let denials = principals.iter().enumerate().map(|(number, one)| acl(&format!("{prefix}{number}"), one));
    let permission = Acl { is_prefix: true, allows: true, ..acl(&prefix, EVERYONE) };
    let acls: Vec<Acl> = denials.chain([permission]).collect();
    let denied = match change(cluster, true, &acls).await {
        Err(error) if error.is_unauthorized() => return Err(error),
        Err(error) => Err(error),
        Ok(()) => denied(cluster, &acls).await,
    };
    change(cluster, false, &acls).await?;
    let denied = denied?;
    if denied.contains(&prefix) {
        return Err(ClusterError::Contradictory(format!(
            "an ACL that allows Describe on {prefix} has no effect"
        )));
    }
    Ok(acls.into_iter().filter(|acl| denied.contains(&acl.name)).map(|acl| acl.principal).collect())
}

/// Returns the names in these ACLs that this client may not describe at a broker that knows all of them.
async fn denied(cluster: &Cluster, acls: &[Acl]) -> Result<BTreeSet<String>, ClusterError> {
    let node = any_broker(cluster).await?;
    spread(cluster, node, acls, true).await?;
    let request = metadata(acls.iter().map(|acl| acl.name.as_str()));
    let topics = cluster.call_broker(node, "Metadata", OPERATIONS_FROM, &request, |_| 0).await?.topics;
    let denied =
        topics.into_iter().filter(|one| one.error_code == ErrorCode::TopicAuthorizationFailed.number());
    Ok(denied.filter_map(|one| Some(one.name?.to_string())).collect())
}

/// Returns the ACLs that earlier experiments have left.
pub(crate) fn abandoned(found: &BTreeSet<Acl>) -> Vec<Acl> {
    let begun = |acl: &Acl| {
        acl.name.strip_prefix(STATE_TOPIC)?.strip_prefix(".probe.")?.split('.').next()?.parse::<u64>().ok()
    };
    let is_old = |acl: &&Acl| begun(acl).is_some_and(|begun| now_ms().saturating_sub(begun) > ABANDONED_MS);
    found.iter().filter(is_old).cloned().collect()
}

/// Returns those of these topics to which this client may not write.
pub(crate) async fn unwritable(
    cluster: &Cluster,
    topics: Vec<&str>,
) -> Result<BTreeSet<String>, ClusterError> {
    if topics.is_empty() {
        return Ok(BTreeSet::new());
    }
    let request = metadata(topics.into_iter()).with_include_topic_authorized_operations(true);
    let topics = cluster.call_any("Metadata", OPERATIONS_FROM, &request, |_| 0).await?.topics.into_iter();
    // A negative number means that the cluster does not report the operations.
    let unwritable = topics.filter(|one| {
        one.topic_authorized_operations >= 0 && one.topic_authorized_operations & (1 << Acl::WRITE) == 0
    });
    Ok(unwritable.filter_map(|one| Some(one.name?.to_string())).collect())
}

/// Returns a bit for each operation that this client may perform on these topics, as far as the cluster reports them.
pub(crate) async fn operations(
    cluster: &Cluster,
    topics: Vec<&str>,
) -> Result<BTreeMap<String, u32>, ClusterError> {
    let request = metadata(topics.into_iter()).with_include_topic_authorized_operations(true);
    let topics = cluster.call_any("Metadata", OPERATIONS_FROM, &request, |_| 0).await?.topics.into_iter();
    let each = topics.filter_map(|one| {
        let is_hidden = one.error_code == ErrorCode::TopicAuthorizationFailed.number();
        Some((
            one.name?.to_string(),
            if is_hidden { 0 } else { one.topic_authorized_operations.try_into().ok()? },
        ))
    });
    Ok(each.collect())
}

/// Returns true if this client may not describe a topic that no ACL can single out.
pub(crate) async fn hides_unused_name(cluster: &Cluster) -> Result<bool, ClusterError> {
    let name = Uuid::new_v4().simple().to_string();
    let request = metadata([name.as_str()].into_iter());
    let topics = cluster.call_any("Metadata", WITHOUT_CREATION_FROM, &request, |_| 0).await?.topics;
    Ok(topics.iter().any(|one| one.error_code == ErrorCode::TopicAuthorizationFailed.number()))
}

/// Returns false if only super users can access a topic without ACLs. Kafka lists the config only if it is set, and hides
/// its value.
pub(crate) async fn may_be_open(cluster: &Cluster) -> Result<bool, ClusterError> {
    let described = broker_configs(cluster, &[OPEN]).await?;
    let mut configs = described.configs.iter().filter(|one| one.name.as_str() == OPEN);
    Ok(described.error_code != 0 || configs.any(|one| one.value.as_deref() != Some("false")))
}

/// Describes these configs of one broker.
pub(crate) async fn broker_configs(
    cluster: &Cluster,
    names: &[&str],
) -> Result<DescribeConfigsResult, ClusterError> {
    let node = any_broker(cluster).await?;
    let resource = DescribeConfigsResource::default()
        .with_resource_type(BROKER_RESOURCE)
        .with_resource_name(text(&node.to_string()))
        .with_configuration_keys(Some(names.iter().map(|name| text(name)).collect()));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let results = cluster.call_broker(node, "DescribeConfigs of a broker", 1, &request, |_| 0).await?.results;
    Ok(results.into_iter().next().unwrap_or_default())
}

/// Waits until all brokers have these ACLs, or none. Producers do not retry a denied write. It skips brokers that do not answer.
/// Returns true if no broker was skipped or has kept the old state.
pub(crate) async fn await_change(cluster: &Cluster, acls: &[Acl], exist: bool) -> bool {
    if acls.is_empty() {
        return true;
    }
    let Ok(brokers) = cluster.brokers().await else { return false };
    let spreading = brokers.iter().map(|one| spread(cluster, one.id, acls, exist));
    futures_util::future::join_all(spreading).await.iter().all(Result::is_ok)
}

/// Waits until a broker has all of these ACLs, or none. They have the same operation.
async fn spread(cluster: &Cluster, node: i32, acls: &[Acl], exist: bool) -> Result<(), ClusterError> {
    let what = "DescribeAcls";
    let deadline = Instant::now() + SPREAD_MAX;
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(Acl::TOPIC)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(EVERY)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(acls.first().map_or(EVERY, |acl| acl.operation))
        .with_permission_type(if exist { EVERY } else { DENY });
    while Instant::now() < deadline {
        let response = cluster.call_broker(node, what, 1, &request, |response| response.error_code).await?;
        if response.error_code != 0 {
            return Err(ClusterError::Refused { what: what.to_owned(), code: response.error_code });
        }
        let found = response.resources.iter().flat_map(|resource| {
            resource.acls.iter().map(|acl| (resource.resource_name.as_str(), acl.principal.as_str()))
        });
        let found: BTreeSet<(&str, &str)> = found.collect();
        if acls.iter().all(|acl| found.contains(&(&acl.name, &acl.principal)) == exist) {
            return Ok(());
        }
        sleep(SPREAD_PAUSE).await;
    }
    let last = format!("broker {node} does not apply changed ACLs");
    Err(ClusterError::Unavailable { what: what.to_owned(), attempts: 1, last })
}

fn metadata<'a>(names: impl Iterator<Item = &'a str>) -> MetadataRequest {
    let topics = names.map(|name| MetadataRequestTopic::default().with_name(Some(TopicName(text(name)))));
    MetadataRequest::default().with_topics(Some(topics.collect())).with_allow_auto_topic_creation(false)
}

async fn any_broker(cluster: &Cluster) -> Result<i32, ClusterError> {
    let first = cluster.brokers().await?.first().map(|broker| broker.id);
    first.ok_or_else(|| ClusterError::Contradictory("the cluster lists no brokers".to_owned()))
}
