//! The tables `[[record]]` of scenario files: one record and the verdict that it must get.

use verbatim_engine::{Judge, Memory};

use crate::format::{Expect, RecordCaseSpec};
use crate::hex;
use crate::report::Difference;
use crate::sample::{Fate, Sample};

#[derive(Debug)]
pub(crate) struct RecordCase {
    sample: Sample,
    verdict: &'static str,
    message: String,
    becomes: Option<Sample>,
}

impl RecordCase {
    pub(crate) fn new(spec: RecordCaseSpec) -> Result<Self, String> {
        let misplaced = |key, expect| Err(format!("{key} belongs to a record with expect = \"{expect}\""));
        let verdict = match spec.expect {
            expect if spec.message.is_some() && expect != Expect::Refuse => {
                return misplaced("message", "refuse");
            }
            expect if spec.becomes.is_some() && expect != Expect::Change => {
                return misplaced("becomes", "change");
            }
            Expect::Accept => "accept",
            Expect::Refuse => "refuse",
            Expect::Change => "change",
            Expect::Drop => "drop",
        };
        let mut sample = Sample::new(match (spec.value, spec.value_hex) {
            (Some(_), Some(_)) => return Err("a record must not have both value and value-hex".to_owned()),
            (None, Some(digits)) => Some(hex::decode(&digits)?),
            (value, None) => value.map(String::into_bytes),
        });
        sample.key = spec.key.map(String::into_bytes);
        sample.headers = headers(spec.headers);
        sample.timestamp = spec.timestamp.unwrap_or(sample.timestamp);
        let becomes = spec.becomes.map(|becomes| Sample {
            key: becomes.key.map(String::into_bytes).or_else(|| sample.key.clone()),
            value: becomes.value.map(String::into_bytes).or_else(|| sample.value.clone()),
            headers: becomes.headers.map_or_else(|| sample.headers.clone(), headers),
            timestamp: sample.timestamp,
        });
        Ok(Self { sample, verdict, message: spec.message.unwrap_or_default(), becomes })
    }

    /// Writes the record to this topic. Returns the difference from the expected result, and the module's lines.
    pub(crate) fn run(
        &self,
        log: &Memory,
        judge: &mut dyn Judge<Memory>,
    ) -> (Option<Difference>, Vec<String>) {
        let (fate, lines) = self.sample.fate_in(log.clone(), judge);
        (self.difference(&fate), lines)
    }

    fn difference(&self, fate: &Fate) -> Option<Difference> {
        let (what, expected, got) = match (fate, &self.becomes) {
            (Fate::Refused(text) | Fate::Failed(text), _) if fate.name() != self.verdict => {
                ("verdict", self.verdict.to_owned(), format!("{}: {text}", fate.name()))
            }
            _ if fate.name() != self.verdict => ("verdict", self.verdict.to_owned(), fate.name().to_owned()),
            (Fate::Refused(text), _) if !text.contains(&self.message) => {
                ("message", format!("`{}` in it", self.message), format!("`{text}`"))
            }
            (Fate::Changed(got), Some(expected)) if got != expected => {
                ("changed record", shown(expected), shown(got))
            }
            _ => return None,
        };
        Some(Difference { at: String::new(), what: what.to_owned(), expected, got })
    }
}

fn headers(pairs: Vec<(String, String)>) -> Vec<(Vec<u8>, Option<Vec<u8>>)> {
    pairs.into_iter().map(|(key, value)| (key.into_bytes(), Some(value.into_bytes()))).collect()
}

fn shown(sample: &Sample) -> String {
    let text = |bytes: Option<&Vec<u8>>| {
        bytes.map_or("null".to_owned(), |bytes| format!("`{}`", String::from_utf8_lossy(bytes)))
    };
    let headers = sample
        .headers
        .iter()
        .map(|(key, value)| format!(", header {} = {}", text(Some(key)), text(value.as_ref())));
    format!(
        "key {}, value {}{}",
        text(sample.key.as_ref()),
        text(sample.value.as_ref()),
        headers.collect::<String>()
    )
}
