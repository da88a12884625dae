//! Rules: modules that only judge records. The host calls them for data records of batches that have passed all other checks.
//!
//! ```
//! use verbatim_kit::rule::{Record, Verdict};
//!
//! fn judge(record: Record) -> Verdict {
//!     if record.key.is_some() { Verdict::Accept } else { Verdict::refuse("a record must have a key") }
//! }
//!
//! verbatim_kit::rule!(judge);
//!
//! assert_eq!(judge(Record::default()), Verdict::refuse("a record must have a key"));
//! ```

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// A topic's keys that begin with the rule's name and a dot, without that prefix.
pub type Keys = BTreeMap<String, String>;

/// A record. Tests create one from the default, which has neither key nor value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Record {
    /// The key.
    pub key: Option<Vec<u8>>,
    /// The value. A record without one is a tombstone, which deletes its key from a compacted topic.
    pub value: Option<Vec<u8>>,
    /// The keys and values of the headers, in order.
    pub headers: Vec<(String, Option<Vec<u8>>)>,
    /// Milliseconds since 1970. A change of it has no effect.
    pub timestamp: i64,
}

/// The decision about a record. Changing and dropping require a topic with `produce.at.offset.rewrite=allow`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Verdict {
    /// Store the record as it is.
    Accept,
    /// Store nothing of the request, and send this message to the producer.
    Refuse(String),
    /// Store this key, value and headers instead.
    Change(Record),
    /// Leave the record out. The producer is told that it was written.
    Drop,
}

impl Verdict {
    /// Creates a refusal.
    pub fn refuse(message: impl Into<String>) -> Self {
        Self::Refuse(message.into())
    }
}

/// Writes a line to the host's log. Does nothing in native tests.
pub fn log(line: &str) {
    #[cfg(target_arch = "wasm32")]
    crate::component::bindings::verbatim::produce::trace::line(line);
    let _ = line;
}

/// Is the function `configure` of a rule without keys.
///
/// # Errors
/// Refuses any key, which would have no effect.
pub fn without_keys(keys: Keys) -> Result<(), String> {
    keys.into_keys().next().map_or(Ok(()), |key| Err(format!("unknown key `{key}`: this rule has no keys")))
}

/// Exports a rule, with the name and version of the calling crate.
///
/// - `rule!(judge)` takes a `fn(Record) -> Verdict`. The rule has no keys.
/// - `rule!(judge, configure)` takes a `fn(&T, Record) -> Verdict` and a `fn(Keys) -> Result<T, String>`, which reads the keys of
///   a topic or explains what is wrong with them.
#[macro_export]
macro_rules! rule {
    ($judge:expr) => {
        $crate::rule!(|(): &(), record| $judge(record), $crate::rule::without_keys);
    };
    ($judge:expr, $configure:expr) => {
        const _: () = {
            fn configured(
                keys: $crate::rule::Keys,
            ) -> Result<Box<dyn Fn($crate::rule::Record) -> $crate::rule::Verdict>, String> {
                let configuration = $configure(keys)?;
                Ok(Box::new(move |record| $judge(&configuration, record)))
            }
            $crate::__export_rule!(configured);
        };
    };
}

#[cfg(not(target_arch = "wasm32"))]
#[doc(hidden)]
#[macro_export]
macro_rules! __export_rule {
    ($configured:ident) => {
        let _ = $configured;
    };
}

#[cfg(target_arch = "wasm32")]
#[doc(hidden)]
#[macro_export]
macro_rules! __export_rule {
    ($configured:ident) => {
        use $crate::component::rule::record_path;

        struct Exports;

        impl record_path::Guest for Exports {
            fn describe() -> record_path::Description {
                record_path::Description { name: env!("CARGO_PKG_NAME").into(), version: env!("CARGO_PKG_VERSION").into() }
            }

            fn configure(keys: Vec<(String, String)>) -> Result<(), String> {
                $crate::component::rule::configure($configured, keys)
            }

            fn judge(record: record_path::Record, timestamp: i64) -> record_path::Verdict {
                $crate::component::rule::judge(record, timestamp)
            }
        }

        $crate::component::bindings::as_rule::export_rule!(Exports with_types_in $crate::component::bindings::as_rule);
    };
}
