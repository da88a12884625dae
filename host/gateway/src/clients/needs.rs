//! Notes what one connection asks of a cluster, so that a plan can tell whether another cluster offers that too.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use verbatim_batch::{Codec, Header};
use verbatim_net::server::relay::BUFFER_BYTES;
use verbatim_protocol::messages::ProduceRequest;
use verbatim_protocol::shape::Limits;
use verbatim_protocol::shape::fields::Fields;
use verbatim_protocol::{ErrorCode, Request, request};
use verbatim_switch::{Demand, Need, Usage};

use crate::messages::{api, field};

const LIBRARY_CHARS_MAX: usize = 80;
/// The number of needs beyond which a connection notes only that it has further ones.
const NEEDS_MAX: usize = 100;

pub(crate) struct Needs<'a> {
    usage: &'a Usage,
    application: Arc<str>,
    client_id: String,
    library: Option<String>,
    pub(crate) has_scram: bool,
    /// The needs so far, with what is held for each.
    noted: BTreeMap<Need, Option<Demand>>,
    /// The largest batch with one record, and with several.
    largest: [Option<Need>; 2],
}

impl<'a> Needs<'a> {
    pub(crate) fn new(usage: &'a Usage) -> Self {
        Self {
            usage,
            application: Arc::default(),
            client_id: String::new(),
            library: None,
            has_scram: false,
            noted: BTreeMap::new(),
            largest: [None; 2],
        }
    }

    /// Takes the library's name from an ApiVersions request. Early versions have none.
    pub(crate) fn introduce(&mut self, frame: &Bytes) {
        let named = library(frame).or_else(|| self.library.take());
        self.library = Some(named.unwrap_or_default());
    }

    pub(crate) fn library(&self) -> Option<&str> {
        self.library.as_deref()
    }

    pub(crate) fn identify(&mut self, application: &Arc<str>, client_id: &str) {
        self.application = Arc::clone(application);
        self.client_id = printable(client_id);
        if self.has_scram {
            self.note(Need::Scram);
        }
    }

    pub(crate) fn note(&mut self, need: Need) {
        if self.noted.contains_key(&need) {
            return;
        }
        let need = if self.noted.len() < NEEDS_MAX { need } else { Need::Further };
        self.noted.entry(need).or_insert_with(|| {
            let demand =
                Demand { application: self.application.to_string(), library: self.library.clone(), need };
            self.usage.hold(demand, &self.client_id)
        });
    }

    pub(crate) fn note_settings(&mut self, key: i16, request: &Fields) {
        let need = match key {
            api::JOIN_GROUP => request.number(field::SESSION_TIMEOUT_MS).map(Need::SessionMs),
            api::INIT_PRODUCER_ID if !request.text(field::TRANSACTIONAL_ID).is_empty() => {
                request.number(field::TRANSACTION_TIMEOUT_MS).map(Need::TransactionMs)
            }
            api::OFFSET_COMMIT | api::TXN_OFFSET_COMMIT => request
                .all(&[field::COMMITTED_METADATA])
                .map(|one| one.text().len())
                .max()
                .and_then(Need::of_metadata),
            _ => None,
        };
        need.into_iter().for_each(|need| self.note(need));
    }

    pub(crate) fn note_batches(&mut self, request: &ProduceRequest) {
        let partitions = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
        for header in partitions.filter_map(|data| Header::read(data.records.as_ref()?)) {
            if header.attributes.codec() == Ok(Codec::Zstd) {
                self.note(Need::Zstd);
            }
            let has_several = header.record_count > 1;
            let batch = header.total_len().and_then(|bytes| Need::of_batch(bytes, has_several));
            let [single, several] = &mut self.largest;
            let largest = if has_several { several } else { single };
            if let Some(batch) = batch.filter(|_| batch > *largest) {
                let smaller = largest.replace(batch).and_then(|smaller| self.noted.remove(&smaller)?);
                smaller.inspect(|demand| self.usage.release(demand));
                self.note(batch);
            }
        }
    }
}

impl Drop for Needs<'_> {
    fn drop(&mut self) {
        self.noted.values().flatten().for_each(|demand| self.usage.release(demand));
    }
}

/// Notes that a response to Metadata lacks a topic, which its broker may be creating.
pub(crate) fn note_created(usage: &Usage, application: &str, response: &Fields) {
    let missing = [ErrorCode::UnknownTopicOrPartition, ErrorCode::LeaderNotAvailable]
        .map(|code| i64::from(code.number()));
    let mut is_missing = false;
    // The name follows the error of a topic, and the index follows that of a partition.
    let lacks_topic = response.all(&[field::ERROR_CODE, field::NAME, field::PARTITION_INDEX]).any(|one| {
        let was_missing = std::mem::replace(
            &mut is_missing,
            one.name == field::ERROR_CODE && missing.contains(&one.number()),
        );
        was_missing && one.name == field::NAME && !one.text().starts_with('_')
    });
    if lacks_topic {
        let demand = Demand { application: application.to_owned(), library: None, need: Need::CreatedTopic };
        usage.hold(demand, "").inspect(|held| usage.release(held));
    }
}

fn library(frame: &Bytes) -> Option<String> {
    let frame = Some(frame).filter(|frame| frame.len() <= BUFFER_BYTES)?;
    let Request::ApiVersions(asked) = request::decode(frame, Limits::RESPONSE).ok()?.request else {
        return None;
    };
    let text = format!("{} {}", asked.client_software_name.as_str(), asked.client_software_version.as_str());
    let text = String::from_iter(printable(&text).chars().take(LIBRARY_CHARS_MAX));
    (!asked.client_software_name.is_empty()).then_some(text)
}

fn printable(text: &str) -> String {
    text.replace(char::is_control, "\u{fffd}")
}
