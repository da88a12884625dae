//! Explains why a value is invalid, in few words and with little memory.

use jsonschema::error::ValidationErrorKind;
use jsonschema::{Draft, ValidationError};
use serde_json::{Value, json};

/// The limit for each part of a message that can contain names from a record.
const MAX_CHARS: usize = 160;
/// Marks the conditions of `hide_alternatives` with the keyword that they replace.
const HIDDEN: &str = "x-hidden-keyword";

/// Returns the place and the constraint of an error. Messages go into logs, so they omit the data.
pub(crate) fn explained(error: &ValidationError<'_>) -> String {
    let hidden = match error.kind() {
        ValidationErrorKind::Not { schema } => schema.get(HIDDEN).and_then(Value::as_str),
        _ => None,
    };
    let (keyword, reason) = match hidden {
        Some("anyOf") => ("anyOf", "it must match at least one alternative".to_owned()),
        Some(keyword) => (keyword, "it must match exactly one alternative".to_owned()),
        None => (error.kind().keyword(), shortened(&error.masked_with("it").to_string())),
    };
    format!("at \"{}\" violates `{keyword}`: {reason}", shortened(error.instance_path().as_str()))
}

/// Returns the beginning of a text, on one line.
pub fn shortened(text: &str) -> String {
    let mut chars = text.chars().map(|char| if char.is_control() { '\u{fffd}' } else { char });
    let start: String = chars.by_ref().take(MAX_CHARS).collect();
    if chars.next().is_some() { start + "..." } else { start }
}

/// Turns each `anyOf` and `oneOf` into a condition with the same meaning. Otherwise, the library collects all
/// errors of all alternatives, whose number can grow exponentially with the depth of a value. Returns true if there was one.
pub(crate) fn hide_alternatives(schema: &mut Value, draft: Draft) -> bool {
    let hide = |changed: bool, inner: &mut Value| hide_alternatives(inner, draft) | changed;
    let members = match schema {
        Value::Array(items) => return items.iter_mut().fold(false, hide),
        Value::Object(members) => members,
        _ => return false,
    };
    let mut changed = members.values_mut().fold(false, hide);
    for keyword in ["anyOf", "oneOf"] {
        if !members.get(keyword).is_some_and(Value::is_array) {
            continue;
        }
        let alternatives = members.remove(keyword).unwrap_or_default();
        // Old drafts have no `if`. Newer ones need it, because `unevaluatedProperties` does not look into `not`.
        let has_if = !matches!(draft, Draft::Draft4 | Draft::Draft6);
        let condition = optional(&alternatives, has_if).unwrap_or_else(|| {
            let original = json!({ keyword: alternatives });
            if has_if {
                json!({ "if": original, "else": { "not": { HIDDEN: keyword } } })
            } else {
                json!({ "not": { HIDDEN: keyword, "not": original } })
            }
        });
        if let Value::Array(all) = members.entry("allOf").or_insert(json!([])) {
            all.push(condition);
        }
        changed = true;
    }
    changed
}

/// Turns a choice between null and one other type into a condition that fails with the error of that type.
fn optional(alternatives: &Value, has_if: bool) -> Option<Value> {
    let is = |schema: &Value, name: &str| schema.get("type").is_some_and(|kind| kind == name);
    let (nothing, other) = match alternatives.as_array()?.as_slice() {
        [nothing, other] | [other, nothing] if is(nothing, "null") => (nothing, other),
        _ => return None,
    };
    if has_if {
        // Without these keywords, null can match both alternatives.
        return other.get("type").or(other.get("$ref")).map(|_| json!({ "if": nothing, "else": other }));
    }
    let kind =
        ["array", "object"].into_iter().find(|kind| is(other, kind) && other.get("allOf").is_none())?;
    let mut widened = other.as_object()?.clone();
    widened.insert("type".to_owned(), json!([kind, "null"]));
    Some(widened.into())
}
