use verbatim_batch::{Batch, BatchBuilder, Codec, ControlType, HEADER_LEN, NewRecord, Records, frames};
use verbatim_client::cluster::Partition;
use verbatim_compression::{deflate, inflate};

use super::*;
use crate::Swap;

const REDACTED: [(&str, &str); 4] = [
    ("produce.module", "redact"),
    ("produce.at.offset.rewrite", "allow"),
    ("redact.mask.json", "$.card"),
    ("redact.drop.headers", "internal"),
];

fn admission(mut modules: Modules) -> DirectAdmission {
    modules.add("redact", verbatim_artifact::redact().unwrap()).unwrap();
    DirectAdmission::new(Arc::new(modules))
}

fn properties(properties: &[(&str, &str)]) -> BTreeMap<String, String> {
    properties.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

fn remote(topic: &str, end: i64, with: &[(&str, &str)]) -> Remote {
    let mut remote = Remote::new(Partition { topic: topic.to_owned(), index: 0 }, Default::default());
    remote.end = end;
    remote.properties = Arc::new(properties(with));
    remote
}

fn batch(base: i64, epoch: i32, codec: Codec, records: &[NewRecord<'_>]) -> Vec<u8> {
    let builder =
        records.iter().cloned().fold(BatchBuilder::new(base).leader_epoch(epoch), BatchBuilder::record);
    builder.build_compressed(codec, &deflate(codec, &builder.plain_records().unwrap()).unwrap()).unwrap()
}

fn record(delta: i32, value: &str) -> NewRecord<'_> {
    NewRecord::new(delta, 1_000).value(value.as_bytes())
}

/// Returns offset, leader epoch and value of each record.
fn values(batches: &Bytes) -> Vec<(i64, i32, String)> {
    let mut values = Vec::new();
    for frame in frames(batches) {
        let header = *Batch::parse(frame.bytes()).unwrap().header();
        let plain =
            inflate(header.attributes, batches.slice(frame.range()).slice(HEADER_LEN..), 1 << 20).unwrap();
        for record in Records::new(&plain, header.record_count).map(Result::unwrap) {
            let value = String::from_utf8_lossy(record.value.unwrap()).into_owned();
            values.push((header.base_offset + i64::from(record.offset_delta), header.leader_epoch, value));
        }
    }
    values
}

/// Judges batches, and repeats that after a missed deadline as a mirror does.
async fn judged(admission: &DirectAdmission, remote: &Remote, batches: &Bytes) -> Result<Bytes, Refusal> {
    loop {
        match admission.judge(remote, batches.clone()).await {
            Err(Refusal::Temporary(text)) if text.contains("deadline") => {}
            judged => return judged,
        }
    }
}

#[tokio::test]
async fn the_default_module_passes_any_log_on_without_a_copy() {
    let admission = admission(Modules::without_folder(None).unwrap());
    // A first batch below the end, gaps, a marker, converted messages, decreasing epochs, and more than one call takes.
    let mut batches = batch(3, 7, Codec::Zstd, &[record(0, "a"), record(9, "b")]);
    batches.extend(BatchBuilder::marker(20, (1, 0), 0, ControlType::Abort, 0).unwrap());
    for offset in 0..20_000 {
        let epoch = if offset < 10 { -1 } else { 8 };
        batches.extend(batch(100 + 2 * offset, epoch, Codec::None, &[record(0, "value")]));
    }
    let batches = Bytes::from(batches);
    let stored = judged(&admission, &remote("t", 5, &[]), &batches).await.unwrap();
    assert!(std::ptr::eq(&*stored, &*batches));
    assert_eq!(judged(&admission, &remote("t", 5, &[]), &Bytes::new()).await, Ok(Bytes::new()));

    let mut damaged = batch(6, 0, Codec::None, &[record(0, "a")]);
    let cut = Bytes::copy_from_slice(damaged.split_last().unwrap().1);
    assert!(matches!(judged(&admission, &remote("t", 5, &[]), &cut).await, Err(Refusal::Final(_))));
    *damaged.last_mut().unwrap() ^= 1;
    let refused = judged(&admission, &remote("t", 5, &[]), &damaged.into()).await;
    assert!(matches!(&refused, Err(Refusal::Final(text)) if text.contains("at offset 6")), "{refused:?}");
}

#[tokio::test]
async fn redact_changes_only_the_records_that_its_rules_name() {
    let admission = admission(Modules::without_folder(None).unwrap());
    let plain = r#"{"id":1}"#;
    let secret = r#"{"card":"4111"}"#;
    let batches = [
        batch(0, -1, Codec::Gzip, &[record(0, plain)]),
        batch(1, -1, Codec::Lz4, &[record(0, plain).header(b"internal", None), record(2, secret)]),
        batch(4, 3, Codec::None, &[record(0, plain).header(b"internal", None)]),
        batch(9, 3, Codec::Snappy, &[record(0, plain)]),
    ];
    let remote = remote("t", 0, &REDACTED);
    let stored = judged(&admission, &remote, &batches.concat().into()).await.unwrap();
    let stored = values(&stored);
    let masked = stored.get(1).unwrap().2.clone();
    assert!(masked.contains("card") && !masked.contains("4111"), "{masked}");
    assert_eq!(stored, [(0, -1, plain.to_owned()), (3, -1, masked), (9, 3, plain.to_owned())]);

    let invalid =
        [batch(10, 3, Codec::None, &[record(0, plain)]), batch(11, 3, Codec::None, &[record(0, "{4111")])];
    let Err(Refusal::Final(text)) = judged(&admission, &remote, &invalid.concat().into()).await else {
        unreachable!("invalid JSON is refused")
    };
    assert!(
        text.contains("module redact") && text.contains("at offset 11") && !text.contains("4111"),
        "{text}"
    );
}

#[tokio::test]
async fn wrong_properties_let_no_record_through() {
    let admission = admission(Modules::without_folder(None).unwrap());
    assert_eq!(admission.check(&properties(&REDACTED)), Ok(()));
    assert_eq!(admission.check(&properties(&[("produce.at.offset.report", "{}")])), Ok(()));
    let batches = Bytes::from(batch(0, 0, Codec::None, &[record(0, r#"{"card":"4111"}"#)]));
    let redact = ("produce.module", "redact");
    for (wrong, expected) in [
        (&[("produce.module", "other")][..], "--module other=FILE"),
        (&[("produce.modul", "redact")], "unknown topic config"),
        (&[("redact.mask.json", "$.card")], "no effect with module exact-mirroring"),
        (&[redact, ("redcat.mask.json", "$.card")], "no effect with module redact"),
        (&[redact, ("redact.mask.jsno", "$.card")], "refuses the topic's keys"),
        (&[redact, ("redact.mask.json", "card[")], "refuses the topic's keys"),
        (&[redact, ("produce.at.offset.rewrite", "yes")], "one of refuse, allow"),
    ] {
        let error = admission.check(&properties(wrong)).unwrap_err();
        assert!(error.contains(expected), "{error}");
        assert!(judged(&admission, &remote("t", 0, wrong), &batches).await.is_err(), "{wrong:?}");
    }
    let without_rewrite = remote("t", 0, &[redact, ("redact.mask.json", "$.card")]);
    assert!(matches!(judged(&admission, &without_rewrite, &batches).await, Err(Refusal::Final(_))));
}

#[tokio::test]
async fn a_topic_waits_while_a_module_is_in_service_that_ignores_its_keys() {
    let data = tempfile::tempdir().unwrap();
    let admission = admission(Modules::bundled(data.path()).unwrap());
    let remote = remote("t", 0, &REDACTED);
    let modules = &admission.0.modules;
    let batches = Bytes::from(batch(0, 0, Codec::None, &[record(0, r#"{"card":"4111"}"#)]));
    let masked = judged(&admission, &remote, &batches).await.unwrap();
    assert_ne!(masked, batches);

    let module = verbatim_artifact::exact_mirroring().unwrap();
    let swap = Swap { name: "redact", module, kafka: false, shadow: None, dry_run: false, force: false };
    assert!(modules.swap(&swap, &admission, &()).unwrap_err().to_string().contains("redact.drop.headers"));
    assert_eq!(modules.swap(&Swap { force: true, ..swap }, &admission, &()).unwrap().judges.exact, ["t"]);
    assert!(matches!(judged(&admission, &remote, &batches).await, Err(Refusal::Temporary(_))));
    modules.roll_back("redact", false, &admission, &()).unwrap();
    assert_eq!(judged(&admission, &remote, &batches).await, Ok(masked));
}

#[tokio::test]
async fn a_failure_is_repeated_before_it_is_final_and_a_missed_deadline_never_is() {
    let mut modules = Modules::without_folder(None).unwrap();
    modules.add("hostile", verbatim_artifact::hostile().unwrap()).unwrap();
    let admission = DirectAdmission::new(Arc::new(modules));
    let batches = Bytes::from(batch(0, 0, Codec::None, &[record(0, "a")]));
    // In these partitions, the module traps, settles nothing, moves the batch, claims that it is stored, and never returns.
    for (index, is_final) in [(1, true), (6, true), (8, true), (10, true), (2, false)] {
        let mut remote = remote("t", 0, &[("produce.module", "hostile")]);
        remote.partition.index = index;
        for attempt in 1..=3 {
            let refusal = match is_final {
                true => judged(&admission, &remote, &batches).await,
                false => admission.judge(&remote, batches.clone()).await,
            };
            let refusal = refusal.unwrap_err();
            assert_eq!(
                matches!(refusal, Refusal::Final(_)),
                is_final && attempt == 3,
                "{index}: {refusal:?}"
            );
        }
    }
}

#[test]
fn modules_without_a_folder_are_not_swapped() {
    let admission = DirectAdmission::new(Arc::new(Modules::without_folder(None).unwrap()));
    let module = verbatim_artifact::redact().unwrap();
    let swap =
        Swap { name: DEFAULT_MODULE, module, kafka: false, shadow: None, dry_run: false, force: false };
    let error = admission.0.modules.swap(&swap, &admission, &()).unwrap_err();
    assert!(error.to_string().contains("no data folder"), "{error}");
}

#[tokio::test]
async fn rules_judge_the_records_that_the_module_leaves() {
    let mut modules = Modules::without_folder(None).unwrap();
    modules.add("mine", verbatim_artifact::suffix_rule().unwrap()).unwrap();
    let admission = admission(modules);
    let rule = [("produce.rules", "mine"), ("suffix.suffix", "!")];
    let remote = remote("t", 0, &[&REDACTED[..], &rule].concat());
    assert_eq!(admission.check(&remote.properties), Ok(()));
    for codec in Codec::ALL {
        let records = [record(0, "{}").header(b"internal", None), record(1, r#"{"a":1}"#)];
        let stored = admission.judge(&remote, batch(5, 2, codec, &records).into()).await.unwrap();
        assert_eq!(values(&stored), [(6, 2, r#"{"a":1}!"#.to_owned())], "{codec}");
    }
    for (with, expected) in [
        (&rule[..1], "the key `suffix` is required"),
        (&rule[1..], "has no effect"),
        (&[("produce.module", "mine")], "must be selected by produce.rules"),
        (&[("produce.rules", "redact")], "must be selected by produce.module"),
    ] {
        let error = admission.check(&properties(with)).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}
