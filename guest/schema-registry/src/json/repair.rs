//! Removes flaws of a schema that registries accept, and that do not affect validation.

use std::collections::BTreeSet;

use jsonschema::Draft;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde_json::Value;

const NOT_IN_URI: &AsciiSet = &CONTROLS
    .add(b' ')
    .add(b'"')
    .add(b'<')
    .add(b'>')
    .add(b'[')
    .add(b']')
    .add(b'\\')
    .add(b'^')
    .add(b'`')
    .add(b'{')
    .add(b'|')
    .add(b'}');

/// Reads a document. A registry ignores a `$schema` that it does not know.
pub(super) fn read(text: &str) -> Result<Value, String> {
    let mut document = json_validator::read_schema(text)?;
    if Draft::Draft7.detect(&document) == Draft::Unknown {
        document.as_object_mut().map(|members| members.remove("$schema"));
    }
    repair(&mut document, true);
    Ok(document)
}

/// Escapes the characters of a reference that no URI may contain.
pub(super) fn as_uri(reference: &str) -> String {
    utf8_percent_encode(reference, NOT_IN_URI).collect()
}

/// Repairs a schema or a list of them. Within an unknown keyword, names need not be keywords, so nothing is removed.
fn repair(schema: &mut Value, is_schema: bool) {
    match schema {
        Value::Array(items) => items.iter_mut().for_each(|item| repair(item, is_schema)),
        Value::Object(members) => members.retain(|keyword, value| {
            repair_keyword(keyword, value, is_schema);
            !is_schema || !is_void(keyword, value)
        }),
        _ => {}
    }
}

fn repair_keyword(keyword: &str, value: &mut Value, is_schema: bool) {
    match (keyword, value) {
        ("$ref" | "$id" | "id", Value::String(reference)) => *reference = as_uri(reference),
        ("enum" | "required" | "type", Value::Array(items)) => {
            let mut seen = BTreeSet::new();
            items.retain(|item| seen.insert(item.to_string()));
        }
        ("const" | "default" | "examples", _) => {}
        (
            "$defs" | "definitions" | "dependencies" | "dependentSchemas" | "patternProperties"
            | "properties",
            Value::Object(named),
        ) => {
            named.values_mut().for_each(|inner| repair(inner, is_schema));
        }
        (_, value) => {
            let (_, levels) = super::depth::subschemas(keyword, value);
            repair(value, is_schema && levels.is_some());
        }
    }
}

/// Returns true for a keyword without effect that a meta-schema refuses.
fn is_void(keyword: &str, value: &Value) -> bool {
    match keyword {
        "required" => value.is_boolean() || value.as_array().is_some_and(Vec::is_empty),
        "examples" => !value.is_array(),
        "$comment" | "description" | "title" => !value.is_string(),
        "deprecated" | "readOnly" | "writeOnly" => !value.is_boolean(),
        _ => false,
    }
}
