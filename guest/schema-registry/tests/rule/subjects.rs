//! The keys of the rule, the wire format, and the subjects to which an id must belong.

use verbatim_kit::registry::{self, Format, Schema};
use verbatim_kit::rule::Verdict;

use super::{accepts, framed, is_unusable, judge, keys, record, refuses, register, says, schema};

const KEY: &str = "key.subject.name.strategy";
const VALUE: &str = "value.subject.name.strategy";

#[test]
fn wrong_keys_are_refused_with_the_remedy() {
    for (key, value, expected) in [
        ("subject.name.strategy", "TopicNameStrategy", "this rule has the keys `registry`, `value.subject"),
        ("check", "all", "`check` must be `record` or `id`, not `all`"),
        ("key.suffix.bytes", "-1", "must be a number of bytes"),
        ("mask.card", "auto", "must end with a path"),
        ("mask.$.card", "\"x", "is not a JSON string"),
        (KEY, "topic", "`key.subject.name.strategy` must be `TopicNameStrategy`, `RecordNameStrategy` or"),
        (VALUE, "com.example.TopicNameStrategy", "not `com.example.TopicNameStrategy`"),
    ] {
        let error = schema_registry::configure(keys(&[(key, value)])).err().unwrap();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_value_needs_an_id_of_its_topic() {
    let int = Schema::new(Format::Avro, r#""int""#);
    let broken = Schema::new(Format::Avro, "{");
    registry::simulate(
        "orders",
        [(1, "orders-value", int.clone()), (2, "orders-key", int), (3, "other-value", broken)],
    );
    let value = |bytes: &[u8]| judge(&[], record(Some(b"any key".into()), Some(bytes.into())));
    assert_eq!(value(&framed(1, &[2])), Verdict::Accept);
    assert_eq!(judge(&[], record(None, None)), Verdict::Accept);
    for id in [2, 3] {
        let expected =
            format!(r#"the value with schema id {id} does not belong to the subject "orders-value""#);
        assert_eq!(value(&framed(id, &[2])), Verdict::Refuse(expected));
    }
    says(&value(&framed(u32::MAX, &[2])), "id 4294967295 cannot be checked: the registry has no schema");
    for bytes in [&b""[..], b"\0\0\0\0", br#"{"id": 1}"#, b"\x01\0\0\0\x01\x02"] {
        says(&value(bytes), "the value does not begin with a zero byte and a schema id");
    }
}

#[test]
fn keys_are_checked_on_request() {
    let [int, text] = [r#""int""#, r#""string""#].map(|text| Schema::new(Format::Avro, text));
    registry::simulate("orders", [(1, "orders-value", int), (2, "orders-key", text)]);
    let config = [(KEY, "io.confluent.kafka.serializers.subject.TopicNameStrategy")];
    let key = |key| judge(&config, record(key, None));
    assert_eq!([key(None), key(Some(framed(2, b"\x02a")))], [Verdict::Accept, Verdict::Accept]);
    says(
        &key(Some(framed(1, &[2]))),
        r#"the key with schema id 1 does not belong to the subject "orders-key""#,
    );
    says(&key(Some(framed(2, &[2]))), "the key with schema id 2 at \"\" is not valid Avro");
    says(&key(Some(b"a".into())), "the key does not begin");
}

#[test]
fn records_have_the_names_that_serializers_give_them() {
    let order = r#"{"type": "record", "name": "Order", "namespace": "shop", "fields": []}"#;
    let proto = "syntax = 'proto3'; package shop; message A {} message B { message C {} }";
    for (schema, payload, name) in [
        (Schema::new(Format::Avro, order), &b""[..], "shop.Order"),
        (schema(Format::Avro, r#"["null", "shop.Order"]"#, &[("shop.Order", order)]), &[2], "shop.Order"),
        (Schema::new(Format::Avro, r#"{"type": "string"}"#), &[0], "string"),
        (Schema::new(Format::Avro, r#"{"type": "enum", "name": "a.E", "symbols": ["A"]}"#), &[0], "a.E"),
        (Schema::new(Format::Protobuf, proto), &[0], "shop.A"),
        (Schema::new(Format::Protobuf, proto), &[4, 2, 0], "shop.B.C"),
        (Schema::new(Format::JsonSchema, r#"{"title": "An order"}"#), b"1", "An order"),
    ] {
        for (strategy, subject) in
            [("RecordNameStrategy", name), ("TopicRecordNameStrategy", &format!("orders-{name}"))]
        {
            registry::simulate("orders", [(1, subject, schema.clone()), (2, "orders-value", schema.clone())]);
            let value = |id| judge(&[(VALUE, strategy)], record(None, Some(framed(id, payload))));
            assert_eq!(value(1), Verdict::Accept, "{subject}");
            says(&value(2), &format!("does not belong to the subject \"{subject}\""));
        }
    }
    register(Schema::new(Format::JsonSchema, "{}"));
    says(&judge(&[(VALUE, "RecordNameStrategy")], record(None, Some(framed(7, b"1")))), "no name or `title`");
}

#[test]
fn answers_last_for_one_request() {
    for strategy in ["TopicNameStrategy", "RecordNameStrategy"] {
        let long = Schema::new(Format::Avro, r#""long""#);
        registry::simulate("orders", [(7, "orders-value", long.clone()), (7, "long", long)]);
        let config = schema_registry::configure(keys(&[(VALUE, strategy)])).unwrap();
        let value = |id| schema_registry::judge(&config, record(None, Some(framed(id, &[2]))));
        assert_eq!(value(7), Verdict::Accept);
        registry::simulate("orders", []);
        assert_eq!(value(7), Verdict::Accept, "the host was asked again");
        (8..5_000).for_each(|id| says(&value(id), "has no schema"));
        says(&value(7), "has no schema");
    }
    register(Schema::new(Format::Avro, r#""boolean""#));
    refuses([2], "neither 0 nor 1");
}

#[test]
fn the_cache_forgets_the_least_recently_used_schema() {
    let fixed =
        |size| Schema::new(Format::Avro, format!(r#"{{"type": "fixed", "name": "F", "size": {size}}}"#));
    // A request keeps the fingerprint, so it needs the registry only if the cache has lost the schema.
    let [used, idle] = [1, 2].map(|size| {
        register(fixed(size));
        let config = schema_registry::configure(keys(&[])).unwrap();
        let value = move || schema_registry::judge(&config, record(None, Some(framed(7, &vec![0; size]))));
        assert_eq!(value(), Verdict::Accept);
        value
    });
    for size in 3..4_000 {
        register(fixed(size));
        refuses([], "ends too early");
        assert_eq!(used(), Verdict::Accept);
    }
    registry::simulate("orders", []);
    says(&idle(), "has no schema");
}

#[test]
fn sizes_have_limits() {
    register(Schema::new(Format::Avro, r#""bytes""#));
    accepts(vec![0; 16 << 20]);
    refuses(vec![0; (16 << 20) + 1], "has more than 16777216 bytes");
    register(schema(Format::Avro, r#""int""#, &[("a", &" ".repeat(512 << 10))]));
    is_unusable("the schema has more than 524288 bytes with its references");
}
