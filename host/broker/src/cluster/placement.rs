//! Asks the controller to create copies, to change their replicas, and to raise their leader epochs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use uuid::Uuid;
use verbatim_metadata::image::Partition;
use verbatim_metadata::{Image, Member, MemberError};
use verbatim_wire::RequestBody;
use verbatim_wire::error::{ErrorCode, describe};
use verbatim_wire::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use verbatim_wire::messages::assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData};
use verbatim_wire::messages::create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsTopic};
use verbatim_wire::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use verbatim_wire::messages::delete_topics_request::DeleteTopicState;
use verbatim_wire::messages::elect_leaders_request::TopicPartitions;
use verbatim_wire::messages::{
    AlterPartitionReassignmentsRequest, AssignReplicasToDirsRequest, BrokerId, CreatePartitionsRequest,
    CreatePartitionsResponse, CreateTopicsRequest, DeleteTopicsRequest, DeleteTopicsResponse,
    ElectLeadersRequest, TopicName,
};
use verbatim_wire::names::first_of;
use verbatim_wire::protocol::StrBytes;

use super::peers::Peers;
use super::settings;
use crate::catalogue::{PartitionId, Topic};
use crate::errors::ApiError;

/// The time limit of a request for the controller, in milliseconds.
const WAIT_MS: i32 = 30_000;
/// The time limit for metadata that the controller has already confirmed.
const METADATA_MAX: Duration = Duration::from_secs(10);
/// The time within which another host must answer to count as running.
const ANSWER_MAX: Duration = Duration::from_secs(1);
/// The number of attempts to change partitions that other hosts have as well.
const ATTEMPTS: usize = 5;
/// The maximum number of changes in a request.
pub(super) const CHANGES_MAX: usize = 10_000;

/// A partition by topic name and number.
pub(crate) type Place = (String, i32);

/// Sends requests that change partitions to the controller.
pub(crate) struct Placement {
    member: Arc<Member>,
    peers: Arc<Peers>,
}

impl Placement {
    pub(super) fn new(member: Arc<Member>, peers: Arc<Peers>) -> Self {
        Self { member, peers }
    }

    /// Lets the other hosts accept partitions for a moment. Omits those that should be running but do not answer: the controller must
    /// notice that they have failed.
    pub(super) async fn let_others_accept(&self) {
        let image = self.member.image();
        for (node, broker) in image.brokers.iter().filter(|(node, _)| **node != self.member.node()) {
            let answers = async || {
                tokio::time::timeout(ANSWER_MAX, self.peers.connect(*node))
                    .await
                    .is_ok_and(|connected| connected.is_ok())
            };
            if broker.is_host && (broker.fenced || answers().await) {
                self.member.let_accept(*node).await;
            }
        }
    }

    /// Returns the node id of the spare broker, which exists only while leader epochs are raised.
    pub(crate) fn spare(&self) -> i32 {
        spare_of(self.member.node())
    }

    /// Sends a request that assigns partitions to this host. The controller refuses this while the host accepts none, which
    /// it does only during such requests.
    async fn place<R: RequestBody + Sync>(
        &self,
        request: &R,
        code: fn(&R::Response) -> i16,
    ) -> Result<R::Response, ApiError>
    where
        R::Response: Send,
    {
        let answer = self.member.accept_partitions(self.member.call(request, code)).await;
        answer.map_err(|error| unavailable(&error))
    }

    /// Creates a topic whose partitions are only on this host. Stock brokers are added later: as initial replicas, they would
    /// count as in sync while they are empty. Returns the topic's id.
    pub(super) async fn create(&self, topic: &Topic) -> Result<Uuid, ApiError> {
        let assignment = |index| {
            CreatableReplicaAssignment::default()
                .with_partition_index(index)
                .with_broker_ids(vec![BrokerId(self.member.node())])
        };
        let config = |(name, value): (&str, &str)| {
            CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
        };
        let created = CreatableTopic::default()
            .with_name(TopicName(text(&topic.name)))
            .with_num_partitions(-1)
            .with_replication_factor(-1)
            .with_assignments((0..count(topic.partitions)).map(assignment).collect())
            .with_configs(settings::of_copy(&topic.values).into_iter().map(config).collect());
        let request = CreateTopicsRequest::default().with_timeout_ms(WAIT_MS).with_topics(vec![created]);
        let answer =
            self.place(&request, |answer| code(answer.topics.iter().map(|one| one.error_code))).await?;
        let created = answer.topics.first().ok_or_else(|| ApiError::storage("an empty answer"))?;
        match created.error_code {
            0 => Ok(created.topic_id),
            code => Err(refused(code, created.error_message.as_deref())),
        }
    }

    /// Waits until this host's metadata contains a new topic. Before, the topic would seem to have been deleted.
    ///
    /// # Errors
    /// The metadata does not arrive in time.
    pub(super) async fn is_known(&self, id: Uuid) -> Result<(), ApiError> {
        let mut images = self.member.images();
        let known = images.wait_for(|image| image.topic_by_id(id).is_some());
        match tokio::time::timeout(METADATA_MAX, known).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(ApiError::new(ErrorCode::RequestTimedOut, "the controller does not send metadata")),
        }
    }

    /// Deletes a topic.
    pub(super) async fn delete(&self, id: Uuid) -> Result<(), ApiError> {
        let topic = DeleteTopicState::default().with_name(None).with_topic_id(id);
        let request = DeleteTopicsRequest::default().with_timeout_ms(WAIT_MS).with_topics(vec![topic]);
        let code = |answer: &DeleteTopicsResponse| code(answer.responses.iter().map(|one| one.error_code));
        let answer = self.member.call(&request, code).await.map_err(|error| unavailable(&error))?;
        match code(&answer) {
            0 => Ok(()),
            code => Err(refused(code, None)),
        }
    }

    /// Adds partitions to a copy. The controller requires that they have as many replicas as the others, so they get those of
    /// the first partition. Stock brokers count as in sync from the beginning, so nothing is acknowledged without them.
    pub(super) async fn grow(&self, name: &str, present: u32, total: u32) -> Result<(), ApiError> {
        let image = self.member.image();
        let first = image.topic(name).and_then(|topic| topic.partitions.first());
        let replicas = first.map(|partition| partition.replicas.clone()).unwrap_or_default();
        if replicas.contains(&self.spare()) {
            let text = "the leader epochs of the copy are being raised";
            return Err(ApiError::new(ErrorCode::RequestTimedOut, text));
        }
        let assignment = |_| {
            let replicas = replicas.iter().copied().map(BrokerId).collect();
            CreatePartitionsAssignment::default().with_broker_ids(replicas)
        };
        let topic = CreatePartitionsTopic::default()
            .with_name(TopicName(text(name)))
            .with_count(count(total))
            .with_assignments(Some((present..total).map(assignment).collect()));
        let request = CreatePartitionsRequest::default().with_timeout_ms(WAIT_MS).with_topics(vec![topic]);
        let mut attempt = 1;
        loop {
            let codes =
                |answer: &CreatePartitionsResponse| code(answer.results.iter().map(|one| one.error_code));
            let answer = self.place(&request, codes).await?;
            let refusal = answer.results.first().filter(|result| result.error_code != 0);
            let Some(refusal) = refusal else { return Ok(()) };
            if !is_cordoned(refusal.error_code) || attempt == ATTEMPTS {
                return Err(refused(refusal.error_code, refusal.error_message.as_deref()));
            }
            attempt = attempt.saturating_add(1);
            self.let_others_accept().await;
        }
    }

    /// Changes the replicas of partitions. `None` cancels a change that is in progress. Returns the partitions that the
    /// controller refused, with the reason.
    pub(crate) async fn assign(
        &self,
        changes: &[(Place, Option<Vec<i32>>)],
    ) -> Result<BTreeMap<Place, String>, ApiError> {
        let mut refused = BTreeMap::new();
        for changes in changes.chunks(CHANGES_MAX) {
            let mut changes = changes.to_vec();
            for attempt in 1..=ATTEMPTS {
                let found = self.assign_once(&changes).await?;
                let is_repeated = |place: &Place| {
                    attempt < ATTEMPTS && found.get(place).is_some_and(|(code, _)| is_cordoned(*code))
                };
                changes.retain(|(place, _)| is_repeated(place));
                let last = found.iter().filter(|(place, _)| !is_repeated(place));
                refused.extend(last.map(|(place, (_, reason))| (place.clone(), reason.clone())));
                if changes.is_empty() {
                    break;
                }
                self.let_others_accept().await;
            }
        }
        Ok(refused)
    }

    /// Sends one request. Returns the partitions that the controller refused, with error code and reason.
    async fn assign_once(
        &self,
        changes: &[(Place, Option<Vec<i32>>)],
    ) -> Result<BTreeMap<Place, (i16, String)>, ApiError> {
        let request = AlterPartitionReassignmentsRequest::default()
            .with_timeout_ms(WAIT_MS)
            .with_topics(grouped(changes));
        let omits_host = |replicas: &Vec<i32>| !replicas.contains(&self.member.node());
        let answer = if changes.iter().all(|(_, replicas)| replicas.as_ref().is_some_and(omits_host)) {
            self.member
                .call(&request, |answer| answer.error_code)
                .await
                .map_err(|error| unavailable(&error))?
        } else {
            self.place(&request, |answer| answer.error_code).await?
        };
        if answer.error_code != 0 {
            return Err(refused(answer.error_code, answer.error_message.as_deref()));
        }
        let mut refused = BTreeMap::new();
        for topic in answer.responses {
            for partition in topic.partitions.iter().filter(|partition| partition.error_code != 0) {
                let reason = partition.error_message.as_ref().map(ToString::to_string);
                let reason = reason.unwrap_or_else(|| describe(partition.error_code));
                let place = (topic.name.to_string(), partition.partition_index);
                refused.insert(place, (partition.error_code, reason));
            }
        }
        Ok(refused)
    }

    /// Raises the leader epochs of partitions by these numbers. `replicas` are the current ones.
    ///
    /// Kafka has no request for this. Every cancellation of a reassignment elects the leader again, and a request may contain
    /// the same cancellation many times. The reassignment adds a spare broker, which is never in sync.
    pub(crate) async fn raise(&self, partitions: &[(Place, Vec<i32>, i32)]) -> Result<(), ApiError> {
        let spare = self.spare();
        self.member.register_spare(spare).await.map_err(|error| unavailable(&error))?;
        let added: Vec<_> = partitions
            .iter()
            .map(|(place, replicas, _)| {
                let others = replicas.iter().copied().filter(|node| *node != spare);
                (place.clone(), Some(others.chain([spare]).collect()))
            })
            .collect();
        let raised = async {
            let refused = self.assign(&added).await?;
            // A partition that the controller refuses must not delay the others.
            let cancelled: Vec<_> = partitions
                .iter()
                .filter(|(place, ..)| !refused.contains_key(place))
                .flat_map(|(place, _, by)| (0..*by).map(move |_| (place.clone(), None)))
                .collect();
            self.assign(&cancelled).await?;
            match refused.into_iter().next() {
                None => Ok(()),
                Some(((topic, partition), reason)) => Err(ApiError::storage(format!(
                    "the leader epoch of {topic}-{partition} cannot be raised: {reason}"
                ))),
            }
        };
        let raised = raised.await;
        // A registration that is left behind would delay upgrades of the cluster.
        if let Err(error) = self.member.unregister(spare).await {
            tracing::warn!(%error, node = spare, "the registration of a spare broker remains until the next attempt");
        }
        // Otherwise the next step would see the spare broker among the replicas.
        let mut images = self.member.images();
        let is_gone = images.wait_for(|image| !image.brokers.contains_key(&spare));
        let _ = tokio::time::timeout(METADATA_MAX, is_gone).await;
        raised
    }

    /// Tells the controller that these partitions are in this host's data folder. It does not elect a host whose folder was
    /// replaced by another one until then.
    pub(crate) async fn locate(&self, partitions: &[PartitionId]) -> Result<(), ApiError> {
        let mut topics: BTreeMap<Uuid, Vec<PartitionData>> = BTreeMap::new();
        for id in partitions {
            let partition = PartitionData::default().with_partition_index(count(id.index));
            topics.entry(id.topic).or_default().push(partition);
        }
        let topic = |(id, partitions)| TopicData::default().with_topic_id(id).with_partitions(partitions);
        let folder = DirectoryData::default()
            .with_id(self.member.directory())
            .with_topics(topics.into_iter().map(topic).collect());
        let request = AssignReplicasToDirsRequest::default()
            .with_broker_id(BrokerId(self.member.node()))
            .with_broker_epoch(self.member.session().epoch)
            .with_directories(vec![folder]);
        let answer = self.member.call(&request, |answer| answer.error_code).await;
        // A partition that is refused is tried again later.
        answer.map(drop).map_err(|error| unavailable(&error))
    }

    /// Asks the controller to make the first replica of these partitions their leader.
    pub(crate) async fn prefer(&self, partitions: &[Place]) -> Result<(), ApiError> {
        for partitions in partitions.chunks(CHANGES_MAX) {
            let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
            partitions.iter().for_each(|(topic, index)| topics.entry(topic).or_default().push(*index));
            let topic = |(topic, partitions)| {
                TopicPartitions::default().with_topic(TopicName(text(topic))).with_partitions(partitions)
            };
            let request = ElectLeadersRequest::default()
                .with_timeout_ms(WAIT_MS)
                .with_topic_partitions(Some(topics.into_iter().map(topic).collect()));
            let answer = self.member.call(&request, |answer| answer.error_code).await;
            // A single partition that cannot be elected is tried again later.
            confirmed("elections", answer.map_err(|error| unavailable(&error))?.error_code)?;
        }
        Ok(())
    }

    /// Removes a spare broker that a crash has left behind.
    pub(crate) async fn remove_spare(&self, spare: i32) {
        if self.member.image().brokers.contains_key(&spare)
            && let Err(error) = self.member.unregister(spare).await
        {
            tracing::warn!(%error, node = spare, "the registration of a spare broker cannot be removed");
        }
    }
}

/// Checks that these partitions have no replica on a cordoned stock broker. The controller refuses every change that keeps one.
pub(crate) fn check_uncordoned<'a>(
    image: &Image,
    partitions: impl IntoIterator<Item = (&'a str, usize, &'a Partition)>,
) -> Result<(), ApiError> {
    let is_cordoned = |node: &&i32| {
        image.brokers.get(node).is_some_and(|broker| !broker.is_host && !broker.accepts_replicas())
    };
    let found = partitions.into_iter().flat_map(|(topic, index, partition)| {
        partition
            .replicas
            .iter()
            .filter(is_cordoned)
            .map(move |node| format!("{topic}-{index} on broker {node}"))
    });
    let found: Vec<String> = found.collect();
    if found.is_empty() {
        return Ok(());
    }
    Err(ApiError::policy(format!(
        "replicas are on cordoned brokers: {}; move them with kafka-reassign-partitions, or remove cordoned.log.dirs",
        first_of(&found, found.len())
    )))
}

/// Returns true if the controller refuses a change for now, because another host with a replica has just told it that it accepts no
/// partitions.
fn is_cordoned(code: i16) -> bool {
    code == ErrorCode::InvalidReplicaAssignment.number()
}

fn grouped(changes: &[(Place, Option<Vec<i32>>)]) -> Vec<ReassignableTopic> {
    let mut topics: Vec<ReassignableTopic> = Vec::new();
    for ((name, index), replicas) in changes {
        if topics.last().is_none_or(|topic| topic.name.as_str() != name) {
            topics.push(ReassignableTopic::default().with_name(TopicName(text(name))));
        }
        let replicas = replicas.as_ref().map(|nodes| nodes.iter().copied().map(BrokerId).collect());
        let partition = ReassignablePartition::default().with_partition_index(*index).with_replicas(replicas);
        if let Some(topic) = topics.last_mut() {
            topic.partitions.push(partition);
        }
    }
    topics
}

pub(super) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

fn count(partitions: u32) -> i32 {
    i32::try_from(partitions).unwrap_or(i32::MAX)
}

pub(super) fn code(mut codes: impl Iterator<Item = i16>) -> i16 {
    codes.find(|code| *code != 0).unwrap_or(0)
}

pub(super) fn unavailable(error: &MemberError) -> ApiError {
    ApiError::new(ErrorCode::RequestTimedOut, error.to_string())
}

pub(super) fn refused(code: i16, text: Option<&str>) -> ApiError {
    let text = text.map_or_else(|| describe(code), ToOwned::to_owned);
    ApiError::new(ErrorCode::from_number(code).unwrap_or(ErrorCode::UnknownServerError), text)
}

/// Converts the error code of an answer.
pub(super) fn confirmed(what: &str, code: i16) -> Result<(), ApiError> {
    match code {
        0 => Ok(()),
        code => Err(refused(code, Some(&format!("the cluster refuses {what}: {}", describe(code))))),
    }
}

/// Returns the node id of a host's spare broker.
pub(crate) fn spare_of(host: i32) -> i32 {
    i32::MAX.saturating_sub(host)
}
