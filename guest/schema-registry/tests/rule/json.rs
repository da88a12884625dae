//! JSON Schema.

use serde_json::{Value, json};
use verbatim_kit::registry::{Format, Schema};
use verbatim_kit::rule::Verdict;

use super::{accepts, damaged, is_unusable, random, refuses, register, schema, survives_damage, verdict};

const ORDER: &str = r##"{"type": "object", "required": ["id"], "additionalProperties": false, "properties": {
    "id": {"type": "string", "pattern": "^[a-z0-9]+$", "maxLength": 4}, "total": {"multipleOf": 0.5, "minimum": 0},
    "tags": {"uniqueItems": true, "items": {"anyOf": [{"enum": ["é", 1, null]}, {"$ref": "#"}]}}}}"##;
const VALID: &str =
    r#"{"id": 1, "id": "a1", "total": 12.5e0, "tags": ["\u00e9", 1.0, null, {"id": "b", "total": 10}]}"#;

pub(crate) fn json(schema: &Value) {
    register(Schema::new(Format::JsonSchema, schema.to_string()));
}

#[test]
fn damaged_text_gets_the_verdict_of_its_parsed_value() {
    let mut rng = random();
    let order = ORDER.parse().unwrap();
    let reference = jsonschema::draft7::new(&order).unwrap();
    json(&order);
    accepts(VALID);
    for _ in 0..20_000 {
        let text = damaged(&mut rng, VALID.as_bytes());
        let is_valid = serde_json::from_slice(&text).is_ok_and(|value| reference.is_valid(&value));
        assert_eq!(verdict(&text) == Verdict::Accept, is_valid, "{}", text.escape_ascii());
    }
    let expected =
        r#"the value with schema id 7 at "/id" violates `maxLength`: it is longer than 4 characters"#;
    assert_eq!(verdict(r#"{"id": "secret"}"#), Verdict::refuse(expected));
}

#[test]
fn the_default_draft_is_7_and_formats_are_not_checked() {
    for dialect in [json!({}), json!({"$schema": "https://example.com/own"})] {
        let mut tuple = dialect;
        tuple["items"] = json!([{"format": "date-time", "contentEncoding": "base64", "contentMediaType": "application/json"}, false]);
        json(&tuple);
        accepts(r#"["2026-01-31 12:00"]"#);
        refuses("[1, 2]", r#"at "/1""#);
    }
    json(&json!({"$schema": "https://json-schema.org/draft/2020-12/schema", "prefixItems": [false]}));
    refuses("[1]", r#"at "/0""#);
}

#[test]
fn a_ref_resolves_only_to_references() {
    let unit = r#"{"definitions": {"unit": {"oneOf": [{"pattern": "^[\\w-.]+$"}]}}}"#;
    let item = r#"{"properties": {"unit": {"$ref": "unit.json#/definitions/unit"}}}"#;
    for id in [None, Some("https://example.com/a/order.json"), Some("order.json")] {
        for name in
            ["item.json", "Item", "./parts/item.json", "../item.json", "https://example.com/item.json"]
        {
            let mut root = json!({"items": {"$ref": name}});
            root.as_object_mut().unwrap().extend(id.map(|id| ("$id".into(), id.into())));
            register(schema(Format::JsonSchema, &root.to_string(), &[("unit.json", unit), (name, item)]));
            assert_eq!(verdict(r#"[{"unit": "k-g"}]"#), Verdict::Accept, "{id:?}, {name}");
            refuses(r#"[{"unit": "k g"}]"#, r#"at "/0/unit" violates `oneOf`"#);
        }
    }
    for name in ["https://example.com/other-item.json", "file:///schema.json"] {
        register(schema(Format::JsonSchema, &json!({"$ref": name}).to_string(), &[("item.json", "{}")]));
        is_unusable("not among its references");
    }
    // Each copy of this reference asks for another one.
    let endless = r#"{"items": {"$ref": "a/b.json"}}"#;
    register(schema(Format::JsonSchema, endless, &[("a/b.json", endless)]));
    is_unusable("cannot be used");
}

#[test]
fn long_chains_of_refs_lower_the_depth_of_values() {
    let chain = |len: usize| {
        let link = |index: usize| {
            (index.to_string(), json!({"allOf": [{"$ref": format!("#/definitions/{}", index + 1)}]}))
        };
        let mut links: Value = (0..len).map(link).collect();
        links[len.to_string()] = json!({"items": {"$ref": "#/definitions/0"}});
        json(&json!({"definitions": links, "$ref": "#/definitions/0"}));
    };
    let nested = |levels| "[".repeat(levels) + &"]".repeat(levels);
    chain(0);
    accepts(nested(127));
    refuses(nested(128), "recursion limit");
    chain(9);
    accepts(nested(18));
    refuses(nested(127), "levels, which is the limit for this schema");
    chain(200);
    is_unusable("too long a chain of `$ref`");
    json(&json!({"anyOf": [{"$ref": "#"}]}));
    is_unusable("has a circle");
}

#[test]
fn schemas_and_values_have_limits() {
    json(&json!({}));
    refuses(format!("1{}", " ".repeat(1 << 20)), "more than 1048576 bytes");
    let patterns: Vec<Value> = (0..200).map(|index| json!({"pattern": format!("a+{index}")})).collect();
    for (schema, expected) in [
        ((0..70).fold(json!({}), |inner, _| json!({"not": inner})), "levels"),
        ((0..25).fold(json!({"$ref": "#"}), |inner, _| json!({"items": inner})), "below level 24"),
        (json!({"allOf": patterns}), "more than 64 MiB"),
        (json!({"properties": {"a".repeat(100_000): {"allOf": vec![json!({}); 1_000]}}}), "more than 64 MiB"),
        (json!({"pattern": "((a{999}){999}){999}"}), "too large patterns"),
        (json!({"pattern": "(?=a)((a{999}){999}){999}"}), "too large patterns"),
        (json!({"type": "text"}), r#"the schema is invalid at "/type""#),
    ] {
        json(&schema);
        is_unusable(expected);
    }
}

#[test]
fn damaged_schemas_cause_no_panic() {
    survives_damage(Format::JsonSchema, ORDER, VALID.as_bytes());
}

#[test]
fn an_id_that_is_only_a_pointer_does_not_switch_a_subschema_off() {
    for draft in [
        "http://json-schema.org/draft-07/schema#",
        "https://json-schema.org/draft/2019-09/schema",
        "https://json-schema.org/draft/2020-12/schema",
    ] {
        for root in [json!({}), json!({"$id": "http://example.com/root.json"})] {
            let mut schema = root;
            schema["$schema"] = json!(draft);
            schema["properties"] = json!({"f": {"$id": "#/properties/f", "type": "integer"}});
            json(&schema);
            accepts(r#"{"f": 1}"#);
            refuses(r#"{"f": "x"}"#, "violates `type`");
        }
    }
}
