//! Topic ids in files, in Kafka's text format.

use serde::de::Error as _;
use serde::{Deserialize as _, Deserializer, Serializer};
use uuid::Uuid;
pub use verbatim_protocol::topic_id::{format, parse};

/// Writes an id as a string, for `#[serde(with = "crate::topic_id")]`.
pub(crate) fn serialize<S: Serializer>(id: &Uuid, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&format(*id))
}

/// Reads an id from a string.
pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Uuid, D::Error> {
    let text = String::deserialize(deserializer)?;
    parse(&text).ok_or_else(|| D::Error::custom(format!("`{text}` is not an id")))
}
