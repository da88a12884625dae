//! Reads and changes the fields of a frame by their names, without decoding it. Many APIs have fields of the same name and meaning.

mod items;

use std::ops::Range;

use bytes::{Buf as _, Bytes, BytesMut};

pub use self::items::Item;
pub use super::walk::scan::{Scan, Scanned};
use super::walk::{Places, places};
use super::{
    Limits, Message, REQUEST_HEADER, RESPONSE_HEADER, ShapeError, consumer_groups as groups, controller,
    transactions, walk, write,
};
use crate::ApiKey;

/// The shapes of an API's messages.
#[derive(Clone, Copy, Debug)]
pub struct Shapes {
    request: Message,
    response: Message,
}

impl Shapes {
    pub fn of(key: i16) -> Option<Self> {
        let (request, response) = match key {
            transactions::ADD_PARTITIONS_TO_TXN => (transactions::ADD_PARTITIONS, transactions::ADDED),
            transactions::ADD_OFFSETS_TO_TXN => (transactions::ADD_OFFSETS, transactions::ENDED),
            transactions::END_TXN => (transactions::END, transactions::ENDED),
            transactions::TXN_OFFSET_COMMIT => (transactions::COMMIT_OFFSETS, transactions::ADDED),
            transactions::DESCRIBE_TRANSACTIONS => (transactions::DESCRIBE, transactions::DESCRIBED),
            controller::LIST_PARTITION_REASSIGNMENTS => {
                (controller::LIST_REASSIGNMENTS, controller::REASSIGNMENTS)
            }
            groups::CONSUMER_GROUP_HEARTBEAT => (groups::HEARTBEAT, groups::HEARTBEAT_RESPONSE),
            groups::CONSUMER_GROUP_DESCRIBE => (groups::DESCRIBE, groups::DESCRIBED),
            _ => ApiKey::from_number(key).map(|key| (super::request(key), super::response(key)))?,
        };
        Some(Self { request, response })
    }

    pub fn request(self, version: i16, frame: Bytes) -> Result<Fields, ShapeError> {
        let header = walk(
            REQUEST_HEADER,
            1 + i16::from(version >= self.request.flexible_from),
            &frame,
            Limits::REQUEST,
        )?;
        Fields { frame: frame.into(), body: header.bytes, message: self.request, version }
            .checked(Limits::REQUEST)
    }

    pub fn response(self, version: i16, frame: Bytes) -> Result<Fields, ShapeError> {
        let header =
            walk(RESPONSE_HEADER, (version >= self.response.flexible_from).into(), &frame, Limits::RESPONSE)?;
        Fields { frame: frame.into(), body: header.bytes, message: self.response, version }
            .checked(Limits::RESPONSE)
    }

    pub fn scan_response(self, version: i16) -> Scan {
        Scan::of_response(self.response, version)
    }
}

/// A frame that has its shape. Changes skip the fields that its version lacks.
#[derive(Clone, Debug)]
pub struct Fields {
    frame: BytesMut,
    /// The position after the header.
    body: usize,
    message: Message,
    version: i16,
}

/// One field of a frame.
#[derive(Clone, Copy, Debug)]
pub struct Value<'a> {
    pub name: &'static str,
    /// Includes any length.
    pub bytes: &'a [u8],
    is_flexible: bool,
}

impl<'a> Value<'a> {
    pub fn number(mut self) -> i64 {
        self.bytes.get_int(self.bytes.len().min(size_of::<i64>()))
    }

    /// Returns a string, which is empty for null.
    pub fn text(self) -> &'a str {
        self.bytes
            .get(self.length_bytes(size_of::<i16>())..)
            .and_then(|text| std::str::from_utf8(text).ok())
            .unwrap_or_default()
    }

    fn length_bytes(self, plain: usize) -> usize {
        if self.is_flexible { self.bytes.iter().take_while(|byte| **byte >= 0x80).count() + 1 } else { plain }
    }
}

impl Fields {
    fn checked(self, limits: Limits) -> Result<Self, ShapeError> {
        walk(self.message, self.version, self.frame.get(self.body..).unwrap_or_default(), limits)
            .map(|_| self)
    }

    fn places(&self, names: &[&str]) -> Places {
        let body = self.frame.get(self.body..).unwrap_or_default();
        let found = places(self.message, self.version, body, names).unwrap_or_default();
        found
            .into_iter()
            .map(|(name, place)| (name, place.start + self.body..place.end + self.body))
            .collect()
    }

    fn value(&self, name: &'static str, place: Range<usize>) -> Value<'_> {
        Value {
            name,
            bytes: self.frame.get(place).unwrap_or_default(),
            is_flexible: self.version >= self.message.flexible_from,
        }
    }

    /// Returns all fields with these names, in their order.
    pub fn all<'a>(&'a self, names: &[&str]) -> impl Iterator<Item = Value<'a>> + use<'a> {
        self.places(names).into_iter().map(|(name, place)| self.value(name, place))
    }

    /// Returns the first number with this name.
    pub fn number<T: TryFrom<i64>>(&self, name: &str) -> Option<T> {
        self.all(&[name]).next()?.number().try_into().ok()
    }

    /// Returns the first string with this name. It is empty if there is none.
    pub fn text(&self, name: &str) -> &str {
        self.all(&[name]).next().map_or("", Value::text)
    }

    pub fn set(&mut self, name: &str, number: impl Into<i64> + Copy) {
        self.change_numbers(&[name], |_| number.into());
    }

    /// Changes numbers. Each keeps as many of the lower bytes as it has.
    pub fn change_numbers(&mut self, names: &[&str], mut change: impl FnMut(i64) -> i64) {
        for (name, place) in self.places(names) {
            let number = change(self.value(name, place.clone()).number());
            let field = self.frame.get_mut(place).unwrap_or_default();
            field.iter_mut().rev().zip(number.to_le_bytes()).for_each(|(old, new)| *old = new);
        }
    }

    /// Changes the elements of arrays of 32-bit numbers.
    pub fn change_lists(&mut self, names: &[&str], mut change: impl FnMut(i32) -> i32) {
        for (name, place) in self.places(names) {
            let start = place.start + self.value(name, place.clone()).length_bytes(size_of::<i32>());
            for number in self.frame.get_mut(start..place.end).unwrap_or_default().as_chunks_mut().0 {
                *number = change(i32::from_be_bytes(*number)).to_be_bytes();
            }
        }
    }

    pub fn change_uuids(&mut self, name: &str, mut change: impl FnMut(u128) -> u128) {
        for (_, place) in self.places(&[name]) {
            if let Some(id) = self.frame.get_mut(place).and_then(|field| field.first_chunk_mut()) {
                *id = change(u128::from_be_bytes(*id)).to_be_bytes();
            }
        }
    }

    pub fn change_bytes(&mut self, name: &str, mut change: impl FnMut(&mut [u8])) {
        for (name, place) in self.places(&[name]) {
            let start = place.start + self.value(name, place.clone()).length_bytes(size_of::<i32>());
            change(self.frame.get_mut(start..place.end).unwrap_or_default());
        }
    }

    /// Replaces strings that are not within a tagged field. `None` is null.
    pub fn change_texts(&mut self, name: &str, mut change: impl FnMut(&str) -> Option<String>) {
        let mut out = Vec::with_capacity(self.frame.len());
        let mut done = 0;
        for (name, place) in self.places(&[name]) {
            let old = self.value(name, place.clone());
            let new = change(old.text());
            out.extend_from_slice(self.frame.get(done..place.start).unwrap_or_default());
            write::length(new.as_ref().map(String::len), size_of::<i16>(), old.is_flexible, &mut out);
            out.extend_from_slice(new.unwrap_or_default().as_bytes());
            done = place.end;
        }
        out.extend_from_slice(self.frame.get(done..).unwrap_or_default());
        self.frame = Bytes::from(out).into();
    }

    /// Replaces everything after the header.
    pub fn replace_body(&mut self, body: &impl kafka_protocol::protocol::Encodable) -> Result<(), String> {
        self.frame.truncate(self.body);
        body.encode(&mut self.frame, self.version).map_err(|error| error.to_string())
    }

    /// Returns the size of the frame.
    pub fn bytes(&self) -> usize {
        self.frame.len()
    }

    pub fn into_frame(self) -> Bytes {
        self.frame.freeze()
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use kafka_protocol::messages::TxnOffsetCommitRequest;
    use kafka_protocol::protocol::Encodable as _;

    use super::*;

    #[test]
    fn a_changed_frame_equals_that_of_the_changed_message() {
        for version in 0..=5 {
            let frame = |group: &str, epoch| {
                let mut frame = BytesMut::zeroed(10 + usize::from(version >= 3));
                let mut request = TxnOffsetCommitRequest::default().with_producer_epoch(epoch);
                request.group_id.0 = group.to_owned().into();
                request.encode(&mut frame, version).unwrap();
                frame.freeze()
            };
            let long = "x".repeat(200);
            let mut fields = Shapes::of(transactions::TXN_OFFSET_COMMIT)
                .unwrap()
                .request(version, frame(&long, -2))
                .unwrap();
            assert_eq!((fields.text("group_id"), fields.number("producer_epoch")), (&*long, Some(-2)));
            fields.change_texts("group_id", |_| Some("g".to_owned()));
            fields.change_texts("group_instance_id", |_| None);
            fields.set("producer_epoch", 300);
            assert_eq!(fields.into_frame(), frame("g", 300));
        }
    }
}
