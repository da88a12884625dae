//! Reads a schema as leniently as a registry does. apache-avro refuses names, defaults and references that Java accepts.

use std::collections::BTreeMap;

use serde_json::Value;
use verbatim_kit::registry;

use super::layout::{Field, Layout, Logical, Record, Type};
use crate::mask::annotation::Annotation;
use crate::mask::shape::tags;
use crate::tokens::tokens;
use crate::wire::MAX_NAME_BYTES;

pub(super) fn parse(source: &registry::Schema) -> Result<Layout, String> {
    let mut parser = Parser::default();
    let mut root = (Type::Null, Vec::new());
    // Each schema sees all types of those before it.
    for text in source.references.iter().map(|(_, text)| text).chain([&source.text]) {
        let without_comments = || json_validator::read_schema(&tokens(text).collect::<Vec<_>>().join(" "));
        let schema = json_validator::read_schema(text).or_else(|error| without_comments().or(Err(error)))?;
        root = parser.schema(&schema, "").map_err(|flaw| format!("is not valid Avro: {flaw}"))?;
        parser.weight += 16 * text.len();
    }
    let Parser { records, annotations, weight, .. } = parser;
    Ok(Layout { root: root.0, names: root.1, records, annotations, weight })
}

/// A type with its name or, for a union, the names of its branches.
type Parsed = Result<(Type, Vec<String>), String>;

#[derive(Default)]
struct Parser {
    named: BTreeMap<String, Type>,
    records: Vec<Record>,
    annotations: Vec<Annotation>,
    weight: usize,
}

impl Parser {
    fn schema(&mut self, schema: &Value, namespace: &str) -> Parsed {
        let kind = match schema.get("type").unwrap_or(schema) {
            Value::String(kind) => kind.as_str(),
            Value::Array(branches) => return self.union(branches, namespace),
            _ => return self.schema(attribute(schema, "type", Some)?, namespace),
        };
        let mut inner =
            |name| self.schema(attribute(schema, name, Some)?, namespace).map(|(inner, _)| inner.into());
        let logical = logical(schema).unwrap_or(Logical::None);
        let encoding = match kind {
            "null" => Type::Null,
            "boolean" => Type::Boolean,
            "int" => Type::Int(logical),
            "long" => Type::Long(logical),
            "float" => Type::Float,
            "double" => Type::Double,
            "bytes" => Type::Bytes(logical),
            "string" if logical == Logical::Uuid => Type::String(logical),
            "string" => Type::String(self.annotated(schema).unwrap_or(Logical::None)),
            "array" if schema.is_object() => Type::Array(inner("items")?),
            "map" if schema.is_object() => Type::Map(inner("values")?),
            "record" | "error" | "enum" | "fixed" if schema.is_object() => {
                return self.define(kind, schema, namespace);
            }
            name => return self.resolve(name, namespace),
        };
        Ok((encoding, vec![kind.to_owned()]))
    }

    fn annotated(&mut self, schema: &Value) -> Option<Logical> {
        let index = u32::try_from(self.annotations.len()).ok()?;
        self.annotations.push(*Annotation::of(schema)?);
        Some(Logical::Annotated(index))
    }

    fn union(&mut self, branches: &[Value], namespace: &str) -> Parsed {
        let (encodings, names): (Vec<_>, Vec<_>) =
            branches.iter().map(|branch| self.schema(branch, namespace)).collect::<Result<_, _>>()?;
        if encodings.iter().any(|branch| matches!(branch, Type::Union(_))) {
            return Err("a union contains a union".to_owned());
        }
        Ok((Type::Union(encodings.into()), names.into_iter().flatten().collect()))
    }

    /// Finds a type in this namespace or, as Java does, among those without one.
    fn resolve(&mut self, name: &str, namespace: &str) -> Parsed {
        let found = self.named.get_key_value(&full_name(name, namespace)?).or(self.named.get_key_value(name));
        let (name, encoding) = found.ok_or_else(|| format!("it lacks the type {name}"))?;
        self.weight += name.len();
        Ok((encoding.clone(), vec![name.clone()]))
    }

    fn define(&mut self, kind: &str, schema: &Value, namespace: &str) -> Parsed {
        let namespace = schema.get("namespace").and_then(Value::as_str).unwrap_or(namespace);
        let name = full_name(attribute(schema, "name", Value::as_str)?, namespace)?;
        let encoding = match kind {
            "enum" => {
                let symbols = attribute(schema, "symbols", Value::as_array)?;
                let default = symbols.iter().position(|symbol| Some(symbol) == schema.get("default"));
                Type::Enum(texts(symbols).into(), default.unwrap_or(0))
            }
            "fixed" => match attribute(schema, "size", Value::as_u64)? {
                0 => Type::Empty,
                size => Type::Fixed(size, logical(schema).unwrap_or(Logical::None)),
            },
            _ => self.record(&name, schema)?,
        };
        self.weight += 2 * name.len();
        self.named.insert(name.clone(), encoding.clone());
        Ok((encoding, vec![name]))
    }

    fn record(&mut self, name: &str, schema: &Value) -> Result<Type, String> {
        let declared = attribute(schema, "fields", Value::as_array)?;
        // Its fields can refer to it.
        let index = self.records.len();
        self.records.push(Record { name: name.to_owned(), tags: tags(schema), fields: Vec::new() });
        self.named.insert(name.to_owned(), Type::Record(index));
        let (namespace, _) = name.rsplit_once('.').unwrap_or_default();
        let mut encoding = Type::Empty;
        for field in declared {
            let field = Field {
                name: limited(attribute(field, "name", Value::as_str)?)?.to_owned(),
                aliases: field.get("aliases").and_then(Value::as_array).map_or(Vec::new(), |all| texts(all)),
                tags: field_tags(field),
                encoding: self.schema(attribute(field, "type", Some)?, namespace)?.0,
            };
            if let Some(record) = self.records.get_mut(index).filter(|_| !field.encoding.is_empty()) {
                record.fields.push(field);
                encoding = Type::Record(index);
            }
        }
        Ok(encoding)
    }
}

fn attribute<'a, T>(schema: &'a Value, name: &str, read: fn(&'a Value) -> Option<T>) -> Result<T, String> {
    schema.get(name).and_then(read).ok_or_else(|| format!("`{name}` is missing or has a wrong type"))
}

/// Returns the tags of a field, also if they are written at its type or at a branch of that.
fn field_tags(field: &Value) -> Vec<String> {
    let types =
        field.get("type").map(|kind| kind.as_array().map_or(std::slice::from_ref(kind), Vec::as_slice));
    types.into_iter().flatten().chain([field]).flat_map(tags).collect()
}

fn texts(list: &[Value]) -> Vec<String> {
    list.iter().map(|text| text.as_str().unwrap_or_default().to_owned()).collect()
}

fn limited(name: &str) -> Result<&str, String> {
    if name.len() > MAX_NAME_BYTES {
        Err(format!("a name has more than {MAX_NAME_BYTES} bytes"))
    } else {
        Ok(name)
    }
}

fn full_name(name: &str, namespace: &str) -> Result<String, String> {
    Ok(match limited(name)?.rsplit_once('.').unwrap_or((limited(namespace)?, name)) {
        ("", name) => name.to_owned(),
        (namespace, name) => format!("{namespace}.{name}"),
    })
}

fn logical(schema: &Value) -> Option<Logical> {
    let number = |name| u16::try_from(schema.get(name)?.as_u64()?).ok();
    Some(match schema.get("logicalType")?.as_str()? {
        "uuid" => Logical::Uuid,
        "decimal" => Logical::Decimal {
            precision: number("precision").unwrap_or(u16::MAX),
            scale: number("scale").unwrap_or(0),
        },
        "big-decimal" => Logical::BigDecimal,
        "time-millis" => Logical::Time(1_000),
        "time-micros" => Logical::Time(1_000_000),
        _ => Logical::None,
    })
}
