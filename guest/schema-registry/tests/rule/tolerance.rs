//! What registries and their serializers accept.

use serde_json::json;
use verbatim_kit::registry::{self, Format, Schema, Severity};
use verbatim_kit::rule::Verdict;

use super::avro::avro;
use super::json::json;
use super::protobuf::proto;
use super::{
    accepts, avro_record, framed, is_unusable, judge, judge_masked, keys, masked, record, refuses, register,
    reported, says, schema,
};

const DRAFT_4: &str = "http://json-schema.org/draft-04/schema#";

#[test]
fn a_large_count_keeps_a_bracket_in_its_class() {
    json(&json!({"$schema": "https://json-schema.org/draft/2020-12/schema", "pattern": "^[^]]{1,40000}$"}));
    accepts(r#""xy""#);
    refuses(r#""x]""#, "violates `pattern`");
}

#[test]
fn json_schemas_with_rich_patterns_or_harmless_flaws_are_enforced() {
    for (pattern, valid, invalid) in [
        (r"^(?![.]$)[0-9]*[.]?[0-9]*$", "12.50", "."),
        (r"^(?!\s*$).+", "x", " "),
        (r"^[\p{L} .'-]{1,20}$", "Öl", "7"),
        (r"^\p{Lu}[\p{L} ]{1,2000}$", "Öl", "Ö7"),
        ("^.{1,4000}$", "x", ""),
        ("(?i)^eur$", "EUR", "usd"),
        (r"^\p{Alnum}+$", "a1", "-"),
    ] {
        json(&json!({"pattern": pattern}));
        accepts(json!(valid).to_string());
        assert_eq!(registry::take_reports(), []);
        refuses(json!(invalid).to_string(), "violates `pattern`");
    }
    let text = json!({"type": "string"});
    for flawed in [
        json!({"$schema": DRAFT_4, "required": [], "properties": {"title": text}}),
        json!({"required": ["title", "title"], "properties": {"title": text}}),
        json!({"properties": {"title": {"type": "string", "examples": "x"}}}),
        json!({"properties": {"title": {"$ref": "#/definitions/Größe"}}, "definitions": {"Größe": text}}),
    ] {
        json(&flawed);
        accepts(r#"{"title": "x"}"#);
        refuses(r#"{"title": 1}"#, "violates `type`");
    }
}

#[test]
fn a_refusal_names_the_field_within_an_optional_part() {
    let row =
        json!({"oneOf": [{"type": "null"}, {"type": "object", "properties": {"price": {"type": "number"}}}]});
    for draft in [DRAFT_4, "http://json-schema.org/draft-07/schema#"] {
        json(&json!({"$schema": draft, "properties": {"after": row, "before": row}}));
        refuses(r#"{"before": null, "after": {"price": "x"}}"#, r#"at "/after/price" violates `type`"#);
    }
}

#[test]
fn formats_are_checked_on_request() {
    json(&json!({"format": "date"}));
    accepts(r#""soon""#);
    says(&judge_masked("json.format=check", br#""soon""#), "violates `format`");
}

#[test]
fn lenient_avro_schemas_are_enforced() {
    let mut money = avro_record("Money", json!({"cents": "int"}));
    money["namespace"] = json!("");
    let order = |first| avro_record("shop.Order", json!({"a": first, "b": "Money"})).to_string();
    for lenient in [
        schema(Format::Avro, &order(json!("Money")), &[("Money", &money.to_string())]),
        schema(Format::Avro, &order(money.clone()), &[]),
        schema(Format::Avro, &format!("/* it's \" */ {} // end", order(money)), &[]),
    ] {
        register(lenient);
        accepts([2, 2]);
        refuses([2], "/b/cents");
    }
}

#[test]
fn lenient_protobuf_schemas_are_enforced() {
    for (package, options) in [
        ("db-1.shop.orders", ""),
        ("db.2024", "[default = -1]"),
        ("a", r#"[(confluent.field_meta).tags = ["A", "]"]]"#),
        ("a", r#"[(note) = "\?\q"]"#),
    ] {
        let text = format!(
            "package {package}; option (a) = {{ b: 1; }}; message Value {{ optional int32 id = 1 {options}; optional .{package}.Value next = 2; }}"
        );
        registry::simulate(
            "orders",
            [(7, &*format!("{package}.Value"), Schema::new(Format::Protobuf, text))],
        );
        let strategy = "value.subject.name.strategy=RecordNameStrategy";
        assert_eq!(masked(strategy, [0, 8, 1]), [0, 8, 1]);
        says(&judge_masked(strategy, &[0, 8]), "ends too early");
    }
    let name = "google/protobuf/own.proto";
    let root = format!("import '{name}'; message A {{ optional B b = 1; }}");
    register(schema(Format::Protobuf, &root, &[(name, "message B { optional int32 id = 1; }")]));
    refuses([0, 10, 1, 8], "/b/id");
    proto("message A { optional Part part = 1; message Part { optional int32 id = 2; } }");
    assert_eq!(masked("$.part.id", [0, 11, 16, 5, 12]), [0, 11, 16, 0, 12]);
    proto("// new\nedition = '2023'; message A {}");
    is_unusable("uses an edition");
}

#[test]
fn protobuf_needs_no_message_indexes() {
    proto("package shop; message A { optional int32 a = 1; } message B { optional int32 a = 2; }");
    accepts([]);
    assert_eq!(masked("$.a", [8, 5]), [8, 0]);
    assert_eq!(masked("$.a", b"\x03\x0a\x01B\x10\x05"), b"\x03\x0a\x01B\x10\0");
    refuses([8], "ends too early");
}

#[test]
fn id_and_subject_can_be_checked_alone() {
    let optional = |inner| json!({"oneOf": [{"type": "null"}, inner]});
    for (generated, value) in [
        (json!({"type": "number", "connect.type": "bytes"}), r#""BNI=""#),
        (optional(json!({"type": "array"})), r#""AQI=""#),
        (json!({"type": "string"}), "null"),
        (optional(json!({})), "null"),
        (optional(json!({"type": "integer"})), "1.5"),
    ] {
        json(&generated);
        refuses(value, "violates");
        assert_eq!(masked("check=id", value), value.as_bytes());
    }
    avro("not compiled");
    assert_eq!(masked("check=id", "x"), b"x");
    registry::simulate("orders", [(7, "int", Schema::new(Format::Avro, r#""int""#))]);
    says(&judge_masked("check=id", &[2]), "does not belong");
    assert_eq!(masked("check=id value.subject.name.strategy=RecordNameStrategy", "xx"), b"xx");
}

#[test]
fn an_unusable_schema_is_reported_once_in_each_request() {
    avro("{");
    for _ in 0..2 {
        let config = schema_registry::configure(keys(&[])).unwrap();
        for payload in [&[][..], &[1]] {
            assert_eq!(
                schema_registry::judge(&config, record(None, Some(framed(7, payload)))),
                Verdict::Accept
            );
        }
        reported(
            Severity::Problem,
            "the schema with id 7 cannot be used, so records are checked only by id and subject",
        );
    }
}

#[test]
fn a_header_can_have_the_id() {
    let with = |header: &[u8], value: &[u8]| {
        let mut record = record(None, Some(value.into()));
        record.headers = [&[9], header].map(|bytes| ("__value_schema_id".into(), Some(bytes.into()))).into();
        record
    };
    let guid = |id: u128, indexes: &[u8]| [&[1], &id.to_be_bytes()[..], indexes].concat();
    avro(r#""int""#);
    for header in [guid(7, &[]), framed(7, &[])] {
        assert_eq!(judge(&[], with(&header, &[2])), Verdict::Accept);
        says(&judge(&[], with(&header, &[2, 2])), "bytes follow");
    }
    for (header, expected) in
        [(guid(8, &[]), "has no schema"), (vec![1, 2], "neither a schema id nor a GUID")]
    {
        says(&judge(&[], with(&header, &[2])), expected);
        assert_eq!(judge(&[], with(&header, &framed(7, &[2]))), Verdict::Accept);
    }
    proto("message A {} message B { optional int32 a = 1; }");
    let header = guid(7, &[2, 2]);
    assert_eq!(
        judge(&[("mask.$.a", "auto")], with(&header, &[8, 5])),
        Verdict::Change(with(&header, &[8, 0]))
    );
}

#[test]
fn a_key_can_end_with_a_window() {
    registry::simulate("orders", [(7, "orders-key", Schema::new(Format::Avro, r#""int""#))]);
    let config = [("key.subject.name.strategy", "AssociatedNameStrategy"), ("key.suffix.bytes", "8")];
    let mut windowed = record(Some(vec![2; 9]), None);
    windowed.headers.push(("__key_schema_id".into(), Some(framed(7, &[]))));
    says(&judge(&config[..1], windowed.clone()), "bytes follow");
    assert_eq!(judge(&config, windowed), Verdict::Accept);
}
