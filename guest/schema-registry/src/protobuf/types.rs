//! Describes a schema for masks.

use prost_types::field_descriptor_proto::Type;
use verbatim_kit::registry;

use super::layout::{Field, Kind, Layout};
use super::tags::Tags;
use super::{files, replacement};
use crate::mask::keys::Replacement;
use crate::mask::plan::Masked;
use crate::mask::shape::{self, Content, Label, Node, Shape};

const ANY: &str = "google.protobuf.Any";

/// What each node of a shape stands for.
pub(crate) struct Types(Vec<Role>);

enum Role {
    /// A wrapper, such as `StringValue`, passes a replacement on to its only field.
    Message { is_wrapper: bool },
    /// A whole repeated field or map.
    Collection,
    /// One value of a field, with the replacement that stands for `auto`. If the value is a message, that is the only branch.
    Value(Field, Replacement),
}

impl Types {
    /// Fills an empty shape. Its first nodes are the messages, whose edges have the order of their fields.
    pub(crate) fn new(source: &registry::Schema, shape: &mut Shape) -> Result<Self, String> {
        let layout = Layout::new(&files::parse(source)?)?;
        let tags = Tags::new(source);
        let mut roles = Vec::new();
        let mut others = Vec::new();
        let mut add = |role, edge: Option<(Label, usize)>, content, has_keys| {
            others.push((
                role,
                Node { edges: edge.into_iter().collect(), content, has_keys, ..Node::default() },
            ));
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
                let role = Role::Value(value.clone(), automatic(&layout, &message.name, value));
                let mut node =
                    add(role, value.message().map(|inner| (Label::Branch, inner)), content(value), false);
                if field.is_repeated {
                    let has_keys = layout.entry(field).is_some();
                    node = add(Role::Collection, Some((label, node)), Content::Nothing, has_keys);
                }
                let declared = shape::Field {
                    name: field.name.clone(),
                    aliases: Vec::new(),
                    number: Some(field.number),
                    tags: tags.of(&message.name, &field.name),
                };
                edges.push((Label::Field(declared), node));
            }
            let tags = tags.of(&message.name, "");
            shape.nodes.push(Node { name: Some(message.name.clone()), edges, tags, ..Node::default() });
            roles.push(Role::Message {
                is_wrapper: matches!(message.fields.as_slice(), [only] if only.name == "value"),
            });
        }
        for (role, node) in others {
            roles.push(role);
            shape.nodes.push(node);
        }
        shape.outermost = layout.outermost();
        Ok(Self(roles))
    }

    /// Returns the encoding of a value without its tag. No bytes remove the field.
    pub(crate) fn masked(&self, node: usize, replacement: &Replacement) -> Option<Masked> {
        let removed = Masked::Bytes(Vec::new());
        let role = self.0.get(node)?;
        let replacement = match (role, replacement) {
            (Role::Value(_, automatic), Replacement::Auto) => automatic,
            _ => replacement,
        };
        match (role, replacement) {
            (Role::Collection, Replacement::Auto | Replacement::Null) => Some(removed),
            (Role::Value(field, _), Replacement::Null) => (!field.is_required).then_some(removed),
            (Role::Value(field, _), _) if field.message().is_none() => {
                replacement::encoded(field, replacement).map(Masked::Bytes)
            }
            (Role::Value(..) | Role::Message { is_wrapper: true }, _) | (_, Replacement::Auto) => {
                Some(Masked::EachPart)
            }
            _ => None,
        }
    }
}

fn content(value: &Field) -> Content {
    match value.scalar {
        Type::Bool | Type::Enum => Content::Choice,
        Type::String | Type::Bytes | Type::Message | Type::Group => Content::Text,
        _ => Content::Number,
    }
}

/// Returns the replacement for `auto` in the standard types whose strings readers parse. They also parse the content of `Any`.
fn automatic(layout: &Layout, message: &str, field: &Field) -> Replacement {
    let text = |text: &str| Replacement::Text(text.to_owned());
    let is_any =
        field.message().and_then(|inner| layout.messages.get(inner)).is_some_and(|inner| inner.name == ANY);
    match (message, field.name.as_str()) {
        _ if is_any && !field.is_required => Replacement::Null,
        (ANY, _) => Replacement::Null,
        ("google.type.Decimal", "value") => text("0"),
        ("google.type.Money", "currency_code") => text("XTS"),
        ("google.type.TimeZone", "id") => text("UTC"),
        _ => Replacement::Auto,
    }
}
