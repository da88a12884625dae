//! The schemas of a registry, for [rules](mod@crate::rule). The host fetches and caches them.
//!
//! A rule that calls these functions has the key `registry`, with the registry's address. The host reads that key itself. It
//! configures the rule before the records of each request, and the schema of an id stays the same until the next one.
//!
//! ```
//! use verbatim_kit::registry::{self, Format, Schema};
//! use verbatim_kit::rule::{Record, Verdict};
//!
//! fn judge(record: Record) -> Verdict {
//!     let Some(&[0, a, b, c, d, ..]) = record.value.as_deref() else { return Verdict::refuse("the value has no schema id") };
//!     match registry::get(u32::from_be_bytes([a, b, c, d])) {
//!         Ok(schema) if schema.format == Format::Avro => Verdict::Accept,
//!         Ok(_) => Verdict::refuse("this topic is for Avro"),
//!         Err(missing) => Verdict::refuse(missing.to_string()),
//!     }
//! }
//!
//! registry::simulate("orders", [(7, "orders-value", Schema::new(Format::Avro, r#""int""#))]);
//! let mut record = Record::default();
//! record.value = Some(vec![0, 0, 0, 0, 7, 2]);
//! assert_eq!(judge(record), Verdict::Accept);
//! ```

#[cfg(target_arch = "wasm32")]
mod host;
#[cfg(not(target_arch = "wasm32"))]
mod simulated;

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

#[cfg(not(target_arch = "wasm32"))]
use self::simulated as host;
#[cfg(not(target_arch = "wasm32"))]
pub use self::simulated::{simulate, take_reports};

/// The language of a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Format {
    /// Apache Avro.
    Avro,
    /// Protocol Buffers, as the text of a `.proto` file.
    Protobuf,
    /// JSON Schema.
    JsonSchema,
}

/// A registered schema.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Schema {
    /// Its language.
    pub format: Format,
    /// The schema itself.
    pub text: String,
    /// The names and texts of all schemas to which it refers, also indirectly. Each follows those to which it refers itself.
    pub references: Vec<(String, String)>,
}

impl Schema {
    /// Creates a schema without references.
    pub fn new(format: Format, text: impl Into<String>) -> Self {
        Self { format, text: text.into(), references: Vec::new() }
    }
}

/// The reason why there is no answer. A rule refuses the record in each case.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Missing {
    /// The registry has no schema with this id.
    Unknown,
    /// The schema exceeds a limit of the host or is incomplete, for this reason.
    Unusable(String),
    /// The host has to ask the registry first. It ignores the verdict on this record, and shows the record again later.
    Pending,
}

impl fmt::Display for Missing {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Unknown => "the registry has no schema with this id",
            Self::Unusable(reason) => reason,
            Self::Pending => "the registry has not answered yet",
        })
    }
}

/// Returns the name of the topic whose records are being judged.
#[must_use]
pub fn topic() -> String {
    host::topic()
}

/// Returns a number that changes whenever the result of [`get`] would. Equal numbers mean equal schemas, also across topics and
/// registries, so use it as the key of compiled schemas.
///
/// # Errors
/// Fails as [`get`] does.
pub fn fingerprint(id: u32) -> Result<u64, Missing> {
    host::fingerprint(id)
}

/// Returns the schema with this id.
///
/// # Errors
/// Returns the reason why the host has no such schema.
pub fn get(id: u32) -> Result<Schema, Missing> {
    host::get(id)
}

/// Returns true if the schema with this id is a version of the subject.
///
/// # Errors
/// Fails as [`get`] does.
pub fn has_subject(id: u32, subject: &str) -> Result<bool, Missing> {
    host::has_subject(id, subject)
}

/// Returns the id of the schema with this GUID, which some serializers put into a header. In a native test, both are the same number.
///
/// # Errors
/// Fails as [`get`] does.
pub fn id_of_guid(guid: u128) -> Result<u32, Missing> {
    host::id_of_guid(guid)
}

/// Returns the ids of the subject's versions before the one with this id, the latest first.
/// With the id 0, it returns all versions. Ids from 2^31 on stand for those that only the host still has.
///
/// # Errors
/// Fails as [`get`] does.
pub fn earlier_versions(id: u32, subject: &str) -> Result<Vec<u32>, Missing> {
    host::earlier_versions(id, subject)
}

/// What the host does with a [`report`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Severity {
    /// Only a deployment shows it. It shows the rule a value for each version of the topic's subject, which ends right after the id.
    Note,
    /// It is a problem of the host, and raises an alert.
    Problem,
    /// In addition, the host ignores the verdict on this record, and the producer gets a retriable error.
    Blocking,
}

/// Tells the operator what is wrong with a schema or with the rule's keys, and what to do about it. The text must not contain data
/// of a record.
pub fn report(severity: Severity, text: &str) {
    host::report(severity, text);
}
