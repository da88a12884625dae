//! Translates leader epochs.
//!
//! Clients ignore a leader with a lower epoch than they know, so each era raises the epochs of leaders. The epochs of
//! records mean nothing at the other cluster, and are hidden. A consumer then never validates its position, during
//! which it would leave it out of its commits.
//!
//! After a switch, it also answers OffsetForLeaderEpoch with no truncation, gives responses the topic ids that clients know, and removes
//! the records from a late fetch response of the former cluster.

use verbatim_batch::{OVERHEAD_LEN, Prefix};
use verbatim_protocol::messages::FetchResponse;
use verbatim_protocol::shape::fields::Fields;
use verbatim_protocol::{ApiKey, ErrorCode};
use verbatim_switch::Eras;

use crate::messages::field;

const EPOCHS_OF_ERA: i64 = 1 << 20;
pub(crate) const NO_EPOCH: i32 = -1;
/// Lower than any leader's, so that the client is told to refresh its metadata, unless the gateway knows the leader.
pub(crate) const FENCED_EPOCH: i32 = -2;
const OF_RECORDS: [&str; 2] = [field::COMMITTED_LEADER_EPOCH, field::LAST_FETCHED_EPOCH];

pub(crate) fn for_cluster(eras: &Eras, request: &mut Fields) {
    request.change_numbers(&OF_RECORDS, |_| NO_EPOCH.into());
    if eras.latest() > 0 {
        change_epochs(eras, request, field::CURRENT_LEADER_EPOCH, |era, epoch| {
            match (epoch, epoch - first_epoch(era)) {
                (..0, _) => epoch,
                (_, ..0) => FENCED_EPOCH.into(),
                (_, real) => real,
            }
        });
    }
}

pub(crate) fn for_client(eras: &Eras, key: i16, response: &mut Fields) {
    match ApiKey::from_number(key) {
        Some(ApiKey::Fetch) => response.change_bytes(field::RECORDS, hide_epochs),
        Some(ApiKey::ListOffsets) => response.set(field::LEADER_EPOCH, NO_EPOCH),
        Some(ApiKey::OffsetFetch) => response.change_numbers(&OF_RECORDS, |_| NO_EPOCH.into()),
        // Report no truncation: a switch truncates nothing, and the client's epoch may be from the other cluster.
        Some(ApiKey::OffsetForLeaderEpoch) if eras.latest() > 0 => {
            response.set(field::LEADER_EPOCH, 0);
            response.set(field::END_OFFSET, i64::MAX);
        }
        _ => {}
    }
    if eras.latest() > 0 {
        response.change_uuids(field::TOPIC_ID, |id| eras.known_topic_id(id));
        change_epochs(eras, response, field::LEADER_EPOCH, raised);
    }
}

/// Changes the fields with this name, each by the era of its topic.
fn change_epochs(eras: &Eras, message: &mut Fields, name: &str, change: impl Fn(u16, i64) -> i64) {
    let mut topic = "";
    let mut era = None;
    let mut epochs = Vec::new();
    for one in message.all(&[field::NAME, field::TOPIC, name]) {
        match one.name {
            field::NAME | field::TOPIC => {
                topic = one.text();
                era = None;
            }
            _ => epochs.push(change(*era.get_or_insert_with(|| eras.of_epochs(topic)), one.number())),
        }
    }
    if !epochs.is_empty() {
        crate::messages::replace_numbers(message, &[name], epochs);
    }
}

/// Notes the partitions whose leader has changed since the switch.
pub(crate) fn note_elections(eras: &Eras, response: &Fields) {
    // A topic that is created again begins with lower epochs.
    const MOVED: [ErrorCode; 4] = [
        ErrorCode::NotLeaderOrFollower,
        ErrorCode::FencedLeaderEpoch,
        ErrorCode::UnknownLeaderEpoch,
        ErrorCode::UnknownTopicOrPartition,
    ];
    let mut topic = "";
    let mut index = -1;
    for field in
        response.all(&[field::NAME, field::TOPIC, field::INDEX, field::PARTITION_INDEX, field::ERROR_CODE])
    {
        match field.name {
            field::NAME | field::TOPIC => topic = field.text(),
            field::ERROR_CODE if MOVED.iter().any(|code| field.number() == i64::from(code.number())) => {
                eras.of_topic(topic).forget_leader(topic, index)
            }
            field::ERROR_CODE => {}
            _ => index = field.number().try_into().unwrap_or(-1),
        }
    }
}

/// Empties a response of the former cluster. The copy may have other records at these offsets.
pub(crate) fn remove_records(response: &mut FetchResponse) {
    for partition in response.responses.iter_mut().flat_map(|topic| &mut topic.partitions) {
        partition.records = Some(Default::default());
    }
}

fn first_epoch(era: u16) -> i64 {
    i64::from(era) * EPOCHS_OF_ERA
}

pub(super) fn raised(era: u16, epoch: i64) -> i64 {
    if epoch < 0 { epoch } else { epoch + first_epoch(era) }
}

fn hide_epochs(mut batches: &mut [u8]) {
    while !batches.is_empty() {
        let size = hide_epoch(batches);
        batches = batches.get_mut(size..).unwrap_or_default();
    }
}

/// Clears the leader epoch of the first batch, which the checksum does not cover. Formats before magic 2 stay
/// unchanged. Returns the size of the first batch, or the maximum if it has none.
pub(super) fn hide_epoch(batches: &mut [u8]) -> usize {
    let Some(prefix) = Prefix::read(batches) else { return usize::MAX };
    let rest = batches.get_mut(OVERHEAD_LEN..).unwrap_or_default();
    if let Some(epoch) = rest.first_chunk_mut().filter(|_| prefix.magic == 2) {
        *epoch = NO_EPOCH.to_be_bytes();
    }
    usize::try_from(prefix.batch_length).map_or(usize::MAX, |length| OVERHEAD_LEN + length)
}
