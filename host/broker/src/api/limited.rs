//! Questions that only stock brokers can answer, limited to the permissions of the client.
//!
//! A host in a cluster asks stock brokers with its own identity. It therefore first removes everything from a request that the
//! client may not see, and answers that part itself with the error of a stock broker. The controller checks changes by itself.
//!
//! Requests about groups are answered with 16, NOT_COORDINATOR: FindCoordinator returns a stock broker, which checks the
//! permissions.

mod groups;

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResult;
use kafka_protocol::messages::describe_topic_partitions_request::TopicRequest;
use kafka_protocol::messages::{
    DescribeClientQuotasResponse, DescribeConfigsRequest, DescribeConfigsResponse,
    DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, FindCoordinatorRequest,
    FindCoordinatorResponse, InitProducerIdRequest, InitProducerIdResponse, ListConfigResourcesResponse,
    TopicName,
};
use kafka_protocol::protocol::StrBytes;
use verbatim_metadata::Image;
use verbatim_wire::error::ErrorCode;
use verbatim_wire::server::RequestContext;
use verbatim_wire::{Request, Response};

use super::k10_find_coordinator::BATCHED_FROM;
use super::{configs, k10_find_coordinator, k22_init_producer_id, k75_describe_topic_partitions, operations};
use crate::access::Access;
use crate::acls::{Operation, Resource};
use crate::cluster::{Cluster, ask, forward};
use crate::errors::ApiError;

/// Asks the controller or another broker, as far as the client's permissions allow. Returns the request if only this host can answer
/// it.
///
/// # Errors
/// The other node cannot be reached or does not support the request.
pub(super) async fn forward_allowed(
    cluster: &Cluster,
    access: &Access,
    context: &RequestContext,
    request: Request,
) -> Result<Result<Response, ApiError>, Request> {
    let asker = Asker { cluster, access, version: context.head.version };
    Ok(match request {
        Request::DescribeTopicPartitions(request) => asker.topics(request).await.map(Response::from),
        Request::FindCoordinator(request) => asker.coordinator(request).await.map(Response::from),
        Request::InitProducerId(request) => asker.producer(request).await.map(Response::from),
        Request::DescribeConfigs(request) => asker.configs(request).await.map(Response::from),
        Request::DescribeClientQuotas(request) => match access.cluster(Operation::DescribeConfigs) {
            Ok(()) => return forward(cluster, context, request.into()).await,
            Err(error) => {
                let (code, text) = error.fields();
                let answer = DescribeClientQuotasResponse::default().with_entries(None);
                Ok(answer.with_error_code(code).with_error_message(text).into())
            }
        },
        Request::ListConfigResources(request) => match access.cluster(Operation::DescribeConfigs) {
            Ok(()) => return forward(cluster, context, request.into()).await,
            Err(error) => {
                Ok(ListConfigResourcesResponse::default().with_error_code(error.code.number()).into())
            }
        },
        request => match groups::refuse(cluster, access, context.head.version, &request) {
            Some(answer) => Ok(answer),
            None => return forward(cluster, context, request).await,
        },
    })
}

/// Asks another broker on behalf of a client.
struct Asker<'a> {
    cluster: &'a Cluster,
    access: &'a Access,
    version: i16,
}

impl Asker<'_> {
    /// Returns the names of all topics that the client may see.
    fn visible(&self, image: &Image) -> Vec<TopicName> {
        let may = |name: &str| self.access.may(Operation::Describe, Resource::Topic, name);
        let names = image.topics().map(|topic| &topic.name).filter(|name| may(name));
        names.map(|name| TopicName(StrBytes::from_string(name.clone()))).collect()
    }

    async fn topics(
        &self,
        request: DescribeTopicPartitionsRequest,
    ) -> Result<DescribeTopicPartitionsResponse, ApiError> {
        let visible = || {
            let names = self.visible(&self.cluster.member.image()).into_iter();
            names.map(|name| TopicRequest::default().with_name(name)).collect()
        };
        let asked = if request.topics.is_empty() { visible() } else { request.topics.clone() };
        let allowed = |topic: &TopicRequest| self.access.topic(Operation::Describe, &topic.name).is_ok();
        let (allowed, denied): (Vec<_>, Vec<_>) = asked.into_iter().partition(allowed);
        // An empty list stands for all topics.
        let mut answer = if allowed.is_empty() {
            DescribeTopicPartitionsResponse::default().with_next_cursor(None)
        } else {
            ask(&self.cluster.peers, self.version, &request.with_topics(allowed)).await?
        };
        for topic in &mut answer.topics {
            let name = topic.name.as_ref().map(|name| name.as_str()).unwrap_or_default();
            topic.topic_authorized_operations = operations::on(self.access, Resource::Topic, name);
        }
        let denied = denied.into_iter().map(|topic| k75_describe_topic_partitions::denied(topic.name));
        answer.topics.extend(denied);
        answer.topics.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(answer)
    }

    async fn coordinator(
        &self,
        mut request: FindCoordinatorRequest,
    ) -> Result<FindCoordinatorResponse, ApiError> {
        let kind = request.key_type;
        let check = |key: &str| k10_find_coordinator::check_access(self.access, kind, key);
        if self.version < BATCHED_FROM {
            return match check(&request.key) {
                Ok(()) => ask(&self.cluster.peers, self.version, &request).await,
                Err(error) => {
                    let one = k10_find_coordinator::refused(request.key, &error);
                    Ok(k10_find_coordinator::single(one))
                }
            };
        }
        let mut refused = Vec::new();
        request.coordinator_keys.retain(|key| match check(key) {
            Ok(()) => true,
            Err(error) => {
                refused.push(k10_find_coordinator::refused(key.clone(), &error));
                false
            }
        });
        let mut answer = ask(&self.cluster.peers, self.version, &request).await?;
        answer.coordinators.extend(refused);
        Ok(answer)
    }

    async fn producer(&self, request: InitProducerIdRequest) -> Result<InitProducerIdResponse, ApiError> {
        match k22_init_producer_id::check_access(self.access, &request) {
            Ok(()) if request.transactional_id.as_ref().is_some_and(|id| !id.is_empty()) => {
                Ok(k22_init_producer_id::refused(ErrorCode::NotCoordinator))
            }
            Ok(()) => ask(&self.cluster.peers, self.version, &request).await,
            Err(error) => Ok(k22_init_producer_id::refused(error.code)),
        }
    }

    async fn configs(
        &self,
        mut request: DescribeConfigsRequest,
    ) -> Result<DescribeConfigsResponse, ApiError> {
        let mut refused = Vec::new();
        request.resources.retain(|resource: &DescribeConfigsResource| {
            let (kind, name) = (resource.resource_type, &resource.resource_name);
            let Err(error) = configs::check_access(self.access, Operation::DescribeConfigs, (kind, name))
            else {
                return true;
            };
            let (code, text) = error.fields();
            let result = DescribeConfigsResult::default().with_error_code(code).with_error_message(text);
            refused.push(result.with_resource_type(kind).with_resource_name(name.clone()));
            false
        });
        let mut answer = ask(&self.cluster.peers, self.version, &request).await?;
        answer.results.extend(refused);
        Ok(answer)
    }
}
