//! Writes a version and one of its records in each format. The value of a field shows its origin.

use serde_json::{Value, json};
use verbatim_kit::registry::Format;

use super::model::{Field, Kind, Leaf, Version};
use crate::{varint, zigzag};

fn text(origin: usize) -> String {
    format!("<data of {origin}>")
}

fn number(origin: usize) -> u32 {
    1_234_567_000 + u32::try_from(origin).unwrap()
}

/// Returns the bytes by which a readable value is recognized.
pub(super) fn sought(format: Format, leaf: &Leaf) -> Vec<u8> {
    match (leaf.kind, format) {
        (Kind::Number, Format::Avro) => zigzag(number(leaf.origin).into()),
        (Kind::Number, Format::Protobuf) => varint(number(leaf.origin).into()),
        (Kind::Number, _) => number(leaf.origin).to_string().into(),
        _ => text(leaf.origin).into(),
    }
}

pub(super) fn schema(format: Format, version: &Version) -> String {
    match format {
        Format::Avro => avro_schema(version, 0, &mut Vec::new()).to_string(),
        Format::Protobuf => format!("syntax = 'proto3';{}", proto_schema(version, 0, &mut Vec::new())),
        _ => {
            let types = version
                .0
                .iter()
                .enumerate()
                .map(|(index, fields)| (format!("R{index}"), json_schema(fields)));
            json!({"$ref": "#/definitions/R0", "definitions": Value::from_iter(types)}).to_string()
        }
    }
}

pub(super) fn value(format: Format, version: &Version) -> Vec<u8> {
    match format {
        Format::Avro => avro_value(version, 0),
        Format::Protobuf => [vec![0], proto_value(version, 0)].concat(),
        _ => json_value(version, 0).to_string().into(),
    }
}

fn tags(field: &Field) -> Value {
    if field.is_tagged { json!(["OTHER", format!("T{}", field.origin)]) } else { json!([]) }
}

fn avro_schema(version: &Version, record: usize, defined: &mut Vec<usize>) -> Value {
    if defined.contains(&record) {
        return json!(format!("R{record}"));
    }
    defined.push(record);
    let fields = version.0[record].iter().map(|field| {
        let kind = match field.kind {
            Kind::Text => json!("string"),
            Kind::Number => json!("long"),
            Kind::Texts => json!({"type": "array", "items": "string"}),
            Kind::Record(inner) => json!(["null", avro_schema(version, inner, defined)]),
            Kind::Records(inner) => json!({"type": "array", "items": avro_schema(version, inner, defined)}),
        };
        json!({"name": field.name, "aliases": field.aliases, "type": kind, "confluent:tags": tags(field)})
    });
    json!({"type": "record", "name": format!("R{record}"), "fields": Value::from_iter(fields)})
}

fn avro_value(version: &Version, record: usize) -> Vec<u8> {
    let of_field = |field: &Field| {
        let string =
            [zigzag(text(field.origin).len().try_into().unwrap()), text(field.origin).into()].concat();
        match field.kind {
            Kind::Text => string,
            Kind::Number => zigzag(number(field.origin).into()),
            Kind::Texts => [vec![2], string, vec![0]].concat(),
            Kind::Record(inner) => [vec![2], avro_value(version, inner)].concat(),
            Kind::Records(inner) => [vec![2], avro_value(version, inner), vec![0]].concat(),
        }
    };
    version.0[record].iter().flat_map(of_field).collect()
}

fn proto_schema(version: &Version, record: usize, defined: &mut Vec<usize>) -> String {
    if defined.contains(&record) {
        return String::new();
    }
    defined.push(record);
    let mut fields = String::new();
    let mut others = String::new();
    for field in &version.0[record] {
        let kind = match field.kind {
            Kind::Text => "string".to_owned(),
            Kind::Number => "int64".to_owned(),
            Kind::Texts => "repeated string".to_owned(),
            Kind::Record(inner) => format!("R{inner}"),
            Kind::Records(inner) => format!("repeated R{inner}"),
        };
        if let Kind::Record(inner) | Kind::Records(inner) = field.kind {
            others += &proto_schema(version, inner, defined);
        }
        let options = if field.is_tagged {
            format!(" [(confluent.field_meta).tags = 'T{}']", field.origin)
        } else {
            String::new()
        };
        fields += &format!(" {kind} {} = {}{options}; /* {} */", field.name, field.number, field.origin);
    }
    format!(" message R{record} {{{fields} }}{others}")
}

fn proto_value(version: &Version, record: usize) -> Vec<u8> {
    let of_field = |field: &Field| {
        let tag = |wire_type: u64| varint((field.number as u64) << 3 | wire_type);
        let delimited = |content: Vec<u8>| [tag(2), varint(content.len() as u64), content].concat();
        match field.kind {
            Kind::Text | Kind::Texts => delimited(text(field.origin).into()),
            Kind::Number => [tag(0), varint(number(field.origin).into())].concat(),
            Kind::Record(inner) | Kind::Records(inner) => delimited(proto_value(version, inner)),
        }
    };
    version.0[record].iter().flat_map(of_field).collect()
}

fn json_schema(fields: &[Field]) -> Value {
    let properties = fields.iter().map(|field| {
        let reference = |inner| json!({"$ref": format!("#/definitions/R{inner}")});
        let mut schema = match field.kind {
            Kind::Text => json!({"type": "string"}),
            Kind::Number => json!({"type": "integer"}),
            Kind::Texts => json!({"type": "array", "items": {"type": "string"}}),
            Kind::Record(inner) => reference(inner),
            Kind::Records(inner) => json!({"type": "array", "items": reference(inner)}),
        };
        schema["confluent:tags"] = tags(field);
        (field.name.clone(), schema)
    });
    json!({"type": "object", "properties": Value::from_iter(properties)})
}

fn json_value(version: &Version, record: usize) -> Value {
    let members = version.0[record].iter().map(|field| {
        let value = match field.kind {
            Kind::Text => json!(text(field.origin)),
            Kind::Number => json!(number(field.origin)),
            Kind::Texts => json!([text(field.origin)]),
            Kind::Record(inner) => json_value(version, inner),
            Kind::Records(inner) => json!([json_value(version, inner)]),
        };
        (field.name.clone(), value)
    });
    Value::from_iter(members)
}
