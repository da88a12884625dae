//! Masks that name no path of the protected field: a list of the readable fields, and tags.

use serde_json::{Value, json};
use verbatim_kit::registry::{Format, Schema, Severity};

use super::avro::avro;
use super::json::json;
use super::protobuf::proto;
use super::{avro_record, blocks, judge_masked, keys, masked, register, reported};

fn masked_json(masks: &str, value: &Value) -> Value {
    serde_json::from_slice(&masked(masks, value.to_string())).unwrap()
}

#[test]
fn json_keeps_only_what_is_listed() {
    let item = json!({"properties": {"id": {}, "owner": {"type": "string"}}});
    json(
        &json!({"properties": {"id": {}, "items": {"items": item}, "by_user": {"additionalProperties": item}, "buyer": item}}),
    );
    let value = json!({"id": 1, "items": [{"id": 2, "owner": "a"}], "by_user": {"b": {"id": 3}}, "buyer": "c", "undeclared": [4]});
    let expected = json!({"id": 1, "items": [{"id": 2, "owner": "***"}], "by_user": {}, "buyer": "***", "undeclared": []});
    for list in ["$..id", "$.id,$.items[*].id,$.buyer.id,"] {
        assert_eq!(masked_json(&format!("readable={list}"), &value), expected, "{list}");
    }
    assert_eq!(masked_json("readable=$.items $..owner=x", &value)["items"], json!([{"id": 2, "owner": "x"}]));
    assert_eq!(masked_json("readable=off", &value), value);
    assert_eq!(masked_json("readable=$.id", &json!("a")), "***");
}

#[test]
fn binary_formats_keep_only_what_is_listed() {
    avro(&json!({"type": "record", "name": "A", "fields": [{"name": "card", "aliases": ["id"], "type": "int"}]}).to_string());
    assert_eq!(masked("readable=$.id", [2]), [0]);
    avro(&avro_record("A", json!({"a": ["string", avro_record("B", json!({"id": "int"}))], "m": {"type": "map", "values": "B"}})).to_string());
    assert_eq!(masked("readable=$..id", b"\0\x02x\x02\x02k\x02\0"), b"\0\x06***\0");
    judge_masked("readable=$..id,$.typo", b"");
    reported(Severity::Note, "has no field $.typo");
    avro(r#""bytes""#);
    assert_eq!(masked("readable=$.id", "secret"), [0]);
    proto("message A { optional int32 id = 1; optional int32 card = 2; }");
    assert_eq!(masked("readable=$.id", [0, 8, 5, 16, 5, 24, 5]), [0, 8, 5, 16, 0]);
}

#[test]
fn a_wrong_list_or_tag_is_refused() {
    for (key, value) in
        [("readable", ""), ("readable", "id"), ("mask.tag:", "auto"), ("optional.$.a", "true")]
    {
        let error = schema_registry::configure(keys(&[(key, value)])).err().unwrap();
        assert!(error.contains(key), "{error}");
    }
}

#[test]
fn each_spelling_of_a_protobuf_tag_counts() {
    let data = [0, 10, 4, 8, 5, 16, 5];
    for inner in [
        "optional int32 a = 1 [(confluent.field_meta).tags = 'X', (confluent.field_meta).tags = 'PII'];",
        "oneof o { int32 a = 1 [(.confluent.field_meta) = { doc: 'tags' tags: ['X', \"PII\"] }]; }",
        "enum E { Z = 0; } optional int32 a = 1 [deprecated = true, (confluent.field_meta) = { tags: 'PII' }];",
    ] {
        // Only the lenient parser accepts the second package.
        for package in ["shop", "db-1.2024"] {
            proto(&format!(
                "package {package}; message A {{ message B {{ {inner} optional int32 tags = 2; }} optional B b = 1; }}"
            ));
            assert_eq!(masked("tag:PII", data), [0, 10, 4, 8, 0, 16, 5], "{inner}");
        }
    }
    proto(
        "message A { optional B b = 1; } message B { option (confluent.message_meta) = { tags: ['PII'] }; optional int32 a = 1; }",
    );
    assert_eq!(masked("tag:PII", data), [0, 10, 2, 8, 0]);
    assert_eq!(masked("tag:PII $.b=off", data), [0, 10, 2, 8, 0]);

    let delimited =
        |tag: &[u8], content: &[u8]| [tag, &[content.len().try_into().unwrap()], content].concat();
    let options = delimited(&[0x82, 0x44], &delimited(&[26], b"PII"));
    let field = [delimited(&[10], b"a"), vec![24, 1, 32, 1, 40, 5], delimited(&[66], &options)].concat();
    let file = delimited(&[34], &[delimited(&[10], b"A"), delimited(&[18], &field)].concat());
    register(Schema::new(Format::Protobuf, data_encoding::BASE64.encode(&file)));
    assert_eq!(masked("tag:PII", [0, 8, 5]), [0, 8, 0]);
}

#[test]
fn a_tag_that_no_version_has_is_a_problem() {
    avro(&avro_record("A", json!({"a": {"type": "int", "confluent:tags": ["PII"]}})).to_string());
    assert_eq!(masked("tag:PII=1", [8]), [2]);
    judge_masked("tag:pii", &[8]);
    reported(Severity::Problem, "does not declare the masked field tag:pii");
}

#[test]
fn a_tag_stays_in_its_branch_of_a_union() {
    let tagged = json!({"type": "int", "confluent:tags": ["PII"]});
    let product = avro_record("Product", json!({"name": "int"}));
    let mut person = avro_record("Person", json!({"name": "int"}));
    person["confluent:tags"] = json!(["PII"]);
    for first in [avro_record("Customer", json!({"name": tagged})), person] {
        avro(&json!([first, product]).to_string());
        assert_eq!(masked("tag:PII", [0, 8]), [0, 0]);
        assert_eq!(masked("tag:PII", [2, 8]), [2, 8]);
    }
    let object = |name: Value| json!({"properties": {"name": name}});
    let tagged = json!({"type": "string", "confluent:tags": ["PII"]});
    json(&json!({"anyOf": [object(tagged), object(json!({"type": "integer"}))]}));
    judge_masked("tag:PII", b"");
    reported(Severity::Note, "declares $.name several times");
}

#[test]
fn a_name_at_any_depth_leaves_no_keys_of_maps_readable() {
    proto(
        "message A { optional int32 id = 1; map<int64, B> by_card = 2; } message B { optional int32 id = 1; }",
    );
    assert_eq!(masked("readable=$..id", [0, 8, 5, 18, 6, 8, 77, 18, 2, 8, 1]), [0, 8, 5]);
    json(
        &json!({"properties": {"id": {}, "contacts": {"properties": {"count": {}}, "additionalProperties": {}}}}),
    );
    let value = json!({"id": 1, "contacts": {"ann@example.com": 2}});
    assert_eq!(masked_json("readable=$..id", &value), json!({"id": 1, "contacts": {}}));
}

#[test]
fn a_field_without_a_replacement_is_named_before_its_records_are_held_back() {
    let tagged = json!({"type": "string", "pattern": "^(?=.*1)(?=.*7)[0-9]+$", "confluent:tags": ["PII"]});
    json(&json!({"properties": {"id": {}, "ssn": tagged, "kind": {"enum": ["a"]}}}));
    let value = r#"{"ssn":"717","kind":"a"}"#;
    for masks in ["tag:PII", "readable=$.id"] {
        judge_masked(masks, b"");
        reported(Severity::Note, "allows no automatic replacement for $..ssn");
        blocks(masks, value, "`--mask '$..ssn=VALUE'`");
        assert_eq!(masked(&format!("{masks} $..ssn=17"), value), br#"{"ssn":"17","kind":"a"}"#);
    }
    let phones = json!({"type": "array", "items": {"type": "string"}, "minItems": 2, "uniqueItems": true});
    json(&json!({"properties": {"id": {}, "phones": phones}}));
    assert_eq!(
        masked_json("readable=$.id", &json!({"phones": ["1", "2"]})),
        json!({"phones": ["***1", "***2"]})
    );
}
