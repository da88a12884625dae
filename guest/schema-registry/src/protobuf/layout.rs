//! The encoding that descriptors prescribe, with all names resolved. Options and services do not affect it.

use std::collections::BTreeMap;

use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto};

use crate::wire::MAX_NAME_BYTES;

/// The limit for messages and enums.
const MAX_TYPES: usize = 20_000;
/// The limit for the parts of a full name. Each is a scope in which the types of fields are searched.
const MAX_SCOPES: usize = 48;

/// The encoding of a field. A number is an index into [`Layout::messages`].
#[derive(Clone, Copy)]
pub(super) enum Kind {
    Varint,
    Fixed32,
    Fixed64,
    Bytes,
    String,
    Message(usize),
    Group(usize),
}

pub(super) struct Field {
    pub(super) name: String,
    pub(super) number: u32,
    pub(super) kind: Kind,
    pub(super) is_repeated: bool,
    pub(super) is_required: bool,
}

#[derive(Default)]
pub(super) struct Message {
    /// The full name.
    pub(super) name: String,
    /// Sorted by their numbers.
    pub(super) fields: Vec<Field>,
    /// The number of required fields.
    pub(super) required: usize,
    /// All messages that are defined within it.
    pub(super) nested: Vec<usize>,
    /// The same without the entry types of maps.
    pub(super) declared: Vec<usize>,
    pub(super) is_map_entry: bool,
}

pub(super) struct Layout {
    pub(super) messages: Vec<Message>,
    /// The messages at the top level of the first file.
    pub(super) top: Vec<usize>,
}

impl Layout {
    pub(super) fn new(files: &[FileDescriptorProto]) -> Result<Self, String> {
        let (mut names, mut top) = (Names::default(), None);
        for file in files {
            let messages = names.declare(file.package(), &file.message_type, &file.enum_type)?;
            top.get_or_insert(messages);
        }
        let (descriptors, mut messages): (Vec<_>, Vec<_>) = names.messages.drain(..).unzip();
        for (descriptor, message) in descriptors.into_iter().zip(&mut messages) {
            for field in &descriptor.field {
                message.fields.extend(names.field(&message.name, field)?);
            }
            message.fields.sort_by_key(|field| field.number);
            message.required = message.fields.iter().filter(|field| field.is_required).count();
        }
        Ok(Self { messages, top: top.unwrap_or_default() })
    }
}

#[derive(Default)]
struct Names<'a> {
    kinds: BTreeMap<String, Kind>,
    messages: Vec<(&'a DescriptorProto, Message)>,
}

impl<'a> Names<'a> {
    /// Adds the types of a package or message. Returns the indexes of the messages.
    fn declare(
        &mut self,
        scope: &str,
        messages: &'a [DescriptorProto],
        enums: &[EnumDescriptorProto],
    ) -> Result<Vec<usize>, String> {
        for choice in enums {
            self.name(scope, choice.name(), Kind::Varint)?;
        }
        let mut indexes = Vec::new();
        for descriptor in messages {
            let index = self.messages.len();
            let name = self.name(scope, descriptor.name(), Kind::Message(index))?;
            self.messages.push((descriptor, Message::default()));
            let nested = self.declare(&name, &descriptor.nested_type, &descriptor.enum_type)?;
            let inner = nested.iter().zip(&descriptor.nested_type);
            let declared = inner.filter(|(_, inner)| !is_map_entry(inner)).map(|(index, _)| *index).collect();
            if let Some((_, message)) = self.messages.get_mut(index) {
                let is_map_entry = is_map_entry(descriptor);
                *message = Message { name, nested, declared, is_map_entry, ..Message::default() };
            }
            indexes.push(index);
        }
        Ok(indexes)
    }

    /// Adds a type, and returns its full name.
    fn name(&mut self, scope: &str, name: &str, kind: Kind) -> Result<String, String> {
        let name = joined(scope, name);
        if name.len() > MAX_NAME_BYTES || name.split('.').count() > MAX_SCOPES {
            return Err(format!("has a name of more than {MAX_NAME_BYTES} bytes or {MAX_SCOPES} parts"));
        }
        if self.kinds.len().max(self.messages.len()) >= MAX_TYPES {
            return Err(format!("has more than {MAX_TYPES} types"));
        }
        self.kinds.entry(name.clone()).or_insert(kind);
        Ok(name)
    }

    /// Returns nothing for a field whose type a serializer has built in, but this rule has not. It counts as unknown.
    fn field(&self, scope: &str, field: &FieldDescriptorProto) -> Result<Option<Field>, String> {
        let name = field.type_name();
        let kind = match (field.r#type(), self.resolve(scope, name)) {
            (Type::Group, Some(Kind::Message(index))) => Kind::Group(index),
            (_, Some(kind)) => kind,
            _ if ["confluent.", "google."]
                .iter()
                .any(|known| name.trim_start_matches('.').starts_with(known)) =>
            {
                return Ok(None);
            }
            _ if !name.is_empty() => {
                return Err(format!("lacks the type {name}: register its file as a reference"));
            }
            (Type::Fixed32 | Type::Sfixed32 | Type::Float, _) => Kind::Fixed32,
            (Type::Fixed64 | Type::Sfixed64 | Type::Double, _) => Kind::Fixed64,
            (Type::Bytes, _) => Kind::Bytes,
            (Type::String, _) => Kind::String,
            _ => Kind::Varint,
        };
        Ok(Some(Field {
            name: field.name().to_owned(),
            number: field.number().cast_unsigned(),
            kind,
            is_repeated: field.label() == Label::Repeated,
            is_required: field.label() == Label::Required,
        }))
    }

    /// Searches a type from the innermost scope outwards.
    fn resolve(&self, mut scope: &str, name: &str) -> Option<Kind> {
        if let Some(full) = name.strip_prefix('.') {
            return self.kinds.get(full).copied();
        }
        while !name.is_empty() {
            let found = self.kinds.get(&joined(scope, name));
            if found.is_some() || scope.is_empty() {
                return found.copied();
            }
            scope = scope.rsplit_once('.').map_or("", |(outer, _)| outer);
        }
        None
    }
}

fn joined(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { [scope, name].join(".") }
}

/// Returns true for the type behind a `map`. A registry that prints a descriptor writes it out, with an option.
fn is_map_entry(message: &DescriptorProto) -> bool {
    message.options.as_ref().is_some_and(|options| {
        let mut written =
            options.uninterpreted_option.iter().filter(|option| option.identifier_value() == "true");
        options.map_entry()
            || written.any(|option| option.name.iter().all(|part| part.name_part == "map_entry"))
    })
}
