//! Finds the message that a record has, in the ways in which serializers name it.

use super::layout::Layout;
use super::walk::delimited;
use crate::frame::Frame;
use crate::wire::{Fault, Reader, require};

/// More than the levels of messages that a schema can have.
const MAX_INDEXES: i64 = 100;
/// No message begins with a lower byte, because field numbers begin at 1.
const LOWEST_TAG: u8 = 8;

/// Returns the message, another one that the record could mean, and the data.
pub(super) fn select<'a>(
    layout: &Layout,
    frame: Frame<'a>,
) -> Result<(usize, Option<usize>, &'a [u8]), String> {
    let start = frame.indexes.unwrap_or(frame.payload);
    let mut reader = Reader(start);
    let error = match by_indexes(layout, &mut reader) {
        Ok([Some(first), second] | [second @ None, Some(first)]) => {
            let data = if frame.indexes.is_some() { frame.payload } else { reader.0 };
            return Ok((first, second.filter(|second| *second != first), data));
        }
        Ok(_) => "has message indexes that select no message of the schema".to_owned(),
        Err(fault) => fault.explained("Protobuf"),
    };
    // The serializer of kafkajs writes nothing before the first message.
    let is_bare = start.first().is_none_or(|byte| *byte >= LOWEST_TAG && frame.indexes.is_none());
    let bare = layout.top.first().filter(|_| is_bare).map(|first| (*first, frame.payload));
    by_name(layout, frame.payload).or(bare).map(|(message, data)| (message, None, data)).ok_or(error)
}

/// Reads the message indexes. Returns their message without and with the entry types of maps, which only some serializers count.
fn by_indexes(layout: &Layout, reader: &mut Reader<'_>) -> Result<[Option<usize>; 2], Fault> {
    let count = reader.zigzag()?;
    require((0..=MAX_INDEXES).contains(&count), "it does not begin with message indexes")?;
    // No indexes stand for the first message.
    let first = if count == 0 { 0 } else { reader.zigzag()? };
    let at = |list: &[usize], index: i64| list.get(usize::try_from(index).ok()?).copied();
    let message = |index: usize| layout.messages.get(index);
    let mut without = at(&layout.top, first);
    let mut with = at(&layout.top, first);
    for _ in 1..count {
        let index = reader.zigzag()?;
        without = without.and_then(|outer| at(&message(outer)?.declared, index));
        with = with.and_then(|outer| at(&message(outer)?.nested, index));
        with = with.filter(|inner| message(*inner).is_some_and(|inner| !inner.is_map_entry));
    }
    Ok([without, with])
}

/// Reads what Apicurio's serializer writes instead: a message with a length, whose first field has the simple name.
fn by_name<'a>(layout: &Layout, payload: &'a [u8]) -> Option<(usize, &'a [u8])> {
    let mut reader = Reader(payload);
    let mut field = Reader(delimited(&mut reader).ok()?.0.strip_prefix(b"\x0a")?);
    let name = delimited(&mut field).ok().filter(|_| field.0.is_empty())?.0;
    let simple = |index: usize| layout.messages.get(index)?.name.rsplit('.').next().map(str::as_bytes);
    layout.top.iter().find(|index| simple(**index) == Some(name)).map(|index| (*index, reader.0))
}
