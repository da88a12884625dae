//! Reads from a response what has succeeded and what was refused. Makes no request.

use verbatim_protocol::ErrorCode;
use verbatim_protocol::shape::fields::Fields;
use verbatim_switch::Resource;

use super::causes::Cause;
use crate::messages::api::{self, Api, Destination};
use crate::messages::field;

type Subject<'a> = Option<(Resource, &'a str)>;

/// The result of a request for one of its topics, or for its group or transactional id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Outcome<'a> {
    pub(crate) subject: Subject<'a>,
    pub(crate) partition: Option<i32>,
    /// The topic that a coordinator has denied.
    pub(crate) topic: Option<&'a str>,
    pub(crate) code: i16,
}

/// Returns the outcomes of a request with these names.
pub(crate) fn outcomes<'a>(
    api: &Api,
    names: &'a [(Resource, String)],
    response: &'a Fields,
) -> Vec<Outcome<'a>> {
    let first = names.first().map(|(resource, name)| (*resource, name.as_str()));
    match (api.key, api.destination) {
        (api::METADATA, _) => of_metadata(response),
        (_, Destination::Leaders) => each(response, None).filter_map(of_partition).collect(),
        (api::FIND_COORDINATOR, _) => each(response, first).collect(),
        (_, Destination::Coordinator) => Vec::from_iter(worst(each(response, first)).map(of_coordinator)),
        // Tools provoke all other errors of administration at any cluster.
        _ => {
            let counts = |one: &Outcome<'_>| {
                [0, ErrorCode::PolicyViolation.number()].contains(&one.code)
                    || Cause::Code(one.code).is_denial()
            };
            let subject = first.filter(|_| names.len() == 1);
            let found = worst(each(response, None).filter(counts));
            Vec::from_iter(found.map(|one| Outcome { subject, code: one.code, ..Outcome::default() }))
        }
    }
}

/// Returns each error code with the names that precede it.
fn each<'a>(response: &'a Fields, subject: Subject<'a>) -> impl Iterator<Item = Outcome<'a>> {
    const FIELDS: [&str; 7] = [
        field::KEY,
        field::GROUP_ID,
        field::NAME,
        field::TOPIC,
        field::INDEX,
        field::PARTITION_INDEX,
        field::ERROR_CODE,
    ];
    let mut last = Outcome { subject, ..Outcome::default() };
    response.all(&FIELDS).filter_map(move |one| {
        match one.name {
            field::KEY | field::GROUP_ID => {
                last.subject = subject.map(|(resource, _)| (resource, one.text()))
            }
            field::NAME | field::TOPIC => last.topic = Some(one.text()),
            field::INDEX | field::PARTITION_INDEX => last.partition = one.number().try_into().ok(),
            _ => return Some(Outcome { code: one.number().try_into().ok()?, ..last }),
        }
        None
    })
}

/// Returns a refusal, or else any other error, or else a success.
fn worst<'a>(all: impl Iterator<Item = Outcome<'a>>) -> Option<Outcome<'a>> {
    all.min_by_key(|one| (Cause::of(one.code).is_none(), one.code == 0))
}

fn of_partition(one: Outcome<'_>) -> Option<Outcome<'_>> {
    Some(Outcome { subject: Some((Resource::Topic, one.topic?)), topic: None, ..one })
}

fn of_coordinator(one: Outcome<'_>) -> Outcome<'_> {
    let topic = one.topic.filter(|_| one.code == ErrorCode::TopicAuthorizationFailed.number());
    Outcome { topic, partition: None, ..one }
}

/// Returns the outcome for each topic. Its error code precedes its name.
fn of_metadata(response: &Fields) -> Vec<Outcome<'_>> {
    let mut code = 0;
    let topics = response.all(&[field::ERROR_CODE, field::NAME]).filter_map(|one| {
        if one.name == field::ERROR_CODE {
            code = one.number().try_into().ok()?;
            return None;
        }
        let name = Some(one.text()).filter(|name| !name.is_empty())?;
        Some(Outcome { subject: Some((Resource::Topic, name)), code, ..Outcome::default() })
    });
    topics.collect()
}
