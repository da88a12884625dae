//! Notes what applications write, change or read, so that a migration leaves nothing out and knows their order.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;
use verbatim_protocol::messages::{
    AlterConfigsRequest, CreatePartitionsRequest, DeleteRecordsRequest, DeleteTopicsRequest,
    IncrementalAlterConfigsRequest,
};
use verbatim_protocol::shape::Limits;
use verbatim_protocol::shape::fields::Fields;
use verbatim_protocol::{ApiKey, response};
use verbatim_switch::{Operation, Resource, Usage};

use crate::messages::field;
use crate::messages::items::TOPIC;

/// The interval at which all topics of a session are noted.
const INTERVAL: Duration = Duration::from_secs(10);

/// The topics that a fetch session has had. Its responses omit those without new records.
#[derive(Default)]
pub(crate) struct FetchSession {
    id: i32,
    topics: BTreeSet<String>,
    noted: Option<Instant>,
}

impl FetchSession {
    /// Notes the topics of a response.
    pub(crate) fn note(&mut self, usage: &Usage, application: &str, response: &Fields) {
        let id = response.number(field::SESSION_ID).unwrap_or(0);
        self.update(id, accepted(response), Instant::now(), |topic| {
            usage.note(Resource::Topic, topic);
            usage.note_access(application, Operation::Read, topic);
        });
    }

    fn update<'a>(
        &mut self,
        id: i32,
        named: impl Iterator<Item = &'a str>,
        now: Instant,
        mut note: impl FnMut(&str),
    ) {
        // A response without a session may also be a throttled one.
        if id == 0 {
            return named.for_each(note);
        } else if id != self.id {
            *self = Self { id, ..Self::default() };
        }
        if self.noted.is_none_or(|noted| now >= noted + INTERVAL) {
            self.topics.iter().for_each(|topic| note(topic));
            self.noted = Some(now);
        }
        named.filter(|topic| self.topics.insert((*topic).to_owned())).for_each(note);
    }
}

pub(crate) fn note_write(
    usage: &Usage,
    application: &str,
    mut producer: Option<i64>,
    is_transacted: bool,
    response: &Fields,
) {
    for topic in accepted(response) {
        usage.note(Resource::Topic, topic);
        usage.note_access(application, Operation::Write, topic);
        if is_transacted {
            usage.note_access(application, Operation::TransactedWrite, topic);
        }
        producer.take().inspect(|id| usage.note(Resource::Producer, &id.to_string()));
    }
}

pub(crate) fn note_group(usage: &Usage, application: &str, group: &str) {
    usage.note(Resource::Group, group);
    usage.note_access(application, Operation::Group, group);
}

/// Returns the existing topics that a broker has changed, by its response to another request than Produce.
pub(crate) fn changed(key: ApiKey, version: i16, frame: &Bytes) -> Vec<String> {
    macro_rules! names {
        ($request:ident, $results:ident, |$one:ident| $is_changed:expr, $name:expr) => {{
            let response =
                response::decode::<$request>(version, frame.clone(), Limits::RESPONSE).unwrap_or_default();
            response.$results.into_iter().filter(|$one| $is_changed).map(|$one| $name.to_string()).collect()
        }};
    }
    match key {
        ApiKey::DeleteTopics => {
            names!(DeleteTopicsRequest, responses, |one| one.error_code == 0, one.name.unwrap_or_default())
        }
        ApiKey::DeleteRecords => names!(
            DeleteRecordsRequest,
            topics,
            |one| one.partitions.iter().any(|part| part.error_code == 0),
            one.name
        ),
        ApiKey::CreatePartitions => {
            names!(CreatePartitionsRequest, results, |one| one.error_code == 0, one.name)
        }
        ApiKey::AlterConfigs => names!(
            AlterConfigsRequest,
            responses,
            |one| (one.resource_type, one.error_code) == (TOPIC, 0),
            one.resource_name
        ),
        ApiKey::IncrementalAlterConfigs => names!(
            IncrementalAlterConfigsRequest,
            responses,
            |one| (one.resource_type, one.error_code) == (TOPIC, 0),
            one.resource_name
        ),
        _ => Vec::new(),
    }
}

/// Returns the topics that have a partition without an error.
fn accepted(response: &Fields) -> impl Iterator<Item = &str> {
    let mut topic = None;
    response.all(&[field::NAME, field::TOPIC, field::ERROR_CODE]).filter_map(move |field| {
        if field.name != field::ERROR_CODE {
            topic = Some(field.text());
        }
        topic.take_if(|_| field.name == field::ERROR_CODE && field.number() == 0)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_topic_is_used_as_long_as_its_session() {
        let mut session = FetchSession::default();
        let begun = Instant::now();
        let responses = [(0, 7, "a b"), (1, 7, "b c"), (2, 0, "d"), (60, 7, ""), (120, 8, "b"), (180, 8, "")];
        let noted = responses.map(|(seconds, id, topics)| {
            let mut noted = String::new();
            let now = begun + Duration::from_secs(seconds);
            session.update(id, topics.split_whitespace(), now, |topic| noted += topic);
            noted
        });
        assert_eq!(noted, ["ab", "c", "d", "abc", "b", "b"]);
    }
}
