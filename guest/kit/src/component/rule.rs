//! Functions that export a rule. The macro [`rule!`](crate::rule!) expands to calls of them.

extern crate std;

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::cell::RefCell;

pub use super::bindings::as_rule::exports::verbatim::produce::record_path;
use crate::rule::{Keys, Record, Verdict};

/// The rule with the configuration of a topic.
type Configured = Box<dyn Fn(Record) -> Verdict>;

std::thread_local! {
    static CONFIGURED: RefCell<Option<Configured>> = const { RefCell::new(None) };
}

/// Implements the export `configure`.
///
/// # Errors
/// Returns the rule's reason.
pub fn configure(
    configured: fn(Keys) -> Result<Configured, String>,
    keys: Vec<(String, String)>,
) -> Result<(), String> {
    super::panics::install_hook();
    CONFIGURED.set(None);
    CONFIGURED.set(Some(configured(keys.into_iter().collect())?));
    Ok(())
}

/// Implements the export `judge`.
pub fn judge(record: record_path::Record, timestamp: i64) -> record_path::Verdict {
    let headers = record.headers.into_iter().map(|header| (header.key, header.value)).collect();
    let record = Record { key: record.key, value: record.value, headers, timestamp };
    match CONFIGURED.with_borrow(|rule| rule.as_ref().map(|rule| rule(record))) {
        None => record_path::Verdict::Refuse("the rule is not configured".into()),
        Some(Verdict::Accept) => record_path::Verdict::Accept,
        Some(Verdict::Refuse(message)) => record_path::Verdict::Refuse(message),
        Some(Verdict::Drop) => record_path::Verdict::Drop,
        Some(Verdict::Change(Record { key, value, headers, .. })) => {
            let headers =
                headers.into_iter().map(|(key, value)| record_path::Header { key, value }).collect();
            record_path::Verdict::Change(record_path::Record { key, value, headers })
        }
    }
}
