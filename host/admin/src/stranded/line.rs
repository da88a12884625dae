//! The lines of a file with records.

use std::path::Path;

use anyhow::{Context as _, anyhow, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde::{Deserialize, Serialize};
use verbatim_mirror::mirror::stranded::StrandedRecord;
use verbatim_protocol::files::read_text;

/// The maximum size of a file that is read.
const BYTES_MAX: u64 = 1 << 30;

/// A record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Line {
    pub(super) topic: String,
    pub(super) partition: i32,
    /// Its offset at the former source, for people.
    offset: Option<i64>,
    pub(super) timestamp: i64,
    pub(super) key: Option<Data>,
    /// It must be given, because a record without a value deletes its key.
    #[serde(deserialize_with = "Option::deserialize")]
    pub(super) value: Option<Data>,
    #[serde(default)]
    pub(super) headers: Vec<Header>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Header {
    pub(super) key: Data,
    pub(super) value: Option<Data>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "Written", try_from = "Written")]
pub(super) struct Data(pub(super) Vec<u8>);

#[derive(Serialize, Deserialize)]
#[serde(untagged, deny_unknown_fields, expecting = "expected a string, null or {\"base64\":\"…\"}")]
enum Written {
    Text(String),
    Binary { base64: String },
}

impl From<Data> for Written {
    fn from(data: Data) -> Self {
        String::from_utf8(data.0).map_or_else(
            |error| Self::Binary { base64: BASE64_STANDARD.encode(error.as_bytes()) },
            Self::Text,
        )
    }
}

impl TryFrom<Written> for Data {
    type Error = base64::DecodeError;

    fn try_from(written: Written) -> Result<Self, Self::Error> {
        match written {
            Written::Text(text) => Ok(Self(text.into_bytes())),
            Written::Binary { base64 } => BASE64_STANDARD.decode(base64).map(Self),
        }
    }
}

impl Line {
    pub(super) fn of(topic: &str, partition: i32, stranded: &StrandedRecord<'_>) -> Self {
        let (record, data) = (&stranded.record, |bytes: &[u8]| Data(bytes.to_vec()));
        Self {
            topic: topic.to_owned(),
            partition,
            offset: Some(stranded.offset),
            timestamp: stranded.timestamp,
            key: record.key.map(data),
            value: record.value.map(data),
            headers: record
                .headers
                .map(|header| Header { key: data(header.key), value: header.value.map(data) })
                .collect(),
        }
    }
}

/// Returns all records of a file, each with the number of its line.
pub(super) fn read(path: &Path) -> anyhow::Result<Vec<(usize, Line)>> {
    let file = path.display();
    let size = path.metadata().map_or(0, |metadata| metadata.len());
    ensure!(size <= BYTES_MAX, "the file is larger than 1 GiB; divide it with `split -C 1G`, file=`{file}`");
    let text = read_text(path).with_context(|| format!("cannot read the records, file=`{file}`"))?;
    let lines = (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty());
    let parsed = lines.map(|(number, line)| match serde_json::from_str(line.trim()) {
        // Kafka stores -1 for a record without a time.
        Ok(Line { timestamp: ..-1, .. }) => {
            Err(anyhow!("the timestamp must be in milliseconds since 1970, file=`{file}`, line=`{number}`"))
        }
        Ok(line) => Ok((number, line)),
        Err(error) => {
            let error = error.to_string();
            let problem = error.split(" at line ").next().unwrap_or_default();
            Err(anyhow!(
                "each line must be one JSON object with the fields in `replay --help`: {problem:.200}, file=`{file}`, line=`{number}`"
            ))
        }
    });
    parsed.collect()
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn texts_stay_readable_and_other_bytes_survive() {
        let text = r#"{"topic":"a","partition":1,"offset":7,"timestamp":5,"key":"kä\n","value":{"base64":"/wA="},"headers":[{"key":"h","value":null}]}"#;
        let file = tempfile::NamedTempFile::new().unwrap();
        let of = |text: &str| {
            std::fs::write(file.path(), text).map_err(anyhow::Error::new).and_then(|()| read(file.path()))
        };
        let (number, line) = of(&format!("\u{feff}\r\n{text} \r\n")).unwrap().remove(0);
        assert_eq!((number, &line.value), (2, &Some(Data(vec![0xff, 0]))));
        assert_eq!(serde_json::to_string(&line).unwrap(), text);
        for (wrong, expected) in [
            (text.replace(r#""value":{"base64":"/wA="},"#, ""), "missing field `value`"),
            (text.replace("/wA=", "?"), "line=`1`"),
            (text.replace(":5,", ":-5,"), "milliseconds"),
            (text.replace(r#""key":"kä"#, r#""kye":"kä"#), "unknown field `kye`"),
        ] {
            let error = of(&wrong).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
