//! Checks that a host can identify and authorize clients as the other brokers do.

use std::collections::BTreeMap;

use super::JoinError;

/// The settings of a broker that have a value.
pub(super) type Settings = BTreeMap<String, String>;

const MECHANISMS: &str = "sasl.enabled.mechanisms";
/// Settings with the only class whose behaviour a host has, and a description of others.
const CLASSES: [(&str, &str, &str); 2] = [
    (
        "authorizer.class.name",
        "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "a custom authorizer",
    ),
    (
        "principal.builder.class",
        "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder",
        "custom principals",
    ),
];

/// Checks the settings of a stock broker.
pub(super) fn check(settings: &Settings) -> Result<(), JoinError> {
    let refuse = |what, (name, value): (&String, &String)| {
        Err(JoinError::Unsupported { what, name: name.clone(), value: value.escape_debug().to_string() })
    };
    for (setting, class, what) in CLASSES {
        let is_custom = |(name, value): &(&String, &String)| {
            name.ends_with(setting) && !["", class].contains(&value.trim())
        };
        settings.iter().find(is_custom).map_or(Ok(()), |found| refuse(what, found))?;
    }
    let list = |name: &str| settings.get(name).map_or("", String::as_str).split(',').map(str::trim);
    for (listener, _) in list("listeners").filter_map(|listener| listener.split_once("://")) {
        let mut protocols = list("listener.security.protocol.map").filter_map(|pair| pair.split_once(':'));
        let protocol = protocols
            .find(|(name, _)| name.eq_ignore_ascii_case(listener))
            .map_or(listener, |(_, protocol)| protocol);
        let is_for_controllers =
            list("controller.listener.names").any(|name| name.eq_ignore_ascii_case(listener));
        if is_for_controllers || !protocol.to_uppercase().contains("SASL") {
            continue;
        }
        let own = format!("listener.name.{}.{MECHANISMS}", listener.to_lowercase());
        let mechanisms = settings.get_key_value(&own).or_else(|| settings.get_key_value(MECHANISMS));
        mechanisms
            .filter(|(_, value)| value.contains("GSSAPI"))
            .map_or(Ok(()), |found| refuse("Kerberos", found))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_methods_in_use_are_refused() {
        let refusal = |more: &[(&str, &str)]| {
            let defaults =
                [("listeners", "A://:1, SSL://:2"), (MECHANISMS, "GSSAPI"), ("authorizer.class.name", "")];
            let all =
                defaults.iter().chain(more).map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
            check(&all.collect()).err().map(|error| error.to_string()).unwrap_or_default()
        };
        let sasl = ("listener.security.protocol.map", "A:SASL_SSL,SSL:SSL");
        assert_eq!(refusal(&[]), "");
        assert!(refusal(&[sasl]).contains("uses Kerberos"));
        assert_eq!(refusal(&[sasl, ("listener.name.a.sasl.enabled.mechanisms", "PLAIN")]), "");
        assert!(refusal(&[("authorizer.class.name", "org.example.Own")]).contains("a custom authorizer"));
        assert!(refusal(&[("listener.name.a.principal.builder.class", "Own")]).contains("custom principals"));
    }
}
