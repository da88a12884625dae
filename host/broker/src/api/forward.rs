//! Requests that only the controller or stock brokers can answer, limited to the permissions of the client.
//!
//! A host in a cluster asks stock brokers with its own identity. It therefore first removes everything from a request that the
//! client may not see, and answers that part itself with the error of a stock broker. The controller checks changes by itself.
//!
//! Requests about groups are answered with 16, NOT_COORDINATOR: FindCoordinator returns a stock broker, which checks the
//! permissions.

mod groups;

use std::ops::ControlFlow;
use std::pin::Pin;
use std::sync::Arc;

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResult;
use kafka_protocol::messages::describe_topic_partitions_request::TopicRequest;
use kafka_protocol::messages::{
    AlterConfigsRequest, DescribeClientQuotasRequest, DescribeClientQuotasResponse, DescribeConfigsRequest,
    DescribeConfigsResponse, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse,
    FindCoordinatorRequest, FindCoordinatorResponse, IncrementalAlterConfigsRequest, InitProducerIdRequest,
    InitProducerIdResponse, ListConfigResourcesRequest, ListConfigResourcesResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use verbatim_metadata::Image;
use verbatim_net::server::RequestContext;
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::{Request, RequestBody, Response};

use super::k10_find_coordinator::{self, BATCHED_FROM};
use super::{configs, k22_init_producer_id, k75_describe_topic_partitions, names, operations};
use crate::access::Access;
use crate::acls::{Operation, Resource};
use crate::cluster::{Cluster, change};
use crate::errors::ApiError;

/// The response of another node. The request is sent when the future is awaited.
pub(super) type Forwarded = Pin<Box<dyn Future<Output = Result<Response, ApiError>> + Send>>;

/// Prepares to ask the controller or another broker, as far as the client's permissions allow. Returns the request if only this host
/// can answer it.
pub(super) fn forward_allowed(
    cluster: &Arc<Cluster>,
    access: &Access,
    context: &RequestContext,
    request: Request,
) -> ControlFlow<Forwarded, Request> {
    macro_rules! forwarded {
        ($($api:ident => $method:ident,)*) => {
            match request {
                $(Request::$api(request) => {
                    let cluster = Arc::clone(cluster);
                    let access = access.clone();
                    let context = context.clone();
                    let asker = Forwarder { cluster, access, version: context.head.version, context };
                    ControlFlow::Break(Box::pin(async move { asker.$method(request).await.map(Response::from) }))
                })*
                own => match groups::refuse(cluster, access, context.head.version, &own) {
                    Some(response) => ControlFlow::Break(Box::pin(std::future::ready(Ok(response)))),
                    None => ControlFlow::Continue(own),
                },
            }
        };
    }
    forwarded! {
        CreateTopics => change,
        DeleteTopics => change,
        CreatePartitions => change,
        AlterConfigs => replace_configs,
        IncrementalAlterConfigs => alter_configs,
        DescribeTopicPartitions => topics,
        FindCoordinator => coordinator,
        InitProducerId => producer,
        DescribeConfigs => configs,
        DescribeClientQuotas => quotas,
        ListConfigResources => resources,
    }
}

/// Defines a method that changes configs. Only stock brokers can validate their own, so these are asked before the controller.
macro_rules! validated_change {
    ($name:ident, $request:ty) => {
        async fn $name(
            &self,
            mut request: $request,
        ) -> Result<<$request as RequestBody>::Response, ApiError> {
            let may_alter = self.access.cluster(Operation::AlterConfigs).is_ok();
            let mut valid = Vec::new();
            let mut refused = Vec::new();
            for resource in std::mem::take(&mut request.resources) {
                if may_alter && resource.resource_type == configs::BROKER {
                    let node = resource
                        .resource_name
                        .parse()
                        .ok()
                        .filter(|node| self.cluster.peers.nodes().contains(node));
                    let trial =
                        request.clone().with_validate_only(true).with_resources(vec![resource.clone()]);
                    let response = self.cluster.peers.send(node, self.version, &trial).await?;
                    if response.responses.iter().any(|one| one.error_code != 0) {
                        refused.extend(response.responses);
                        continue;
                    }
                }
                valid.push(resource);
            }
            let mut response = self.change(request.with_resources(valid)).await?;
            response.responses.extend(refused);
            Ok(response)
        }
    };
}

/// Asks another broker on behalf of a client.
struct Forwarder {
    cluster: Arc<Cluster>,
    access: Access,
    context: RequestContext,
    version: i16,
}

impl Forwarder {
    validated_change!(replace_configs, AlterConfigsRequest);
    validated_change!(alter_configs, IncrementalAlterConfigsRequest);

    async fn change<R: RequestBody + Into<Request>>(&self, request: R) -> Result<R::Response, ApiError> {
        change(&self.cluster, &self.context, self.version, request).await
    }

    async fn ask<R: RequestBody>(&self, request: &R) -> Result<R::Response, ApiError> {
        self.cluster.peers.send(None, self.version, request).await
    }

    async fn quotas(
        &self,
        request: DescribeClientQuotasRequest,
    ) -> Result<DescribeClientQuotasResponse, ApiError> {
        let Err(error) = self.access.cluster(Operation::DescribeConfigs) else {
            return self.ask(&request).await;
        };
        let (code, text) = error.fields();
        Ok(DescribeClientQuotasResponse::default()
            .with_entries(None)
            .with_error_code(code)
            .with_error_message(text))
    }

    async fn resources(
        &self,
        request: ListConfigResourcesRequest,
    ) -> Result<ListConfigResourcesResponse, ApiError> {
        let Err(error) = self.access.cluster(Operation::DescribeConfigs) else {
            return self.ask(&request).await;
        };
        Ok(ListConfigResourcesResponse::default().with_error_code(error.code.number()))
    }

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
        let mut response = if allowed.is_empty() {
            DescribeTopicPartitionsResponse::default().with_next_cursor(None)
        } else {
            self.ask(&request.with_topics(allowed)).await?
        };
        for topic in &mut response.topics {
            let name = topic.name.as_ref().map(|name| name.as_str()).unwrap_or_default();
            topic.topic_authorized_operations = operations::on(&self.access, Resource::Topic, name);
        }
        let denied = denied.into_iter().map(|topic| k75_describe_topic_partitions::denied(topic.name));
        response.topics.extend(denied);
        response.topics.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(response)
    }

    async fn coordinator(
        &self,
        mut request: FindCoordinatorRequest,
    ) -> Result<FindCoordinatorResponse, ApiError> {
        let kind = request.key_type;
        let check = |key: &str| k10_find_coordinator::check_access(&self.access, kind, key);
        if self.version < BATCHED_FROM {
            return match check(&request.key) {
                Ok(()) => self.ask(&request).await,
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
        let mut response = self.ask(&request).await?;
        response.coordinators.extend(refused);
        Ok(response)
    }

    async fn producer(&self, request: InitProducerIdRequest) -> Result<InitProducerIdResponse, ApiError> {
        match k22_init_producer_id::check_access(&self.access, &request) {
            Ok(()) if request.transactional_id.as_ref().is_some_and(|id| !id.is_empty()) => {
                Ok(k22_init_producer_id::refused(ErrorCode::NotCoordinator))
            }
            Ok(()) => self.ask(&request).await,
            Err(error) => Ok(k22_init_producer_id::refused(error.code)),
        }
    }

    async fn configs(
        &self,
        mut request: DescribeConfigsRequest,
    ) -> Result<DescribeConfigsResponse, ApiError> {
        let mut refused = Vec::new();
        request.resources =
            names::once(request.resources, |one| (one.resource_type, one.resource_name.clone())).collect();
        request.resources.retain(|resource: &DescribeConfigsResource| {
            let kind = resource.resource_type;
            let name = &resource.resource_name;
            let Err(error) = configs::check_access(&self.access, Operation::DescribeConfigs, kind, name)
            else {
                return true;
            };
            let (code, text) = error.fields();
            let result = DescribeConfigsResult::default().with_error_code(code).with_error_message(text);
            refused.push(result.with_resource_type(kind).with_resource_name(name.clone()));
            false
        });
        let mut response = self.ask(&request).await?;
        response.results.extend(refused);
        Ok(response)
    }
}
