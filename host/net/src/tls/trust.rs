//! The decision whether a peer's certificate is trusted.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::{LazyLock, Once};

use pkcs8::der::asn1::{AnyRef, ObjectIdentifier};
use pkcs8::der::{Decode as _, Reader as _, SliceReader, Tag, TagNumber, Tagged as _};
use rustls_pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, TrustAnchor, UnixTime};
use tokio_rustls::rustls::DistinguishedName;
use verbatim_protocol::names::first_of;
use webpki::{
    CertRevocationList, EndEntityCert, ExpirationPolicy, ExtendedKeyUsageValidator, KeyPurposeIdIter,
    OwnedCertRevocationList, RevocationCheckDepth, RevocationOptionsBuilder, VerifiedPath,
};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;

use super::certificate::{self, Role, is_authority, is_version_1, names_issuer, parse};
use super::refusal::{ISSUE_AGAIN, Refusal};
use super::stand_in::StandIn;
use super::{algorithms, subject};
use crate::properties::PropertyError;
use crate::properties::stores::Store;

/// The maximum length of a peer's chain, as in Java.
const CHAIN_MAX: usize = 10;
const IMPORT: &str = "import the authority's certificate with `keytool -importcert`";
/// The remedy for an issuer that cannot be verified.
const TRUST_DIRECTLY: &str = "issue it again, or add the certificate itself to the trust store";

/// The system's authorities, for the few checks that distinguish them from private ones.
static PUBLIC: LazyLock<Vec<CertificateDer<'static>>> =
    LazyLock::new(|| rustls_native_certs::load_native_certs().certs);

/// The certificates that one side trusts.
#[derive(Debug)]
pub(crate) struct Trust {
    /// The role of the peers.
    role: Role,
    /// The certificates that a peer may present as its own, each with whether it may have expired.
    pinned: Vec<(CertificateDer<'static>, bool)>,
    /// The certificates that may issue others.
    anchors: Vec<TrustAnchor<'static>>,
    /// The certificates that a store holds but does not trust. They only explain a refusal.
    untrusted: Vec<CertificateDer<'static>>,
    revocations: Vec<CertRevocationList<'static>>,
    warned_of_expiry: Once,
    warned_of_usage: Once,
}

impl Trust {
    pub(crate) fn new(role: Role, stores: &[Store]) -> Result<Self, PropertyError> {
        let mut trust = Self {
            role,
            pinned: Vec::new(),
            anchors: Vec::new(),
            untrusted: Vec::new(),
            revocations: Vec::new(),
            warned_of_expiry: Once::new(),
            warned_of_usage: Once::new(),
        };
        for store in stores {
            let held = store.read()?;
            let mut trusted = held.certificates;
            let mut others = held.unmarked;
            // Java trusts the certificate of a key, but not its issuers.
            for mut chain in held.keys.into_iter().map(|key| key.chain.into_iter()) {
                trusted.extend(chain.next());
                others.extend(chain);
            }
            if trusted.is_empty() {
                let problem = format!("it holds no certificate that is marked as trusted; {IMPORT}");
                return Err(store.unusable(if others.is_empty() {
                    "it holds no certificate"
                } else {
                    &problem
                }));
            }
            trust.untrusted.extend(others);
            for der in trusted {
                let may_expire = role == Role::Server && store.is_java_trust_store();
                trust
                    .add(&der, may_expire)
                    .ok_or_else(|| store.unusable("one of its certificates is damaged"))?;
            }
        }
        trust.log_refused_issuers();
        Ok(trust)
    }

    /// Names the certificates of the stores that look like issuers, but whose holders must not be able to admit others.
    fn log_refused_issuers(&self) {
        let is_left_out = |der: &&CertificateDer<'_>| self.pinned.iter().all(|(pinned, _)| pinned != *der);
        let left_out = self.untrusted.iter().filter(is_left_out).filter_map(|der| parse(der).ok());
        if let Some(authorities) = subjects(left_out.filter(is_authority)) {
            tracing::warn!(
                authorities,
                "the trust store holds authorities that are not marked as trusted: to accept what one has issued, {IMPORT}"
            );
        }
        let seeming =
            self.trusted().filter(|one| !is_authority(one) && (one.is_ca() || names_issuer(one, one)));
        if let Some(certificates) = subjects(seeming) {
            tracing::info!(
                certificates,
                "trusted certificates without CA:TRUE and keyCertSign vouch for no others: if they have issued any, add \
                 those to the trust store"
            );
        }
    }

    /// Trusts the system's authorities as well.
    pub(crate) fn add_system(&mut self) {
        for der in rustls_native_certs::load_native_certs().certs {
            self.add(&der, false);
        }
    }

    /// Requires that the issuer of each peer has a current list in these stores, which does not contain the peer.
    pub(crate) fn add_revocations(&mut self, stores: &[Store]) -> Result<(), PropertyError> {
        for store in stores {
            let lists = store.read()?.revocations;
            if lists.is_empty() {
                return Err(store.unusable("it holds no list of revoked certificates"));
            }
            for list in lists {
                let list = OwnedCertRevocationList::from_der(&list).map_err(|_| {
                    store.unusable(
                        "only complete lists of version 2 are supported; `openssl ca -gencrl` writes them if its \
                         configuration has a `crlnumber`",
                    )
                })?;
                self.revocations.push(list.into());
            }
        }
        Ok(())
    }

    /// Adds a certificate, or returns `None` if it is damaged.
    fn add(&mut self, der: &[u8], may_expire: bool) -> Option<()> {
        let (settings, parsed) = x509_parser::parse_x509_certificate(der).ok()?;
        let der = CertificateDer::from(parsed.as_raw().to_vec());
        if !settings.is_empty() && !settings_allow(settings, self.role).ok()? {
            self.untrusted.push(der);
            return Some(());
        }
        if is_authority(&parsed) {
            self.anchors.extend(webpki::anchor_from_trusted_cert(&der).ok().map(|anchor| anchor.to_owned()));
        }
        self.pinned.push((der, may_expire));
        Some(())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.pinned.is_empty()
    }

    fn trusted(&self) -> impl Iterator<Item = X509Certificate<'_>> {
        self.pinned.iter().filter_map(|(der, _)| parse(der).ok())
    }

    /// Returns the names by which a client chooses its certificate.
    pub(crate) fn subjects(&self) -> Vec<DistinguishedName> {
        self.trusted().map(|trusted| trusted.subject().as_raw().to_vec().into()).collect()
    }

    /// Verifies a peer's certificate, and that it is issued for `host` if there is one. `others` may have any order.
    pub(crate) fn verify(
        &self,
        der: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        host: Option<&ServerName<'_>>,
        now: UnixTime,
    ) -> Result<(), Refusal> {
        let own = parse(der)?;
        let period = certificate::check_period(&own, now);
        let pinned = self.pinned.iter().find(|(pinned, _)| pinned == der && self.revocations.is_empty());
        match (pinned, period) {
            (Some(_), Ok(())) => {}
            (Some((_, true)), Err(Refusal { problem, .. })) => self.warned_of_expiry.call_once(|| {
                tracing::warn!("a broker's certificate {problem}: as in Java, it is accepted because it is in the trust store");
            }),
            (_, Err(refusal)) => return Err(refusal),
            (None, Ok(())) => self.verify_path(&own, others, matches!(host, Some(ServerName::DnsName(_))), now)?,
        }
        host.map_or(Ok(()), |host| certificate::check_host(&own, host))
    }

    fn verify_path(
        &self,
        own: &X509Certificate<'_>,
        others: &[CertificateDer<'_>],
        checks_name: bool,
        now: UnixTime,
    ) -> Result<(), Refusal> {
        if others.len() >= CHAIN_MAX {
            let problem = format!("has a chain of more than {CHAIN_MAX} certificates");
            return Err(Refusal::new(problem, "remove the unneeded ones from the key store"));
        }
        certificate::check_extensions(own, self.role)?;
        let sent: Vec<_> = others.iter().filter_map(|der| parse(der).ok()).collect();
        let usable = sent.iter().filter(|one| !is_version_1(one));
        let usable: Vec<CertificateDer<'_>> = usable.map(|one| one.as_raw().into()).collect();
        // Java applies the name constraints of the chain to a CN that could be the name of a host.
        let is_constrained =
            checks_name || sent.iter().any(|one| !matches!(one.name_constraints(), Ok(None)));
        let is_of_host = |letter: char| letter.is_ascii_alphanumeric() || "-_.*".contains(letter);
        let name =
            certificate::name_in_subject(own).filter(|name| is_constrained && name.chars().all(is_of_host));
        let stand_in = StandIn::new(own, name.as_deref()).map_err(|_| Refusal::malformed())?;
        let algorithms = stand_in.algorithms();
        let algorithms: Vec<_> =
            algorithms.iter().map(|one| one as &dyn SignatureVerificationAlgorithm).collect();
        let lists: Vec<_> = self.revocations.iter().collect();
        let revocation = RevocationOptionsBuilder::new(&lists).ok().map(|options| {
            let options = options.with_depth(RevocationCheckDepth::EndEntity);
            options.with_expiration_policy(ExpirationPolicy::Enforce).build()
        });
        // webpki tries other paths after an error, and has no room for ours.
        let refusal = Cell::new(None);
        let check = |path: &VerifiedPath<'_>| {
            check_path(own, &sent, path, self.role).map_err(|own| {
                refusal.set(Some(own));
                webpki::Error::UnknownIssuer
            })
        };
        let first = EndEntityCert::try_from(&stand_in.der)?;
        let path = first.verify_for_usage(
            &algorithms,
            &self.anchors,
            &usable,
            now,
            AnyUsage,
            revocation,
            Some(&check),
        );
        path.map_err(|error| refusal.take().unwrap_or_else(|| self.explain(own, &sent, error)))?;
        if certificate::lacks_signature_usage(own) {
            self.warned_of_usage.call_once(|| {
                let subject = subject_name(own);
                tracing::warn!(
                    subject,
                    "a certificate lacks the key usage digitalSignature, which Java requires: {ISSUE_AGAIN}"
                );
            });
        }
        Ok(())
    }

    /// Finds the link of a chain that caused an error of webpki.
    fn explain(
        &self,
        own: &X509Certificate<'_>,
        sent: &[X509Certificate<'_>],
        error: webpki::Error,
    ) -> Refusal {
        let is_of_algorithm = matches!(
            error,
            webpki::Error::InvalidSignatureForPublicKey
                | webpki::Error::UnsupportedSignatureAlgorithmContext(_)
                | webpki::Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_)
        );
        if !is_of_algorithm && error != webpki::Error::UnknownIssuer {
            return error.into();
        }
        let mut link = own;
        let all_trusted = self.trusted().collect::<Vec<_>>();
        for _ in 0..CHAIN_MAX {
            let trusted = all_trusted.iter().find(|trusted| names_issuer(link, trusted));
            let next = sent.iter().find(|next| names_issuer(link, next) && !names_issuer(link, link));
            let Some(issuer) = trusted.or(next) else { break };
            let signature = algorithms::unsupported_signature(link).map(|name| format!("signs with {name}"));
            let key = algorithms::unsupported_key(issuer).map(|key| format!("has {key}"));
            let name = issuer_name(link);
            if let Some(what) = key.or(signature).filter(|_| is_of_algorithm) {
                return Refusal::new(
                    format!("has the issuer `{name}`, which {what}; this is not supported"),
                    TRUST_DIRECTLY,
                );
            }
            match (trusted, next) {
                (Some(trusted), _) if !is_authority(trusted) => {
                    return webpki::Error::EndEntityUsedAsCa.into();
                }
                (Some(_), _) if is_of_algorithm => return webpki::Error::InvalidSignatureForPublicKey.into(),
                (Some(_), _) => {
                    let problem =
                        format!("encodes the name of its issuer `{name}` differently than the issuer does");
                    return Refusal::new(problem, TRUST_DIRECTLY);
                }
                (None, Some(next)) if is_version_1(next) && !names_issuer(next, next) => {
                    let problem =
                        format!("has the issuer `{name}`, whose X.509 version 1 cannot declare an authority");
                    return Refusal::new(problem, "add the issuer's certificate to the trust store");
                }
                (None, next) => link = next.unwrap_or(link),
            }
        }
        let name = issuer_name(link);
        if self.untrusted.iter().any(|der| parse(der).is_ok_and(|held| names_issuer(link, &held))) {
            return Refusal::new(
                format!("is not trusted (the store holds its issuer `{name}`, but not as trusted)"),
                IMPORT,
            );
        }
        let remedy = "check the address, and set ssl.truststore.location to the authority's certificate";
        let remedy =
            if self.role == Role::Server { remedy } else { "add its authority to ssl.truststore.location" };
        Refusal::new(format!("is not trusted (issuer `{name}`)"), remedy)
    }
}

/// Lists the first of these certificates, if there are any.
fn subjects<'a>(certificates: impl Iterator<Item = X509Certificate<'a>>) -> Option<String> {
    let names: Vec<String> = certificates.map(|one| subject_name(&one)).collect();
    (!names.is_empty()).then(|| first_of(&names, names.len()))
}

fn subject_name(certificate: &X509Certificate<'_>) -> String {
    subject::shown(&subject::distinguished_name(certificate.subject()))
}

fn issuer_name(certificate: &X509Certificate<'_>) -> String {
    subject::shown(&subject::distinguished_name(certificate.issuer()))
}

/// Applies the rules of Java that webpki lacks to a path.
fn check_path(
    own: &X509Certificate<'_>,
    sent: &[X509Certificate<'_>],
    path: &VerifiedPath<'_>,
    role: Role,
) -> Result<(), Refusal> {
    let is_used = |one: &&X509Certificate<'_>| {
        path.intermediate_certificates().any(|used| *used.der() == *one.as_raw())
    };
    let issuers = sent.iter().filter(is_used);
    for issuer in issuers.clone() {
        if !is_authority(issuer) {
            return Err(webpki::Error::EndEntityUsedAsCa.into());
        }
        if let Some(usage) = certificate::missing_usage(issuer, role) {
            let problem = format!("has an issuer that lacks the extended key usage {usage}");
            return Err(Refusal::new(problem, "add the issuer's certificate to the trust store"));
        }
    }
    let chain: Vec<_> = issuers.chain([own]).collect();
    let is_anchor = |der| webpki::anchor_from_trusted_cert(der).is_ok_and(|public| public == *path.anchor());
    if chain.iter().any(|one| algorithms::is_signed_with_sha1(one)) && PUBLIC.iter().any(is_anchor) {
        let problem = "is signed with SHA-1, which is refused for the authorities that the system trusts";
        return Err(Refusal::new(problem, TRUST_DIRECTLY));
    }
    if !has_required_policy(&chain) {
        return Err(Refusal::new(
            "shares no policy with its issuers, although one of them requires it",
            ISSUE_AGAIN,
        ));
    }
    Ok(())
}

/// Returns false if a certificate requires a policy, and the chain has no common one. Mappings between policies are not followed.
fn has_required_policy(chain: &[&X509Certificate<'_>]) -> bool {
    let policies = |one: &X509Certificate<'_>| -> Vec<String> {
        let lists = one.iter_extensions().filter_map(|extension| match extension.parsed_extension() {
            ParsedExtension::CertificatePolicies(policies) => Some(policies),
            _ => None,
        });
        lists.flatten().map(|policy| policy.policy_id.to_id_string()).collect()
    };
    let requires = |one: &&X509Certificate<'_>| {
        !one.policy_constraints()
            .is_ok_and(|found| found.is_none_or(|found| found.value.require_explicit_policy.is_none()))
    };
    let common = |all: Vec<String>, one: Vec<String>| {
        let one: BTreeSet<String> = one.into_iter().collect();
        all.into_iter().filter(|policy| one.contains(policy)).collect()
    };
    !chain.iter().any(requires)
        || chain.iter().map(|one| policies(one)).reduce(common).is_some_and(|all| !all.is_empty())
}

/// Returns true if the settings that follow OpenSSL's `TRUSTED CERTIFICATE` allow a role: an optional list of trusted usages, and
/// one of rejected usages.
fn settings_allow(settings: &[u8], role: Role) -> pkcs8::der::Result<bool> {
    const REJECTED: Tag = Tag::ContextSpecific { constructed: true, number: TagNumber(0) };
    let wanted =
        ["2.5.29.37.0", if role == Role::Server { "1.3.6.1.5.5.7.3.1" } else { "1.3.6.1.5.5.7.3.2" }];
    let mut allows = true;
    for list in Vec::<AnyRef<'_>>::from_der(settings)?
        .iter()
        .filter(|list| [Tag::Sequence, REJECTED].contains(&list.tag()))
    {
        let mut usages = SliceReader::new(list.value())?;
        let mut is_listed = false;
        while !usages.is_finished() {
            is_listed |= wanted.contains(&usages.decode::<ObjectIdentifier>()?.to_string().as_str());
        }
        allows &= is_listed != (list.tag() == REJECTED);
    }
    Ok(allows)
}

/// Leaves the extended key usages to [`check_path`], because webpki does not know `anyExtendedKeyUsage`.
struct AnyUsage;

impl ExtendedKeyUsageValidator for AnyUsage {
    fn validate(&self, _: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        Ok(())
    }
}
