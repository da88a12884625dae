//! Tests of the rule as native code, with a simulated registry.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test fails by panicking")]

mod avro;
mod descent;
mod evolution;
mod json;
mod masks;
mod patterns;
mod property;
mod protobuf;
mod selection;
mod subjects;
mod tolerance;

use fastrand::Rng;
use serde_json::{Value, json};
use verbatim_kit::registry::{self, Format, Schema, Severity};
use verbatim_kit::rule::{Keys, Record, Verdict};

fn schema(format: Format, text: &str, references: &[(&str, &str)]) -> Schema {
    let mut schema = Schema::new(format, text);
    schema.references = references.iter().map(|&(name, text)| (name.into(), text.into())).collect();
    schema
}

fn framed(id: u32, payload: &[u8]) -> Vec<u8> {
    [&[0], &id.to_be_bytes()[..], payload].concat()
}

fn keys(keys: &[(&str, &str)]) -> Keys {
    keys.iter().map(|&(key, value)| (key.into(), value.into())).collect()
}

fn record(key: Option<Vec<u8>>, value: Option<Vec<u8>>) -> Record {
    let mut record = Record::default();
    record.key = key;
    record.value = value;
    record
}

/// Judges a request with one record.
fn judge(config: &[(&str, &str)], record: Record) -> Verdict {
    schema_registry::judge(&schema_registry::configure(keys(config)).unwrap(), record)
}

/// Makes this the only schema of the topic's values.
fn register(schema: Schema) {
    registry::simulate("orders", [(7, "orders-value", schema)]);
}

/// Judges a value of the schema from [`register`].
fn verdict(payload: impl AsRef<[u8]>) -> Verdict {
    judge(&[], record(None, Some(framed(7, payload.as_ref()))))
}

#[track_caller]
fn accepts(payload: impl AsRef<[u8]>) {
    assert_eq!(verdict(payload), Verdict::Accept);
}

#[track_caller]
fn refuses(payload: impl AsRef<[u8]>, expected: &str) {
    says(&verdict(payload), expected);
}

#[track_caller]
fn says(verdict: &Verdict, expected: &str) {
    assert!(
        matches!(verdict, Verdict::Refuse(message) if message.contains(expected)),
        "{verdict:?}, expected {expected}"
    );
}

/// Checks that the schema from [`register`] is our problem, and not the producer's.
#[track_caller]
fn is_unusable(expected: &str) {
    accepts("1");
    reported(Severity::Problem, expected);
}

/// Checks that there was exactly one report.
#[track_caller]
fn reported(severity: Severity, expected: &str) {
    let reports = registry::take_reports();
    assert!(
        matches!(reports.as_slice(), [one] if one.0 == severity && one.1.contains(expected)),
        "{reports:?}"
    );
}

/// Judges a value with the id 7. The masks are written as for `--mask`, with blanks between them. Other keys may follow.
fn judge_masked(masks: &str, payload: &[u8]) -> Verdict {
    let pairs = masks.split(' ').map(|mask| mask.split_once('=').unwrap_or((mask, "auto")));
    let prefix = |key: &str| if key.starts_with('$') || key.starts_with("tag:") { "mask." } else { "" };
    let keys = pairs.map(|(key, value)| (format!("{}{key}", prefix(key)), value.to_owned())).collect();
    schema_registry::judge(&schema_registry::configure(keys).unwrap(), record(None, Some(framed(7, payload))))
}

/// Returns what is stored after the id, and checks that masking it again changes nothing.
#[track_caller]
fn masked(masks: &str, payload: impl AsRef<[u8]>) -> Vec<u8> {
    let stored = match judge_masked(masks, payload.as_ref()) {
        Verdict::Change(record) => record.value.unwrap().strip_prefix(&*framed(7, &[])).unwrap().to_vec(),
        _ => payload.as_ref().to_vec(),
    };
    assert_eq!(judge_masked(masks, &stored), Verdict::Accept, "{masks}");
    assert!(
        registry::take_reports()
            .iter()
            .all(|(severity, text)| *severity == Severity::Note || text.contains("does not declare"))
    );
    stored
}

#[track_caller]
fn blocks(masks: &str, payload: impl AsRef<[u8]>, expected: &str) {
    says(&judge_masked(masks, payload.as_ref()), "is not stored");
    reported(Severity::Blocking, expected);
}

/// Returns the schema of an Avro record with these names and types, in alphabetical order.
fn avro_record(name: &str, fields: Value) -> Value {
    let fields = fields.as_object().unwrap().iter().map(|(name, kind)| json!({"name": name, "type": kind}));
    json!({"type": "record", "name": name, "fields": fields.collect::<Value>()})
}

fn varint(mut number: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while number > 0x7f {
        bytes.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    bytes.push(number.to_le_bytes()[0]);
    bytes
}

fn zigzag(number: i64) -> Vec<u8> {
    varint(((number << 1) ^ (number >> 63)).cast_unsigned())
}

/// Returns a generator, and prints the seed with which `VERBATIM_SEED` repeats it.
fn random() -> Rng {
    let given = std::env::var("VERBATIM_SEED").ok().map(|seed| seed.parse().unwrap());
    let seed = given.unwrap_or_else(|| std::time::UNIX_EPOCH.elapsed().unwrap().subsec_nanos().into());
    println!("VERBATIM_SEED={seed}");
    Rng::with_seed(seed)
}

fn random_text(rng: &mut Rng) -> String {
    (0..rng.usize(..40)).map(|_| if rng.u8(..20) == 0 { rng.char(..) } else { rng.alphanumeric() }).collect()
}

/// Changes a few bytes, or inserts or removes them.
fn damaged(rng: &mut Rng, bytes: &[u8]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    for _ in 0..rng.usize(1..3) {
        let at = rng.usize(..=bytes.len());
        match rng.u8(..6) {
            0 => bytes.truncate(at),
            1 if at < bytes.len() => drop(bytes.remove(at)),
            2 | 3 if at < bytes.len() => bytes[at] ^= 1 << rng.u8(..8),
            4 if at < bytes.len() => bytes.insert(rng.usize(..bytes.len()), bytes[at]),
            _ => bytes.insert(at, rng.u8(..)),
        }
    }
    bytes
}

/// Judges a value by many damaged copies of a schema, none of which may cause a panic.
fn survives_damage(format: Format, text: &str, payload: &[u8]) {
    let mut rng = random();
    for _ in 0..500 {
        register(Schema::new(format, String::from_utf8_lossy(&damaged(&mut rng, text.as_bytes()))));
        verdict(payload);
        judge_masked("$..id $..a $.l[*].h $.tags $.parts[*]", payload);
    }
}

#[test]
fn a_config_can_move_to_another_thread() {
    let config = schema_registry::configure(Keys::default()).unwrap();
    let judging = std::thread::spawn(move || schema_registry::judge(&config, Record::default()));
    assert!(matches!(judging.join().unwrap(), Verdict::Accept));
}
