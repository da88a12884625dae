//! The authorizer of a host, from its options and from the properties of a broker. Options take precedence.

use std::collections::BTreeSet;

use verbatim_broker::Authorizer;
use verbatim_net::server::ListenerProperties;

use super::super::Usage;

const USER: &str = "User:";

/// Returns the settings of the authorizer if it is enabled.
pub(crate) fn authorizer(
    is_enabled: bool,
    super_users: &[String],
    allows_everyone: bool,
    properties: Option<&ListenerProperties>,
) -> Result<Option<Authorizer>, Usage> {
    let mut super_users: Vec<String> = super_users.iter().flat_map(|users| split(users)).collect();
    if let Some(user) = super_users.iter().find(|user| !user.contains(':')) {
        return Err(Usage(format!("--super-users must be User:NAME[;...], super-users=`{user}`")));
    }
    let in_file = match properties.map_or(Ok(false), ListenerProperties::has_authorizer) {
        Ok(in_file) => in_file,
        Err(error) if is_enabled => {
            tracing::warn!(%error, "the authorizer in --listener-config has no effect: --authorizer applies Kafka's own rules");
            false
        }
        Err(error) => {
            return Err(Usage(format!(
                "--listener-config: {error}; --authorizer applies Kafka's own rules instead"
            )));
        }
    };
    if !is_enabled && !in_file {
        return match (super_users.is_empty(), allows_everyone) {
            (true, false) => Ok(None),
            (false, _) => Err(Usage("--super-users requires --authorizer".to_owned())),
            (true, true) => Err(Usage("--allow-everyone-if-no-acl-found requires --authorizer".to_owned())),
        };
    }
    // As in Kafka, these properties belong to the authorizer of their file.
    let mut properties = properties.filter(|_| in_file);
    if let Some(replaced) = properties.take_if(|_| is_enabled) {
        warn_of_replaced(replaced, &super_users, allows_everyone);
    } else if in_file {
        tracing::info!(
            "authorizer.class.name in --listener-config enables ACLs: remove it to allow everything to all clients"
        );
    }
    let of_file = properties.map(ListenerProperties::super_users).unwrap_or_default();
    if super_users.is_empty() {
        super_users = of_file;
    } else if !of_file.is_empty() && BTreeSet::from_iter(&of_file) != BTreeSet::from_iter(&super_users) {
        tracing::warn!("super.users in --listener-config has no effect, because --super-users replaces it");
    }
    let of_file = properties.and_then(ListenerProperties::allow_everyone_if_no_acl_found);
    if allows_everyone && of_file == Some(false) {
        tracing::warn!(
            "allow.everyone.if.no.acl.found in --listener-config has no effect, because the option replaces it"
        );
    }
    let allow_everyone_if_no_acl_found = allows_everyone || of_file == Some(true);
    for user in super_users.iter().filter(|user| is_mistyped(user)) {
        tracing::warn!(
            user,
            "a super user probably matches no client: write User:NAME, and a semicolon between users"
        );
    }
    tracing::info!(super_users = super_users.join(";"), allow_everyone_if_no_acl_found, "ACLs apply");
    Ok(Some(Authorizer { super_users, allow_everyone_if_no_acl_found }))
}

/// Names what the authorizer of a file would allow beyond the options. A file never widens what `--authorizer` allows.
fn warn_of_replaced(properties: &ListenerProperties, super_users: &[String], allows_everyone: bool) {
    let of_file = properties.super_users();
    if of_file.iter().any(|user| !super_users.contains(user)) {
        tracing::warn!(
            "super.users in --listener-config has no effect beside --authorizer: to apply it, pass --super-users '{}'",
            of_file.join(";")
        );
    }
    if properties.allow_everyone_if_no_acl_found() == Some(true) && !allows_everyone {
        tracing::warn!(
            "allow.everyone.if.no.acl.found in --listener-config has no effect beside --authorizer: to apply it, pass \
             --allow-everyone-if-no-acl-found"
        );
    }
}

/// Splits principals at semicolons, and at the commas before `User:`. Other commas belong to the name in a certificate.
fn split(text: &str) -> Vec<String> {
    let mut users: Vec<String> = Vec::new();
    for list in text.split(';') {
        for (index, part) in list.trim().trim_end_matches(',').split(',').enumerate() {
            match users.last_mut().filter(|_| index > 0 && !part.trim_start().starts_with(USER)) {
                Some(user) => user.extend([",", part]),
                None => users.push(part.to_owned()),
            }
        }
    }
    users.iter().map(|user| user.trim().to_owned()).filter(|user| !user.is_empty()).collect()
}

fn is_mistyped(user: &str) -> bool {
    user.strip_prefix(USER).is_none_or(|name| name.starts_with(' ') || name.contains(USER))
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn commas_separate_super_users_unless_they_belong_to_a_name() {
        assert_eq!(split("User:a , User:CN=b,OU=c; User:d,;"), ["User:a", "User:CN=b,OU=c", "User:d"]);
        assert!(!is_mistyped("User:CN=b,OU=c"));
        assert!(["user:a", "User: a", "User:a,User:b"].into_iter().all(is_mistyped));
    }

    #[test]
    fn options_replace_the_properties_of_a_broker() {
        let with = |class: &str, is_enabled, users: &[String]| {
            let all = [
                ("authorizer.class.name", class),
                ("super.users", "User:a,User:b; "),
                ("allow.everyone.if.no.acl.found", "True "),
            ];
            let properties =
                ListenerProperties::new(all.map(|(name, value)| (name.to_owned(), value.to_owned())))
                    .unwrap();
            authorizer(is_enabled, users, false, Some(&properties))
        };
        let own = "kafka.security.authorizer.AclAuthorizer";
        // Kafka takes this for one user, so a host must not grant more.
        let expected = Authorizer {
            super_users: vec!["User:a,User:b".to_owned()],
            allow_everyone_if_no_acl_found: true,
        };
        assert_eq!(with(own, false, &[]).unwrap().as_ref(), Some(&expected));
        assert_eq!(with(own, false, &["User:c".to_owned()]).unwrap().unwrap().super_users, ["User:c"]);
        assert_eq!(with("", false, &[]).unwrap(), None);
        assert!(with("example.Custom", false, &[]).unwrap_err().to_string().contains("example.Custom"));
        let closed = Authorizer { super_users: Vec::new(), allow_everyone_if_no_acl_found: false };
        for class in ["", "example.Custom", own] {
            assert_eq!(with(class, true, &[]).unwrap().as_ref(), Some(&closed), "{class}");
        }
    }
}
