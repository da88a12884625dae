//! The comparison of a host with a DNS name in a certificate.

/// Returns true if the name is that of the host. As in Java, its first label may contain a wildcard, unless it is the only label.
#[must_use]
pub fn matches(name: &str, host: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let host = host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase();
    let by_wildcard = || {
        let (pattern, domain) = name.split_once('.')?;
        let (label, host_domain) = host.split_once('.')?;
        let (before, after) = pattern.split_once('*')?;
        Some(domain == host_domain && label.strip_prefix(before)?.ends_with(after))
    };
    name == host || by_wildcard() == Some(true)
}
