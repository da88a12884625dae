//! Describes a schema for masks.

use std::collections::BTreeMap;

use verbatim_kit::registry;

use super::layout::Type;
use super::{parse, replacement};
use crate::mask::keys::Replacement;
use crate::mask::plan::Masked;
use crate::mask::shape::{Content, Label, Node, Shape};

/// The type of each node of a shape.
pub(crate) struct Types(Vec<Type>);

impl Types {
    /// Fills an empty shape. The edges of a node have the order of its fields or branches.
    pub(crate) fn new(source: &registry::Schema, shape: &mut Shape) -> Result<Self, String> {
        let layout = parse::parse(source)?;
        let (mut types, mut records) = (vec![layout.root.clone()], BTreeMap::new());
        while let Some(encoding) = types.get(shape.0.len()).cloned() {
            let mut node = Node::default();
            let mut link = |label, part: &Type| {
                let next = types.len();
                let target = if let Type::Record(index) = part {
                    *records.entry(*index).or_insert(next)
                } else {
                    next
                };
                types.extend((target == next).then(|| part.clone()));
                node.edges.push((label, target));
            };
            match encoding {
                Type::Array(item) => link(Label::Items, &item),
                Type::Map(value) => link(Label::Values, &value),
                Type::Union(branches) => branches.iter().for_each(|branch| link(Label::Branch, branch)),
                Type::Record(index) => {
                    for field in layout.fields(index) {
                        let names = [&field.name].into_iter().chain(&field.aliases).cloned().collect();
                        link(Label::Field(names, None), &field.encoding);
                    }
                    node.name = layout.records.get(index).map(|record| record.name.clone());
                }
                Type::Null | Type::Empty => {}
                Type::Boolean | Type::Enum(..) => node.content = Content::Choice,
                _ => node.content = Content::Anything,
            }
            shape.0.push(node);
        }
        Ok(Self(types))
    }

    pub(crate) fn masked(&self, node: usize, replacement: &Replacement) -> Option<Masked> {
        replacement::masked(self.0.get(node)?, replacement)
    }
}
