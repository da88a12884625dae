//! Tests of modules that judge the content of records.

use verbatim_batch::{ControlType, marker_key, marker_value};
use verbatim_engine::contract::Refusal;
use verbatim_engine::{Denied, Judge, Memory, refusal_code};

use super::Make;
use super::ask::{Ask, built, fitting, logs};
use crate::format::{BatchSpec, Mode, ProducerSpec};
use crate::report::Difference;
use crate::sample::{self, Sample};

pub(super) const UNUSUAL: (&str, Make) = ("unusual keys, values and headers", unusual);

const REMEDY: &str = "write a rule, or apply the standard rules first and skip control batches";

/// Returns records on which parsers tend to fail, for a topic that allows changes.
fn unusual(log: &Memory) -> Result<Vec<Ask>, String> {
    let mut log = log.clone();
    log.policy.may_rewrite = true;
    let texts = [
        "",
        " ",
        "null",
        "[]",
        "{}",
        "\"",
        "{\"",
        "-",
        "1e999999",
        "\"\\ud800\"",
        "\u{feff}{}",
        "{}{}",
        "\0",
    ];
    let short = texts.map(|text| (format!("value {text:?}"), text.as_bytes().to_vec()));
    let long = [
        ("a value that is not UTF-8", vec![b'"', 0xff, 0xc0, b'"']),
        ("100,000 opening brackets", vec![b'['; 100_000]),
        ("100,000 digits", vec![b'9'; 100_000]),
    ];
    let values = short.into_iter().chain(long.map(|(what, value)| (what.to_owned(), value)));
    let mut samples: Vec<_> = values.map(|(what, value)| (what, Sample::new(Some(value)))).collect();
    let with = |key: &[u8], headers| Sample {
        key: Some(key.to_vec()),
        headers,
        ..Sample::new(Some(b"{}".to_vec()))
    };
    samples.extend([
        ("a tombstone".to_owned(), Sample { value: None, ..with(b"k", Vec::new()) }),
        ("an empty key, a header without name and value".to_owned(), with(b"", vec![(Vec::new(), None)])),
        (
            "a key and a header that are not UTF-8".to_owned(),
            with(&[0xff], vec![(vec![0xff], Some(vec![0xff]))]),
        ),
        ("100 headers".to_owned(), with(b"k", vec![(b"h".to_vec(), Some(Vec::new())); 100])),
    ]);
    let base = fitting(&log).base.unwrap_or(0);
    let epoch = fitting(&log).epoch.unwrap_or(0);
    let ask = |(what, sample): (String, Sample)| {
        let mut batch = sample::batch(base, [&sample])?;
        verbatim_batch::place(&mut batch, base, epoch).map_err(|error| error.to_string())?;
        Ok(Ask::new(&log, what, batch))
    };
    samples.into_iter().map(ask).collect()
}

/// Finds a module that applies its rule about content to a transaction marker or to a damaged batch. It reads their records,
/// and refuses them exactly as it refuses an intact batch with the same data.
pub(super) fn misjudged(mode: Mode, judge: &mut dyn Judge<Memory>) -> Result<Vec<Difference>, String> {
    let Some(log) = logs(mode)?.into_iter().next() else { return Ok(Vec::new()) };
    let mut refusal = |records| refusal_after_reading(&Ask::new(&log, "", records), judge);
    let difference = |at: &str, expected: &str, got: Refusal| Difference {
        at: at.to_owned(),
        what: "verdict".to_owned(),
        expected: format!("{expected} ({REMEDY})"),
        got: format!("error {}: {}", refusal_code(got.reason).number, got.text),
    };
    let mut found = Vec::new();
    let intact = refusal(built(&fitting(&log))?);
    let damaged = refusal(built(&BatchSpec { wrong_crc: true, ..fitting(&log) })?);
    if let Some(got) =
        damaged.filter(|got| intact.as_ref() == Some(got) && !refusal_code(got.reason).retriable)
    {
        found.push(difference("a batch that was damaged on its way", "the retriable error 2", got));
    }
    if mode == Mode::Exact {
        let key = marker_key(ControlType::Commit);
        let value = marker_value(0);
        let as_data =
            sample::batch(0, [&Sample { key: Some(key.to_vec()), ..Sample::new(Some(value.to_vec())) }])?;
        let producer = Some(ProducerSpec { id: 9, epoch: 0, sequence: -1 });
        let marker = built(&BatchSpec { control: Some(1), transactional: true, producer, ..fitting(&log) })?;
        let as_data = refusal(as_data);
        let marker = refusal(marker);
        let got = marker.filter(|got| as_data.as_ref() == Some(got));
        found.extend(got.map(|got| difference("the commit marker of a copied transaction", "accepted", got)));
    }
    Ok(found)
}

fn refusal_after_reading(ask: &Ask, judge: &mut dyn Judge<Memory>) -> Option<Refusal> {
    let judged = judge.judge(ask.log.call(ask.request, Vec::new(), &ask.records), ask.log.clone());
    match judged.verdict {
        Err(Denied::Refused(refusal)) if judged.partition.was_read() => Some(refusal),
        _ => None,
    }
}
