//! Encodes the replacement for a value that is not a message.

use prost_types::field_descriptor_proto::Type;

use super::layout::{Field, Kind};
use crate::mask::keys::{Replacement, STARS};
use crate::wire::{varint, zigzag};

/// Returns no bytes if the field is left out, and nothing if the replacement does not fit.
pub(super) fn encoded(field: &Field, replacement: &Replacement) -> Option<Vec<u8>> {
    let text = match (field.scalar, replacement) {
        _ if matches!(field.kind, Kind::Opaque) => return (*replacement == Replacement::Auto).then(Vec::new),
        (Type::String, Replacement::Auto) => STARS,
        // Java reads no decimal from zero bytes.
        (Type::Bytes, Replacement::Auto) => "\0",
        (Type::Bool, Replacement::Auto) => "false",
        (Type::Enum, Replacement::Auto) => &field.symbols.first()?.0,
        (_, Replacement::Auto) => "0",
        (Type::String | Type::Bytes | Type::Enum, Replacement::Literal(text))
        | (_, Replacement::Text(text)) => text,
        _ => return None,
    };
    let bytes = scalar(field, text)?;
    // Serializers omit such a default, so writing it would reveal that the original was something else.
    Some(if field.omits_default && bytes.iter().all(|byte| *byte == 0) { Vec::new() } else { bytes })
}

fn scalar(field: &Field, text: &str) -> Option<Vec<u8>> {
    let signed = |number: i64| varint(number.cast_unsigned());
    Some(match field.scalar {
        Type::Bool => varint(text.parse::<bool>().ok()?.into()),
        Type::Int32 => signed(text.parse::<i32>().ok()?.into()),
        Type::Int64 => signed(text.parse().ok()?),
        Type::Uint32 => varint(text.parse::<u32>().ok()?.into()),
        Type::Uint64 => varint(text.parse().ok()?),
        Type::Sint32 => zigzag(text.parse::<i32>().ok()?.into()),
        Type::Sint64 => zigzag(text.parse().ok()?),
        Type::Fixed32 => text.parse::<u32>().ok()?.to_le_bytes().into(),
        Type::Fixed64 => text.parse::<u64>().ok()?.to_le_bytes().into(),
        Type::Sfixed32 => text.parse::<i32>().ok()?.to_le_bytes().into(),
        Type::Sfixed64 => text.parse::<i64>().ok()?.to_le_bytes().into(),
        Type::Float => text.parse::<f32>().ok()?.to_le_bytes().into(),
        Type::Double => text.parse::<f64>().ok()?.to_le_bytes().into(),
        Type::Enum => signed(
            field.symbols.iter().find(|(name, number)| name == text || text.parse() == Ok(*number))?.1.into(),
        ),
        Type::String | Type::Bytes => [&varint(text.len() as u64), text.as_bytes()].concat(),
        Type::Message | Type::Group => return None,
    })
}
