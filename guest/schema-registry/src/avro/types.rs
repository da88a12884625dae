//! Describes a schema for masks.

use std::collections::BTreeMap;

use verbatim_kit::registry;

use super::layout::{self, Logical, Type};
use super::{parse, replacement};
use crate::mask::keys::Replacement;
use crate::mask::plan::Masked;
use crate::mask::shape::{Content, Field, Label, Node, Shape};

/// The type of each node of a shape, with the text that stands for `auto` if the schema says how readers parse it.
pub(crate) struct Types(Vec<(Type, Option<Replacement>)>);

impl Types {
    /// Fills an empty shape. The edges of a node have the order of its fields or branches.
    pub(crate) fn new(source: &registry::Schema, shape: &mut Shape) -> Result<Self, String> {
        let layout = parse::parse(source)?;
        let mut types = vec![layout.root.clone()];
        let mut records = BTreeMap::new();
        while let Some(encoding) = types.get(shape.nodes.len()).cloned() {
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
                    for layout::Field { name, aliases, tags, encoding } in layout.fields(index) {
                        let field = Field {
                            name: name.clone(),
                            aliases: aliases.clone(),
                            number: None,
                            tags: tags.clone(),
                        };
                        link(Label::Field(field), encoding);
                    }
                    let record = layout.records.get(index);
                    node.name = record.map(|record| record.name.clone());
                    node.tags = record.map(|record| record.tags.clone()).unwrap_or_default();
                }
                Type::Null | Type::Empty => {}
                Type::Boolean | Type::Enum(..) => node.content = Content::Choice,
                Type::Bytes(Logical::Decimal { .. } | Logical::BigDecimal)
                | Type::Fixed(_, Logical::Decimal { .. }) => {
                    node.content = Content::Number;
                }
                Type::String(Logical::Annotated(index)) => {
                    node.content = Content::Text;
                    node.annotation = layout.annotations.get(index as usize).cloned().map(Box::new);
                }
                Type::String(_) | Type::Bytes(_) | Type::Fixed(..) => node.content = Content::Text,
                Type::Int(_) | Type::Long(_) | Type::Float | Type::Double => node.content = Content::Number,
            }
            shape.nodes.push(node);
        }
        let samples =
            shape.nodes.iter().map(|node| node.annotation.as_ref()?.sample.clone().map(Replacement::Text));
        Ok(Self(types.into_iter().zip(samples).collect()))
    }

    pub(crate) fn masked(&self, node: usize, replacement: &Replacement) -> Option<Masked> {
        let (encoding, sample) = self.0.get(node)?;
        let sample = sample.as_ref().filter(|_| *replacement == Replacement::Auto);
        replacement::masked(encoding, sample.unwrap_or(replacement))
    }
}
