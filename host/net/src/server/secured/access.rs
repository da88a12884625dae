//! The properties of a broker that control access.

use super::ListenerProperties;
use crate::properties::{Properties, PropertyError};

const AUTHORIZER: &str = "authorizer.class.name";
/// Kafka's own authorizers, which all apply the same rules.
const AUTHORIZERS: [&str; 3] = [
    "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "kafka.security.authorizer.AclAuthorizer",
    "kafka.security.auth.SimpleAclAuthorizer",
];

impl ListenerProperties {
    /// Returns true if `authorizer.class.name` enables ACLs.
    ///
    /// # Errors
    /// The class is not one of Kafka's own.
    pub fn has_authorizer(&self) -> Result<bool, PropertyError> {
        match self.0.text(&[AUTHORIZER]) {
            None | Some("") => Ok(false),
            Some(class) if AUTHORIZERS.contains(&class) => Ok(true),
            Some(_) => {
                let expected =
                    "Kafka's StandardAuthorizer or AclAuthorizer, because a host cannot run Java classes";
                Err(self.0.wrong(AUTHORIZER, expected))
            }
        }
    }

    /// Returns the principals in `super.users`.
    #[must_use]
    pub fn super_users(&self) -> Vec<String> {
        let users = self.0.text(&["super.users"]).unwrap_or_default().split(';').map(str::trim);
        users.filter(|user| !user.is_empty()).map(ToOwned::to_owned).collect()
    }

    /// Returns the value of `allow.everyone.if.no.acl.found` if it is set. Like in Kafka, all values except `true` mean false.
    #[must_use]
    pub fn allow_everyone_if_no_acl_found(&self) -> Option<bool> {
        self.0.text(&["allow.everyone.if.no.acl.found"]).map(|value| value.eq_ignore_ascii_case("true"))
    }
}

/// Marks `principal.builder.class` as used if it is the class whose rules a host applies.
pub(super) fn accept_default_principals(properties: &Properties) {
    const BUILDER: &str = "principal.builder.class";
    if properties.shown(BUILDER)
        == "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"
    {
        properties.text(&[BUILDER]);
    }
}
