//! The replacements of each type, and encodings that the libraries do not write.

use apache_avro::reader::datum::GenericDatumReader;
use serde_json::{Value, json};
use verbatim_kit::registry::Severity;
use verbatim_kit::rule::Verdict;

use super::avro::avro;
use super::json::json;
use super::protobuf::proto;
use super::{avro_record, blocks, judge_masked, masked, reported, says};

const REMEDY: &str = "`--mask '$.a=VALUE'`";

/// A type, a value, a replacement, its encoding, and a replacement that does not fit.
type Case<'a> = (Value, &'a [u8], &'a str, &'a [u8], &'a str);

#[test]
fn avro_replacements_fit_their_types() {
    let logical = |kind, name| json!({"type": kind, "logicalType": name, "precision": 4, "scale": 2, "name": "F", "size": 3});
    let choice = json!({"type": "enum", "name": "E", "symbols": ["A", "B", "C"], "default": "B"});
    let cases: [Case<'_>; _] = [
        (json!("int"), &[80], "18", &[36], "3000000000"),
        (json!("float"), b"1234", "2", &[0, 0, 0, 64], "\"2\""),
        (json!("boolean"), &[0], "true", &[1], "yes"),
        (json!("string"), b"\x02a", "\"off\"", b"\x06off", "null"),
        (json!(["int", "null"]), &[0, 2], "null", &[2], "x"),
        (json!(["int", "null", "string"]), &[2], "1", &[2], "x"),
        (choice.clone(), &[4], "auto", &[2], "D"),
        (choice, &[4], "A", &[0], "0"),
        (json!({"type": "fixed", "name": "F", "size": 2}), b"ab", "xy", b"xy", "xyz"),
        (logical("string", "uuid"), b"\x02a", "auto", b"\x4800000000-0000-0000-0000-000000000000", "x"),
        (logical("bytes", "decimal"), b"\x04ab", "auto", &[2, 0], "0.001"),
        (logical("bytes", "decimal"), b"\x04ab", "1.28", &[4, 0, 128], "100"),
        (logical("fixed", "decimal"), b"abc", "-0.5", &[255, 255, 206], "x"),
        (logical("bytes", "big-decimal"), &[6, 2, 9, 2], "auto", &[6, 2, 0, 0], "x"),
        (logical("int", "time-millis"), &[8], "1", &[2], "-1"),
        (avro_record("B", json!({"x": "int", "y": ["null", "int"]})), &[8, 2, 8], "auto", &[0, 2, 0], "1"),
    ];
    for (kind, original, replacement, expected, unfit) in cases {
        let text = avro_record("A", json!({"a": kind})).to_string();
        avro(&text);
        assert_eq!(masked(&format!("$.a={replacement}"), original), expected, "{kind}");
        let schema = apache_avro::Schema::parse_str(&text).unwrap();
        GenericDatumReader::builder(&schema).build().unwrap().read_value(&mut { expected }).unwrap();
        blocks(&format!("$.a={unfit}"), original, REMEDY);
    }
}

#[test]
fn avro_blocks_lose_their_sizes_and_the_closest_path_counts() {
    avro(
        &avro_record(
            "A",
            json!({"a": {"type": "array", "items": "string"}, "m": {"type": "map", "values": "int"}}),
        )
        .to_string(),
    );
    assert_eq!(masked("$.a[*]", b"\x01\x04\x02x\x02\x02y\0\0"), b"\x02\x06***\x02\x06***\0\0");
    says(&judge_masked("$.a[*]", b"\x01\x06\x02x\0\0"), "stated size");
    for (masks, value) in [
        ("$..k=text", 0),
        ("$..k=1 $.m.k=2", 4),
        ("$.m.k=off", 8),
        ("$.m[*] $.m.k=off", 0),
        ("$.m.k check=id", 0),
    ] {
        assert_eq!(masked(masks, b"\0\x02\x02k\x08\0"), [0, 2, 2, b'k', value, 0], "{masks}");
    }
    let many = [super::zigzag(20_000), vec![0; 20_002]].concat();
    says(&judge_masked(&format!("$.a[*]={}", "x".repeat(1_000)), &many), "once it is masked");
}

#[test]
fn protobuf_is_masked_in_each_encoding() {
    let cases: [(&str, &str, &[u8], &[u8]); _] = [
        ("optional string a = 1;", "$.a", b"\x0a\x01x\x10\x05\x0a\x01y", b"\x0a\x03***\x10\x05\x0a\x03***"),
        ("required int32 a = 1;", "$.a", b"\x08\x05", b"\x08\0"),
        ("optional int32 a = 1;", "$.a=null", b"\x08\x05", b""),
        ("repeated sint32 a = 1;", "$.a[*]=-1", b"\x08\x05\x0a\x03\x80\x01\x07", b"\x08\x01\x0a\x02\x01\x01"),
        ("oneof o { fixed32 a = 1; int32 b = 2; }", "$.a $.b", b"\x0d1234", b"\x0d\0\0\0\0"),
        ("required E a = 1; enum E { X = 3; Y = 4; }", "$.a", b"\x08\x04", b"\x08\x03"),
        ("optional group G = 1 { optional int32 a = 2; }", "$..a", b"\x0b\x10\x05\x0c", b"\x0b\x10\0\x0c"),
        ("map<string, int32> a = 1;", "$.a.k=1", b"\x0a\x05\x10\x05\x0a\x01k", b"\x0a\x05\x0a\x01k\x10\x01"),
        ("optional A a = 1;", "$.a", b"\x0a\x02\x10\x05", b"\x0a\0"),
        ("optional google.protobuf.Int32Value a = 1;", "$.a=9", b"\x0a\0", b"\x0a\x02\x08\x09"),
        ("optional google.protobuf.Value a = 1;", "$.a", b"\x0a\x02\x20\x01", b"\x0a\x02\x20\0"),
        ("optional google.protobuf.Api a = 1;", "$.a", b"\x0a\x01x", b""),
    ];
    for (fields, masks, original, expected) in cases {
        proto(&format!("import 'google/protobuf/wrappers.proto'; message A {{ {fields} }}"));
        assert_eq!(masked(masks, [&[0], original].concat())[1..], *expected, "{fields}");
    }
    proto("message A { required uint32 a = 1; }");
    blocks("$.a=null", [0, 8, 1], REMEDY);
    blocks("$.a=-1", [0, 8, 1], REMEDY);
}

#[test]
fn an_omitted_default_is_not_revealed() {
    proto("syntax = 'proto3'; message A { bool a = 1; int32 b = 2; }");
    for masks in ["$.a", "$.a=true"] {
        assert_eq!(masked(masks, [0, 8, 1, 16, 5]), masked(masks, [0, 16, 5]));
    }
}

#[test]
fn both_messages_that_indexes_can_mean_are_masked() {
    proto(
        "syntax = 'proto3'; message B { map<string, string> m = 1; message C { string a = 1; } message D { string a = 2; } }",
    );
    assert_eq!(masked("$.a", b"\x04\0\x02\x0a\x01x"), b"\x04\0\x02\x0a\x03***");
    assert_eq!(masked("$.a", b"\x04\0\x02\x12\x01x"), b"\x04\0\x02\x12\x03***");
    assert_eq!(masked("$.a", b"\x04\0\x02\x10\x01\x0a\x01x"), b"\x04\0\x02\x10\x01\x0a\x03***");
}

#[test]
fn masked_json_satisfies_its_schema() {
    for (field, original, replacement, expected) in [
        (json!({"type": "integer", "minimum": 18}), json!(40), "auto", json!(18)),
        (json!({"exclusiveMinimum": 0, "exclusiveMaximum": 1}), json!(0.7), "auto", json!(0.5)),
        (json!({"pattern": "^[0-9]+$", "minLength": 3}), json!("4000123"), "auto", json!("000")),
        (json!({"pattern": r"^[A-Z]{2}-\d{4}$"}), json!("DE-1234"), "auto", json!("XX-0000")),
        (json!({"pattern": "^(?![.]$)[0-9.]*$"}), json!("12.5"), "auto", json!("0")),
        (json!({"format": "email"}), json!("a@shop.example"), "auto", json!("masked@example.com")),
        (json!({"maxLength": 2}), json!("de"), "auto", json!("**")),
        (json!({"enum": ["x", "y"]}), json!("y"), "auto", json!("x")),
        (json!({"enum": ["x", "y", "z"], "not": {"const": "x"}}), json!("z"), "auto", json!("y")),
        (json!({"minItems": 2, "items": {"type": "integer"}}), json!([1, 2, 3]), "auto", json!([0, 0])),
        (json!({"type": ["string", "integer"]}), json!("x"), "18", json!("18")),
        (json!({"type": ["string", "integer"]}), json!(1), "18", json!(18)),
        (json!({"type": ["string", "null"]}), json!("x"), "null", json!(null)),
    ] {
        json(&json!({"properties": {"a": field}}));
        let stored = masked(&format!("$.a={replacement}"), json!({"a": original}).to_string());
        assert_eq!(String::from_utf8(stored).unwrap(), json!({"a": expected}).to_string());
    }
    json(
        &json!({"properties": {"a": {"type": "string", "pattern": "(?=.*7)q"}, "b": {"uniqueItems": true}}}),
    );
    blocks("$.a", r#"{"a": "q7"}"#, REMEDY);
    blocks("$.a=x", "", REMEDY);
    blocks("$.b[*]", r#"{"b": [1, 2]}"#, "mask the array or object around the field");
    says(&judge_masked("$.a=q77", br#"{"a": [1]}"#), "violates `type`");
    assert_eq!(masked("$.a=q77 check=id", r#"{"a": [1]}"#), br#"{"a": "q77"}"#);
    says(&judge_masked("$.b check=id", br#"{"b": 1"#), "not JSON");
}

#[test]
fn each_spelling_of_a_json_member_is_masked() {
    json(&json!({}));
    assert_eq!(
        masked("$.a", r#"{"a" : 12, "\u0061": "x", "b": 1.50}"#),
        br#"{"a" : 0, "\u0061": "***", "b": 1.50}"#
    );
}

#[test]
fn a_deployment_learns_which_paths_match_nothing() {
    let probe = || {
        judge_masked("$.a $..b $.c=off", b"");
        reported(Severity::Note, "the schema with id 7 has no field $..b");
    };
    avro(&avro_record("A", json!({"a": "int", "m": {"type": "map", "values": "int"}})).to_string());
    probe();
    proto("syntax = 'proto3'; message A {} message B { int32 a = 1; }");
    probe();
    json(&json!({"properties": {"a": {}}, "additionalProperties": {"type": "string"}}));
    probe();
    avro("{");
    blocks("$.a", "", "cannot be used, so its records cannot be masked");
}

#[test]
fn readers_can_parse_the_replacement_of_an_annotated_string() {
    for (annotation, expected) in [
        (json!({"connect.name": "io.debezium.time.ZonedTimestamp"}), "1970-01-01T00:00:00Z"),
        (json!({"connect.name": "io.debezium.data.Json"}), "{}"),
        (json!({"connect.name": "io.debezium.data.Enum", "connect.parameters": {"allowed": "a,b"}}), "a"),
        (json!({"title": "io.debezium.data.Uuid"}), "00000000-0000-0000-0000-000000000000"),
        (json!({"java-class": "java.math.BigDecimal"}), "0"),
        (json!({"contentEncoding": "base64", "contentMediaType": "image/png"}), "AA=="),
        (json!({"connect.type": "bytes"}), "AA=="),
        (json!({"format": "uuid4"}), "00000000-0000-4000-8000-000000000000"),
        (json!({"format": "ipvanyaddress"}), "0.0.0.0"),
        (json!({"java-class": "shop.Iban"}), "***"),
    ] {
        let mut string = annotation;
        string["type"] = json!("string");
        avro(&avro_record("A", json!({"a": ["null", string]})).to_string());
        assert_eq!(masked("$.a", b"\x02\x02x")[2..], *expected.as_bytes());
        json(&json!({"properties": {"a": string}}));
        assert_eq!(masked("$.a", r#"{"a":"x"}"#), json!({"a": expected}).to_string().as_bytes());
    }
    judge_masked("$.a", b"");
    reported(Severity::Note, "says that $.a is a shop.Iban, which its readers may parse");
    judge_masked("$.a=DE00", b"");
    assert_eq!(verbatim_kit::registry::take_reports(), []);
    json(&json!({"properties": {"a": {"anyOf": [{"type": "number"}, {"type": "string"}]}}}));
    assert_eq!(masked("$.a", r#"{"a":"1.5"}"#), br#"{"a":"0"}"#);
    proto(
        "import 'google/type/decimal.proto'; message A { optional google.protobuf.Any a = 1; optional google.type.Decimal b = 2; }",
    );
    assert_eq!(masked("$.a $.b", b"\0\x0a\x03\x0a\x01x\x12\x03\x0a\x017"), b"\0\x12\x03\x0a\x010");
}

#[test]
fn the_operator_decides_on_unusable_schemas_and_invalid_records() {
    avro("{");
    says(&judge_masked("unusable=refuse", b"x"), "cannot be checked");
    reported(Severity::Problem, "so records are refused");
    blocks("invalid=drop $.a", "x", "cannot be used");
    avro(r#""int""#);
    assert_eq!(judge_masked("invalid=drop", &[2]), Verdict::Accept);
    assert_eq!(judge_masked("invalid=drop", &[2, 2]), Verdict::Drop);
    reported(Severity::Problem, "invalid records have been left out");
}
