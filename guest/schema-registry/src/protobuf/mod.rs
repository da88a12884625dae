//! Protobuf's binary encoding. The library parses schemas, and a walk over the bytes checks records without building values.

mod files;
mod layout;
mod lenient;
mod replacement;
mod rewrite;
mod select;
mod tags;
mod types;
mod walk;

use verbatim_kit::registry;

use self::layout::{Layout, Message};
use self::rewrite::Rewrite;
pub(crate) use self::types::Types;
use crate::frame::Frame;
use crate::mask::plan::Plan;
use crate::wire::{Root, Selected};

/// The limit for the messages about which a deployment is told. Each takes as long as compiling the schema.
const MAX_ROOTS: usize = 16;

pub(crate) struct Protobuf(Layout);

impl Protobuf {
    pub(crate) fn new(source: &registry::Schema) -> Result<Self, String> {
        Layout::new(&files::parse(source)?).map(Self)
    }

    pub(crate) fn weight(&self) -> usize {
        let fields =
            |message: &Message| message.fields.iter().map(|field| 128 + field.name.len()).sum::<usize>();
        self.0.messages.iter().map(|message| 256 + message.name.len() + fields(message)).sum::<usize>()
            + self.0.symbol_bytes
    }

    fn root(&self, index: usize) -> Root<'_> {
        Root { index, node: index, name: self.0.messages.get(index).map(|message| message.name.as_str()) }
    }

    /// Returns the first message, and those at the top level that are not part of another.
    pub(crate) fn roots(&self) -> Vec<Root<'_>> {
        let outermost = self.0.outermost();
        let roots = self.0.top.iter().filter(|index| **index == 0 || outermost.contains(index));
        roots.take(MAX_ROOTS).map(|index| self.root(*index)).collect()
    }

    pub(crate) fn select<'a>(&'a self, frame: Frame<'a>) -> Result<Selected<'a>, String> {
        let (first, second, data) = select::select(&self.0, frame)?;
        Ok((self.root(first), second.map(|second| self.root(second)), data))
    }

    pub(crate) fn validate(&self, root: Root<'_>, data: &[u8]) -> Result<(), String> {
        walk::walk(&self.0, root.index, data).map_err(|fault| fault.explained("Protobuf"))
    }

    /// Validates the data, and appends it masked. `is_certain` is false if it could be another message.
    pub(crate) fn mask(
        &self,
        plan: &Plan,
        root: Root<'_>,
        is_certain: bool,
        data: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        self.validate(root, data)?;
        let mut rewrite = Rewrite { layout: &self.0, plan, fills: is_certain, out };
        rewrite.message(root.index, 0, data).map_err(|fault| fault.explained("Protobuf"))
    }
}
