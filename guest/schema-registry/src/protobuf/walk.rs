//! Checks that bytes are one message. Its time is linear in their number.

use super::layout::{Field, Kind, Layout, Message};
use crate::wire::{Fault, Reader, require};

/// The limit for messages within the outermost one, as in Protobuf's own parsers.
const MAX_DEPTH: u32 = 100;

// The wire types.
pub(super) const VARINT: u64 = 0;
pub(super) const FIXED64: u64 = 1;
pub(super) const DELIMITED: u64 = 2;
pub(super) const GROUP: u64 = 3;
pub(super) const GROUP_END: u64 = 4;
pub(super) const FIXED32: u64 = 5;

pub(super) fn walk(layout: &Layout, message: usize, payload: &[u8]) -> Result<(), Fault> {
    Walk { layout, depth: 0 }.message(layout.messages.get(message), None, &mut Reader(payload))
}

/// Skips the value that follows a tag.
pub(super) fn skip(
    layout: &Layout,
    number: u32,
    wire_type: u64,
    reader: &mut Reader<'_>,
) -> Result<(), Fault> {
    Walk { layout, depth: 0 }.unknown(number, wire_type, reader)
}

#[derive(Clone, Copy)]
struct Walk<'a> {
    layout: &'a Layout,
    depth: u32,
}

impl Walk<'_> {
    /// Reads fields up to the end of the data or of the group with this number. An unknown group has no type.
    fn message(
        self,
        message: Option<&Message>,
        group: Option<u32>,
        reader: &mut Reader<'_>,
    ) -> Result<(), Fault> {
        require(self.depth <= MAX_DEPTH, "it has more than 100 levels")?;
        let inner = Self { depth: self.depth + 1, ..self };
        let (fields, required) = message.map_or((&[][..], 0), |message| (&message.fields, message.required));
        let mut present = Vec::new();
        while group.is_some() || !reader.0.is_empty() {
            let tag = reader.varint()?;
            let number = u32::try_from(tag).map_or(0, |tag| tag >> 3);
            require(number != 0, "a field has an invalid number")?;
            if tag & 7 == GROUP_END {
                require(group == Some(number), "a group ends that has not begun")?;
                break;
            }
            let index = fields.binary_search_by_key(&number, |field| field.number);
            let Some(field) = index.ok().and_then(|index| fields.get(index)) else {
                inner.unknown(number, tag & 7, reader).map_err(|fault| fault.within(&"(unknown field)"))?;
                continue;
            };
            inner.field(field, tag & 7, reader).map_err(|fault| fault.within(&field.name))?;
            if field.is_required {
                present.push(number);
            }
        }
        if required == 0 { Ok(()) } else { complete(fields, required, present) }
    }

    fn field(self, field: &Field, wire_type: u64, reader: &mut Reader<'_>) -> Result<(), Fault> {
        match (field.kind, wire_type) {
            (Kind::Varint, VARINT)
            | (Kind::Fixed32, FIXED32)
            | (Kind::Fixed64, FIXED64)
            | (Kind::Bytes, DELIMITED)
            | (Kind::Opaque, _) => self.unknown(field.number, wire_type, reader),
            (Kind::String, DELIMITED) => reader.varint().and_then(|len| reader.text(len)).map(drop),
            (Kind::Message(index) | Kind::MessageOrGroup(index), DELIMITED) => {
                self.message(self.layout.messages.get(index), None, &mut delimited(reader)?)
            }
            (Kind::Group(index) | Kind::MessageOrGroup(index), GROUP) => {
                self.message(self.layout.messages.get(index), Some(field.number), reader)
            }
            // Parsers accept repeated numbers with and without packing, whatever the schema says.
            (Kind::Varint, DELIMITED) if field.is_repeated => {
                let mut packed = delimited(reader)?;
                while !packed.0.is_empty() {
                    packed.varint()?;
                }
                Ok(())
            }
            (Kind::Fixed32 | Kind::Fixed64, DELIMITED) if field.is_repeated => {
                let size = if matches!(field.kind, Kind::Fixed32) { 4 } else { 8 };
                require(delimited(reader)?.0.len() % size == 0, "the last packed number is incomplete")
            }
            _ => Err(Fault::new("the field has the wire type of another type")),
        }
    }

    /// Skips a value by its wire type.
    fn unknown(self, number: u32, wire_type: u64, reader: &mut Reader<'_>) -> Result<(), Fault> {
        match wire_type {
            VARINT => reader.varint().map(drop),
            FIXED64 => reader.take(8).map(drop),
            DELIMITED => delimited(reader).map(drop),
            GROUP => self.message(None, Some(number), reader),
            FIXED32 => reader.take(4).map(drop),
            _ => Err(Fault::new("the field has an invalid wire type")),
        }
    }
}

pub(super) fn delimited<'a>(reader: &mut Reader<'a>) -> Result<Reader<'a>, Fault> {
    reader.varint().and_then(|len| reader.take(len)).map(Reader)
}

/// Checks that the numbers of all required fields are present.
fn complete(fields: &[Field], required: usize, mut present: Vec<u32>) -> Result<(), Fault> {
    present.sort_unstable();
    present.dedup();
    if present.len() == required {
        return Ok(());
    }
    let missing =
        fields.iter().find(|field| field.is_required && present.binary_search(&field.number).is_err());
    missing.map_or(Ok(()), |field| Err(Fault::new("the required field is missing").within(&field.name)))
}
