//! Describes a schema for masks.

use prost_types::field_descriptor_proto::Type;
use verbatim_kit::registry;

use super::layout::{Field, Kind, Layout};
use super::{files, replacement};
use crate::mask::keys::Replacement;
use crate::mask::plan::Masked;
use crate::mask::shape::{Content, Label, Node, Shape};

/// What each node of a shape stands for.
pub(crate) struct Types(Vec<Role>);

enum Role {
    /// A wrapper, such as `StringValue`, passes a replacement on to its only field.
    Message { is_wrapper: bool },
    /// A whole repeated field or map.
    Collection,
    /// One value of a field. If that is a message, it is the only branch.
    Value(Field),
}

impl Types {
    /// Fills an empty shape. Its first nodes are the messages, whose edges have the order of their fields.
    pub(crate) fn new(source: &registry::Schema, shape: &mut Shape) -> Result<Self, String> {
        let layout = Layout::new(&files::parse(source)?)?;
        let (mut roles, mut others) = (Vec::new(), Vec::new());
        let mut add = |role, edge: Option<(Label, usize)>, content| {
            others.push((role, Node { name: None, edges: edge.into_iter().collect(), content }));
            layout.messages.len() + others.len() - 1
        };
        for message in &layout.messages {
            let mut edges = Vec::new();
            for field in &message.fields {
                let (label, value) = match layout.entry(field) {
                    Some([Field { kind: Kind::String, .. }, value]) => (Label::Values, value),
                    Some([_, value]) => (Label::Items, value),
                    None => (Label::Items, field),
                };
                let content = if matches!(value.scalar, Type::Bool | Type::Enum) {
                    Content::Choice
                } else {
                    Content::Anything
                };
                let mut node = add(
                    Role::Value(value.clone()),
                    value.message().map(|inner| (Label::Branch, inner)),
                    content,
                );
                if field.is_repeated {
                    node = add(Role::Collection, Some((label, node)), content);
                }
                edges.push((Label::Field(vec![field.name.clone()], Some(field.number)), node));
            }
            shape.0.push(Node { name: Some(message.name.clone()), edges, content: Content::Nothing });
            roles.push(Role::Message {
                is_wrapper: matches!(message.fields.as_slice(), [only] if only.name == "value"),
            });
        }
        for (role, node) in others {
            roles.push(role);
            shape.0.push(node);
        }
        Ok(Self(roles))
    }

    /// Returns the encoding of a value without its tag. No bytes remove the field.
    pub(crate) fn masked(&self, node: usize, replacement: &Replacement) -> Option<Masked> {
        let removed = Masked::Bytes(Vec::new());
        match (self.0.get(node)?, replacement) {
            (Role::Collection, Replacement::Auto | Replacement::Null) => Some(removed),
            (Role::Value(field), Replacement::Null) => (!field.is_required).then_some(removed),
            (Role::Value(field), _) if field.message().is_none() => {
                replacement::encoded(field, replacement).map(Masked::Bytes)
            }
            (Role::Value(_) | Role::Message { is_wrapper: true }, _) | (_, Replacement::Auto) => {
                Some(Masked::EachPart)
            }
            _ => None,
        }
    }
}
