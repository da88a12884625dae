//! The certificates and the host names of gateways on one port.

use crate::runbooks::page::run_shell;
use anyhow::ensure;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, KeyUsagePurpose};
use std::fs;
use std::path::{Path, PathBuf};
use verbatim_tests::workspace;

/// Replaces `kafka.example`. No name in it is ever looked up outside of the test.
pub(crate) const DOMAIN: &str = "kafka.test";
const HOSTS: &str = "bootstrap alias b1 b2 b3 b4 b9 b1000001 b1000002 b1000004";

pub(crate) struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    folder: PathBuf,
}

impl Authority {
    /// Writes `gateways-ca.pem`, `hosts`, and the first `tls.crt` and `tls.key`.
    pub(crate) fn create(folder: &Path) -> anyhow::Result<Self> {
        let mut params = CertificateParams::new(Vec::new())?;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        params.distinguished_name.push(DnType::CommonName, "gateways");
        let made = Self {
            issuer: CertifiedIssuer::self_signed(params, KeyPair::generate()?)?,
            folder: folder.to_owned(),
        };
        fs::write(made.file(), made.issuer.pem())?;
        let hosts = HOSTS.split(' ').map(|host| format!("127.0.0.1 {host}.{DOMAIN}\n"));
        fs::write(folder.join("hosts"), String::from_iter(hosts))?;
        made.issue(|| Ok(())).map(|()| made)
    }

    /// Replaces the key, and then the certificate.
    pub(super) fn issue(&self, between: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<()> {
        let key = KeyPair::generate()?;
        let mut params = CertificateParams::new(vec![format!("*.{DOMAIN}")])?;
        params.use_authority_key_identifier_extension = true;
        let certificate = params.signed_by(&key, &self.issuer)?;
        fs::write(self.folder.join("tls.key"), key.serialize_pem())?;
        between()?;
        Ok(fs::write(self.folder.join("tls.crt"), certificate.pem())?)
    }

    pub(super) fn file(&self) -> PathBuf {
        self.folder.join("gateways-ca.pem")
    }

    /// Returns the variables with which clients resolve the names, and trust the certificate.
    pub(crate) fn variables(&self) -> Vec<(&'static str, PathBuf)> {
        vec![
            ("LD_PRELOAD", workspace().join("target/tools/haproxy/libraries/libnss_wrapper.so")),
            ("NSS_WRAPPER_HOSTS", self.folder.join("hosts")),
            ("GODEBUG", "netdns=cgo".into()),
            ("LIVE_AUTHORITY", self.file()),
        ]
    }

    /// Checks that a handshake with this name gets the certificate in `tls.crt`.
    pub(super) fn is_presented(&self, port: u16, host: &str) -> anyhow::Result<()> {
        let shown =
            run_shell(&format!("openssl s_client -connect 127.0.0.1:{port} -servername {host}.{DOMAIN}"))?;
        ensure!(shown.stdout.contains(fs::read_to_string(self.folder.join("tls.crt"))?.trim()), "{shown}");
        Ok(())
    }
}
