//! The checks that concern a single certificate.

use std::net::IpAddr;

use rustls_pki_types::{ServerName, UnixTime};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{GeneralName, ParsedExtension};

use super::refusal::{ISSUE_AGAIN, Refusal};
use super::{subject, wildcard};

/// Maximum number of a certificate's names in a message.
const NAMES_MAX: usize = 10;

/// The side of a connection that presents a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Server,
    Client,
}

pub(crate) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, Refusal> {
    x509_parser::parse_x509_certificate(der).map(|(_, parsed)| parsed).map_err(|_| Refusal::malformed())
}

pub(super) fn check_period(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), Refusal> {
    let period = certificate.validity();
    let now = now.as_secs().cast_signed();
    if now < period.not_before.timestamp() {
        let problem = format!("is not valid yet (from {})", period.not_before);
        return Err(Refusal::new(problem, "set this machine's clock"));
    }
    if now > period.not_after.timestamp() {
        let problem = format!("has expired ({})", period.not_after);
        return Err(Refusal::new(problem, "renew it, or set this machine's clock"));
    }
    Ok(())
}

/// Checks that the extensions of a peer's certificate allow its role.
pub(super) fn check_extensions(certificate: &X509Certificate<'_>, role: Role) -> Result<(), Refusal> {
    certificate.extensions_map().map_err(|_| Refusal::malformed())?;
    for extension in certificate.extensions() {
        let problem = match (extension.parsed_extension(), role) {
            (ParsedExtension::KeyUsage(usage), _) if !usage.digital_signature() && certificate.is_ca() => {
                "lacks the key usage digitalSignature".to_owned()
            }
            (ParsedExtension::NSCertType(kind), Role::Server) if !kind.ssl_server() => {
                "lacks the Netscape type `server`".to_owned()
            }
            (ParsedExtension::NSCertType(kind), Role::Client) if !kind.ssl_client() => {
                "lacks the Netscape type `client`".to_owned()
            }
            (
                ParsedExtension::KeyUsage(_)
                | ParsedExtension::NSCertType(_)
                | ParsedExtension::ExtendedKeyUsage(_)
                | ParsedExtension::BasicConstraints(_)
                | ParsedExtension::SubjectAlternativeName(_)
                | ParsedExtension::CertificatePolicies(_),
                _,
            ) => continue,
            _ if extension.critical => {
                format!(
                    "has the unknown critical extension {}",
                    subject::shown(&extension.oid.to_id_string())
                )
            }
            _ => continue,
        };
        return Err(Refusal::new(problem, ISSUE_AGAIN));
    }
    // A damaged restriction must not count as none.
    certificate.key_usage().and(certificate.subject_alternative_name()).map_err(|_| Refusal::malformed())?;
    missing_usage(certificate, role).map_or(Ok(()), |usage| {
        Err(Refusal::new(format!("lacks the extended key usage {usage}"), ISSUE_AGAIN))
    })
}

/// Returns true if the key usages of a certificate do not include the signature of a handshake.
pub(super) fn lacks_signature_usage(certificate: &X509Certificate<'_>) -> bool {
    matches!(certificate.key_usage(), Ok(Some(usage)) if !usage.value.digital_signature())
}

/// Returns the extended key usage for a role, if the certificate is restricted to others.
pub(super) fn missing_usage(certificate: &X509Certificate<'_>, role: Role) -> Option<&'static str> {
    let usage = certificate.extended_key_usage().transpose()?.ok().map(|usage| usage.value);
    let (name, is_allowed) = match role {
        Role::Server => ("serverAuth", usage.is_some_and(|usage| usage.any || usage.server_auth)),
        Role::Client => ("clientAuth", usage.is_some_and(|usage| usage.any || usage.client_auth)),
    };
    (!is_allowed).then_some(name)
}

/// Returns true if a certificate may issue others. Version 1 cannot declare this, and Java allows it for trusted certificates.
pub(super) fn is_authority(certificate: &X509Certificate<'_>) -> bool {
    let signs =
        certificate.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()));
    is_version_1(certificate) || certificate.is_ca() && signs
}

pub(super) fn is_version_1(certificate: &X509Certificate<'_>) -> bool {
    certificate.version().0 == 0
}

/// Returns true if `issuer` has the name of the certificate's issuer.
pub(super) fn names_issuer(certificate: &X509Certificate<'_>, issuer: &X509Certificate<'_>) -> bool {
    let wanted = certificate.issuer();
    let name = issuer.subject();
    wanted.as_raw() == name.as_raw()
        || subject::distinguished_name(wanted) == subject::distinguished_name(name)
}

pub(super) fn alternative_names<'a>(certificate: &'a X509Certificate<'_>) -> &'a [GeneralName<'a>] {
    let names = certificate.subject_alternative_name().ok().flatten();
    names.map(|names| names.value.general_names.as_slice()).unwrap_or_default()
}

/// Returns the last common name (CN), if it counts as a DNS name because the certificate has no other one.
pub(super) fn name_in_subject(certificate: &X509Certificate<'_>) -> Option<String> {
    let has_other = alternative_names(certificate)
        .iter()
        .any(|name| matches!(name, GeneralName::DNSName(_) | GeneralName::Invalid(..)));
    certificate.subject().iter_common_name().last().filter(|_| !has_other).and_then(subject::text)
}

/// Checks that a certificate is issued for a host.
pub(super) fn check_host(certificate: &X509Certificate<'_>, host: &ServerName<'_>) -> Result<(), Refusal> {
    let common = name_in_subject(certificate);
    let wanted = host.to_str();
    let mut names = Vec::from_iter(common.clone());
    let mut addresses = Vec::new();
    for name in alternative_names(certificate) {
        match name {
            GeneralName::DNSName(name) => names.push((*name).to_owned()),
            GeneralName::IPAddress(bytes) => {
                let short = bytes.as_array::<4>().copied().map(IpAddr::from);
                addresses.extend(short.or(bytes.as_array::<16>().copied().map(IpAddr::from)));
            }
            _ => {}
        }
    }
    let is_issued = match host {
        ServerName::IpAddress(address) => addresses.contains(&IpAddr::from(*address)),
        _ => names.iter().any(|name| wildcard::matches(name, &wanted)),
    };
    if is_issued {
        return Ok(());
    }
    let in_subject =
        certificate.subject().iter_common_name().filter_map(subject::text).any(|name| name == wanted);
    let all = addresses.iter().map(IpAddr::to_string).chain(names.iter().map(|name| subject::shown(name)));
    let others = match all.take(NAMES_MAX).collect::<Vec<_>>().join(", ") {
        _ if names.iter().any(|name| *name == wanted) => {
            "because an address counts only as an alternative name of the type IP".to_owned()
        }
        all if all.is_empty() => "nor for any other host".to_owned(),
        all if in_subject && common.is_none() => {
            format!("only for {all} (its CN does not count beside them)")
        }
        all => format!("only for {all}"),
    };
    let remedy = "use a name that it is issued for, also as the broker's advertised address; an empty \
                  ssl.endpoint.identification.algorithm turns this check off";
    Err(Refusal::new(format!("is not issued for `{wanted}`, {others}"), remedy))
}
