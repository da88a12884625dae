//! Reads, removes and joins the items of a frame: the elements of an array at its top, such as its topics.
//!
//! An array is given by all the names that it has in any version.

use bytes::Bytes;

use super::{Fields, Value};
use crate::shape::walk::{Array, array, places};
use crate::shape::{Kind, Message, write};

#[derive(Clone, Copy, Debug)]
pub struct Item<'a> {
    of: &'a Fields,
    kind: Kind,
    bytes: &'a [u8],
}

impl<'a> Item<'a> {
    /// Returns its first field with one of these names.
    pub fn field(self, names: &[&str]) -> Option<Value<'a>> {
        let Kind::Struct(fields) = self.kind else { return None };
        let found = places(Message { fields, ..self.of.message }, self.of.version, self.bytes, names).ok()?;
        let (name, place) = found.into_iter().next()?;
        Some(self.value(name, self.bytes.get(place)?))
    }

    /// Returns the first string with one of these names, or the item itself if it is a string.
    pub fn text(self, names: &[&str]) -> &'a str {
        match self.kind {
            Kind::Str => self.value("", self.bytes).text(),
            _ => self.field(names).map_or("", Value::text),
        }
    }

    fn value(self, name: &'static str, bytes: &'a [u8]) -> Value<'a> {
        Value { name, bytes, is_flexible: self.of.version >= self.of.message.flexible_from }
    }
}

impl Fields {
    /// Returns `None` if the array is null, or this version lacks it.
    pub fn items(&self, names: &[&str]) -> Option<Vec<Item<'_>>> {
        let Array { kind, elements, .. } = self.array(names)?;
        let body = self.frame.get(self.body..)?;
        elements.into_iter().map(|place| Some(Item { of: self, kind, bytes: body.get(place)? })).collect()
    }

    /// Returns the frame with other items, which must come from frames of its API and version. A missing array stays missing.
    pub fn with_items<'a>(&self, names: &[&str], items: impl IntoIterator<Item = Item<'a>>) -> Self {
        let Some(Array { place, .. }) = self.array(names) else { return self.clone() };
        let items = Vec::from_iter(items);
        let mut out = self.frame.get(..self.body + place.start).unwrap_or_default().to_vec();
        write::length(
            Some(items.len()),
            size_of::<i32>(),
            self.version >= self.message.flexible_from,
            &mut out,
        );
        items.iter().for_each(|item| out.extend_from_slice(item.bytes));
        out.extend_from_slice(self.frame.get(self.body + place.end..).unwrap_or_default());
        Self { frame: Bytes::from(out).into(), ..*self }
    }

    pub fn filtered(&self, names: &[&str], mut is_kept: impl FnMut(Item<'_>) -> bool) -> Self {
        self.with_items(names, self.items(names).into_iter().flatten().filter(|item| is_kept(*item)))
    }

    pub fn joined(&self, names: &[&str], other: &Self) -> Self {
        self.with_items(names, [self, other].into_iter().filter_map(|one| one.items(names)).flatten())
    }

    fn array(&self, names: &[&str]) -> Option<Array> {
        array(self.message, self.version, self.frame.get(self.body..)?, names)
    }
}
