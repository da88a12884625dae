//! Creates messages with arbitrary values from their shapes, for tests of servers and clients.

use bytes::{BufMut as _, Bytes};

use super::{Field, Kind, Message};
use crate::api::{ApiKey, EncodeError, encode_with};

/// Selects the contents of a message. Fields have the names of Kafka's definitions in snake case.
pub trait Values {
    /// Returns true if a nullable field is null.
    fn is_null(&mut self, field: &'static str) -> bool;

    /// Returns the number of an array's elements.
    fn count(&mut self, field: &'static str) -> usize;

    /// Returns a number, boolean or UUID of this size in bytes. A boolean must be 0 or 1.
    fn fixed(&mut self, field: &'static str, bytes: usize) -> Vec<u8>;

    /// Returns a string.
    fn string(&mut self, field: &'static str) -> String;

    /// Returns bytes.
    fn bytes(&mut self, field: &'static str) -> Vec<u8>;

    /// Returns true if a tagged field is present. It must then not have its default value, which an encoder
    /// would omit.
    fn has_tag(&mut self, field: &'static str) -> bool;

    /// Returns tagged fields that the table does not contain, with their contents. Their numbers must be
    /// ascending and above all known ones.
    fn unknown_tags(&mut self) -> Vec<(u32, Vec<u8>)>;
}

/// Creates a whole frame with a request of this API and version, without a client id.
///
/// # Errors
/// The frame is too long for its length field.
pub fn request_frame(key: ApiKey, version: i16, values: &mut impl Values) -> Result<Bytes, EncodeError> {
    let body = message(super::request(key), version, values);
    encode_with(key, version, 0, None, &|out| {
        out.put_slice(&body);
        Ok(())
    })
}

/// Creates the bytes of a message.
pub(crate) fn message(message: Message, version: i16, values: &mut impl Values) -> Vec<u8> {
    let mut writer = Writer { version, flexible: version >= message.flexible_from, values };
    let mut out = Vec::new();
    writer.fields(message.fields, &mut out);
    out
}

struct Writer<'a, V> {
    version: i16,
    flexible: bool,
    values: &'a mut V,
}

impl<V: Values> Writer<'_, V> {
    fn fields(&mut self, fields: &'static [Field], out: &mut Vec<u8>) {
        let version = self.version;
        for field in fields.iter().filter(|field| field.tag.is_none() && field.exists(version)) {
            let null = version >= field.nullable_from && self.values.is_null(field.name);
            self.value(field.name, field.kind, null, out);
        }
        if self.flexible {
            self.tags(fields, out);
        }
    }

    fn tags(&mut self, fields: &'static [Field], out: &mut Vec<u8>) {
        let version = self.version;
        let mut known: Vec<_> = fields
            .iter()
            .filter(|field| field.exists(version))
            .filter_map(|field| Some((field.tag?, field)))
            .filter(|(_, field)| self.values.has_tag(field.name))
            .collect();
        known.sort_by_key(|(tag, _)| *tag);
        let known = known.into_iter().map(|(tag, field)| {
            let mut content = Vec::new();
            self.value(field.name, field.kind, false, &mut content);
            (tag, content)
        });
        let mut tags: Vec<(u32, Vec<u8>)> = known.collect();
        tags.extend(self.values.unknown_tags());
        varint(tags.len(), out);
        for (tag, content) in tags {
            varint(usize::try_from(tag).unwrap_or(usize::MAX), out);
            varint(content.len(), out);
            out.extend(content);
        }
    }

    fn value(&mut self, name: &'static str, kind: Kind, null: bool, out: &mut Vec<u8>) {
        let compact = self.flexible && !matches!(kind, Kind::OldStr);
        match kind {
            Kind::Fixed(bytes) => out.extend(self.values.fixed(name, bytes)),
            Kind::Struct(fields) => self.fields(fields, out),
            Kind::Maybe(_) if null => out.push(0xff),
            Kind::Maybe(fields) => {
                out.push(1);
                self.fields(fields, out);
            }
            Kind::Str | Kind::OldStr => {
                let text = (!null).then(|| self.values.string(name));
                length(text.as_ref().map(String::len), 2, compact, out);
                out.extend(text.unwrap_or_default().into_bytes());
            }
            Kind::Bytes => {
                let bytes = (!null).then(|| self.values.bytes(name));
                length(bytes.as_ref().map(Vec::len), 4, compact, out);
                out.extend(bytes.unwrap_or_default());
            }
            Kind::Array(element) => {
                let count = (!null).then(|| self.values.count(name));
                length(count, 4, compact, out);
                for _ in 0..count.unwrap_or_default() {
                    self.value(name, *element, false, out);
                }
            }
        }
    }
}

/// Writes a length, or null for `None`: compact, or in this number of bytes.
pub(crate) fn length(length: Option<usize>, plain_bytes: usize, compact: bool, out: &mut Vec<u8>) {
    if compact {
        return varint(length.map_or(0, |length| length.saturating_add(1)), out);
    }
    let length = length.map_or(-1, |length| i64::try_from(length).unwrap_or(i64::MAX)).to_be_bytes();
    out.extend(length.iter().skip(length.len().saturating_sub(plain_bytes)));
}

pub(super) fn varint(mut value: usize, out: &mut Vec<u8>) {
    while value >= 0x80 {
        out.push(value.to_le_bytes().first().copied().unwrap_or_default() | 0x80);
        value >>= 7;
    }
    out.push(value.to_le_bytes().first().copied().unwrap_or_default());
}
