//! A later version of a schema must not let a masked field through unnoticed.

use serde_json::{Value, json};
use verbatim_kit::registry::{self, Format, Schema, Severity};
use verbatim_kit::rule::Verdict;

use super::{avro_record, blocks, framed, judge, judge_masked, masked, record, reported};

/// Registers versions of one subject. The last has the id 7.
fn versions<const LEN: usize>(format: Format, texts: [impl ToString; LEN]) {
    // Like a registry, this never gives the id of an earlier version to another schema.
    let id = |text: &str| text.bytes().fold(0_u32, |id, byte| id.wrapping_mul(31) ^ u32::from(byte));
    let mut all =
        texts.map(|text| (id(&text.to_string()), "orders-value", Schema::new(format, text.to_string())));
    all[LEN - 1].0 = 7;
    registry::simulate("orders", all);
}

fn orders<const LEN: usize>(fields: [Value; LEN]) {
    versions(Format::Avro, fields.map(|fields| avro_record("Order", fields)));
}

/// Checks that a record is stored with these bytes, and that the operator is asked about a field.
#[track_caller]
fn asks(masks: &str, payload: &[u8], stored: &[u8], expected: &str) {
    let verdict = judge_masked(masks, payload);
    assert!(matches!(&verdict, Verdict::Change(new) if new.value == Some(framed(7, stored))), "{verdict:?}");
    reported(Severity::Problem, expected);
}

/// Returns the paths that the reports on a record offer to release.
fn offers(masks: &str, payload: &[u8]) -> Vec<String> {
    judge_masked(masks, payload);
    let texts = registry::take_reports().into_iter().map(|(_, text)| text);
    texts
        .map(|text| text.split("--unmask '").nth(1).unwrap().split('\'').next().unwrap().to_owned())
        .collect()
}

#[test]
fn a_field_that_never_existed_or_was_only_removed_holds_nothing_back() {
    orders([json!({"id": "int"}), json!({"note": "int"})]);
    assert_eq!(masked("$.card", [2]), [2]);
    orders([
        json!({"card": "int"}),
        json!({"card": "int", "note": "int"}),
        json!({"note": "int", "paid": "boolean"}),
    ]);
    assert_eq!(masked("$.card", [2, 1]), [2, 1]);
    orders([json!({"card": "int"}), json!({"note": "int"})]);
    blocks("$.card", [2], "$.note");
}

#[test]
fn a_column_after_a_drop_does_not_stop_the_topic() {
    let after_drop = |kind| {
        orders([
            json!({"card": "string", "id": "int"}),
            json!({"id": "int"}),
            json!({"id": "int", "new": kind}),
        ])
    };
    after_drop("int");
    assert_eq!(masked("$.card", [2, 4]), [2, 4]);
    after_drop("string");
    asks("$.card", b"\x02\x02x", b"\x02\x06***", "has $.new, which is masked for now");
    assert_eq!(masked("$.card $.new=off", b"\x02\x02x"), b"\x02\x02x");
}

#[test]
fn each_new_field_needs_its_own_answer() {
    orders([json!({"email": "int"}), json!({"address": "int", "note": "int", "phone": "int"})]);
    assert_eq!(offers("$..email $..phone", &[2, 2, 2]), ["$.address", "$.note"]);
    assert_eq!(offers("$..email $..phone $.address=$..email", &[2, 2, 2]), ["$.note"]);
    assert_eq!(masked("$..email=7 $..phone $.address=$..email $.note=off", [2, 2, 2]), [14, 2, 0]);
}

#[test]
fn only_a_named_successor_ends_the_questions_about_later_fields() {
    orders([json!({"card": "int"}), json!({"pan": "int"}), json!({"pan": "int", "tax": "int"})]);
    assert_eq!(masked("$.card $.pan=$.card", [2, 2]), [0, 2]);
    asks("$.card $.pan", &[2, 2], &[0, 0], "`--mask '$.tax=$.card'` if so, or with `--unmask '$.tax'`");
    asks("$.card $.pan=off", &[2, 2], &[2, 0], "$.tax");
    assert_eq!(masked("$.card=$.pan $.pan=$.card", [2, 2]), [0, 2]);
}

#[test]
fn a_type_is_followed_to_each_of_its_uses() {
    let row = |name: &str| avro_record("Row", json!({"id": "int", name: "int"}));
    orders(["email", "mail"].map(|name| json!({"after": row(name), "before": "Row"})));
    let advice = "`--mask '$..mail=$..email'` if so, or with `--unmask '$.after.mail,$.before.mail'`";
    blocks("$..email", [2; 4], advice);
    blocks("$..email $.after.mail", [2; 4], "'$.before.mail'");
    assert_eq!(masked("$..email $..mail=$..email", [2; 4]), [2, 0, 2, 0]);
    orders([json!({"buyer": row("mail")}), json!({"buyer": row("mail"), "seller": "Row"})]);
    asks("$.buyer.mail", &[2; 4], &[2, 0, 2, 0], "$.seller.mail");
    orders([json!({"buyer": row("mail"), "seller": "Row"})]);
    assert_eq!(masked("$.buyer.mail", [2; 4]), [2, 0, 2, 2]);
    judge_masked("$.buyer.mail", b"");
    reported(Severity::Note, "also at $.seller.mail, where it stays readable");
}

#[test]
fn a_moved_record_needs_no_answer_for_its_other_fields() {
    let row = avro_record("Row", json!({"card": "int", "id": "int"}));
    orders([json!({"old": row}), json!({"new": row})]);
    assert_eq!(offers("$.old.card $..card=off", &[2, 2]), ["$.new.card"]);
    assert_eq!(masked("$..card", [2, 2]), [0, 2]);
    orders([json!({"pay": row}), json!({"card": "int", "pay": avro_record("Row", json!({"id": "int"}))})]);
    blocks("$.pay[*]", [2, 2], "'$.card'");
}

#[test]
fn moves_and_partial_renames_are_noticed() {
    let inner = |name: &str| avro_record("Inner", json!({name: "int"}));
    orders([json!({"card": "int"}), json!({"pay": inner("card")})]);
    blocks("$.card", [2], "'$.pay.card'");
    for masks in ["$..card", "$.card $.pay", "$.card $.pay.card"] {
        assert_eq!(masked(masks, [2]), [0]);
    }
    orders([json!({"card": "int", "pay": inner("card")}), json!({"card": "int", "pay": inner("pan")})]);
    blocks("$..card", [2, 2], "'$.pay.pan'");
    assert_eq!(masked("$.pay", [2, 2]), [2, 0]);
    orders([
        json!({"pay": avro_record("Inner", json!({"card": "int", "id": "int"}))}),
        json!({"card": "int", "pay": inner("id")}),
    ]);
    blocks("$.pay", [2, 2], "'$.card'");
    let refund = avro_record("Refund", json!({"card": "int"}));
    versions(Format::Avro, ["card", "pan"].map(|name| json!([inner(name), refund])));
    blocks("$.card", [0, 2], "'$.pan'");
    orders(["old", "new"].map(|name| json!({name: {"type": "map", "values": "int"}})));
    blocks("$.old.card", [0], "'$.new[*]'");
    assert_eq!(masked("$.old.card $.new.card", [0]), [0]);
}

#[test]
fn aliases_are_followed() {
    let order = |name, alias| json!({"type": "record", "name": "A", "fields": [{"name": name, "aliases": [alias], "type": "int"}]});
    versions(Format::Avro, [order("card", "x"), order("pan", "card")]);
    assert_eq!(masked("$.card", [2]), [0]);
    versions(Format::Avro, [order("card", "x"), order("pan", "card"), order("number", "pan")]);
    for masks in ["$.card", "$.pan", "$.number"] {
        assert_eq!(masked(masks, [2]), [0]);
    }
    let old = (7, "orders-value", Schema::new(Format::Avro, order("cc", "x").to_string()));
    let new = (8, "orders-value", Schema::new(Format::Avro, order("card", "cc").to_string()));
    registry::simulate("orders", [old, new]);
    assert_eq!(masked("$.card", [2]), [0]);
}

#[test]
fn protobuf_fields_are_followed_by_their_numbers() {
    let file = |fields| format!("syntax = 'proto3'; message A {{ Pay pay = 1; }} message Pay {{ {fields} }}");
    let first = file("int32 card = 1;");
    let data = [0, 10, 4, 8, 5, 16, 6];
    versions(Format::Protobuf, [&first, &file("int32 pan = 1; int32 note = 2;")]);
    assert_eq!(masked("$.pay.card", data), [0, 10, 2, 16, 6]);
    assert_eq!(masked("$.pay.card $.pay.pan=off", data), data);
    // A converter has numbered the remaining columns again.
    versions(Format::Protobuf, [&file("int32 card = 1; int32 id = 2;"), &file("int32 id = 1;")]);
    assert_eq!(masked("$.pay.card", data), data);
    versions(Format::Protobuf, [&first, &file("")]);
    assert_eq!(masked("$.pay.card", data), [0, 10, 2, 16, 6]);
    versions(Format::Protobuf, [&first, &first.replace("A { Pay pay", "B { Pay payment")]);
    blocks("$.pay.card", data, "'$.payment.card'");
    versions(Format::Protobuf, [&first, &(first.clone() + "message Other { int32 id = 1; }")]);
    assert_eq!(masked("$.pay.card", [2, 4, 8, 5]), [2, 4, 8, 5]);
}

#[test]
fn a_protobuf_message_keeps_its_masks_in_an_envelope() {
    let order = "message Order { int32 card = 1; }";
    let wrapped = format!("message Envelope {{ Order order = 1; }} {order}");
    versions(Format::Protobuf, [order, &wrapped].map(|text| format!("syntax = 'proto3'; {text}")));
    assert_eq!(masked("$.card", [0, 10, 2, 8, 5]), [0, 10, 0]);
    assert_eq!(masked("$.order.card", [2, 2, 8, 5]), [2, 2]);
    versions(
        Format::Protobuf,
        [format!("syntax = 'proto3'; {order} message Envelope {{ Order order = 1; }}")],
    );
    judge_masked("$.card", &[2, 2, 10, 2, 8, 5]);
    reported(Severity::Problem, "does not declare the masked field $.card");
    judge_masked("$.card", b"");
    reported(Severity::Note, "has no field $.card");
}

#[test]
fn json_fields_are_followed_through_references() {
    let order = |name: &str| json!({"items": {"$ref": "#/$defs/a"}, "$defs": {"a": {"properties": {name: {}, "more": {"$ref": "#"}}}}});
    versions(Format::JsonSchema, ["card", "pan"].map(order));
    blocks("$[*].card", "[]", "`--unmask '$..pan'`");
    assert_eq!(masked("$[*].card $..pan", r#"[{"pan":1,"card":2}]"#), br#"[{"pan":0,"card":0}]"#);
    versions(Format::JsonSchema, ["{", "{}"]);
    blocks("$.card", "1", "may have had $.card, and cannot be read");
}

#[test]
fn a_mask_whose_field_no_version_has_is_a_problem() {
    let version = |id, fields| {
        (id, "orders-value", Schema::new(Format::Avro, avro_record("Order", fields).to_string()))
    };
    let is_quiet = |payload: &[u8]| {
        judge_masked("$.card", payload);
        registry::take_reports().is_empty()
    };
    registry::simulate("orders", [version(7, json!({"pan": "int"}))]);
    judge_masked("$.card", &[2]);
    reported(Severity::Problem, "does not declare the masked field $.card");
    judge_masked("$.card optional.$.card=true", &[2]);
    assert_eq!(registry::take_reports(), []);
    registry::simulate("orders", [version(7, json!({"pan": "int"})), version(8, json!({"card": "int"}))]);
    blocks("$.card", [2], "'$.pan'");
    let later = version(9, json!({"card": "int", "pan": "int"}));
    registry::simulate("orders", [version(7, json!({"pan": "int"})), later]);
    assert!(is_quiet(&[2]), "an old producer");
    orders([json!({"card": "int", "note": "int"}), json!({"note": "int"})]);
    assert!(is_quiet(&[2]), "a removed field");
    versions(
        Format::Protobuf,
        ["syntax = 'proto3'; message A { int32 a = 1; } message B { int32 card = 1; }"],
    );
    assert!(is_quiet(&[0, 8, 1]), "another type of record");
}

#[test]
fn a_type_without_the_field_is_a_problem_only_if_no_type_of_the_topic_has_it() {
    let types = [(7, "Click", "url"), (8, "Signup", "email")];
    let schemas = types.map(|(id, name, field)| {
        (id, name, Schema::new(Format::Avro, avro_record(name, json!({field: "int"})).to_string()))
    });
    registry::simulate("events", schemas);
    let config = [("value.subject.name.strategy", "RecordNameStrategy"), ("mask.$.email", "auto")];
    let problems = |id, records| {
        (0..records).for_each(|_| drop(judge(&config, record(None, Some(framed(id, &[2]))))));
        registry::take_reports().len()
    };
    assert_eq!([problems(7, 99), problems(7, 1), problems(8, 1), problems(7, 200)], [0, 1, 0, 0]);
}

#[test]
fn a_deployment_learns_that_the_key_has_a_masked_field() {
    let schema = |fields| Schema::new(Format::Avro, avro_record("A", fields).to_string());
    let value = schema(json!({"after": avro_record("Row", json!({"email": "int", "id": "int"}))}));
    registry::simulate(
        "orders",
        [(7, "orders-value", value), (8, "orders-key", schema(json!({"email": "int", "id": "int"})))],
    );
    judge(&[("mask.$.after.email", "auto")], record(Some(framed(8, &[])), Some(framed(7, &[]))));
    reported(Severity::Note, "has the masked field email too: keys are stored readable");
}

#[test]
fn a_renamed_field_that_keeps_its_tag_needs_no_answer() {
    let tagged = json!({"type": "int", "confluent:tags": ["PII"]});
    orders([json!({"card": tagged}), json!({"pan": tagged}), json!({"pan": tagged, "tax": "int"})]);
    assert_eq!(masked("tag:PII", [2, 2]), [0, 2]);
    orders([json!({"card": tagged}), json!({"pan": "int"})]);
    blocks("tag:PII", [2], "`--mask '$.pan=tag:PII'`");
}

#[test]
fn a_masked_record_is_followed_to_each_use_of_its_type() {
    let card = avro_record("Card", json!({"number": "int"}));
    orders([json!({"card": card}), json!({"card": card, "previous": "Card"})]);
    asks("$.card", &[2, 2], &[0, 0], "$.previous.number");
    assert_eq!(masked("$.card $.previous.number=off", [2, 2]), [0, 2]);
    orders([json!({"after": card, "before": "Card"})]);
    judge_masked("$.after", b"");
    reported(Severity::Note, "has the type of the masked field $.after also at $.before");
    judge_masked("$.after verification=running", &[2, 2]);
    reported(Severity::Problem, "also at $.before");
    judge_masked("$.after $.before=off", b"");
    assert_eq!(registry::take_reports(), []);

    let file = |more| {
        let kind = "google.protobuf.Int32Value";
        format!(
            "syntax = 'proto3'; import 'google/protobuf/wrappers.proto'; message A {{ {kind} age = 1; {more} }}"
        )
    };
    versions(Format::Protobuf, [file(""), file("google.protobuf.Int32Value count = 2;")]);
    assert_eq!(masked("$.age", [0, 18, 2, 8, 5]), [0, 18, 2, 8, 5]);
    judge_masked("$.age", b"");
    assert_eq!(registry::take_reports(), []);
}

#[test]
fn a_number_is_followed_when_its_name_goes_to_another_field() {
    let file = |fields| format!("syntax = 'proto3'; message A {{ {fields} }}");
    versions(Format::Protobuf, [file("int32 card = 1;"), file("int32 legacy = 1; int32 card = 2;")]);
    asks("$.card", &[0, 8, 5, 16, 6], &[0], "has $.legacy, which is masked for now");
    assert_eq!(masked("$.card $.legacy=off", [0, 8, 5, 16, 6]), [0, 8, 5]);
}

#[test]
fn a_release_counts_only_while_the_latest_version_lacks_the_tag() {
    let tagged = json!({"note": {"type": "int", "confluent:tags": ["PII"]}});
    orders([json!({"note": "int"}), tagged.clone()]);
    assert_eq!(masked("tag:PII $.note=off", [2]), [0]);
    orders([tagged, json!({"note": "int"})]);
    assert_eq!(masked("tag:PII", [2]), [0]);
    assert_eq!(masked("tag:PII $.note=off", [2]), [2]);
}

#[test]
fn a_name_that_no_path_can_contain_is_escaped() {
    versions(
        Format::JsonSchema,
        ["email", "user.e mail"].map(|name| json!({"properties": {"id": {}, name: {}}})),
    );
    let value = br#"{"id":1,"user.e mail":2}"#;
    assert_eq!(offers("$.email", value), ["$.user%2Ee%20mail"]);
    assert_eq!(masked("$.email $.user%2Ee%20mail=$.email", value), br#"{"id":1,"user.e mail":0}"#);
    assert_eq!(masked("$.email $.user%2Ee%20mail=off", value), value);
}

#[test]
fn a_key_is_no_leak_if_the_value_also_has_its_field_readable() {
    let value =
        avro_record("Order", json!({"id": "int", "transaction": avro_record("Block", json!({"id": "int"}))}));
    let all = [(7, "orders-value", value), (8, "orders-key", avro_record("Key", json!({"id": "int"})))];
    registry::simulate(
        "orders",
        all.map(|(id, subject, text)| (id, subject, Schema::new(Format::Avro, text.to_string()))),
    );
    let probe = |key| judge(&[(key, "auto")], record(Some(framed(8, &[])), Some(framed(7, &[]))));
    probe("mask.$.transaction.id");
    assert_eq!(registry::take_reports(), []);
    probe("mask.$..id");
    reported(Severity::Note, "keys are stored readable");
}
