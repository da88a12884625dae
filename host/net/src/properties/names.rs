//! The kinds of properties, by their names.

/// The property with the login module and its options.
pub(crate) const JAAS: &str = "sasl.jaas.config";
/// The only property for which an empty value is meaningful.
pub(crate) const MAY_BE_EMPTY: &str = "ssl.endpoint.identification.algorithm";
/// The beginning of the properties of single listeners.
pub(super) const LISTENERS: &str = "listener.name.";

/// The beginnings of the properties for encryption and authentication.
const SECURITY: [&str; 4] = ["security.", "ssl.", "sasl.", "enable.ssl."];

/// The beginnings of a broker's other properties that protect it.
const PROTECTION: [&str; 11] = [
    "allow.everyone.if.no.acl.found",
    "alter.config.policy.",
    "authorizer.",
    "connection.failed.authentication.",
    "connections.max.reauth.",
    "create.topic.policy.",
    "delegation.token.",
    "delete.topic.enable",
    "max.connection",
    "principal.builder.",
    "super.users",
];

/// The properties with free text that only librdkafka has.
const OF_LIBRDKAFKA: [&str; 18] = [
    "https.ca.location",
    "https.ca.pem",
    "sasl.kerberos.keytab",
    "sasl.kerberos.principal",
    "sasl.mechanisms",
    "sasl.oauthbearer.client.id",
    "sasl.oauthbearer.client.secret",
    "sasl.oauthbearer.config",
    "sasl.oauthbearer.extensions",
    "sasl.password",
    "sasl.username",
    "ssl.ca.location",
    "ssl.ca.pem",
    "ssl.certificate.location",
    "ssl.certificate.pem",
    "ssl.crl.location",
    "ssl.key.location",
    "ssl.key.pem",
];

/// Returns true for properties that only librdkafka has.
pub(super) fn is_of_librdkafka(name: &str) -> bool {
    OF_LIBRDKAFKA.contains(&name)
}

/// Returns true for the properties that show that a file was written for Java.
pub(super) fn is_of_java(name: &str) -> bool {
    name.ends_with(JAAS) || name.starts_with("ssl.truststore.") || name == "ssl.keystore.type"
}

/// Returns true for the properties with free text that both Java and librdkafka have.
pub(super) fn is_of_both(name: &str) -> bool {
    ["ssl.key.password", "ssl.keystore.location", "ssl.keystore.password"].contains(&name)
}

/// Returns true for the properties for encryption and authentication, without a prefix.
pub(super) fn is_security(name: &str) -> bool {
    SECURITY.iter().any(|begin| name.starts_with(begin))
}

/// Returns true for the properties for encryption and authentication, also those of a listener, a mechanism or another client.
pub(super) fn is_security_of_any(name: &str) -> bool {
    is_security(name)
        || name.contains(".ssl.")
        || name.contains(".sasl.")
        || name.ends_with(".security.protocol")
}

/// Returns true for the properties that must not be ignored without notice.
pub(super) fn is_protection(name: &str) -> bool {
    is_security_of_any(name)
        || name.starts_with(LISTENERS)
        || PROTECTION.iter().any(|begin| name.contains(begin))
}

/// Returns true if an empty value means the same as none. For the others, it may be the mistake of a template, and ignoring it could
/// weaken a connection.
pub(super) fn is_optional(name: &str) -> bool {
    let others = ["ssl.cipher.suites", "ssl.enabled.protocols", "ssl.provider", "security.providers"];
    let oauth = ["sasl.oauthbearer.scope", "sasl.oauthbearer.extensions"];
    name.starts_with("ssl.") && name.ends_with(".password") || others.contains(&name) || oauth.contains(&name)
}

/// Returns Kafka's spelling of a property for encryption or authentication that has another one.
pub(super) fn usual_spelling(name: &str) -> Option<String> {
    let visible = name.trim_matches(|char: char| !char.is_ascii_alphanumeric());
    let usual = visible.to_ascii_lowercase().replace(['_', '-'], ".");
    // Some people begin a comment like in other languages.
    let is_comment = name.starts_with([';', '/']);
    (!is_comment && !is_security(name) && is_security(&usual)).then_some(usual)
}
