//! The identity of a client.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// The identity of a connection's client, in the form in which Kafka's access rules name it: `User:NAME`.
#[derive(Clone, Debug, Eq)]
pub struct Principal {
    text: Arc<str>,
    alias: Option<Arc<str>>,
}

impl Principal {
    /// Returns the identity of a client that is not authenticated.
    #[must_use]
    pub fn anonymous() -> Self {
        Self::user("ANONYMOUS")
    }

    /// Returns the identity of a user.
    #[must_use]
    pub fn user(name: &str) -> Self {
        Self { text: format!("User:{name}").into(), alias: None }
    }

    pub(super) fn with_alias(self, name: Option<&str>) -> Self {
        Self { alias: name.map(|name| Self::user(name).text), ..self }
    }

    /// Returns another spelling that access rules may contain: that of a certificate's name with hexadecimal digits for a
    /// TeletexString or BMPString. Comparisons ignore it.
    #[must_use]
    pub fn alias(&self) -> Option<&str> {
        self.alias.as_deref()
    }

    /// Returns the name without its type.
    #[must_use]
    pub fn name(&self) -> &str {
        self.text.split_once(':').map_or(&*self.text, |(_, name)| name)
    }

    /// Returns the identity as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }
}

impl PartialEq for Principal {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Hash for Principal {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.text.hash(state);
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
