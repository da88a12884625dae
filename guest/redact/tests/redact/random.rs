//! Random records under random rules.

use proptest::collection::vec;
use proptest::prelude::*;
use redact::Redact;
use verbatim_kit::batch::{BatchBuilder, Header, NewRecord, Record};
use verbatim_kit::testing::Settled;

use crate::{all, at_100, call, judged};

type Data = (Option<Vec<u8>>, Option<Vec<u8>>, Vec<(u8, Option<Vec<u8>>)>, i8, i64);

fn data() -> impl Strategy<Value = Vec<Data>> {
    let key = proptest::option::of(vec(97..101_u8, 1));
    let json = prop_oneof![
        Just(r#"{"a":1}"#),
        Just(r#"{"a": "***" }"#),
        Just(r#"{"b":[{"a":2},{"a":"x"}], "c":0.10}"#),
        Just("null"),
        Just(r#"{"a":{"a":1},"\u0061":"\u00e9"}"#),
        Just("\0\0\0\0\x07{\"b\":[{\"c\":2}],\"a\":3}")
    ];
    let json = json.prop_map(|text| text.as_bytes().to_vec());
    let value = proptest::option::of(prop_oneof![4 => json, 1 => vec(any::<u8>(), 0..20)]);
    let headers = vec((97..101_u8, proptest::option::of(vec(any::<u8>(), 0..6))), 0..4);
    vec((key, value, headers, any::<i8>(), -500..500_i64), 1..12)
}

/// Generates the configuration of a random subset of the keys.
fn config() -> impl Strategy<Value = Vec<(&'static str, &'static str)>> {
    let lists = [
        ("redact.drop.keys", vec!["a", "b,c"]),
        ("redact.mask.keys", vec!["a", "d"]),
        ("redact.drop.headers", vec!["a"]),
        ("redact.mask.headers", vec!["b,c", "d"]),
        ("redact.drop.json", vec!["$.c", "$.a.a"]),
        ("redact.mask.json", vec!["$.a", "$.b[*].a,$.c", "$.a,$.b", "$..c,$.a"]),
        ("redact.json.invalid", vec!["keep", "drop", "mask"]),
    ];
    let one = |(key, values): (&'static str, Vec<&'static str>)| {
        proptest::option::of(prop::sample::select(values))
            .prop_map(move |value| value.map(|value| (key, value)))
    };
    lists.map(one).prop_map(|chosen| chosen.into_iter().flatten().collect())
}

/// Returns the uncompressed records and a batch with them. They use the attribute byte that Kafka ignores,
/// and offsets with gaps.
fn build(data: &[Data]) -> (Vec<u8>, Vec<u8>) {
    let names: Vec<[u8; 1]> = (0..=u8::MAX).map(|name| [name]).collect();
    let mut plain = Vec::new();
    for (place, (key, value, headers, attributes, time)) in (0..).zip(data) {
        let mut record = NewRecord::new(place * 3, *time);
        record.key = key.as_deref();
        record.value = value.as_deref();
        record.headers =
            headers.iter().map(|(name, value)| (&names[usize::from(*name)][..], value.as_deref())).collect();
        let one = BatchBuilder::new(0).base_timestamp(0).record(record).plain_records().unwrap();
        let with = Record { attributes: *attributes, ..all(&one)[0] };
        with.write(with.value, |header| header, &mut plain).unwrap();
    }
    let count = i32::try_from(data.len()).unwrap();
    let header = BatchBuilder::new(100)
        .leader_epoch(3)
        .base_timestamp(1_000)
        .record_count(count)
        .last_offset_delta(60)
        .build()
        .unwrap();
    let bytes = verbatim_kit::batch::assemble(&Header::read(&header).unwrap(), &plain).unwrap();
    (bytes, plain)
}

proptest! {
    #[test]
    fn exactly_the_selected_data_is_redacted(data in data(), config in config()) {
        let (bytes, received) = build(&data);
        let mut config = config;
        if !config.iter().any(|(key, _)| *key == "redact.json.invalid") {
            config.push(("redact.json.invalid", "keep"));
        }
        let judged = judged(&bytes, &config);
        prop_assert_eq!(&judged.verdict, &Ok(()));
        let [settled] = &judged.settled[..] else { panic!("{judged:?}") };
        let left = match settled {
            Settled::Appended(0, _) => received.clone(),
            Settled::Rewritten(0, _, plain) => plain.clone(),
            other => panic!("{other:?}"),
        };
        let value_of = |wanted: &str| {
            config.iter().filter(|(key, _)| *key == wanted).map(|(_, value)| *value).collect::<String>()
        };
        let names = |wanted: &str, name: &[u8]| value_of(wanted).split(',').any(|item| item.as_bytes() == name);
        let mut before = all(&received).into_iter();
        for record in all(&left) {
            // The remaining records are a subsequence of the received ones. The records between them were
            // dropped.
            let same = before.find(|old| old.offset_delta == record.offset_delta).unwrap();
            let rest = |record: &Record<'_>| (record.attributes, record.timestamp_delta, record.key.map(<[u8]>::to_vec));
            prop_assert_eq!(rest(&same), rest(&record));
            let is_named = record.key.is_some_and(|key| names("redact.drop.keys", key))
                || same.headers.into_iter().any(|header| names("redact.drop.headers", header.key));
            if is_named {
                // A tombstone that keeps nothing but its key.
                prop_assert!(record.key.is_some() && record.value.is_none() && same.value.is_none());
                prop_assert!(record.headers.is_empty());
                continue;
            }
            prop_assert_eq!(same.headers.len(), record.headers.len());
            for (old, new) in same.headers.zip(record.headers) {
                prop_assert_eq!(old.key, new.key);
                let masked = names("redact.mask.headers", new.key) && old.value.is_some();
                prop_assert_eq!(new.value, if masked { Some(&b"***"[..]) } else { old.value });
            }
            let is_masked_whole = record.key.is_some_and(|key| names("redact.mask.keys", key));
            let may_change = is_masked_whole || !value_of("redact.mask.json").is_empty()
                || value_of("redact.json.invalid") == "mask";
            prop_assert!(may_change || same.value == record.value);
            prop_assert_eq!(same.value.is_some(), record.value.is_some());
        }

        // Redacting the result again finds nothing.
        let count = i32::try_from(all(&left).len()).unwrap();
        let mut header = Header::read(&bytes).unwrap();
        header.record_count = count;
        let again = verbatim_kit::batch::assemble(&header, &left).unwrap();
        let again = at_100(call()).batch(&again);
        let again = config.iter().fold(again, |call, (key, value)| call.config(key, value)).judge(&Redact);
        prop_assert!(matches!(again.settled[..], [Settled::Appended(0, _)]), "{:?}", again);
    }
}
