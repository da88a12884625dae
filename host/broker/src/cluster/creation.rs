//! Creates copies in the cluster, adds partitions to them, and deletes them.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::ResponseError;
use uuid::Uuid;
use verbatim_metadata::Image;
use verbatim_metadata::image::Topic as Assigned;
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use verbatim_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use verbatim_protocol::messages::delete_topics_request::DeleteTopicState;
use verbatim_protocol::messages::{
    BrokerId, CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse,
    DeleteTopicsRequest, DeleteTopicsResponse, TopicName,
};

use super::placement::{ATTEMPTS, WAIT_MS, code, count, is_cordoned, refused, text, unavailable};
use super::records::TOPIC;
use super::replicas::{id_of, spare_in, split};
use super::{Cluster, CopyRecord, configs, spread};
use crate::catalogue::Topic;
use crate::errors::ApiError;

/// The maximum number of records that a request makes the controller write, whose own limit is 10,000.
const RECORDS_MAX: u32 = 9_000;
/// The most records that a copy needs besides those of its partitions: one for itself, and one for each config.
const RECORDS_PER_TOPIC: u32 = 16;

/// A copy to create, with its number of replicas on stock brokers.
pub(crate) type NewCopy = (Topic, usize);

impl Cluster {
    /// Returns the wanted number of replicas on stock brokers for a new copy. Stopped brokers count, and get their replicas when
    /// they return. For -1, this is the cluster's default or the number at the source, whichever is higher.
    pub(crate) async fn replicas(&self, asked: i16, at_source: Option<i16>) -> Result<usize, ApiError> {
        let image = self.member.image();
        let brokers = image.brokers.values().filter(|broker| broker.accepts_replicas()).count();
        if asked == -1 {
            let default: usize = self.peers.setting("default.replication.factor").await?;
            // The config may exist on the controllers only, which applied it to the topic with the records.
            let records = image.topic(TOPIC).and_then(|topic| topic.partitions.first());
            let applied = records.map_or(0, |one| one.replicas.len().saturating_sub(one.adding.len()));
            let at_source = at_source.and_then(|replicas| usize::try_from(replicas).ok()).unwrap_or(0);
            return Ok(if default == 1 { applied } else { default }.max(at_source.min(brokers)).max(1));
        }
        usize::try_from(asked).ok().filter(|asked| (1..=brokers).contains(asked)).ok_or_else(|| {
            let text = format!(
                "replication_factor must be 1 to {brokers}, the number of stock brokers that are registered and not cordoned, \
                 replication_factor=`{asked}`"
            );
            ApiError::new(ErrorCode::InvalidReplicationFactor, text)
        })
    }

    /// Creates and records copies whose partitions are only on this host. Stock brokers are added later: as initial replicas, they
    /// would count as in sync while they are empty. Returns the ids of the topics in the same order.
    ///
    /// After an error, a topic may exist without a record. The next attempt uses it, or the reconciler deletes it.
    pub(crate) async fn create(&self, copies: &[NewCopy]) -> Vec<Result<Uuid, ApiError>> {
        let mut ids = Vec::new();
        for copies in requests(copies) {
            let created = self.create_together(copies).await;
            ids.extend(created.unwrap_or_else(|error| vec![Err(error); copies.len()]));
        }
        ids
    }

    async fn create_together(&self, copies: &[NewCopy]) -> Result<Vec<Result<Uuid, ApiError>>, ApiError> {
        self.check_records()?;
        let response = self.request_creation(copies).await?;
        let created = || response.topics.iter().filter(|one| one.error_code == 0);
        // Before, the topics would seem to have been deleted.
        self.placement.shown(|image| created().all(|one| image.topic_by_id(one.topic_id).is_some())).await?;
        let responses: BTreeMap<_, _> = response.topics.iter().map(|one| (one.name.as_str(), one)).collect();
        let mut ids = Vec::new();
        let mut records = Vec::new();
        for (topic, replicas) in copies {
            let completed = async {
                let one =
                    responses.get(topic.name.as_str()).ok_or_else(|| ApiError::storage("no response"))?;
                let id = match refused(one.error_code, one.error_message.as_deref()) {
                    _ if one.error_code == 0 => one.topic_id,
                    error if error.code == ErrorCode::TopicAlreadyExists => {
                        self.take_over(topic).await?.ok_or(error)?
                    }
                    error => return Err(error),
                };
                self.add_partitions(id, topic.partitions).await.map(|()| id)
            };
            let id = completed.await;
            let record = CopyRecord::new(topic.name.clone(), topic.values.clone(), *replicas);
            records.extend(id.as_ref().ok().map(|id| (*id, Some(record))));
            ids.push(id);
        }
        self.epochs().untouched.extend(records.iter().map(|(id, _)| *id));
        // The next attempt can succeed whatever the reason is.
        let stored = self.store(&records).await.map_err(|error| ApiError::storage(error.text));
        Ok(ids.into_iter().map(|id| id.and_then(|id| stored.clone().map(|()| id))).collect())
    }

    /// Asks the controller for the topics, which it refuses while this host is fenced.
    async fn request_creation(&self, copies: &[NewCopy]) -> Result<CreateTopicsResponse, ApiError> {
        let node = self.member.node();
        let topics = copies.iter().map(|(topic, _)| creatable(topic, node)).collect();
        let request = CreateTopicsRequest::default().with_timeout_ms(WAIT_MS).with_topics(topics);
        let codes = |response: &CreateTopicsResponse| code(response.topics.iter().map(|one| one.error_code));
        let mut attempts = 1..ATTEMPTS;
        loop {
            self.placement.unfenced().await?;
            let response = self.placement.place([node].into(), &request, codes).await?;
            let is_fenced = response
                .topics
                .iter()
                .all(|one| one.error_code == ErrorCode::InvalidReplicaAssignment.number());
            if !is_fenced || attempts.next().is_none() {
                return Ok(response);
            }
            // The metadata may not show it yet.
            self.placement.shown(|_| false).await?;
        }
    }

    /// Uses the topic that an earlier attempt to create this copy has left behind, if there is one. The cluster may forbid its
    /// deletion.
    async fn take_over(&self, topic: &Topic) -> Result<Option<Uuid>, ApiError> {
        self.placement.shown(|image| image.topic(&topic.name).is_some()).await?;
        let image = self.member.image();
        let is_unrecorded = |left: &Assigned| self.last_record(left.id).is_none();
        let fits = |left: &Assigned| {
            only_host(&image, left) == Some(self.member.node())
                && u32::try_from(left.partitions.len()).is_ok_and(|present| present <= topic.partitions)
        };
        let Some(left) = image.topic(&topic.name).filter(|left| fits(left) && is_unrecorded(left)) else {
            return Ok(None);
        };
        self.refresh().await?;
        if !is_unrecorded(left) {
            return Ok(None);
        }
        self.reset_configs(topic).await?;
        tracing::info!(topic = topic.name, "completing the interrupted creation of a copy");
        Ok(Some(left.id))
    }

    /// Adds partitions to a copy.
    pub(crate) async fn grow(&self, topic: &Topic, total: u32) -> Result<(), ApiError> {
        self.check_unsealed(topic)?;
        self.add_partitions(topic.id, total).await
    }

    /// Adds partitions until a topic has this number of them.
    async fn add_partitions(&self, id: Uuid, total: u32) -> Result<(), ApiError> {
        let mut attempts = 1..ATTEMPTS;
        loop {
            let image = self.member.image();
            let topic = image.topic_by_id(id).ok_or_else(|| ApiError::unknown_topic_id(id))?;
            let present = u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX);
            if present >= total {
                return Ok(());
            }
            match self.add_some(&image, topic, total.min(present.saturating_add(RECORDS_MAX))).await {
                Err(error) if is_cordoned(&error) && attempts.next().is_some() => {}
                // The replicas of the first partition may have changed, or a host with one has not been fenced yet.
                Err(error) if is_cordoned(&error) => {
                    return Err(ApiError::new(ErrorCode::RequestTimedOut, error.text));
                }
                added => added?,
            }
        }
    }

    async fn add_some(&self, image: &Image, topic: &Assigned, total: u32) -> Result<(), ApiError> {
        let added = added_replicas(image, topic, total).ok_or_else(|| {
            let text =
                "partitions can be added when the replicas of the first one have been changed; try again";
            ApiError::new(ErrorCode::RequestTimedOut, text)
        })?;
        let nodes: BTreeSet<i32> = added.iter().flatten().copied().collect();
        let assignment = |replicas: Vec<i32>| {
            CreatePartitionsAssignment::default()
                .with_broker_ids(replicas.into_iter().map(BrokerId).collect())
        };
        let grown = CreatePartitionsTopic::default()
            .with_name(TopicName(text(&topic.name)))
            .with_count(count(total))
            .with_assignments(Some(added.into_iter().map(assignment).collect()));
        let request = CreatePartitionsRequest::default().with_timeout_ms(WAIT_MS).with_topics(vec![grown]);
        let codes =
            |response: &CreatePartitionsResponse| code(response.results.iter().map(|one| one.error_code));
        let response = self.placement.place(nodes, &request, codes).await?;
        let has_grown = |image: &Image| {
            image.topic_by_id(topic.id).is_none_or(|now| now.partitions.len() > topic.partitions.len())
        };
        // After a refusal, too: a repeated request is refused if the first one was applied.
        self.placement.shown(has_grown).await?;
        match response.results.first() {
            _ if has_grown(&self.member.image()) => Ok(()),
            Some(one) if one.error_code != 0 => Err(refused(one.error_code, one.error_message.as_deref())),
            _ => Err(ApiError::storage("the added partitions are missing in the metadata")),
        }
    }

    /// Deletes a topic.
    pub(crate) async fn delete(&self, id: Uuid) -> Result<(), ApiError> {
        let topic = DeleteTopicState::default().with_name(None).with_topic_id(id);
        let request = DeleteTopicsRequest::default().with_timeout_ms(WAIT_MS).with_topics(vec![topic]);
        let code =
            |response: &DeleteTopicsResponse| code(response.responses.iter().map(|one| one.error_code));
        let response = self.member.call(&request, code).await.map_err(|error| unavailable(&error))?;
        match code(&response) {
            0 => self.placement.shown(|image| image.topic_by_id(id).is_none()).await,
            code if code == ResponseError::TopicDeletionDisabled.code() => Err(ApiError::policy(
                "the cluster has delete.topic.enable=false, so the topic remains; a new copy of the same name can use it",
            )),
            code => Err(refused(code, None)),
        }
    }
}

/// Returns the host that has created a topic as a copy, if no other broker has a replica of it.
pub(crate) fn only_host(image: &Image, topic: &Assigned) -> Option<i32> {
    let host = *topic.partitions.first()?.replicas.first()?;
    let is_only =
        image.brokers.get(&host)?.is_host && topic.partitions.iter().all(|one| one.replicas == [host]);
    (is_only && configs::has_configs_of_copies(image, &topic.name)).then_some(host)
}

/// Returns the replicas of the partitions that a copy gets in addition, or `None` if there are too few brokers.
///
/// The controller requires as many replicas as the first partition has. Stock brokers count as in sync from the beginning, so nothing
/// is acknowledged without them.
pub(crate) fn added_replicas(image: &Image, topic: &Assigned, total: u32) -> Option<Vec<Vec<i32>>> {
    let first = topic.partitions.first().filter(|first| spare_in(image, first).is_none())?;
    let (mut hosts, _) = split(image, first);
    hosts.sort_by_key(|host| *host != first.leader);
    let wanted = first.replicas.len().saturating_sub(hosts.len());
    let added = (topic.partitions.len()..usize::try_from(total).ok()?).map(|index| {
        let stock = spread::filled(image, id_of(topic.id, index), Vec::new(), wanted);
        (stock.len() == wanted).then(|| [hosts.clone(), stock].concat())
    });
    added.collect()
}

/// Returns the number of partitions with which a copy is created. The others are added at once.
fn first_partitions(topic: &Topic) -> u32 {
    topic.partitions.min(RECORDS_MAX - RECORDS_PER_TOPIC)
}

/// Divides copies into parts that the controller can create with one request each.
fn requests(mut copies: &[NewCopy]) -> Vec<&[NewCopy]> {
    let mut requests = Vec::new();
    while !copies.is_empty() {
        let mut records = 0_u32;
        let fitting = copies.iter().take_while(|(topic, _)| {
            records = records.saturating_add(first_partitions(topic)).saturating_add(RECORDS_PER_TOPIC);
            records <= RECORDS_MAX
        });
        let request;
        (request, copies) = copies.split_at(fitting.count().max(1));
        requests.push(request);
    }
    requests
}

fn creatable(topic: &Topic, node: i32) -> CreatableTopic {
    let assignment = |index| {
        CreatableReplicaAssignment::default()
            .with_partition_index(index)
            .with_broker_ids(vec![BrokerId(node)])
    };
    let config = |(name, value): (&str, &str)| {
        CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
    };
    CreatableTopic::default()
        .with_name(TopicName(text(&topic.name)))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments((0..count(first_partitions(topic))).map(assignment).collect())
        .with_configs(configs::of_copy(&topic.values).into_iter().map(config).collect())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use verbatim_metadata::image::{Broker, Partition};

    use super::*;

    #[test]
    fn added_partitions_are_spread_over_the_brokers() {
        let broker = |node| (node, Arc::new(Broker { is_host: node >= 100, ..Broker::default() }));
        let mut image = Image::default();
        image.brokers = [1, 2, 3, 100, 101].map(broker).into();
        let first = Partition { replicas: vec![100, 101, 1], leader: 101, ..Partition::default() };
        let topic = Assigned { name: "t".to_owned(), id: Uuid::nil(), partitions: vec![Arc::new(first)] };
        let added = added_replicas(&image, &topic, 4);
        assert_eq!(added, Some(vec![vec![101, 100, 2], vec![101, 100, 3], vec![101, 100, 1]]));
    }
}
