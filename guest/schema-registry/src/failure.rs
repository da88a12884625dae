//! Why a key or value does not pass, and whose fault that is.

use verbatim_kit::registry::Missing;

/// The host's reason where it has no registry at all. Accepting such records would switch the rule off.
const NO_REGISTRY: &str = "no registry can be asked here";

#[derive(Clone)]
pub(crate) enum Failure {
    /// The producer's fault, as a sentence without its subject.
    Invalid(String),
    /// The host shows the record again.
    Pending,
    /// The schema cannot be used, for this reason.
    Unusable(String),
    /// The operator has to change the masks. Each text is a sentence about the schema, without its subject.
    Blocked(Vec<String>),
}

impl From<String> for Failure {
    fn from(sentence: String) -> Self {
        Self::Invalid(sentence)
    }
}

impl From<Missing> for Failure {
    fn from(missing: Missing) -> Self {
        match missing {
            Missing::Pending => Self::Pending,
            Missing::Unusable(reason) if reason != NO_REGISTRY => Self::Unusable(reason),
            other => Self::Invalid(format!("cannot be checked: {other}")),
        }
    }
}
