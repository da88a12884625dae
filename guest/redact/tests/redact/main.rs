//! Tests of the behaviour that `docs/rules/redact.md` describes.
#![expect(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic, reason = "tests")]

mod configuration;
mod random;

use redact::{BATCH_BYTES_MAX, Redact};
use verbatim_kit::batch::{
    Attributes, BatchBuilder, Codec, ControlType, HEADER_LEN, Header, NewRecord, Record, Records,
};
use verbatim_kit::testing::{Call, Judged, Settled};
use verbatim_kit::{ExactMirroring, Placement, ProducePath as _, Reason, Unreadable};

/// Returns a call for an exact topic that permits rewriting.
fn call() -> Call {
    let mut call = Call::exact();
    call.policy.may_rewrite = true;
    call
}

/// Returns a batch with base offset 100, gaps between offsets, and a range that extends beyond the last
/// record.
fn batch(records: Vec<NewRecord<'_>>) -> Vec<u8> {
    let start =
        BatchBuilder::new(100).leader_epoch(3).producer(9, 1, 40).base_timestamp(1_000).last_offset_delta(50);
    records.into_iter().fold(start, BatchBuilder::record).build().unwrap()
}

fn at_100(call: Call) -> Call {
    let mut call = call;
    call.position.start = 100;
    call.position.end = 100;
    call.position.high_watermark = 100;
    call.position.stable_offset = 100;
    call.request.expected_end = 100;
    call
}

fn judged(bytes: &[u8], config: &[(&str, &str)]) -> Judged {
    let call = config.iter().fold(at_100(call()).batch(bytes), |call, (key, value)| call.config(key, value));
    call.judge(&Redact)
}

/// Describes the records of a rewritten batch: offset delta, timestamp delta, key, value and headers.
fn left(judged: &Judged) -> Vec<String> {
    let [Settled::Rewritten(0, _, plain)] = &judged.settled[..] else { panic!("{judged:?}") };
    shown(plain)
}

fn shown(plain: &[u8]) -> Vec<String> {
    all(plain).iter().map(show).collect()
}

fn show(record: &Record<'_>) -> String {
    let text = |bytes: Option<&[u8]>| {
        bytes.map_or("null".into(), |bytes| String::from_utf8_lossy(bytes).into_owned())
    };
    let headers: Vec<_> =
        record.headers.map(|header| text(Some(header.key)) + "=" + &text(header.value)).collect();
    let offset = record.offset_delta;
    let time = record.timestamp_delta;
    format!("{offset} {time} {} {} {}", text(record.key), text(record.value), headers.join("&"))
        .trim_end()
        .to_owned()
}

/// Parses all records of uncompressed bytes, whatever their number is.
fn all(plain: &[u8]) -> Vec<Record<'_>> {
    let mut records = Records::new(plain, i32::MAX);
    let mut all = Vec::new();
    while !records.rest().is_empty() {
        all.push(records.next().unwrap().unwrap());
    }
    all
}

fn some_records() -> Vec<NewRecord<'static>> {
    vec![
        NewRecord::new(0, 1_000).key(b"ann").value(br#"{"card":{"number":4111,"cvc":"007"},"sum": 1.50}"#),
        NewRecord::new(3, 1_700).key(b"bob").value(br#"{"sum":2}"#).header(b"ssn", Some(b"078-05-1120")),
        NewRecord::new(4, 1_200).key(b"cat").header(b"ssn", None).header(b"id", Some(b"7")),
    ]
}

#[test]
fn without_rules_redact_behaves_like_exact_mirroring() {
    let bytes = batch(some_records());
    let call = at_100(call()).batch(&bytes);
    assert_eq!(call.judge(&Redact), call.judge(&ExactMirroring));
    let mut described = ExactMirroring.describe();
    described.name = "redact".to_owned();
    described.rewrites = true;
    assert_eq!(Redact.describe(), described);
}

#[test]
fn records_are_dropped_by_key_header_and_json_field() {
    let bytes = batch(some_records());
    let bob = r#"3 700 bob {"sum":2} ssn=078-05-1120"#;
    let ann = r#"0 0 ann {"card":{"number":4111,"cvc":"007"},"sum": 1.50}"#;
    let cat = "4 200 cat null ssn=null&id=7";
    assert_eq!(left(&judged(&bytes, &[("redact.drop.keys", "ann")])), [bob, cat]);
    assert_eq!(left(&judged(&bytes, &[("redact.drop.keys", "ann, bob")])), [cat]);
    assert_eq!(left(&judged(&bytes, &[("redact.drop.headers", "ssn")])), [ann, "4 200 cat null"]);
    assert_eq!(left(&judged(&bytes, &[("redact.drop.json", "$.card")])), [bob, cat]);
    assert_eq!(
        left(&judged(&batch(some_records()[..2].to_vec()), &[("redact.drop.json", "$.sum")])),
        [""; 0]
    );
}

/// Only a tombstone can erase data that was stored before the rule existed.
#[test]
fn a_tombstone_keeps_its_key_and_loses_its_headers() {
    let tombstone = |key: &'static [u8]| NewRecord::new(0, 1_000).key(key);
    let with_headers =
        || tombstone(b"ann").header(b"ssn", Some(b"078-05-1120")).header(b"note", Some(b"of ann"));
    for rule in [("redact.drop.keys", "ann"), ("redact.drop.headers", "ssn")] {
        assert_eq!(left(&judged(&batch(vec![with_headers()]), &[rule])), ["0 0 ann null"], "{rule:?}");
        let bare = judged(&batch(vec![tombstone(b"ann")]), &[rule]);
        assert!(matches!(bare.settled[..], [Settled::Appended(0, _)]), "{rule:?}: {bare:?}");
    }
    // A tombstone without a key erases nothing.
    let no_key = NewRecord::new(0, 1_000).header(b"ssn", Some(b"078-05-1120"));
    assert_eq!(left(&judged(&batch(vec![no_key]), &[("redact.drop.headers", "ssn")])), [""; 0]);
}

#[test]
fn values_are_masked_by_key_header_and_json_field() {
    let bytes = batch(some_records());
    let masked = left(&judged(&bytes, &[("redact.mask.json", "$.card.number,$.card.cvc")]));
    assert_eq!(masked[0], r#"0 0 ann {"card":{"number":"***","cvc":"***"},"sum": 1.50}"#);
    assert_eq!(masked[1..], shown(&bytes[HEADER_LEN..])[1..]);
    let masked = left(&judged(&bytes, &[("redact.mask.headers", "ssn, id")]));
    assert_eq!(masked[1..], [r#"3 700 bob {"sum":2} ssn=***"#, "4 200 cat null ssn=null&id=***"]);
    // A null value needs no mask.
    let masked = left(&judged(&bytes, &[("redact.mask.keys", "cat,bob")]));
    assert_eq!(masked[1..], ["3 700 bob *** ssn=078-05-1120", "4 200 cat null ssn=null&id=7"]);
}

#[test]
fn a_batch_without_anything_to_redact_is_unchanged() {
    let bytes = batch(some_records());
    for (key, value) in
        [("redact.drop.keys", "an"), ("redact.mask.json", "$.number"), ("redact.drop.headers", "SSN")]
    {
        let judged = judged(&bytes, &[(key, value)]);
        assert!(matches!(judged.settled[..], [Settled::Appended(0, _)]), "{key}: {judged:?}");
    }
}

#[test]
fn a_rewritten_batch_keeps_its_offset_and_has_the_largest_remaining_timestamp() {
    let bytes = batch(some_records());
    let place = |config| match &judged(&bytes, config).settled[..] {
        [Settled::Rewritten(0, placement, _)] => *placement,
        other => panic!("{other:?}"),
    };
    let expected = |max_timestamp| Placement {
        base_offset: 100,
        leader_epoch: 3,
        log_append_time: false,
        max_timestamp,
    };
    assert_eq!(place(&[("redact.drop.keys", "ann")]), expected(1_700));
    assert_eq!(place(&[("redact.drop.keys", "bob")]), expected(1_200));
    assert_eq!(place(&[("redact.drop.keys", "ann,bob,cat")]), expected(1_200));
    let emptied = judged(&batch(some_records()[..2].to_vec()), &[("redact.drop.keys", "ann,bob")]);
    assert!(
        matches!(emptied.settled[..], [Settled::Rewritten(0, at, _)] if at == expected(1_700)),
        "{emptied:?}"
    );
}

#[test]
fn control_batches_and_empty_ones_are_not_touched() {
    let marker = BatchBuilder::marker(100, (9, 1), 5, ControlType::Commit, 0).unwrap();
    let empty = BatchBuilder::new(101).producer(9, 1, 0).last_offset_delta(4).build().unwrap();
    for validate in [false, true] {
        let mut call = at_100(call()).batch(&marker).batch(&empty).config("redact.mask.json", "$.a");
        call.policy.validate_records = validate;
        call = call.config("redact.drop.keys", "\0\0\0\u{1}");
        let judged = call.judge(&Redact);
        assert!(
            matches!(judged.settled[..], [Settled::Appended(0, _), Settled::Appended(1, _)]),
            "{judged:?}"
        );
    }
}

/// The rules do not redact control batches, so a control batch must not have room for user data.
#[test]
fn a_control_batch_that_is_not_a_transaction_marker_is_refused() {
    let verdict = |records: &[NewRecord<'_>]| {
        let start = BatchBuilder::new(100).producer(9, 1, -1).transactional().control();
        let bytes = records.iter().cloned().fold(start, BatchBuilder::record).build().unwrap();
        let judged = judged(&bytes, &[("redact.mask.json", "$..card")]);
        assert_eq!(judged.verdict.is_ok(), !judged.settled.is_empty(), "{judged:?}");
        judged.verdict.map_err(|refusal| (refusal.reason, refusal.batch))
    };
    let marker = |value: &'static [u8]| NewRecord::new(0, 5).key(&[0, 0, 0, 1]).value(value);
    for fitting in
        [&[0, 0, 0, 0, 0, 7][..], &[0, 1, 0, 0, 0, 7], &[0, 1, 0, 0, 0, 7, 1, 2, 3, 4, 5, 6, 7, 8, 9, 0]]
    {
        assert_eq!(verdict(&[marker(fitting)]), Ok(()), "{fitting:?}");
    }
    let second = NewRecord::new(1, 5).key(&[0, 0, 0, 1]).value(&[0, 0, 0, 0, 0, 7]);
    for unfit in [
        vec![marker(br#"{"card":"4111-SECRET"}"#)],
        vec![marker(br#"{"a":1}"#)],
        vec![marker(&[0, 0, 0, 0, 0, 7, 1])],
        vec![marker(&[0, 1, 0, 0, 0, 7, 1, 2, 3, 4, 5, 6, 7, 8, 9, 0, 1])],
        vec![marker(&[0, 0, 0, 0, 7])],
        vec![NewRecord::new(0, 5).key(&[0, 0, 0, 1])],
        vec![NewRecord::new(0, 5).key(b"\0\0\0\x014111-SECRET").value(&[0, 0, 0, 0, 0, 7])],
        vec![marker(&[0, 0, 0, 0, 0, 7]).header(b"card", Some(b"4111-SECRET"))],
        vec![marker(&[0, 0, 0, 0, 0, 7]), second],
    ] {
        assert_eq!(verdict(&unfit), Err((Reason::Other(87), Some(0))), "{unfit:?}");
    }
}

#[test]
fn compressed_batches_are_read_as_plain_records() {
    let plain_batch = batch(some_records());
    let mut header = Header::read(&plain_batch).unwrap();
    header.attributes = Attributes::default().with_codec(Codec::Zstd);
    let bytes = verbatim_kit::batch::assemble(&header, b"no codec reads this").unwrap();
    let call =
        at_100(call()).compressed_batch(&bytes, &plain_batch[HEADER_LEN..]).config("redact.drop.keys", "ann");
    assert_eq!(left(&call.judge(&Redact)).len(), 2);
    // A batch without anything to redact keeps its received bytes; the module does not even request a
    // rewrite.
    let untouched = call.config("redact.drop.keys", "zoe").judge(&Redact);
    assert!(matches!(untouched.settled[..], [Settled::Appended(0, _)]));
}

#[test]
fn only_batches_that_need_rewriting_are_refused() {
    let bytes = batch(some_records());
    let mut call = at_100(call()).batch(&bytes).config("redact.drop.keys", "ann");
    call.policy.may_rewrite = false;
    let refusal = call.judge(&Redact).verdict.unwrap_err();
    assert_eq!((refusal.reason, refusal.batch), (Reason::Other(44), Some(0)));
    assert!(refusal.text.contains("produce.at.offset.rewrite=`refuse`"), "{}", refusal.text);
    assert_eq!(call.config("redact.drop.keys", "zoe").judge(&Redact).verdict, Ok(()));

    let normal = BatchBuilder::new(0).record(NewRecord::new(0, 5).key(b"ann").value(b"v")).build().unwrap();
    let call = Call::normal().batch(&normal).config("redact.drop.keys", "ann");
    assert_eq!(call.judge(&Redact).verdict.unwrap_err().reason, Reason::Other(44));
    let call = call.config("redact.drop.keys", "bob");
    assert_eq!(call.judge(&Redact), call.judge(&ExactMirroring));
}

#[test]
fn a_value_that_is_not_json_is_refused_by_default() {
    let records =
        || vec![NewRecord::new(0, 1_000).key(b"a").value(b"plain"), NewRecord::new(1, 1_000).key(b"b")];
    let bytes = batch(records());
    let with = |invalid| judged(&bytes, &[("redact.mask.json", "$.a"), ("redact.json.invalid", invalid)]);
    let refusal = with("refuse").verdict.unwrap_err();
    assert_eq!((refusal.reason, refusal.batch), (Reason::Other(87), Some(0)));
    for part in ["baseOffset=100, offsetDelta=0", "redact.json.invalid=mask or, except at a gateway, drop"] {
        assert!(refusal.text.contains(part), "{}", refusal.text);
    }
    assert!(matches!(with("keep").settled[..], [Settled::Appended(0, _)]));
    assert_eq!(left(&with("drop")), ["1 0 b null"]);
    assert_eq!(left(&with("mask")), ["0 0 a ***", "1 0 b null"]);
    // A value that is masked as a whole may be invalid JSON.
    let whole = [("redact.mask.keys", "a"), ("redact.mask.json", "$.a")];
    assert_eq!(left(&judged(&bytes, &whole)), ["0 0 a ***", "1 0 b null"]);
}

/// Values that some lenient parsers accept as JSON.
#[test]
fn lenient_json_is_masked_as_a_whole() {
    let utf_16 = |text: &str| text.encode_utf16().flat_map(u16::to_be_bytes).collect::<Vec<u8>>();
    let texts = [
        "\u{feff}{\"card\":\"4111\"}",
        "{\"card\":\"4111\",}",
        "{\"card\":\"4111\"}\n{\"card\":\"4111\"}",
        "{\"card\":\"4111\"}\0",
        "{'card':'4111'}",
        "{card:\"4111\"}",
        "/* a card */{\"card\":\"4111\"}",
        "{\"n\":NaN,\"card\":\"4111\"}",
        "{\"n\":01,\"card\":\"4111\"}",
        "{\"text\":\"a\nb\",\"card\":\"4111\"}",
        "\u{a0}{\"card\":\"4111\"}",
        "",
    ];
    let deep = format!("{{\"card\":\"4111\",\"x\":{}{}}}", "[".repeat(128), "]".repeat(128));
    let bytes = texts.map(|text| text.as_bytes().to_vec()).into_iter().chain([
        utf_16("{\"card\":\"4111\"}"),
        deep.into_bytes(),
        b"{\"card\":\"4111\",\"name\":\"\xe9\"}".to_vec(),
        b"\0\0\0\0\0\0\0\0\x07{\"card\":\"4111\"}".to_vec(),
    ]);
    for value in bytes {
        let sent = batch(vec![NewRecord::new(0, 1_000).value(&value)]);
        let with = |more| judged(&sent, &[&[("redact.mask.json", "$.card")][..], more].concat());
        let shown = String::from_utf8_lossy(&value);
        assert_eq!(with(&[]).verdict.unwrap_err().reason, Reason::Other(87), "{shown}");
        let masked = left(&with(&[("redact.json.invalid", "mask")]));
        assert_eq!(masked, ["0 0 null ***"], "{shown}");
        // A masked value is valid input for rules that refuse invalid JSON.
        let masked = batch(vec![NewRecord::new(0, 1_000).value(b"***")]);
        assert_eq!(judged(&masked, &[("redact.mask.json", "$.card")]).verdict, Ok(()));
    }
}

#[test]
fn json_after_a_schema_registry_prefix_is_masked_and_the_prefix_is_kept() {
    let value = b"\0\0\0\0\x07{\"card\":\"4111\",\"orders\":[{\"card\":1}]}";
    let sent = batch(vec![NewRecord::new(0, 1_000).value(value)]);
    let masked = |path| left(&judged(&sent, &[("redact.mask.json", path)]));
    let prefix = "0 0 null \0\0\0\0\x07";
    assert_eq!(masked("$.card"), [format!("{prefix}{{\"card\":\"***\",\"orders\":[{{\"card\":1}}]}}")]);
    assert_eq!(
        masked("$..card"),
        [format!("{prefix}{{\"card\":\"***\",\"orders\":[{{\"card\":\"***\"}}]}}")]
    );
}

#[test]
fn invalid_records_are_refused_even_without_validation() {
    let mut bytes = batch(some_records());
    bytes.truncate(bytes.len() - 1);
    let header = Header::read(&bytes).unwrap();
    let cut = verbatim_kit::batch::assemble(&header, &bytes[HEADER_LEN..]).unwrap();
    let falling = batch(vec![NewRecord::new(3, 1_000).key(b"a"), NewRecord::new(2, 1_000).key(b"b")]);
    for bytes in [cut, falling] {
        let refusal = judged(&bytes, &[("redact.drop.keys", "zoe")]).verdict.unwrap_err();
        assert_eq!((refusal.reason, refusal.batch), (Reason::MalformedRecords, Some(0)));
    }
}

#[test]
fn records_beyond_the_inflation_limit_are_too_large() {
    let value = vec![b'7'; BATCH_BYTES_MAX];
    let too_large = batch(vec![NewRecord::new(0, 1_000).value(&value)]);
    let refusal = |call: &Call| call.judge(&Redact).verdict.map_err(|refusal| refusal.reason);
    let exact = at_100(call()).batch(&too_large).config("redact.drop.keys", "a");
    assert_eq!(refusal(&exact), Err(Reason::BatchTooLarge));
    let mut normal = Call::normal().config("redact.drop.keys", "a");
    normal.policy.max_message_bytes = u32::MAX;
    let one = BatchBuilder::new(0).record(NewRecord::new(0, 1_000).value(&value)).build().unwrap();
    assert_eq!(refusal(&normal.batch(&one)), Err(Reason::BatchTooLarge));

    let small = batch(some_records());
    let mut inflates = at_100(call()).batch(&small).config("redact.drop.keys", "a");
    inflates.log.records = vec![Err(Unreadable::TooLarge)];
    assert_eq!(refusal(&inflates), Err(Reason::BatchTooLarge));

    // The masks are longer than the fields that they replace.
    let many = format!("[{}1]", "1,".repeat(BATCH_BYTES_MAX / 2 - 100));
    let grows = batch(vec![NewRecord::new(0, 1_000).value(many.as_bytes())]);
    let grows = at_100(call()).batch(&grows).config("redact.mask.json", "$[*]");
    assert_eq!(refusal(&grows), Err(Reason::BatchTooLarge));
}

#[test]
fn each_batch_of_a_request_is_settled_for_itself_and_the_stored_ones_are_not_read() {
    let first = batch(some_records());
    let second =
        BatchBuilder::new(200).leader_epoch(3).record(NewRecord::new(0, 1_000).key(b"dan")).build().unwrap();
    let call = at_100(call()).batch(&first).batch(&second).config("redact.drop.keys", "bob");
    let judged = call.judge(&Redact);
    assert!(matches!(judged.settled[..], [Settled::Rewritten(0, ..), Settled::Appended(1, _)]), "{judged:?}");

    let mut stored = call;
    stored.log.comparison = verbatim_kit::Comparison::Same;
    stored.log.records = vec![Err(Unreadable::Corrupt); 2];
    stored.position.end = 201;
    stored.position.high_watermark = 201;
    stored.position.stable_offset = 201;
    assert_eq!(stored.judge(&Redact).settled, [Settled::Duplicate(0, 100), Settled::Duplicate(1, 200)]);
}
