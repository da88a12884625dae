//! Protobuf, compared with the encoder and decoder of prost-reflect.

use fastrand::Rng;
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, MapKey, MessageDescriptor, Value};
use verbatim_kit::registry::{Format, Schema};
use verbatim_kit::rule::Verdict;

use super::{
    accepts, damaged, is_unusable, random, random_text, refuses, register, schema, survives_damage, varint,
    verdict,
};

const ALL_TYPES: &str = "syntax = 'proto2'; package shop.v1;
    message All {
        optional int32 a = 1; optional sint64 b = 2; optional bool c = 3; optional State d = 4;
        optional float e = 5; optional sfixed64 f = 6; optional bytes g = 7; optional string h = 8;
        repeated sint64 i = 9 [packed = true]; repeated float j = 10 [packed = true]; repeated sfixed64 k = 11;
        repeated v1.All l = 12; map<string, All> m = 13; oneof choice { string n = 14; .shop.v1.All o = 15; }
        repeated group P = 500000 { optional string q = 1; }
        enum State { NEW = 0; OLD = 1; }
    }";

pub(crate) fn proto(text: &str) {
    register(Schema::new(Format::Protobuf, text));
}

/// Returns the bytes after the id for the first message of a schema.
fn first(message: &[u8]) -> Vec<u8> {
    [&[0], message].concat()
}

pub(crate) fn pool(text: &str) -> DescriptorPool {
    let mut pool = DescriptorPool::new();
    pool.add_file_descriptor_proto(protox_parse::parse("all.proto", text).unwrap()).unwrap();
    pool
}

/// Returns a schema as the serializer for Python registers it.
fn base64(text: &str) -> String {
    data_encoding::BASE64.encode(&pool(text).files().next().unwrap().encode_to_vec())
}

fn random_message(rng: &mut Rng, descriptor: &MessageDescriptor, depth: usize) -> DynamicMessage {
    let mut message = DynamicMessage::new(descriptor.clone());
    for field in descriptor.fields() {
        if rng.usize(..6) >= depth {
            continue;
        }
        let one = |rng: &mut Rng| match field.kind() {
            Kind::Int32 => Value::I32(rng.i32(..) >> rng.u8(..32)),
            Kind::Sint64 | Kind::Sfixed64 => Value::I64(rng.i64(..) >> rng.u8(..64)),
            Kind::Bool => Value::Bool(rng.bool()),
            Kind::Enum(_) => Value::EnumNumber(rng.i32(0..4)),
            Kind::Float => Value::F32(rng.f32()),
            Kind::Bytes => Value::Bytes(vec![rng.u8(..); rng.usize(..9)].into()),
            Kind::Message(_) if field.is_map() => Value::Message(random_message(rng, descriptor, depth - 1)),
            Kind::Message(inner) => Value::Message(random_message(rng, &inner, depth - 1)),
            _ => Value::String(random_text(rng)),
        };
        let value = match (field.is_map(), field.is_list()) {
            (true, _) => Value::Map([(MapKey::String(random_text(rng)), one(rng))].into()),
            (_, true) => Value::List((0..rng.u8(..3)).map(|_| one(rng)).collect()),
            _ => one(rng),
        };
        message.set_field(&field, value);
    }
    message
}

/// Returns true if the rule refuses a message of `ALL_TYPES` for the wire type of the map `m`.
fn map_has_wrong_wire_type(bytes: &[u8]) -> bool {
    const END_OF_MAP: u8 = 13 << 3 | 4;
    let is_refused = |bytes: &[u8]| match verdict(first(bytes)) {
        Verdict::Refuse(why) => why.contains("/m\"") && why.contains("wire type"),
        _ => false,
    };
    // The refusal of the end of a group names no field, but that of its beginning does.
    let begun = |at: usize| [&bytes[..at], &[bytes[at] - 1], &bytes[at + 1..]].concat();
    let is_end = matches!(verdict(first(bytes)), Verdict::Refuse(why) if why.contains("has not begun"));
    is_refused(bytes)
        || is_end && (0..bytes.len()).any(|at| bytes[at] & 0x7f == END_OF_MAP && is_refused(&begun(at)))
}

#[test]
fn random_and_damaged_records_get_the_verdicts_of_the_library() {
    let mut rng = random();
    let all = pool(ALL_TYPES).get_message_by_name("shop.v1.All").unwrap();
    for text in [ALL_TYPES, &base64(ALL_TYPES)] {
        proto(text);
        let mut accepted = 0;
        for _ in 0..500 {
            let bytes = random_message(&mut rng, &all, 4).encode_to_vec();
            accepts(first(&bytes));
            for _ in 0..20 {
                let bytes = damaged(&mut rng, &bytes);
                let decoded = DynamicMessage::decode(all.clone(), bytes.as_slice());
                let verdict = verdict(first(&bytes));
                // The library ignores the wire type of a map.
                assert!(
                    decoded.is_ok() == (verdict == Verdict::Accept) || map_has_wrong_wire_type(&bytes),
                    "{verdict:?}, {:?}: {bytes:?}",
                    decoded.err()
                );
                accepted += usize::from(verdict == Verdict::Accept);
            }
        }
        assert!((500..9_500).contains(&accepted), "{accepted}");
    }
}

#[test]
fn a_refusal_has_the_place_and_the_cause_but_no_data() {
    proto(ALL_TYPES);
    let expected = r#"the value with schema id 7 at "/l/h" is not valid Protobuf: a string is not UTF-8"#;
    assert_eq!(verdict(b"\0\x62\x09\x42\x07secret\xff"), Verdict::refuse(expected));
    for (message, expected) in [
        (&b"\x08"[..], "ends too early"),
        (b"\x42\xff\xff\xff\xff\xff\x01", "ends too early"),
        (b"\x0a\x01\x01", r#""/a" is not valid Protobuf: the field has the wire type of another type"#),
        (b"\x52\x03abc", "packed number is incomplete"),
        (b"\0\0", "invalid number"),
        (b"\x0c", "has not begun"),
        (b"\x6c\0", "has not begun"),
        (b"\x87\x01", "invalid wire type"),
    ] {
        refuses(first(message), expected);
    }
}

#[test]
fn what_evolution_produces_is_accepted() {
    proto(ALL_TYPES);
    // Unknown fields of each wire type, an unknown symbol, a repeated single field, and the other packing.
    accepts(first(b"\x80\x01\x01\x81\x0112345678\x82\x01\x01\xff\x83\x01\x08\x01\x84\x01\x85\x011234"));
    accepts(first(b"\x20\x63\x08\x01\x08\x02\x48\x01\x5a\x0812345678"));
}

#[test]
fn required_fields_must_be_present() {
    proto("message A { required int32 a = 1; required int32 b = 2; optional A inner = 3; }");
    accepts(first(b"\x10\0\x08\0\x08\0"));
    refuses(first(b"\x08\0\x08\0"), r#"at "/b" is not valid Protobuf: the required field is missing"#);
    refuses(first(b"\x08\0\x10\0\x1a\0"), r#"at "/inner/a""#);
}

#[test]
fn indexes_select_a_message_with_or_without_counting_maps() {
    let text = "syntax = 'proto3'; message A {}
        message B { map<string, string> m = 1; message C { string s = 1; } message D { fixed32 f = 1; } }";
    let printed = text.replace(
        "map<string, string> m = 1;",
        "repeated .B.MEntry m = 1; message MEntry { option map_entry = true; string key = 1; string value = 2; }",
    );
    for text in [text, &base64(text), &printed] {
        proto(text);
        for payload in [
            &b"\x02\0"[..],
            b"\x04\x02\0\x0a\0",
            b"\x04\x02\x02\x0a\0",
            b"\x04\x02\x02\x0d1234",
            b"\x04\x02\x04\x0d1234",
        ] {
            accepts(payload);
        }
        refuses(b"\x04\x02\x04\x0a\0", "wire type");
        refuses(b"\x04\x02\0\x0d1234", "wire type");
        for payload in [&[2, 4][..], &[2, 1], &[4, 0, 0], &[4, 2, 6]] {
            refuses(payload, "select no message");
        }
        refuses([2], "ends too early");
        refuses([1], "does not begin with message indexes");
    }
}

#[test]
fn imports_are_references_or_built_in() {
    let root = "syntax = 'proto3'; package shop; import 'item.proto'; import 'google/type/color.proto';
        import 'confluent/meta.proto'; import 'confluent/type/decimal.proto'; import 'google/protobuf/api.proto';
        message Order {
            option (confluent.message_meta) = { doc: 'a' tags: ['b'] params: [{ key: 'c', value: 'd' }] };
            parts.Item item = 1 [(confluent.field_meta).tags = 'PII']; google.type.Color color = 2;
            confluent.type.Decimal price = 3; google.protobuf.Api api = 4;
        }";
    let item = "syntax = 'proto3'; package shop.parts; message Item { string name = 1; }";
    for item in [item, &base64(item)] {
        register(schema(Format::Protobuf, root, &[("item.proto", item)]));
        accepts(first(b"\x0a\x03\x0a\x01a\x12\x07\x22\x05\x0d1234\x1a\x02\x18\x02\x22\x01\xff"));
        refuses(first(b"\x0a\x02\x08\0"), "/item/name");
        refuses(first(b"\x12\x04\x22\x02\x08\0"), "/color/alpha/value");
        refuses(first(b"\x1a\x02\x08\0"), "/price/value");
        register(schema(Format::Protobuf, "import public 'item.proto';", &[("item.proto", item)]));
        refuses(first(b"\x08\0"), "/name");
    }
    proto(root);
    is_unusable("the schema lacks the type parts.Item: register its file as a reference");
    proto("syntax = 'proto3';\nmessage A { int32 a = }");
    is_unusable("the schema is not valid Protobuf: schema:2:23: expected");
}

#[test]
fn nesting_has_limits() {
    proto(ALL_TYPES);
    let nested = |levels| {
        (0..levels).fold(Vec::new(), |inner, _| [vec![0x62], varint(inner.len() as u64), inner].concat())
    };
    accepts(first(&nested(100)));
    refuses(first(&nested(101)), "more than 100 levels");
    refuses(first(&[0x83, 1].repeat(100_000)), "more than 100 levels");
    for start in ["message A {", "message A { optional group G = 1 {", "option a = { a {"] {
        proto(&start.repeat(10_000));
        is_unusable("the schema is not valid Protobuf");
    }
}

#[test]
fn damaged_schemas_cause_no_panic() {
    survives_damage(Format::Protobuf, ALL_TYPES, b"\0\x62\x02\x08\x01");
    let mut rng = random();
    let descriptor = pool(ALL_TYPES).files().next().unwrap().encode_to_vec();
    for _ in 0..500 {
        proto(&data_encoding::BASE64.encode(&damaged(&mut rng, &descriptor)));
        verdict(b"\0\x62\x02\x08\x01");
    }
}
