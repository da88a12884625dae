//! The errors of swaps and rollbacks.

use std::time::Duration;

use verbatim_engine::{LoadError, Misconfigured, NoRollback, ShadowError};

use super::in_progress::SHADOW_TIME_MAX;
use super::store::Outcome;
use crate::StoreError;

/// The names in [`SwapError::Suite`] of the tests with a host's own records.
pub(crate) const SHADOW: &str = "shadow";
pub(crate) const TRIAL: &str = "topics";

/// The reason for which nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum SwapError {
    /// The name is unknown.
    #[error(
        "there is no module with this name, name=`{name}`, expected one of {known}; `verbatim module deploy` adds a name"
    )]
    UnknownName {
        /// The requested name.
        name: String,
        /// The existing names.
        known: String,
    },
    /// Another swap is in progress.
    #[error("another swap of this module is in progress, name=`{name}`")]
    Busy {
        /// The name of the module.
        name: String,
    },
    /// The new module is the one in service.
    #[error("this module is already in service, name=`{name}`, sha256=`{sha256}`")]
    Same {
        /// The name of the module.
        name: String,
        /// The digest of the module.
        sha256: String,
    },
    /// The host cannot use the module.
    #[error(transparent)]
    Load(#[from] LoadError),
    /// The module does not pass a suite.
    #[error("the module does not pass {}: {failed}", title(.suite))]
    Suite {
        /// The name of the suite; `shadow` for the shadow run, or `topics` for the trial on its topics.
        suite: &'static str,
        /// The first failed tests with their differences.
        failed: String,
    },
    /// The module does not judge topics that select it.
    #[error(
        "the module {described} does not judge {mode} topics, but these select it by produce.module=`{name}`: {topics}"
    )]
    Mode {
        /// The name of the module.
        name: String,
        /// The name and version in the module's description.
        described: String,
        /// `exact` or `normal`.
        mode: &'static str,
        /// Some of the topics.
        topics: String,
    },
    /// The module does not read keys of topics that select it. These keys may protect the topics.
    #[error(
        "the module {described} does not read the key {key}, but topics that select it by produce.module=`{name}` have such keys: \
         {topics}. These topics would refuse all writes: delete the keys first, or accept this with --force"
    )]
    Unread {
        /// The name of the module.
        name: String,
        /// The name and version in the module's description.
        described: String,
        /// One of the keys.
        key: String,
        /// Some of the topics.
        topics: String,
    },
    /// The module does not accept the keys of a topic that selects it.
    #[error(
        "the module {described} does not accept the keys of a topic that selects it, name=`{name}`, topic=`{topic}`: {source}"
    )]
    Keys {
        /// The name of the module.
        name: String,
        /// The name and version in the module's description.
        described: String,
        /// The first of these topics.
        topic: String,
        /// The module's explanation.
        source: Misconfigured,
    },
    /// The module could not be tried on live requests.
    #[error(transparent)]
    Shadow(#[from] ShadowError),
    /// The shadow period is too long.
    #[error("a shadow period can last at most {} s, shadow=`{} ms`", SHADOW_TIME_MAX.as_secs(), .requested.as_millis())]
    ShadowTime {
        /// The requested duration.
        requested: Duration,
    },
    /// There were too few live requests in the shadow period.
    #[error(
        "there were too few live requests within {} s, expected {expected}: {counted}",
        .waited.as_secs()
    )]
    TooFew {
        /// The requested number.
        expected: u64,
        /// The time limit.
        waited: Duration,
        /// A summary of the requests that were judged.
        counted: String,
    },
    /// A rollback by an operator or by the host took precedence.
    #[error("the swap was abandoned because of a rollback, name=`{name}`")]
    Overtaken {
        /// The name of the module.
        name: String,
    },
    /// The client that requested the swap disconnected.
    #[error("the swap was abandoned because the client disconnected, name=`{name}`")]
    Disconnected {
        /// The name of the module.
        name: String,
    },
    /// There is no module to restore.
    #[error("no module to restore, name=`{name}`: {why}")]
    NoRollback {
        /// The name of the module.
        name: String,
        /// The reason.
        why: NoRollback,
    },
    /// The module cannot be stored, or a stored module cannot be read.
    #[error(transparent)]
    Store(#[from] StoreError),
}

fn title(suite: &str) -> String {
    match suite {
        SHADOW => "the shadow run".to_owned(),
        TRIAL => "the trial on its topics".to_owned(),
        _ => format!("the suite {suite}"),
    }
}

impl SwapError {
    /// Returns true if the request is invalid, as opposed to the module.
    #[must_use]
    pub fn is_invalid_request(&self) -> bool {
        matches!(self, Self::UnknownName { .. } | Self::Same { .. } | Self::ShadowTime { .. })
    }

    /// Returns the outcome to store in the history, or `None` if the error does not concern the module.
    pub(crate) fn outcome(&self) -> Option<Outcome> {
        match self {
            Self::Load(_)
            | Self::Suite { .. }
            | Self::Mode { .. }
            | Self::Unread { .. }
            | Self::Keys { .. } => Some(Outcome::Refused),
            Self::TooFew { .. } | Self::Overtaken { .. } | Self::Disconnected { .. } => {
                Some(Outcome::Abandoned)
            }
            _ => None,
        }
    }
}
