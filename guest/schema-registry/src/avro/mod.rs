//! Avro's binary encoding. One walk over the bytes checks and masks a record without building values.

mod layout;
mod parse;
mod replacement;
mod types;
mod walk;

use verbatim_kit::registry;

use self::layout::{Layout, Type};
pub(crate) use self::types::Types;
use crate::mask::output::Output;
use crate::mask::plan::Plan;
use crate::wire::{Fault, Reader, Root};

pub(crate) struct Avro(Layout);

impl Avro {
    pub(crate) fn new(source: &registry::Schema) -> Result<Self, String> {
        parse::parse(source).map(Self)
    }

    pub(crate) fn weight(&self) -> usize {
        self.0.weight
    }

    /// Returns a branch of the schema. One that is not a union has only the first.
    pub(crate) fn root(&self, branch: usize) -> Option<Root<'_>> {
        self.0.names.get(branch).map(|name| Root { index: branch, node: 0, name: Some(name) })
    }

    pub(crate) fn select(&self, data: &[u8]) -> Result<Root<'_>, String> {
        let branch = if matches!(self.0.root, Type::Union(_)) {
            Reader(data).zigzag().map_err(explained)?
        } else {
            0
        };
        let root = usize::try_from(branch).ok().and_then(|branch| self.root(branch));
        root.ok_or_else(|| explained(Fault::new(walk::NO_BRANCH)))
    }

    pub(crate) fn validate(&self, data: &[u8]) -> Result<(), String> {
        walk::walk(&self.0, data, &[], None).map_err(explained)
    }

    /// Validates the data, and appends it masked.
    pub(crate) fn mask(&self, plan: &Plan, data: &[u8], out: &mut Vec<u8>) -> Result<(), String> {
        walk::walk(&self.0, data, &plan.actions, Some(Output::new(data, out))).map_err(explained)
    }
}

fn explained(fault: Fault) -> String {
    fault.explained("Avro")
}
