//! Protobuf's binary encoding. The library parses schemas, and a walk over the bytes checks records without building values.

mod files;
mod layout;
mod walk;

use verbatim_kit::registry;

use self::layout::{Layout, Message};
use crate::wire::{Admits, Fault, Reader, require};

/// More than the levels of messages that a schema can have.
const MAX_INDEXES: i64 = 100;

pub(crate) struct Protobuf(Layout);

impl Protobuf {
    pub(crate) fn new(source: &registry::Schema) -> Result<Self, String> {
        Layout::new(&files::parse(source)?).map(Self)
    }

    pub(crate) fn weight(&self) -> usize {
        let fields =
            |message: &Message| message.fields.iter().map(|field| 128 + field.name.len()).sum::<usize>();
        self.0.messages.iter().map(|message| 256 + message.name.len() + fields(message)).sum()
    }

    pub(crate) fn validate(&self, payload: &[u8], admits: Admits<'_>) -> Result<(), String> {
        let mut reader = Reader(payload);
        let [first, second] = self.select(&mut reader).map_err(|fault| fault.explained("Protobuf"))?;
        let check = |message: &Message| {
            admits(Some(&message.name))?;
            walk::walk(&self.0, message, reader.0).map_err(|fault| fault.explained("Protobuf"))
        };
        let first = first.or(second).ok_or("has message indexes that select no message of the schema")?;
        check(first).or_else(|error| match second {
            Some(second) if !std::ptr::eq(first, second) && check(second).is_ok() => Ok(()),
            _ => Err(error),
        })
    }

    /// Reads the message indexes. Returns their message without and with the entry types of maps, which only some serializers count.
    fn select(&self, reader: &mut Reader<'_>) -> Result<[Option<&Message>; 2], Fault> {
        let count = reader.zigzag()?;
        require((0..=MAX_INDEXES).contains(&count), "it does not begin with message indexes")?;
        // No indexes stand for the first message.
        let first = if count == 0 { 0 } else { reader.zigzag()? };
        let at = |list: &[usize], index: i64| self.0.messages.get(*list.get(usize::try_from(index).ok()?)?);
        let (mut without, mut with) = (at(&self.0.top, first), at(&self.0.top, first));
        for _ in 1..count {
            let index = reader.zigzag()?;
            without = without.and_then(|outer| at(&outer.declared, index));
            with = with.and_then(|outer| at(&outer.nested, index)).filter(|message| !message.is_map_entry);
        }
        Ok([without, with])
    }
}
