//! Requests to a host that has joined a Kafka cluster.
//!
//! The host answers requests about all copies and the cluster's metadata. Others are passed on. If a request names both, it is
//! divided, and the responses are combined. Metadata names this host as the controller, so that admin clients send their
//! changes here: stock brokers do not know the configs of copies.

use std::future::ready;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::DeleteTopicsResponse;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use verbatim_net::server::{Reply, ReplyFuture, RequestContext};
use verbatim_protocol::tag::Marked as _;
use verbatim_protocol::{Request, Response};

use super::copies::{self, Copies};
use super::forward::forward_allowed;
use super::k32_describe_configs::add_records;
use super::k44_incremental_alter_configs::hand_over;
use super::{auto_create, configs};
use crate::access::Access;
use crate::catalogue::properties;
use crate::cluster::Cluster;
use crate::host::{Caller, Host};

/// The time to wait until this host has noticed a deletion.
const DELETION_MAX: Duration = Duration::from_secs(10);
/// The pause between two checks.
const PAUSE: Duration = Duration::from_millis(20);

/// The parts of a request: the one for this host, and the one for a stock broker.
struct Divided {
    own: Option<Request>,
    other: Option<Request>,
}

/// Answers a request about topics of other brokers. Returns the request if only this host can answer it.
#[expect(
    clippy::result_large_err,
    reason = "most requests come back, so a box would cost each an allocation"
)]
pub(super) async fn admit(
    host: &Arc<Host>,
    cluster: &Arc<Cluster>,
    access: &Access,
    context: &RequestContext,
    request: Request,
) -> Result<ReplyFuture, Request> {
    if let Request::Metadata(request) = &request {
        auto_create::create_in_cluster(Caller { host, access }, cluster, context, request).await;
    }
    let topics = topics_of(&request);
    let copies = if topics.is_empty() { None } else { Some(Copies::learn(host, cluster, topics).await) };
    let Divided { own, other } = divide(host, copies.as_ref(), request);
    let (own, other) = match (own, other) {
        (Some(own), None) => return Err(own),
        (own, Some(other)) => (own, other),
        (None, None) => return Ok(close("an empty request")),
    };
    let key = other.key();
    let forwarded = match forward_allowed(cluster, access, context, other) {
        ControlFlow::Continue(own) => return Err(own),
        ControlFlow::Break(forwarded) => forwarded,
    };
    let host = Arc::clone(host);
    let access = access.clone();
    let version = context.head.version;
    // The request is sent when its response is due, which limits the number of responses in memory.
    Ok(Box::pin(async move {
        let mut other = match forwarded.await {
            Ok(response) => response,
            Err(error) => return Reply::Close { reason: format!("{}: {error}", key.name()) },
        };
        match &mut other {
            Response::DeleteTopics(response) => wait_for_deletion(&host, response).await,
            Response::DescribeConfigs(response) => {
                copies::withhold(&host, response).await;
                add_records(&host, response);
            }
            _ => {}
        }
        let Some(own) = own else { return Reply::Answer(other) };
        match super::admit_own(host, access, version, own).await.await {
            Reply::Answer(response) => Reply::Answer(combined(response, other)),
            failed => failed,
        }
    }))
}

fn close(reason: &str) -> ReplyFuture {
    Box::pin(ready(Reply::Close { reason: reason.to_owned() }))
}

/// Waits until this host has removed deleted copies. A client may create a topic of the same name immediately.
async fn wait_for_deletion(host: &Host, response: &DeleteTopicsResponse) {
    let deleted = response.responses.iter().filter(|topic| topic.error_code == 0);
    let names: Vec<&str> = deleted.filter_map(|topic| Some(topic.name.as_ref()?.as_str())).collect();
    let gone = async {
        while names.iter().any(|name| host.catalogue.snapshot().topics.contains_key(*name)) {
            tokio::time::sleep(PAUSE).await;
        }
    };
    // The removal continues after the time limit.
    let _ = tokio::time::timeout(DELETION_MAX, gone).await;
}

/// Returns the topics of a request whose treatment depends on whether they are copies.
fn topics_of(request: &Request) -> Vec<&str> {
    macro_rules! resources {
        ($request:ident) => {{
            let topics = $request.resources.iter().filter(|one| one.resource_type == configs::TOPIC);
            topics.map(|one| one.resource_name.as_str()).collect()
        }};
    }
    match request {
        Request::CreatePartitions(request) => {
            request.topics.iter().map(|topic| topic.name.as_str()).collect()
        }
        Request::DescribeConfigs(request) => resources!(request),
        Request::AlterConfigs(request) => resources!(request),
        Request::IncrementalAlterConfigs(request) => resources!(request),
        _ => Vec::new(),
    }
}

/// Divides a request into the parts about copies and about everything else.
fn divide(host: &Host, copies: Option<&Copies<'_>>, request: Request) -> Divided {
    let snapshot = host.catalogue.snapshot();
    let is_own = |kind: i8, name: &str| match kind {
        configs::TOPIC => snapshot.topic(name).is_some() || copies.is_some_and(|all| all.may_include(name)),
        configs::BROKER => name == host.config.node_id.to_string(),
        _ => false,
    };
    macro_rules! divide {
        ($request:ident, $list:ident, $is_own:expr) => {{
            let (own, other): (Vec<_>, Vec<_>) = $request.$list.clone().into_iter().partition($is_own);
            let part = |list: Vec<_>| {
                let mut part = $request.clone();
                part.$list = list;
                Request::from(part)
            };
            let other_part = (!other.is_empty() || own.is_empty()).then(|| part(other));
            Divided { own: (!own.is_empty()).then(|| part(own)), other: other_part }
        }};
    }
    match request {
        Request::CreateTopics(request) => divide!(request, topics, is_copy),
        Request::CreatePartitions(request) => {
            // A mirror must not change a topic after its promotion.
            let by_mirror = request.mark().unwrap_or(true);
            divide!(request, topics, |topic| by_mirror || is_own(configs::TOPIC, &topic.name))
        }
        Request::DescribeConfigs(request) => {
            divide!(request, resources, |one| is_own(one.resource_type, &one.resource_name))
        }
        Request::AlterConfigs(request) => {
            divide!(request, resources, |one| is_own(one.resource_type, &one.resource_name))
        }
        Request::IncrementalAlterConfigs(request) => {
            let by_mirror = request.mark().unwrap_or(true);
            divide!(request, resources, |one| by_mirror
                || hand_over(one).is_some()
                || is_own(one.resource_type, &one.resource_name))
        }
        request => Divided { own: None, other: Some(request) },
    }
}

/// Returns true if the topic is to be an exact copy.
fn is_copy(topic: &CreatableTopic) -> bool {
    let is_true = |value: &str| value.trim() == "true";
    let exact = topic.configs.iter().find(|config| config.name.as_str() == properties::EXACT);
    exact.is_some_and(|config| config.value.as_deref().is_some_and(is_true))
}

fn combined(own: Response, other: Response) -> Response {
    macro_rules! combine {
        ($($api:ident $list:ident),*) => {
            match (own, other) {
                $((Response::$api(mut own), Response::$api(other)) => {
                    own.$list.extend(other.$list);
                    own.into()
                })*
                (own, _) => own,
            }
        };
    }
    combine!(
        CreateTopics topics,
        CreatePartitions results,
        DescribeConfigs results,
        AlterConfigs responses,
        IncrementalAlterConfigs responses
    )
}
