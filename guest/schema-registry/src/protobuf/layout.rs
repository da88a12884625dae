//! The encoding that descriptors prescribe, with all names resolved. Options and services do not affect it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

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
    /// Java registers a group as a nested message with the name of its field.
    MessageOrGroup(usize),
    /// A type that a serializer has built in, but this rule has not. It is not checked.
    Opaque,
}

/// The names and numbers of an enum.
type Symbols = Arc<[(String, i32)]>;

#[derive(Clone)]
pub(super) struct Field {
    pub(super) name: String,
    pub(super) number: u32,
    pub(super) kind: Kind,
    pub(super) is_repeated: bool,
    pub(super) is_required: bool,
    /// Whether an absent field means its default, as for a plain field of proto3.
    pub(super) omits_default: bool,
    pub(super) scalar: Type,
    pub(super) symbols: Symbols,
}

impl Field {
    pub(super) fn message(&self) -> Option<usize> {
        match self.kind {
            Kind::Message(index) | Kind::Group(index) | Kind::MessageOrGroup(index) => Some(index),
            _ => None,
        }
    }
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
    is_proto3: bool,
}

pub(super) struct Layout {
    pub(super) messages: Vec<Message>,
    /// The messages at the top level of the first file.
    pub(super) top: Vec<usize>,
    /// An upper estimate of the memory for all enums.
    pub(super) symbol_bytes: usize,
}

impl Layout {
    pub(super) fn new(files: &[FileDescriptorProto]) -> Result<Self, String> {
        let mut names = Names::default();
        let mut top = None;
        for file in files {
            names.is_proto3 = file.syntax() == "proto3";
            let messages = names.declare(file.package(), &file.message_type, &file.enum_type)?;
            top.get_or_insert(messages);
        }
        let (descriptors, mut messages): (Vec<_>, Vec<_>) = names.messages.drain(..).unzip();
        for (descriptor, message) in descriptors.into_iter().zip(&mut messages) {
            for field in &descriptor.field {
                message.fields.push(names.field(message, field)?);
            }
            message.fields.sort_by_key(|field| field.number);
            message.required = message.fields.iter().filter(|field| field.is_required).count();
        }
        Ok(Self { messages, top: top.unwrap_or_default(), symbol_bytes: names.symbol_bytes })
    }

    pub(super) fn fields(&self, message: usize) -> &[Field] {
        self.messages.get(message).map_or(&[], |message| &message.fields)
    }

    /// Returns the messages at the top level that are no part of another or, if all are, the first.
    pub(super) fn outermost(&self) -> Vec<usize> {
        let parts =
            |outer| self.fields(outer).iter().filter_map(Field::message).filter(move |inner| *inner != outer);
        let parts: BTreeSet<usize> = (0..self.messages.len()).flat_map(parts).collect();
        let all = Vec::from_iter(self.top.iter().copied().filter(|index| !parts.contains(index)));
        if all.is_empty() { self.top.first().copied().into_iter().collect() } else { all }
    }

    /// Returns the key and the value if the field is a map.
    pub(super) fn entry(&self, field: &Field) -> Option<&[Field; 2]> {
        let entry =
            self.messages.get(field.message()?).filter(|entry| entry.is_map_entry && field.is_repeated)?;
        entry.fields.as_array().filter(|[key, value]| key.number == 1 && !value.is_repeated)
    }
}

#[derive(Default)]
struct Names<'a> {
    kinds: BTreeMap<String, (Kind, Symbols)>,
    symbol_bytes: usize,
    /// The syntax of the file whose types are being added.
    is_proto3: bool,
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
            let symbols: Symbols =
                choice.value.iter().map(|symbol| (symbol.name().to_owned(), symbol.number())).collect();
            self.symbol_bytes += symbols.iter().map(|(name, _)| 48 + name.len()).sum::<usize>();
            self.name(scope, choice.name(), Kind::Varint, symbols)?;
        }
        let mut indexes = Vec::new();
        for descriptor in messages {
            let index = self.messages.len();
            let name = self.name(scope, descriptor.name(), Kind::Message(index), Symbols::default())?;
            self.messages.push((descriptor, Message::default()));
            let nested = self.declare(&name, &descriptor.nested_type, &descriptor.enum_type)?;
            let inner = nested.iter().zip(&descriptor.nested_type);
            let declared = inner.filter(|(_, inner)| !is_map_entry(inner)).map(|(index, _)| *index).collect();
            if let Some((_, message)) = self.messages.get_mut(index) {
                let is_map_entry = is_map_entry(descriptor);
                let is_proto3 = self.is_proto3;
                *message = Message { name, nested, declared, is_map_entry, is_proto3, ..Message::default() };
            }
            indexes.push(index);
        }
        Ok(indexes)
    }

    /// Adds a type, and returns its full name.
    fn name(&mut self, scope: &str, name: &str, kind: Kind, symbols: Symbols) -> Result<String, String> {
        let name = joined(scope, name);
        if name.len() > MAX_NAME_BYTES || name.split('.').count() > MAX_SCOPES {
            return Err(format!("has a name of more than {MAX_NAME_BYTES} bytes or {MAX_SCOPES} parts"));
        }
        if self.kinds.len().max(self.messages.len()) >= MAX_TYPES {
            return Err(format!("has more than {MAX_TYPES} types"));
        }
        self.kinds.entry(name.clone()).or_insert((kind, symbols));
        Ok(name)
    }

    fn field(&self, message: &Message, field: &FieldDescriptorProto) -> Result<Field, String> {
        let name = field.type_name();
        let (named, symbols) = self.resolve(&message.name, name).cloned().unzip();
        let is_like_group = !message.is_proto3
            && name.rsplit('.').next().is_some_and(|name| name.eq_ignore_ascii_case(field.name()));
        let kind = match (field.r#type(), named) {
            (Type::Group, Some(Kind::Message(index))) => Kind::Group(index),
            (_, Some(Kind::Message(index))) if is_like_group && message.nested.contains(&index) => {
                Kind::MessageOrGroup(index)
            }
            (_, Some(kind)) => kind,
            _ if ["confluent.", "google."]
                .iter()
                .any(|known| name.trim_start_matches('.').starts_with(known)) =>
            {
                Kind::Opaque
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
        let scalar = match kind {
            _ if name.is_empty() => field.r#type(),
            Kind::Varint => Type::Enum,
            _ => Type::Message,
        };
        let is_plain =
            field.label() == Label::Optional && field.oneof_index.is_none() && !field.proto3_optional();
        Ok(Field {
            name: field.name().to_owned(),
            number: field.number().cast_unsigned(),
            kind,
            is_repeated: field.label() == Label::Repeated,
            is_required: field.label() == Label::Required && !matches!(kind, Kind::Opaque),
            omits_default: (message.is_proto3 || message.is_map_entry) && is_plain && scalar != Type::Message,
            scalar,
            symbols: symbols.unwrap_or_default(),
        })
    }

    /// Searches a type from the innermost scope outwards.
    fn resolve(&self, mut scope: &str, name: &str) -> Option<&(Kind, Symbols)> {
        if let Some(full) = name.strip_prefix('.') {
            return self.kinds.get(full);
        }
        while !name.is_empty() {
            let found = self.kinds.get(&joined(scope, name));
            if found.is_some() || scope.is_empty() {
                return found;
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
