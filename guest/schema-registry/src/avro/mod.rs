//! Avro's binary encoding. The library parses schemas, and a walk over the bytes checks records without building values.

mod layout;
mod parse;
mod walk;

use verbatim_kit::registry;

use self::layout::{Layout, Type};
use crate::wire::{Admits, Reader};

pub(crate) struct Avro {
    layout: Layout,
    /// The record name of the schema or, for a union, of each of its branches.
    names: Vec<String>,
}

impl Avro {
    pub(crate) fn new(source: &registry::Schema) -> Result<Self, String> {
        let (references, root) = parse::parse(source)?;
        let names = match &root {
            apache_avro::Schema::Union(union) => union.variants().iter().map(parse::name).collect(),
            other => vec![parse::name(other)],
        };
        Ok(Self { layout: Layout::new(&references, &root)?, names })
    }

    pub(crate) fn weight(&self) -> usize {
        self.layout.weight + self.names.iter().map(|name| 64 + name.len()).sum::<usize>()
    }

    pub(crate) fn validate(&self, payload: &[u8], admits: Admits<'_>) -> Result<(), String> {
        let branch = match self.layout.root {
            Type::Union(_) => Reader(payload).zigzag().ok().and_then(|index| usize::try_from(index).ok()),
            _ => Some(0),
        };
        // Without a branch, the walk fails.
        if let Some(name) = branch.and_then(|branch| self.names.get(branch)) {
            admits(Some(name))?;
        }
        match self.layout.root {
            // The serializers write these without a length.
            Type::Bytes => Ok(()),
            _ => walk::walk(&self.layout, payload).map_err(|fault| fault.explained("Avro")),
        }
    }
}
