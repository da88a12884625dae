//! Splits a request by the leaders of its partitions, and joins their responses. Makes no request.
//!
//! The parts of a split fetch share its limit of bytes, and wait only briefly. Between waves, it takes the topics of the other cluster
//! out of a full fetch of several partitions, and gives them NOT_LEADER_OR_FOLLOWER.

use std::collections::BTreeMap;

use bytes::Bytes;
use verbatim_protocol::frame::LENGTH_BYTES;
use verbatim_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use verbatim_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use verbatim_protocol::messages::list_offsets_request::ListOffsetsTopic;
use verbatim_protocol::messages::{FetchRequest, FetchResponse, ListOffsetsRequest, ProduceRequest};
use verbatim_protocol::shape::Limits;
use verbatim_protocol::{ApiKey, ErrorCode, Request, RequestBody, Response, response};

use crate::brokers::BrokerId;

/// The longest wait of a fetch from several leaders. The records of one would otherwise wait for the others.
const SHARED_WAIT_MS: i32 = 100;
const NO_SESSION: (i32, i32) = (0, -1);

/// A request about partitions.
pub(crate) trait Partitioned: RequestBody + Clone {
    fn partitions(&self) -> impl Iterator<Item = (&str, i32)>;

    /// Returns the part for each broker. `next_broker` returns that of each partition in turn.
    fn split(self, next_broker: impl FnMut() -> BrokerId) -> BTreeMap<BrokerId, Self>;

    fn append(all: &mut Self::Response, part: Self::Response);
}

macro_rules! partitioned {
    ($($request:ident: $topics:ident $name:ident $partitions:ident $index:ident => $results:ident $each:ident $($endpoints:ident)?;)*) => {$(
        impl Partitioned for $request {
            fn partitions(&self) -> impl Iterator<Item = (&str, i32)> {
                self.$topics.iter().flat_map(|topic| topic.$partitions.iter().map(|one| (topic.$name.as_str(), one.$index)))
            }

            fn split(mut self, mut next_broker: impl FnMut() -> BrokerId) -> BTreeMap<BrokerId, Self> {
                let mut parts = BTreeMap::new();
                for mut topic in std::mem::take(&mut self.$topics) {
                    let mut by_broker = BTreeMap::new();
                    for one in std::mem::take(&mut topic.$partitions) {
                        let broker = next_broker();
                        by_broker.entry(broker).or_insert_with(|| topic.clone()).$partitions.push(one);
                    }
                    for (broker, topic) in by_broker {
                        parts.entry(broker).or_insert_with(|| self.clone()).$topics.push(topic);
                    }
                }
                parts
            }

            fn append(all: &mut Self::Response, part: Self::Response) {
                all.throttle_time_ms = all.throttle_time_ms.max(part.throttle_time_ms);
                $(for one in part.$endpoints {
                    if !all.$endpoints.contains(&one) {
                        all.$endpoints.push(one);
                    }
                })?
                let places = all.$results.iter().enumerate().map(|(place, topic)| (topic.$name.clone(), place));
                let places = BTreeMap::from_iter(places);
                for topic in part.$results {
                    match places.get(&topic.$name).and_then(|place| all.$results.get_mut(*place)) {
                        Some(known) => known.$each.extend(topic.$each),
                        None => all.$results.push(topic),
                    }
                }
            }
        }
    )*};
}

partitioned! {
    ProduceRequest: topic_data name partition_data index => responses partition_responses node_endpoints;
    FetchRequest: topics topic partitions partition => responses partitions;
    ListOffsetsRequest: topics name partitions partition_index => topics partitions;
}

/// A request that names the leader epochs which its client knows.
pub(crate) trait Fenced: Partitioned + Into<Request> {
    /// The first version with `current_leader_epoch`.
    const FROM: i16;

    fn change_epochs(&mut self, change: impl FnMut(&str, i32, &mut i32));
}

impl Fenced for FetchRequest {
    const FROM: i16 = 9;

    fn change_epochs(&mut self, mut change: impl FnMut(&str, i32, &mut i32)) {
        for FetchTopic { topic, partitions, .. } in &mut self.topics {
            partitions.iter_mut().for_each(|one| change(topic, one.partition, &mut one.current_leader_epoch));
        }
    }
}

impl Fenced for ListOffsetsRequest {
    const FROM: i16 = 4;

    fn change_epochs(&mut self, mut change: impl FnMut(&str, i32, &mut i32)) {
        for ListOffsetsTopic { name, partitions, .. } in &mut self.topics {
            partitions
                .iter_mut()
                .for_each(|one| change(name, one.partition_index, &mut one.current_leader_epoch));
        }
    }
}

/// Returns false if only the broker that the client has chosen can answer a fetch: it has the session, or is a replica in its rack.
pub(crate) fn is_for_leaders(request: &FetchRequest) -> bool {
    request.session_epoch <= 0 && request.rack_id.is_empty()
}

/// Takes the topics of the other cluster out of a full fetch, and returns the results that send the client there.
///
/// A single partition is left to be forwarded: it waits for no other, and kafka-go needs seconds to change its broker.
pub(crate) fn take_foreign(
    request: &mut FetchRequest,
    is_foreign: impl Fn(&str) -> bool,
) -> Option<FetchResponse> {
    if request.session_epoch > 0 || request.partitions().count() == 1 && is_for_leaders(request) {
        return None;
    }
    let moved = |one: &FetchPartition| {
        PartitionData::default()
            .with_partition_index(one.partition)
            .with_error_code(ErrorCode::NotLeaderOrFollower.number())
            .with_high_watermark(-1)
    };
    let foreign = request.topics.extract_if(.., |topic| is_foreign(&topic.topic));
    let results = Vec::from_iter(foreign.map(|topic| {
        FetchableTopicResponse::default()
            .with_partitions(topic.partitions.iter().map(moved).collect())
            .with_topic(topic.topic)
    }));
    if results.is_empty() {
        return None;
    }
    request.max_wait_ms = 0;
    Some(FetchResponse::default().with_responses(results))
}

/// Divides the limits of a fetch among its parts, and removes its session.
pub(crate) fn share_limits(parts: &mut BTreeMap<BrokerId, FetchRequest>) {
    let count = i32::try_from(parts.len()).unwrap_or(i32::MAX);
    for part in parts.values_mut() {
        (part.session_id, part.session_epoch) = NO_SESSION;
        part.forgotten_topics_data.clear();
        if count > 1 {
            part.max_bytes /= count;
            part.max_wait_ms = part.max_wait_ms.min(SHARED_WAIT_MS);
        }
    }
}

/// Returns one frame for those of several leaders, without its length.
pub(crate) fn join(key: i16, version: i16, correlation_id: i32, frames: Vec<Bytes>) -> anyhow::Result<Bytes> {
    let joined: Response = match ApiKey::from_number(key) {
        Some(ApiKey::Produce) => joined::<ProduceRequest>(version, frames)?.into(),
        Some(ApiKey::Fetch) => joined::<FetchRequest>(version, frames)?.into(),
        _ => joined::<ListOffsetsRequest>(version, frames)?.into(),
    };
    Ok(response::encode(version, correlation_id, &joined)?.slice(LENGTH_BYTES..))
}

fn joined<R: Partitioned<Response: Default>>(
    version: i16,
    frames: Vec<Bytes>,
) -> anyhow::Result<R::Response> {
    let mut all = R::Response::default();
    for frame in frames {
        R::append(&mut all, response::decode::<R>(version, frame, Limits::RESPONSE)?);
    }
    Ok(all)
}
