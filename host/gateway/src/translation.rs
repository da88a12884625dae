//! Lets running clients go on at another cluster with the ids and epochs that they know. To them, all leaders and coordinators have moved.

pub(crate) mod brokers;
mod commits;
pub(crate) mod logs;
mod members;
pub(crate) mod offers;
pub(crate) mod producers;
pub(crate) mod transactions;
pub(crate) mod uses;

use std::time::Duration;

use verbatim_protocol::ApiKey;
use verbatim_protocol::shape::consumer_groups::{CONSUMER_GROUP_DESCRIBE, CONSUMER_GROUP_HEARTBEAT};
use verbatim_protocol::shape::fields::{Fields, Shapes};
use verbatim_protocol::shape::transactions::{
    ADD_OFFSETS_TO_TXN, ADD_PARTITIONS_TO_TXN, END_TXN, TXN_OFFSET_COMMIT,
};
use verbatim_switch::Era;

use crate::upstream::Upstream;

const ERROR: &str = "error_code";
const TELEMETRY: [i16; 2] = [71, 72];

/// The APIs whose responses the gateway awaits, because it may have to ask again or to answer in the coordinator's place.
pub(crate) const COORDINATED: [i16; 12] = [
    ApiKey::OffsetCommit.number(),
    ApiKey::OffsetFetch.number(),
    ApiKey::JoinGroup.number(),
    ApiKey::Heartbeat.number(),
    ApiKey::LeaveGroup.number(),
    ApiKey::SyncGroup.number(),
    ApiKey::InitProducerId.number(),
    ADD_PARTITIONS_TO_TXN,
    ADD_OFFSETS_TO_TXN,
    END_TXN,
    TXN_OFFSET_COMMIT,
    CONSUMER_GROUP_HEARTBEAT,
];
/// The other APIs with leader epochs or topic ids.
const OF_LOGS: [i16; 8] = [
    ApiKey::OffsetForLeaderEpoch.number(),
    ApiKey::Produce.number(),
    ApiKey::Fetch.number(),
    ApiKey::ListOffsets.number(),
    ApiKey::Metadata.number(),
    ApiKey::DeleteTopics.number(),
    ApiKey::DescribeTopicPartitions.number(),
    CONSUMER_GROUP_DESCRIBE,
];

/// Returns true for the requests that a consumer sends beside Fetch. No switch waits for them: it may not read its connection for minutes.
pub(crate) fn only_reads(key: i16) -> bool {
    matches!(
        ApiKey::from_number(key),
        Some(
            ApiKey::Fetch
                | ApiKey::ListOffsets
                | ApiKey::Metadata
                | ApiKey::FindCoordinator
                | ApiKey::OffsetForLeaderEpoch
        )
    ) || TELEMETRY.contains(&key)
}

/// Returns the shapes of an API that is translated.
pub(crate) fn shapes(key: i16) -> Option<Shapes> {
    Shapes::of(key).filter(|_| OF_LOGS.contains(&key) || COORDINATED.contains(&key))
}

/// One request of a client to a coordinator. The broker always sees it, and thus checks the client's permissions.
pub(crate) struct Exchange<'a, 'b> {
    pub(crate) era: &'a Era,
    pub(crate) key: i16,
    pub(crate) version: i16,
    pub(crate) shapes: Shapes,
    pub(crate) upstream: &'a mut Upstream<'b>,
}

impl Exchange<'_, '_> {
    async fn ask(&mut self, request: Fields) -> anyhow::Result<Fields> {
        let delay = Duration::from_millis(request.number("rebalance_timeout_ms").unwrap_or(0));
        Ok(self.shapes.response(self.version, self.upstream.ask(request.into_frame(), delay).await?)?)
    }
}

/// Returns all error codes of a response.
pub(crate) fn errors(response: &Fields) -> impl Iterator<Item = i16> {
    response.all(&[ERROR]).filter_map(|code| code.number().try_into().ok())
}

fn replace_errors(response: &mut Fields, old: &[i16], new: i16) {
    response.change_numbers(&[ERROR], |code| {
        if old.iter().any(|old| i64::from(*old) == code) { new.into() } else { code }
    });
}

/// Returns the client id of a request, and what follows it.
pub(crate) fn split_header(frame: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = frame.get(8..)?.split_first_chunk()?;
    rest.split_at_checked(i16::from_be_bytes(*length).try_into().unwrap_or(0))
}
