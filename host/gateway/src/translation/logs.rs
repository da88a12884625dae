//! Translates topic ids and leader epochs.
//!
//! Clients ignore a leader with a lower epoch than they know, so each era raises the epochs of leaders. Those of records mean nothing at
//! the other cluster, and are hidden. A consumer then never validates its position, during which it would leave it out of its commits.

use verbatim_batch::{OVERHEAD_LEN, Prefix};
use verbatim_protocol::ApiKey;
use verbatim_protocol::messages::FetchResponse;
use verbatim_protocol::shape::fields::Fields;
use verbatim_switch::Era;

const EPOCHS_OF_ERA: i64 = 1 << 20;
const NO_EPOCH: i32 = -1;
/// Lower than any leader's, so that the client is told to refresh its metadata.
const FENCED_EPOCH: i64 = -2;
const OF_RECORDS: [&str; 2] = ["committed_leader_epoch", "last_fetched_epoch"];

pub(crate) fn for_cluster(era: &Era, request: &mut Fields) {
    request.change_numbers(&OF_RECORDS, |_| NO_EPOCH.into());
    if era.number > 0 {
        request.change_uuids("topic_id", |id| era.topic_ids.get(&id).copied().unwrap_or(id));
        request.change_numbers(&["current_leader_epoch"], |epoch| match (epoch, epoch - first_epoch(era)) {
            (..0, _) => epoch,
            (_, ..0) => FENCED_EPOCH,
            (_, real) => real,
        });
    }
}

pub(crate) fn for_client(era: &Era, key: i16, response: &mut Fields) {
    match ApiKey::from_number(key) {
        Some(ApiKey::Fetch) => response.change_bytes("records", hide_epochs),
        Some(ApiKey::ListOffsets) => response.set("leader_epoch", NO_EPOCH),
        Some(ApiKey::OffsetFetch) => response.change_numbers(&OF_RECORDS, |_| NO_EPOCH.into()),
        // The client has its epoch from elsewhere, and a switch truncates nothing.
        Some(ApiKey::OffsetForLeaderEpoch) if era.number > 0 => {
            response.set("leader_epoch", 0);
            response.set("end_offset", i64::MAX);
        }
        _ => {}
    }
    if era.number > 0 {
        response.change_uuids("topic_id", |id| era.handover.topic_ids.get(&id).copied().unwrap_or(id));
        response.change_numbers(
            &["leader_epoch"],
            |epoch| if epoch < 0 { epoch } else { epoch + first_epoch(era) },
        );
    }
}

/// Empties a response of the former cluster. The copy may have other records at these offsets.
pub(crate) fn remove_records(response: &mut FetchResponse) {
    for partition in response.responses.iter_mut().flat_map(|topic| &mut topic.partitions) {
        partition.records = Some(Default::default());
    }
}

fn first_epoch(era: &Era) -> i64 {
    i64::from(era.number) * EPOCHS_OF_ERA
}

/// Changes a field that the checksum does not cover. Earlier formats have their checksum in its place.
fn hide_epochs(mut batches: &mut [u8]) {
    while let Some(prefix) = Prefix::read(batches) {
        let rest = batches.get_mut(OVERHEAD_LEN..).unwrap_or_default();
        if let Some(epoch) = rest.first_chunk_mut().filter(|_| prefix.magic == 2) {
            *epoch = NO_EPOCH.to_be_bytes();
        }
        batches = rest.get_mut(prefix.batch_length.try_into().unwrap_or(usize::MAX)..).unwrap_or_default();
    }
}
