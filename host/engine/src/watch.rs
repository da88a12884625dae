//! A watched module judges records without effect, and its verdicts are counted.

mod advice;
mod findings;
mod ledger;
mod reasons;

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

pub use self::advice::for_mirror;
pub use self::findings::{Findings, Outcome, Severity};
pub use self::ledger::{Ledger, Reported, Row};
pub(crate) use self::reasons::{Data, is_validator};
use crate::Misconfigured;

/// The key with the mode, after the name of a module and a dot. No module gets it.
pub const MODE_KEY: &str = "verbatim.mode";
pub const WATCH: &str = "watch";
pub const ENFORCE: &str = "enforce";

/// Returns the topic config with the mode of the module that has this name in its description.
pub fn mode_key(described: &str) -> String {
    format!("{described}.{MODE_KEY}")
}

/// Returns a number that changes with a topic's keys.
pub(crate) fn digest(keys: &[(String, String)]) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(keys)
}

/// Checks the mode among a module's keys, and returns the others.
pub(crate) fn without_mode(
    described: &str,
    keys: &[(String, String)],
) -> Result<Vec<(String, String)>, Misconfigured> {
    let key = mode_key(described);
    let (mode, others): (Vec<_>, _) = keys.iter().cloned().partition(|(name, _)| *name == key);
    match mode.iter().find(|(_, value)| ![WATCH, ENFORCE].contains(&value.trim())) {
        Some((_, value)) => {
            Err(Misconfigured::Refused(format!("{key} must be {WATCH} or {ENFORCE}, value=`{value}`")))
        }
        None => Ok(others),
    }
}

/// Names a producer. Many keep the client id of their library, so the address belongs to it.
pub fn client_name(client_id: &str, address: impl std::fmt::Display) -> String {
    format!(
        "{} at {address}",
        String::from_iter(client_id.chars().filter(|char| !char.is_control()).take(128))
    )
}
