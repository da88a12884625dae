//! AWS credentials. `source.rs` finds them.

use crate::properties::Secret;

/// An access key and the session token that belongs to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Credentials {
    pub(super) key: Secret,
    pub(super) secret: Secret,
    pub(super) token: Option<Secret>,
}

impl Credentials {
    /// Creates credentials from three values by name. The names differ between the AWS services.
    pub(super) fn new<'a>(
        text: impl Fn(&str) -> Option<&'a str>,
        [key, secret, token]: [&str; 3],
    ) -> Option<Self> {
        let text = |name| text(name).map(|text| Secret(text.to_owned()));
        Some(Self { key: text(key)?, secret: text(secret)?, token: text(token) })
    }
}
