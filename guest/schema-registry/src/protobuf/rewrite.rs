//! Writes a masked copy of a valid message.

use prost::encoding::encode_varint;

use super::layout::{Field, Kind, Layout};
use super::walk::{DELIMITED, FIXED32, FIXED64, GROUP, GROUP_END, VARINT, delimited, skip};
use crate::mask::output::{append, is_too_long};
use crate::mask::plan::{Action, KEEP, Parts, Plan};
use crate::wire::{Fault, Reader, varint};

pub(super) struct Rewrite<'a> {
    pub(super) layout: &'a Layout,
    pub(super) plan: &'a Plan,
    /// Whether omitted defaults are replaced too. That could damage a message of another type.
    pub(super) fills: bool,
    pub(super) out: &'a mut Vec<u8>,
}

/// One occurrence of a field.
#[derive(Clone, Copy)]
struct Occurrence<'a> {
    number: u32,
    wire_type: u64,
    whole: &'a [u8],
    /// What follows the tag and the length.
    content: &'a [u8],
}

impl Rewrite<'_> {
    /// Applies the action with this number to the fields of a message.
    pub(super) fn message(&mut self, message: usize, action: usize, data: &[u8]) -> Result<(), Fault> {
        match self.plan.actions.get(action) {
            Some(Action::Descend(parts)) => self.fields(message, &parts.edges, Some(parts), data),
            _ => self.fields(message, &[], None, data),
        }
    }

    fn fields(
        &mut self,
        message: usize,
        actions: &[usize],
        parts: Option<&Parts>,
        data: &[u8],
    ) -> Result<(), Fault> {
        let fields = self.layout.fields(message);
        let plan = self.plan;
        let mut reader = Reader(data);
        while let Some(found) = next(self.layout, &mut reader)? {
            let index = fields.binary_search_by_key(&found.number, |field| field.number).ok();
            let action = index.and_then(|index| plan.actions.get(*actions.get(index)?));
            match (index.and_then(|index| fields.get(index)), action) {
                (None, _) if parts.is_some_and(|parts| parts.removes(found.number)) => {}
                (None, _) => append(self.out, found.whole),
                (Some(field), Some(Action::Replace(_))) if self.fills && field.omits_default => {}
                (Some(field), Some(Action::Descend(parts))) if field.is_repeated => {
                    self.item(field, parts, found)?
                }
                (Some(field), action) => self.value(field, action, found)?,
            }
        }
        // The result is the same whether or not the original had the default.
        for (field, action) in fields.iter().zip(actions) {
            if let Some(Action::Replace(bytes)) =
                plan.actions.get(*action).filter(|_| self.fills && field.omits_default)
            {
                self.scalar(field, bytes);
            }
        }
        Ok(())
    }

    fn item(&mut self, field: &Field, parts: &Parts, found: Occurrence<'_>) -> Result<(), Fault> {
        let Some(entry) = self.layout.entry(field).and(field.message()) else {
            return self.value(field, self.plan.actions.get(parts.edge(0)), found);
        };
        // The key may follow the value, and the last one counts.
        let mut reader = Reader(found.content);
        let mut key = &[][..];
        while let Some(inner) = next(self.layout, &mut reader)? {
            key = if inner.number == 1 { inner.content } else { key };
        }
        self.nested(found, |this| this.fields(entry, &[KEEP, parts.entry(key)], None, found.content))
    }

    fn value(&mut self, field: &Field, action: Option<&Action>, found: Occurrence<'_>) -> Result<(), Fault> {
        match (action, field.message()) {
            (Some(Action::Replace(bytes)), _) if bytes.is_empty() || found.wire_type == wire_type(field) => {
                self.scalar(field, bytes);
            }
            (Some(Action::Replace(bytes)), _) => self.nested(found, |this| {
                let mut packed = Reader(found.content);
                while !packed.0.is_empty() {
                    skip(this.layout, field.number, wire_type(field), &mut packed)?;
                    append(this.out, bytes);
                }
                Ok(())
            })?,
            (Some(Action::Descend(parts)), Some(message)) => {
                self.nested(found, |this| this.message(message, parts.edge(0), found.content))?;
            }
            _ => append(self.out, found.whole),
        }
        Ok(())
    }

    fn scalar(&mut self, field: &Field, bytes: &[u8]) {
        if !bytes.is_empty() && !is_too_long(self.out) {
            self.tag(field.number, wire_type(field));
            append(self.out, bytes);
        }
    }

    /// Writes a group or a field with a length around new content.
    fn nested(
        &mut self,
        found: Occurrence<'_>,
        write: impl FnOnce(&mut Self) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        self.tag(found.number, found.wire_type);
        let start = self.out.len();
        write(self)?;
        let len = self.out.len() - start;
        match u8::try_from(len) {
            _ if found.wire_type == GROUP => self.tag(found.number, GROUP_END),
            Ok(short @ ..0x80) => self.out.insert(start, short),
            _ => drop(self.out.splice(start..start, varint(len as u64))),
        }
        Ok(())
    }

    fn tag(&mut self, number: u32, wire_type: u64) {
        encode_varint(u64::from(number) << 3 | wire_type, self.out);
    }
}

/// Reads a field, unless the message or group ends.
fn next<'a>(layout: &Layout, reader: &mut Reader<'a>) -> Result<Option<Occurrence<'a>>, Fault> {
    let start = reader.0;
    let tag = if start.is_empty() { GROUP_END } else { reader.varint()? };
    let number = u32::try_from(tag >> 3).unwrap_or(0);
    let wire_type = tag & 7;
    let after_tag = reader.0;
    let content = match wire_type {
        GROUP_END => return Ok(None),
        DELIMITED => delimited(reader)?.0,
        _ => skip(layout, number, wire_type, reader).map(|()| reader.since(after_tag))?,
    };
    Ok(Some(Occurrence { number, wire_type, whole: reader.since(start), content }))
}

/// Returns the wire type of a single value that is not a group.
fn wire_type(field: &Field) -> u64 {
    match field.kind {
        Kind::Varint => VARINT,
        Kind::Fixed32 => FIXED32,
        Kind::Fixed64 => FIXED64,
        _ => DELIMITED,
    }
}
