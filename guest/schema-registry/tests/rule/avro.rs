//! Avro, compared with the encoder and decoder of apache-avro.

use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::types::Value;
use apache_avro::writer::datum::GenericDatumWriter;
use fastrand::Rng;
use verbatim_kit::registry::{Format, Schema};
use verbatim_kit::rule::Verdict;

use super::{
    accepts, damaged, is_unusable, random, random_text, refuses, register, schema, survives_damage, verdict,
    zigzag,
};

const ALL_TYPES: &str = r#"{"type": "record", "name": "All", "namespace": "shop", "fields": [
    {"name": "nothing", "type": "null"}, {"name": "flag", "type": "boolean"},
    {"name": "int", "type": "int"}, {"name": "long", "type": "long"},
    {"name": "float", "type": "float"}, {"name": "double", "type": "double"},
    {"name": "bytes", "type": "bytes"}, {"name": "text", "type": "string"},
    {"name": "code", "type": {"type": "fixed", "name": "Code", "size": 3}},
    {"name": "state", "type": {"type": "enum", "name": "other.State", "symbols": ["A", "B", "C"]}},
    {"name": "codes", "type": {"type": "map", "values": "Code"}},
    {"name": "parts", "type": {"type": "array", "items": ["null", "other.State", "All"]}}]}"#;

pub(crate) fn avro(text: &str) {
    register(Schema::new(Format::Avro, text));
}

fn random_value(rng: &mut Rng, depth: usize) -> Value {
    let code = |rng: &mut Rng| Value::Fixed(3, vec![rng.u8(..); 3]);
    let part = |rng: &mut Rng| match rng.u32(..3) {
        0 => Value::Union(0, Box::new(Value::Null)),
        1 => Value::Union(1, Box::new(Value::Enum(2, "C".into()))),
        _ => Value::Union(2, Box::new(random_value(rng, depth - 1))),
    };
    let fields = [
        ("nothing", Value::Null),
        ("flag", rng.bool().into()),
        ("int", (rng.i32(..) >> rng.u8(..32)).into()),
        ("long", (rng.i64(..) >> rng.u8(..64)).into()),
        ("float", rng.f32().into()),
        ("double", rng.f64().into()),
        ("bytes", Value::Bytes(vec![rng.u8(..); rng.usize(..70)])),
        ("text", random_text(rng).into()),
        ("code", code(rng)),
        ("state", Value::Enum(1, "B".into())),
        ("codes", Value::Map((0..rng.u8(..2)).map(|_| (random_text(rng), code(rng))).collect())),
        ("parts", Value::Array((0..rng.usize(..=depth)).map(|_| part(rng)).collect())),
    ];
    Value::Record(fields.map(|(name, value)| (name.to_owned(), value)).into())
}

#[test]
fn random_and_damaged_records_get_the_verdicts_of_the_library() {
    avro(ALL_TYPES);
    let mut rng = random();
    let parsed = apache_avro::Schema::parse_str(ALL_TYPES).unwrap();
    let writer = GenericDatumWriter::builder(&parsed).build().unwrap();
    let reader = GenericDatumReader::builder(&parsed).build().unwrap();
    let mut accepted = 0;
    for _ in 0..1_000 {
        let bytes = writer.write_value_to_vec(random_value(&mut rng, 3)).unwrap();
        accepts(&bytes);
        refuses(&bytes[..rng.usize(..bytes.len())], "ends too early");
        for _ in 0..20 {
            let bytes = damaged(&mut rng, &bytes);
            let mut rest = bytes.as_slice();
            let decodes = reader.read_value(&mut rest).is_ok() && rest.is_empty();
            match verdict(&bytes) {
                // The library ignores surplus bits and the size of a block, even a negative one.
                Verdict::Refuse(why) => {
                    let is_block = why.contains("/codes\"") || why.contains("/parts\"");
                    let is_negative = is_block && why.ends_with("a length is negative");
                    let is_ignored = is_negative || why.contains(" bits") || why.contains("size");
                    assert!(!decodes || is_ignored, "{why}: {bytes:?}")
                }
                _ => {
                    assert!(decodes, "{bytes:?}");
                    accepted += 1;
                }
            }
        }
    }
    assert!((1_000..19_000).contains(&accepted), "{accepted}");
}

#[test]
fn a_refusal_has_the_place_and_the_cause_but_no_data() {
    avro(
        r#"{"type": "record", "name": "A", "fields": [{"name": "tags", "type": {"type": "map", "values": "string"}}]}"#,
    );
    let expected = r#"the value with schema id 7 at "/tags/1" is not valid Avro: a string is not UTF-8"#;
    assert_eq!(verdict(b"\x04\x02a\x02b\x0csecret\x02\xff\0"), Verdict::refuse(expected));
    for (text, payload, expected) in [
        (r#""int""#, &[2, 0][..], "bytes follow the end"),
        (r#""int""#, &zigzag(1 << 31), "more than 32 bits"),
        (r#""int""#, &[0x80, 0x80, 0x80, 0x80, 0x80, 0], "more than 32 bits"),
        (r#""long""#, &[0xff; 11], "more than 64 bits"),
        (r#""string""#, &[1], "a length is negative"),
        (r#""string""#, &zigzag(i64::MAX), "ends too early"),
        (r#"["null", "int"]"#, &[4], "no such branch"),
        (r#"["null", "int"]"#, &[1], "no such branch"),
        (r#"{"type": "enum", "name": "E", "symbols": ["A"]}"#, &[1], "no such symbol"),
        (r#"{"type": "array", "items": "int"}"#, &[3, 2, 2, 2, 0], "its stated size"),
        (r#"{"type": "array", "items": "int"}"#, &[1, 1, 2, 0], "a length is negative"),
        (r#"{"type": "array", "items": "int"}"#, &zigzag(i64::MAX), "ends too early"),
    ] {
        avro(text);
        refuses(payload, expected);
    }
    avro(r#"{"type": "array", "items": "int"}"#);
    accepts([3, 4, 2, 2, 2, 2, 0]);
    avro(r#"{"type": "array", "items": "Absent"}"#);
    is_unusable("the schema is not valid Avro: it lacks the type Absent");
}

#[test]
fn bytes_have_no_length_at_the_top_level() {
    for text in [r#""bytes""#, r#"{"type": "bytes", "logicalType": "decimal", "precision": 4}"#] {
        avro(text);
        accepts(b"\xff raw");
    }
    avro(r#"["null", "bytes"]"#);
    accepts(b"\x02\x02a");
    refuses(b"\x02raw", "ends too early");
}

#[test]
fn references_define_types_in_order() {
    let item = r#"{"type": "record", "name": "a.Item", "fields": [
        {"name": "unit", "type": {"type": "enum", "name": "Unit", "symbols": ["KG"]}}]}"#;
    let order = r#"{"type": "record", "name": "Order", "fields": [
        {"name": "item", "type": "a.Item"}, {"name": "unit", "type": "a.Unit"}]}"#;
    register(schema(
        Format::Avro,
        r#"["a.Item", "Order"]"#,
        &[("a.Item", item), ("i", item), ("Order", order)],
    ));
    accepts([0, 0]);
    accepts([2, 0, 0]);
    refuses([2, 2, 0], r#"at "/item/unit""#);
}

#[test]
fn what_registries_tolerate_is_accepted() {
    avro(
        r#"{"type": "error", "name": "Größe", "namespace": "db-1.2024", "doc": 1, "fields": [
        {"name": "a b", "type": ["string", "null"], "default": null},
        {"name": "id", "type": {"type": "string", "logicalType": "uuid", "avro.java.string": "String"}},
        {"name": "e", "type": {"type": "enum", "name": "E", "symbols": ["1-st"], "default": "none"}},
        {"name": "self", "type": ["null", "Größe"], "default": {}}]}"#,
    );
    accepts([2, 0, 0, 0]);
}

#[test]
fn nothing_takes_long_without_taking_bytes() {
    // Each record has two of the one before it, so the last has 2^100 nulls.
    let pair = |level: u32| {
        let inner = level.checked_sub(1).map_or("null".into(), |inner| format!("R{inner}"));
        let fields = format!(r#"[{{"name": "a", "type": "{inner}"}}, {{"name": "b", "type": "{inner}"}}]"#);
        (String::new(), format!(r#"{{"type": "record", "name": "R{level}", "fields": {fields}}}"#))
    };
    let mut nulls = Schema::new(Format::Avro, r#"{"type": "array", "items": "R99"}"#);
    nulls.references = (0..100).map(pair).collect();
    register(nulls);
    accepts([zigzag(1 << 20), vec![0]].concat());
    refuses([zigzag(1 << 20), vec![2, 0]].concat(), "items without content");
    refuses([vec![2], zigzag(i64::MIN), vec![0, 0]].concat(), "items without content");
}

#[test]
fn nesting_has_limits() {
    avro(r#"{"type": "record", "name": "List", "fields": [{"name": "next", "type": ["null", "List"]}]}"#);
    accepts([vec![2; 127], vec![0]].concat());
    refuses([vec![2; 128], vec![0]].concat(), "more than 128 levels");
    avro(r#"{"type": "record", "name": "Endless", "fields": [{"name": "next", "type": "Endless"}]}"#);
    refuses([], "more than 128 levels");
    avro(&"[".repeat(100_000));
    is_unusable("recursion limit");
}

#[test]
fn damaged_schemas_cause_no_panic() {
    survives_damage(Format::Avro, ALL_TYPES, &[0; 23]);
    for name in ["", ".", "a.", ".a", "..", "a..b", "(all)", "int"] {
        avro(&format!(
            r#"{{"type": "record", "name": "{name}", "namespace": "{name}", "fields": [{{"name": "", "type": "{name}"}}]}}"#
        ));
        verdict([0]);
    }
}
