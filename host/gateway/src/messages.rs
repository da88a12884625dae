//! Reads and changes Kafka's messages, mostly without decoding them. Makes no request.

pub(crate) mod api;
pub(crate) mod conversion;
pub(crate) mod field;
pub(crate) mod items;
pub(crate) mod versions;

use verbatim_client::cluster::Partition;
use verbatim_protocol::shape::fields::Fields;

/// Returns all error codes of a response.
pub(crate) fn errors(response: &Fields) -> impl Iterator<Item = i16> {
    response.all(&[field::ERROR_CODE]).filter_map(|code| code.number().try_into().ok())
}

pub(crate) fn replace_errors(response: &mut Fields, old: &[i16], new: i16) {
    response.change_numbers(&[field::ERROR_CODE], |code| {
        if old.iter().any(|old| i64::from(*old) == code) { new.into() } else { code }
    });
}

/// Returns the value of a numeric field for each partition, in the order of the message.
pub(crate) fn by_partition(message: &Fields, name: &str) -> Vec<(Partition, i64)> {
    let mut topic = "";
    let mut index = 0;
    let mut all = Vec::new();
    for field in message.all(&[field::NAME, field::INDEX, field::PARTITION_INDEX, name]) {
        match field.name {
            // A longer name is invalid, and would be copied for each partition.
            field::NAME => {
                topic = Some(field.text()).filter(|name| name.len() <= u8::MAX.into()).unwrap_or_default()
            }
            field::INDEX | field::PARTITION_INDEX => index = field.number().try_into().unwrap_or(-1),
            _ => all.push((Partition { topic: topic.to_owned(), index }, field.number())),
        }
    }
    all
}

pub(crate) fn replace_numbers(message: &mut Fields, names: &[&str], numbers: Vec<i64>) {
    let mut numbers = numbers.into_iter();
    message.change_numbers(names, |old| numbers.next().unwrap_or(old));
}

/// Returns the client id of a request, and what follows it.
pub(crate) fn split_header(frame: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = frame.get(8..)?.split_first_chunk()?;
    rest.split_at_checked(i16::from_be_bytes(*length).try_into().unwrap_or(0))
}
