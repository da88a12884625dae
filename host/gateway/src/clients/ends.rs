//! Notes the offsets that responses tell to clients, for the case that the cluster is lost.

use std::collections::BTreeMap;

use verbatim_batch::Header;
use verbatim_protocol::ApiKey;
use verbatim_protocol::messages::ProduceRequest;
use verbatim_protocol::shape::fields::Fields;
use verbatim_switch::Eras;

use crate::messages::field;

/// The number of offsets that each batch of a request takes, by topic and partition.
#[derive(Default)]
pub(crate) struct BatchLengths(BTreeMap<String, BTreeMap<i32, i32>>);

impl BatchLengths {
    pub(crate) fn of(request: &ProduceRequest) -> Self {
        let mut all = Self::default();
        for topic in &request.topic_data {
            let lengths = topic.partition_data.iter().filter_map(|data| {
                Some((data.index, Header::read(data.records.as_ref()?)?.last_offset_delta.saturating_add(1)))
            });
            all.0.entry(topic.name.to_string()).or_default().extend(lengths);
        }
        all
    }

    fn get(&self, topic: &str, index: i32) -> i64 {
        self.0.get(topic).and_then(|all| all.get(&index)).map_or(0, |length| (*length).into())
    }
}

pub(crate) fn note(eras: &Eras, key: i16, response: &Fields, written: &BatchLengths) {
    let offset = match ApiKey::from_number(key) {
        Some(ApiKey::Produce) => field::BASE_OFFSET,
        Some(ApiKey::Fetch) => field::HIGH_WATERMARK,
        Some(ApiKey::ListOffsets) => field::OFFSET,
        Some(ApiKey::Metadata) => return note_ids(eras, response),
        _ => return,
    };
    let mut topic = "";
    let mut index = 0;
    let mut is_accepted = false;
    for field in response.all(&[
        field::NAME,
        field::TOPIC,
        field::INDEX,
        field::PARTITION_INDEX,
        field::ERROR_CODE,
        offset,
    ]) {
        match field.name {
            field::NAME | field::TOPIC => topic = field.text(),
            field::INDEX | field::PARTITION_INDEX => index = field.number().try_into().unwrap_or(-1),
            field::ERROR_CODE => is_accepted = field.number() == 0,
            _ if is_accepted && field.number() >= 0 => eras.of_topic(topic).ends.raise(
                topic,
                index,
                field.number().saturating_add(written.get(topic, index)),
            ),
            _ => {}
        }
    }
}

fn note_ids(eras: &Eras, response: &Fields) {
    let mut topic = "";
    for field in response.all(&[field::NAME, field::TOPIC_ID]) {
        match (field.name, field.bytes.try_into().map(u128::from_be_bytes)) {
            (field::NAME, _) => topic = field.text(),
            (_, Ok(id @ 1..)) if !topic.is_empty() => eras.of_topic(topic).ends.identify(topic, id),
            _ => {}
        }
    }
}
