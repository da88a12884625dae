//! Passes requests on that this host does not answer itself.
//!
//! This host leads its copies and nothing else: stock brokers coordinate groups and transactions, and the controller changes the
//! cluster's metadata. Changes reach the controller with the identity of the client, whose permissions apply there, as if a stock
//! broker had passed them on. Everything else is asked with the identity of this host, so `api/forward.rs` checks the client's
//! permissions before.

use bytes::{BufMut as _, Bytes, BytesMut};
use verbatim_metadata::Client;
use verbatim_net::server::{RequestContext, Unserved};
use verbatim_protocol::frame::{LENGTH_BYTES, seal};
use verbatim_protocol::messages::create_topics_request::CreatableTopic;
use verbatim_protocol::messages::{AlterPartitionReassignmentsRequest, CreateTopicsRequest, TopicName};
use verbatim_protocol::shape::Limits;
use verbatim_protocol::{Request, RequestBody, request, response};

use super::Cluster;
use super::peers::Peers;
use super::placement::text;
use crate::errors::ApiError;

/// The APIs of administrators that this host passes on to the controller without decoding them. The brokers of a KRaft cluster name a
/// random one of them as the controller, so tools also send such requests to this host.
const PASSED_ON: [i16; 16] = [
    // CreateAcls, DeleteAcls
    30, 31, //
    // CreateDelegationToken, RenewDelegationToken, ExpireDelegationToken. Controllers do not answer DescribeDelegationToken.
    38, 39, 40, //
    // ElectLeaders, AlterPartitionReassignments, ListPartitionReassignments
    43, 45, 46, //
    // AlterClientQuotas, AlterUserScramCredentials
    49, 51, //
    // DescribeQuorum, UpdateFeatures, UnregisterBroker
    55, 57, 64, //
    // AddRaftVoter, RemoveRaftVoter, UnregisterController
    80, 81, 94,
];

/// The API with which an administrator changes the replicas of partitions.
const ALTER_PARTITION_REASSIGNMENTS: i16 = 45;

/// Returns true if a member of a cluster passes this API on without decoding it.
pub(crate) fn is_passed_on(api: i16) -> bool {
    PASSED_ON.contains(&api)
}

/// Returns the APIs that are passed on, with the versions that the other brokers support.
pub(crate) fn passed_on(peers: &Peers) -> impl Iterator<Item = (i16, (i16, i16))> + '_ {
    PASSED_ON.into_iter().filter_map(|api| {
        let (min, max) = peers.range_of(api)?;
        // This host must be able to read the replicas in a reassignment.
        let readable = AlterPartitionReassignmentsRequest::KEY.api().max;
        Some((api, (min, if api == ALTER_PARTITION_REASSIGNMENTS { max.min(readable) } else { max })))
    })
}

/// Passes a request on to the controller, and returns the frame of its response. `may_alter` is true if the client has this
/// permission for the cluster.
pub(crate) async fn pass_on(cluster: &Cluster, request: Unserved, may_alter: bool) -> Option<Bytes> {
    let Unserved { key, frame, peer, principal } = request;
    if !is_passed_on(key) {
        return None;
    }
    let client = Client { principal: principal.as_str(), address: peer.ip() };
    let answered = match key {
        // The new replicas of a copy include hosts.
        ALTER_PARTITION_REASSIGNMENTS if may_alter => {
            cluster.member.forward_reassignment(client, frame).await
        }
        _ => cluster.member.forward(client, frame).await,
    };
    let response = answered
        .inspect_err(|error| tracing::debug!(api = key, %error, "a request cannot be passed on"))
        .ok()?;
    let mut whole = BytesMut::zeroed(LENGTH_BYTES);
    whole.put_slice(&response);
    seal(whole)
}

/// Creates topics with the defaults of the brokers and the identity of the client, as a broker does for Metadata.
pub(crate) async fn create_topics(
    cluster: &Cluster,
    context: &RequestContext,
    names: &[String],
) -> Result<(), ApiError> {
    let partitions = cluster.peers.setting("num.partitions").await?;
    let replicas = cluster.peers.setting("default.replication.factor").await?;
    // Brokers without these configs report 1. Those of the controller apply then.
    let topic = CreatableTopic::default()
        .with_num_partitions(if partitions == 1 { -1 } else { partitions })
        .with_replication_factor(if replicas == 1 { -1 } else { replicas });
    let topics = names.iter().map(|name| topic.clone().with_name(TopicName(text(name)))).collect();
    let request = CreateTopicsRequest::default().with_topics(topics);
    change(cluster, context, CreateTopicsRequest::KEY.api().max, request).await.map(drop)
}

/// Sends a change to the controller with the identity of the client.
pub(crate) async fn change<R>(
    cluster: &Cluster,
    context: &RequestContext,
    version: i16,
    change: R,
) -> Result<R::Response, ApiError>
where
    R: RequestBody + Into<Request>,
{
    let head = &context.head;
    let highest = cluster.peers.range_of(R::KEY.number()).map_or(version, |(_, highest)| highest);
    let version = version.min(highest);
    let invalid = |text: String| ApiError::storage(text);
    let frame = request::encode(version, head.correlation_id, head.client_id.as_deref(), &change.into());
    let mut frame = frame.map_err(|error| invalid(error.to_string()))?;
    let request = frame.split_off(LENGTH_BYTES);
    let client = Client { principal: context.principal.as_str(), address: context.peer.ip() };
    let response = cluster.member.forward(client, request).await;
    let response = response.map_err(|error| invalid(error.to_string()))?;
    response::decode::<R>(version, response, Limits::RESPONSE).map_err(|error| invalid(error.to_string()))
}
