//! Requests about the whole cluster from clients with limited permissions.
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
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    DescribeClientQuotasResponse, DescribeClusterRequest, DescribeClusterResponse, DescribeConfigsRequest,
    DescribeConfigsResponse, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse,
    FindCoordinatorRequest, FindCoordinatorResponse, InitProducerIdRequest, InitProducerIdResponse,
    ListConfigResourcesResponse, MetadataRequest, MetadataResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use verbatim_metadata::Image;
use verbatim_wire::server::RequestContext;
use verbatim_wire::{Request, Response};

use super::k10_find_coordinator::BATCHED_FROM;
use super::{
    auto_create, configs, k03_metadata, k10_find_coordinator, k22_init_producer_id,
    k75_describe_topic_partitions, operations,
};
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
        request if access.is_full() => return forward(cluster, context, request).await,
        Request::Metadata(request) => asker.metadata(request).await.map(Response::from),
        Request::DescribeTopicPartitions(request) => asker.topics(request).await.map(Response::from),
        Request::FindCoordinator(request) => asker.coordinator(request).await.map(Response::from),
        Request::InitProducerId(request) => asker.producer(request).await.map(Response::from),
        Request::DescribeConfigs(request) => asker.configs(request).await.map(Response::from),
        Request::DescribeCluster(request) => asker.cluster(request).await.map(Response::from),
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

/// The first version of Metadata in which a client decides whether missing topics are created.
const CREATION_FROM: i16 = 4;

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

    /// Checks whether the client may see a topic, or create it if it is missing and the request would do so.
    fn check_topic(&self, image: &Image, name: &str, creates: bool) -> Result<(), ApiError> {
        self.access.topic(Operation::Describe, name)?;
        if creates && image.topic(name).is_none() {
            auto_create::check_access(self.access, name)?;
        }
        Ok(())
    }

    async fn metadata(&self, mut request: MetadataRequest) -> Result<MetadataResponse, ApiError> {
        let image = self.cluster.member.image();
        let on_topics = std::mem::take(&mut request.include_topic_authorized_operations);
        let on_cluster = std::mem::take(&mut request.include_cluster_authorized_operations);
        let named = |name| MetadataRequestTopic::default().with_name(Some(name));
        let asked = request.topics.take().filter(|topics| self.version > 0 || !topics.is_empty());
        let asked = asked.unwrap_or_else(|| self.visible(&image).into_iter().map(named).collect());
        // Before version 4, clients cannot prevent this.
        let creates = self.cluster.auto_creates_topics
            && (self.version < CREATION_FROM || request.allow_auto_topic_creation);
        let (mut allowed, mut refused) = (Vec::new(), Vec::new());
        for topic in asked {
            let by_id = || image.topic_by_id(topic.topic_id).map(|topic| topic.name.as_str());
            let name = topic.name.as_ref().map(|name| name.as_str()).filter(|_| topic.topic_id.is_nil());
            match name.or_else(by_id).map_or(Ok(()), |name| self.check_topic(&image, name, creates)) {
                Ok(()) => allowed.push(topic),
                Err(error) => refused.push(k03_metadata::refused(topic, &error)),
            }
        }
        // In version 0, an empty list stands for all topics.
        let request = request.with_topics(Some(allowed));
        let mut answer = ask(&self.cluster.peers, self.version.max(1), &request).await?;
        answer.topics.extend(refused);
        for topic in &mut answer.topics {
            let name = topic.name.as_ref().filter(|_| on_topics && topic.error_code == 0);
            topic.topic_authorized_operations =
                name.map_or(operations::NOT_ASKED, |name| operations::on(self.access, Resource::Topic, name));
        }
        answer.cluster_authorized_operations = operations::on_cluster(self.access, on_cluster);
        Ok(answer)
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

    async fn cluster(
        &self,
        mut request: DescribeClusterRequest,
    ) -> Result<DescribeClusterResponse, ApiError> {
        let asked = std::mem::take(&mut request.include_cluster_authorized_operations);
        let answer = ask(&self.cluster.peers, self.version, &request).await?;
        Ok(answer.with_cluster_authorized_operations(operations::on_cluster(self.access, asked)))
    }
}
