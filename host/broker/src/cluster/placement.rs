//! Asks the controller to change the replicas and the leaders of partitions.
//!
//! A request returns when this host's metadata shows its result, so that the next decision is not based on the state before.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_protocol::ResponseError;
use uuid::Uuid;
use verbatim_metadata::{Image, Member, MemberError};
use verbatim_protocol::RequestBody;
use verbatim_protocol::error::{ErrorCode, describe};
use verbatim_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use verbatim_protocol::messages::assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData};
use verbatim_protocol::messages::elect_leaders_request::TopicPartitions;
use verbatim_protocol::messages::{
    AlterPartitionReassignmentsRequest, AssignReplicasToDirsRequest, BrokerId, ElectLeadersRequest, TopicName,
};
use verbatim_protocol::protocol::StrBytes;

use super::replicas::{Place, at, is_settled, spare_of, target};
use crate::catalogue::PartitionId;
use crate::errors::ApiError;

/// The time limit of a request for the controller, in milliseconds.
pub(super) const WAIT_MS: i32 = 30_000;
/// The time limit for metadata that the controller has already confirmed.
const METADATA_MAX: Duration = Duration::from_secs(10);
/// The interval at which the age of the metadata is checked meanwhile.
const METADATA_PAUSE: Duration = Duration::from_millis(20);
/// The number of attempts to change partitions that other hosts have as well.
pub(super) const ATTEMPTS: usize = 3;
/// The maximum number of changes in a request.
pub(super) const CHANGES_MAX: usize = 10_000;
/// The maximum number of partitions that the controller assigns to a log directory in a request.
const DIRECTORY_CHANGES_MAX: usize = 2_000;
/// Kafka's id of a log directory that is lost.
const LOST: Uuid = Uuid::from_u128(2);

/// The new replicas of a partition. `None` cancels a change that is in progress.
pub(crate) type Reassignment = (Place, Option<Vec<i32>>);
/// The partitions that the controller has refused, with the reasons.
pub(crate) type Refused = BTreeMap<Place, ApiError>;

/// The replica that an election selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Election {
    /// The first one, if it is in sync. A partition without a leader gets any that is eligible.
    Preferred = 0,
    /// The first one that is running, if the partition has no leader.
    Unclean = 1,
}

/// Sends requests that change partitions to the controller.
pub(crate) struct Placement {
    pub(super) member: Arc<Member>,
}

impl Placement {
    pub(super) fn new(member: Arc<Member>) -> Self {
        Self { member }
    }

    /// Returns the node id of the spare broker, which exists only while leader epochs are raised.
    pub(crate) fn spare(&self) -> i32 {
        spare_of(self.member.node())
    }

    /// Waits until the metadata shows something, or is newer than this call.
    ///
    /// # Errors
    /// The metadata does not arrive in time.
    pub(crate) async fn shown(&self, shows: impl Fn(&Image) -> bool) -> Result<(), ApiError> {
        let now = Instant::now();
        let mut images = self.member.images();
        while self.member.as_of() < now && !shows(&self.member.image()) {
            if now.elapsed() > METADATA_MAX {
                return Err(ApiError::new(
                    ErrorCode::RequestTimedOut,
                    "the controller does not send metadata",
                ));
            }
            if let Ok(Err(_)) = tokio::time::timeout(METADATA_PAUSE, images.changed()).await {
                tokio::time::sleep(METADATA_PAUSE).await;
            }
        }
        Ok(())
    }

    /// Waits until the controller accepts this host as a leader. It is fenced for a moment at its start, and after missed heartbeats.
    pub(super) async fn unfenced(&self) -> Result<(), ApiError> {
        let begun = Instant::now();
        while !self.member.image().brokers.get(&self.member.node()).is_some_and(|own| own.is_active()) {
            if begun.elapsed() > METADATA_MAX {
                return Err(ApiError::new(
                    ErrorCode::RequestTimedOut,
                    "the controller has fenced this host; try again",
                ));
            }
            tokio::time::sleep(METADATA_PAUSE).await;
        }
        Ok(())
    }

    /// Sends a request that assigns partitions to these brokers. Hosts accept partitions only during such requests, because the
    /// controller may then also place those of ordinary topics on them.
    pub(super) async fn place<R: RequestBody + Sync>(
        &self,
        nodes: BTreeSet<i32>,
        request: &R,
        code: fn(&R::Response) -> i16,
    ) -> Result<R::Response, ApiError>
    where
        R::Response: Send,
    {
        let nodes: Vec<i32> = nodes.into_iter().collect();
        let response = self.member.accept_partitions_at(&nodes, self.member.call(request, code)).await;
        response.map_err(|error| unavailable(&error))
    }

    /// Changes the replicas of partitions.
    pub(crate) async fn assign(&self, changes: &[Reassignment]) -> Result<Refused, ApiError> {
        let mut refused = Refused::new();
        for changes in changes.chunks(CHANGES_MAX) {
            let mut changes = changes.to_vec();
            for _ in 0..ATTEMPTS {
                let found = self.assign_once(&changes).await?;
                changes.iter().for_each(|(place, _)| drop(refused.remove(place)));
                changes.retain(|(place, _)| found.get(place).is_some_and(is_cordoned));
                refused.extend(found);
                if changes.is_empty() {
                    break;
                }
            }
        }
        let shows = |image: &Image, (place, replicas): &Reassignment| {
            at(image, place).is_none_or(|partition| match replicas {
                Some(replicas) => target(partition) == *replicas,
                None => is_settled(partition),
            })
        };
        let accepted = || changes.iter().filter(|(place, _)| !refused.contains_key(place));
        self.shown(|image| accepted().all(|change| shows(image, change))).await?;
        Ok(refused)
    }

    /// Sends one request, without waiting for the metadata.
    pub(super) async fn assign_once(&self, changes: &[Reassignment]) -> Result<Refused, ApiError> {
        let request = AlterPartitionReassignmentsRequest::default()
            .with_timeout_ms(WAIT_MS)
            .with_topics(grouped(changes));
        let nodes = changes.iter().flat_map(|(_, replicas)| replicas.iter().flatten().copied()).collect();
        let response = self.place(nodes, &request, |response| response.error_code).await?;
        if response.error_code != 0 {
            return Err(refused(response.error_code, response.error_message.as_deref()));
        }
        let mut found = Refused::new();
        for topic in response.responses {
            for partition in topic.partitions.iter().filter(|partition| partition.error_code != 0) {
                let reason = refused(partition.error_code, partition.error_message.as_deref());
                found.insert((topic.name.to_string(), partition.partition_index), reason);
            }
        }
        Ok(found)
    }

    /// Tells the controller that these partitions are in this host's data folder. It does not elect a host whose folder was
    /// replaced, or that has abdicated, until then.
    pub(crate) async fn locate(&self, partitions: &[PartitionId]) -> Result<(), ApiError> {
        self.assign_directory(partitions, self.member.directory()).await
    }

    /// Tells the controller that this host has lost these partitions. It leaves their in-sync replicas, and other brokers lead them.
    pub(crate) async fn abdicate(&self, partitions: &[PartitionId]) -> Result<(), ApiError> {
        self.assign_directory(partitions, LOST).await?;
        let node = self.member.node();
        let ids = || partitions.iter();
        let has_left = |image: &Image, id: &PartitionId| {
            let index = usize::try_from(id.index).unwrap_or(usize::MAX);
            let partition = image.topic_by_id(id.topic).and_then(|topic| topic.partitions.get(index));
            partition.is_none_or(|partition| partition.leader < 0 || !partition.isr.contains(&node))
        };
        self.shown(|image| ids().all(|id| has_left(image, id))).await
    }

    async fn assign_directory(&self, partitions: &[PartitionId], directory: Uuid) -> Result<(), ApiError> {
        for partitions in partitions.chunks(DIRECTORY_CHANGES_MAX) {
            let mut topics: BTreeMap<Uuid, Vec<PartitionData>> = BTreeMap::new();
            for id in partitions {
                let partition = PartitionData::default().with_partition_index(count(id.index));
                topics.entry(id.topic).or_default().push(partition);
            }
            let topic = |(id, partitions)| TopicData::default().with_topic_id(id).with_partitions(partitions);
            let folder = DirectoryData::default()
                .with_id(directory)
                .with_topics(topics.into_iter().map(topic).collect());
            let request = AssignReplicasToDirsRequest::default()
                .with_broker_id(BrokerId(self.member.node()))
                .with_broker_epoch(self.member.session().epoch)
                .with_directories(vec![folder]);
            let response = self.member.call(&request, |response| response.error_code).await;
            // A single partition is refused only if this host has no replica of it any more.
            confirmed(
                "to assign a log directory",
                response.map_err(|error| unavailable(&error))?.error_code,
            )?;
        }
        Ok(())
    }

    /// Asks the controller to elect the leaders of these partitions.
    pub(crate) async fn elect(&self, partitions: &[Place], election: Election) -> Result<Refused, ApiError> {
        let mut found = Refused::new();
        for partitions in partitions.chunks(CHANGES_MAX) {
            let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
            partitions.iter().for_each(|(topic, index)| topics.entry(topic).or_default().push(*index));
            let topic = |(topic, partitions)| {
                TopicPartitions::default().with_topic(TopicName(text(topic))).with_partitions(partitions)
            };
            let request = ElectLeadersRequest::default()
                .with_election_type(election as i8)
                .with_timeout_ms(WAIT_MS)
                .with_topic_partitions(Some(topics.into_iter().map(topic).collect()));
            let response = self.member.call(&request, |response| response.error_code).await;
            let response = response.map_err(|error| unavailable(&error))?;
            confirmed("elections", response.error_code)?;
            for topic in response.replica_election_results {
                let accepted = [0, ResponseError::ElectionNotNeeded.code()];
                for one in topic.partition_result.iter().filter(|one| !accepted.contains(&one.error_code)) {
                    let reason = refused(one.error_code, one.error_message.as_deref());
                    found.insert((topic.topic.to_string(), one.partition_id), reason);
                }
            }
        }
        let shows = |image: &Image, place: &Place| {
            at(image, place).is_none_or(|partition| partition.replicas.first() == Some(&partition.leader))
        };
        let accepted = || partitions.iter().filter(|place| !found.contains_key(place));
        self.shown(|image| accepted().all(|place| shows(image, place))).await?;
        Ok(found)
    }
}

/// Returns true if the controller may have refused a change only because another host with a replica has just told it that it
/// accepts no partitions.
pub(super) fn is_cordoned(error: &ApiError) -> bool {
    error.code == ErrorCode::InvalidReplicaAssignment
}

fn grouped(changes: &[Reassignment]) -> Vec<ReassignableTopic> {
    let topic = |changes: &[Reassignment]| {
        let partition = |((_, index), replicas): &Reassignment| {
            let replicas = replicas.as_ref().map(|nodes| nodes.iter().copied().map(BrokerId).collect());
            ReassignablePartition::default().with_partition_index(*index).with_replicas(replicas)
        };
        let ((name, _), _) = changes.first()?;
        let topic = ReassignableTopic::default().with_name(TopicName(text(name)));
        Some(topic.with_partitions(changes.iter().map(partition).collect()))
    };
    changes.chunk_by(|((one, _), _), ((next, _), _)| one == next).filter_map(topic).collect()
}

pub(super) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

pub(super) fn count(partitions: u32) -> i32 {
    i32::try_from(partitions).unwrap_or(i32::MAX)
}

pub(super) fn code(mut codes: impl Iterator<Item = i16>) -> i16 {
    codes.find(|code| *code != 0).unwrap_or(0)
}

pub(super) fn unavailable(error: &MemberError) -> ApiError {
    ApiError::new(ErrorCode::RequestTimedOut, error.to_string())
}

/// Converts a refusal. A code that this host does not use itself remains retriable if Kafka defines it so.
pub(super) fn refused(code: i16, text: Option<&str>) -> ApiError {
    let is_retriable = ResponseError::try_from_code(code).is_some_and(|error| error.is_retriable());
    let unknown = if is_retriable { ErrorCode::RequestTimedOut } else { ErrorCode::UnknownServerError };
    let text = text.map_or_else(|| describe(code), ToOwned::to_owned);
    ApiError::new(ErrorCode::from_number(code).unwrap_or(unknown), text)
}

/// Converts the error code of a response.
pub(super) fn confirmed(what: &str, code: i16) -> Result<(), ApiError> {
    match code {
        0 => Ok(()),
        code => Err(refused(code, Some(&format!("the cluster refuses {what}: {}", describe(code))))),
    }
}
