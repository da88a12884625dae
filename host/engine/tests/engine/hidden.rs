//! Hidden bytes of compressed batches. They are not stored if a module judges the content of records, and are
//! stored unchanged otherwise.

use bytes::Bytes;
use verbatim_batch::{BatchBuilder, Codec, HEADER_LEN, Header, NewRecord, crc_matches};
use verbatim_contract::{Batch, Callbacks, Placement, Reason, Refusal, Request};
use verbatim_engine::{Denied, Digest, Inflated, Judge as _, Memory, Native, Plan, Recorded, Replay};

use crate::support::{Script, exact, normal, request, run, tagged};

const HIDDEN: &[u8] = b"4111 1111";

/// Adds a minimal codec, which reverses all bytes. Readers skip what follows them.
fn with_codec(mut memory: Memory) -> Memory {
    memory.inflate = |_, payload| {
        let stream = payload.strip_suffix(HIDDEN);
        let records = turned(stream.unwrap_or(payload)).into();
        Ok(Inflated { records, has_hidden_bytes: stream.is_some() })
    };
    memory.compress = |_, plain| Ok(turned(plain));
    memory
}

fn turned(bytes: &[u8]) -> Vec<u8> {
    bytes.iter().map(|byte| !byte).collect()
}

fn batch(hidden: &[u8]) -> Vec<u8> {
    let builder = BatchBuilder::new(0).record(NewRecord::new(0, 1_000).value(b"v"));
    let payload = [&turned(&builder.plain_records().unwrap()), hidden].concat();
    builder.build_compressed(Codec::Gzip, &payload).unwrap()
}

/// The callbacks that the module makes before it appends all batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Looks {
    /// The piece size for reading all records.
    at_records: Option<u32>,
    at_settings: bool,
}

const READS: Looks = Looks { at_records: Some(10), at_settings: false };

fn policy(looks: Looks) -> Script<impl Fn(&[Batch], &mut dyn Callbacks) -> Result<(), Refusal>> {
    Script(move |batches: &[Batch], log: &mut dyn Callbacks| {
        if looks.at_settings {
            assert!(log.config("script.rule").is_some());
        }
        for (index, batch) in (0..).zip(batches) {
            while looks.at_records.is_some_and(|max| !log.records(index, max).unwrap().is_empty()) {}
            let header = batch.header;
            let place = Placement {
                base_offset: header.base_offset,
                leader_epoch: header.leader_epoch,
                log_append_time: false,
                max_timestamp: header.max_timestamp,
            };
            log.append(index, place);
        }
        Ok(())
    })
}

/// Returns a topic that allows or forbids rewriting, with a setting for the module.
fn topic(memory: Memory, may_rewrite: bool) -> (Memory, Request) {
    let mut memory = with_codec(memory);
    memory.policy.may_rewrite = may_rewrite;
    memory.config.insert("script.rule".to_owned(), "mask".to_owned());
    let request = if memory.policy.exact { tagged(&memory, (1, 0)) } else { request() };
    (memory, request)
}

fn produce(
    (memory, request): (Memory, Request),
    looks: Looks,
    sent: &[u8],
) -> (Memory, Result<Plan, Denied>) {
    memory.produce(&mut Native::new(policy(looks)), request, vec![], &run(&[sent.to_vec()]))
}

#[test]
fn hidden_bytes_are_removed_if_the_topic_allows_rewriting() {
    let came = batch(HIDDEN);
    let clean = batch(b"");
    for is_exact in [true, false] {
        let memory = || if is_exact { exact() } else { normal() };
        let (stored, verdict) = produce(topic(memory(), true), READS, &came);
        let plan = verdict.unwrap();
        assert_eq!(stored.stored.bytes(), clean, "the same records under the same header");
        assert_eq!(plan.appends()[0].received, is_exact.then(|| Digest::of(&came)), "a retry is recognised");
        let (stored, verdict) = produce(topic(memory(), true), READS, &clean);
        verdict.unwrap();
        assert_eq!(stored.stored.bytes(), clean);
    }
}

#[test]
fn hidden_bytes_are_refused_if_the_topic_has_rules_and_forbids_rewriting() {
    let looks = Looks { at_settings: true, ..READS };
    for memory in [exact(), normal()] {
        let (memory, verdict) = produce(topic(memory, false), looks, &batch(HIDDEN));
        let Err(Denied::Refused(refusal)) = verdict else { panic!("{verdict:?}") };
        assert_eq!((refusal.reason, refusal.batch), (Reason::Other(44), Some(0)));
        assert!(refusal.text.contains("produce.at.offset.rewrite"), "{}", refusal.text);
        assert!(memory.stored.batches().is_empty());
        let (_, verdict) = produce(topic(exact(), false), looks, &batch(b""));
        verdict.unwrap();
    }
}

/// Claim 1 about exact copies holds for any bytes of the source.
#[test]
fn hidden_bytes_are_kept_if_no_module_judges_the_content() {
    let came = batch(HIDDEN);
    let reads_nothing = Looks { at_records: None, at_settings: true };
    for (may_rewrite, looks) in [(false, READS), (false, reads_nothing), (true, reads_nothing)] {
        let (memory, verdict) = produce(topic(exact(), may_rewrite), looks, &came);
        verdict.unwrap();
        assert_eq!(memory.stored.bytes(), came, "{may_rewrite} {looks:?}");
    }
}

#[test]
fn a_batch_that_cannot_be_compressed_again_is_refused() {
    let mut header = Header::read(&batch(HIDDEN)).unwrap();
    header.record_count = 2;
    let came = verbatim_batch::assemble(&header, &batch(HIDDEN)[HEADER_LEN..]).unwrap();
    assert!(crc_matches(&came));
    let (_, verdict) = produce(topic(exact(), true), READS, &came);
    assert!(matches!(verdict, Err(Denied::Refused(refusal)) if refusal.reason == Reason::MalformedRecords));
}

/// A candidate that judges the recorded call returns the same plan.
#[test]
fn a_recorded_call_includes_hidden_bytes() {
    let (memory, request) = topic(exact(), true);
    let call = memory.call(request, vec![], &Bytes::from(batch(HIDDEN)));
    let live = Native::new(policy(READS)).judge(call.clone(), Recorded::recording(memory));
    let (_, recording) = live.partition.into_parts();
    let again = Native::new(policy(READS)).judge(call, Replay::new(*recording.unwrap()));
    assert!(!again.partition.is_inconclusive());
    assert_eq!(again.verdict, live.verdict);
    assert_eq!(again.verdict.unwrap().appends()[0].payload, batch(b"")[HEADER_LEN..]);
}
