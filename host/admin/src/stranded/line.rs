//! The lines of a file with records.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde::{Deserialize, Serialize};
use verbatim_mirror::mirror::stranded::StrandedRecord;

/// A record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Line {
    pub(super) topic: String,
    pub(super) partition: i32,
    /// Its offset at the former source, for information only.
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
        let record = &stranded.record;
        let data = |bytes: &[u8]| Data(bytes.to_vec());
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

    /// Parses a line of a file. Returns `None` if it is empty.
    pub(super) fn parse(text: &str) -> Result<Option<Self>, String> {
        if text.trim().is_empty() {
            return Ok(None);
        }
        match serde_json::from_str(text.trim()) {
            // Kafka stores -1 for a record without a time.
            Ok(Self { timestamp: ..-1, .. }) => {
                Err("the timestamp must be in milliseconds since 1970".to_owned())
            }
            Ok(line) => Ok(Some(line)),
            Err(error) => {
                let error = error.to_string();
                let problem = error.split(" at line ").next().unwrap_or_default();
                Err(format!(
                    "each line must be one JSON object with the fields in `replay --help`: {problem:.200}"
                ))
            }
        }
    }
}
