//! Apache Kafka with TLS, SASL, and an authorizer that allows only what a mirror needs.

use super::Kafka;
use crate::host::free_address;
use crate::run::run;
use crate::tools;
use anyhow::Context;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, KeyUsagePurpose};
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// The user with read permissions, who exists for all SASL mechanisms.
pub const USER: &str = "alice";
/// The password of [`USER`].
pub const PASSWORD: &str = "alice's secret; \"quoted\"";
/// The password of the PKCS12 and JKS stores.
pub const STORE_PASSWORD: &str = "store-secret";
/// The session lifetime for PLAIN over SASL_PLAINTEXT. Kafka accepts a reauthentication only after a second. All
/// other sessions last three seconds.
const SHORT_SESSION_MS: u32 = 500;
/// The secret access key of the user's AWS credentials.
pub const AWS_SECRET: &str = "aws+secret/key";
/// Environment variables for clients with AWS credentials, in addition to the one with the path of the profiles.
pub const AWS_REGION: (&str, &str) = ("AWS_REGION", "eu-west-1");
/// The session token of the AWS credentials, with characters that must be encoded for signing.
const AWS_SESSION: &str = "aws/session+token==";
/// The name in the client's certificate.
const CLIENT: &str = "mirror";

/// A broker with a listener for each security protocol, and the files that clients need.
#[derive(Debug)]
pub struct Secured {
    /// The broker. Its default listener requires no authentication and allows everything.
    pub kafka: Kafka,
    pub(super) folder: TempDir,
    sasl_ssl: SocketAddr,
    ssl: SocketAddr,
    sasl: SocketAddr,
}

impl Secured {
    /// Starts the broker. Returns `None` if Kafka is missing.
    ///
    /// # Errors
    /// Fails with the broker's log if a step fails.
    pub fn start() -> anyhow::Result<Option<Self>> {
        let folder = tempfile::Builder::new().prefix("verbatim-secured-").tempdir()?;
        make_certificates(folder.path())?;
        fs::write(folder.path().join("aws"), aws_profiles())?;
        let sasl_ssl = free_address()?;
        let ssl = free_address()?;
        let sasl = free_address()?;
        let settings = settings(folder.path(), [sasl_ssl, ssl, sasl]);
        let settings: Vec<&str> = settings.lines().collect();
        let Some(kafka) = Kafka::start_with(1, &settings)? else { return Ok(None) };
        let secured = Self { kafka, folder, sasl_ssl, ssl, sasl };
        secured.allow()?;
        Ok(Some(secured))
    }

    /// Returns the address of the listener for this `security.protocol`.
    pub fn address(&self, protocol: &str) -> String {
        match protocol {
            "SASL_SSL" => self.sasl_ssl.to_string(),
            "SSL" => self.ssl.to_string(),
            "SASL_PLAINTEXT" => self.sasl.to_string(),
            _ => self.kafka.bootstrap(),
        }
    }

    /// Returns the path of a file next to the certificates: `ca.pem`, `trust.p12`, `client.p12`, `client.jks`,
    /// `client.pem`, the AWS credentials `aws`, or a new file.
    pub fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Creates the users and grants them read permissions.
    fn allow(&self) -> anyhow::Result<()> {
        let (Some(configs), Some(acls)) = (tools::find("kafka-configs")?, tools::find("kafka-acls")?) else {
            return Ok(());
        };
        let server = ["--bootstrap-server", &self.kafka.bootstrap()];
        for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
            let scram = format!("{mechanism}=[password={PASSWORD}]");
            let user = ["--alter", "--entity-type", "users", "--entity-name", USER, "--add-config", &scram];
            configs.succeed(&[&server[..], &user].concat())?;
        }
        let user = format!("User:{USER}");
        let client = format!("User:CN={CLIENT}");
        let who = ["--add", "--allow-principal", &user, "--allow-principal", &client];
        let topics = ["--operation", "Read", "--operation", "DescribeConfigs", "--topic", "*"];
        acls.succeed(&[&server[..], &who, &topics].concat())?;
        acls.succeed(&[&server[..], &who, &["--operation", "Describe", "--group", "*"]].concat())?;
        Ok(())
    }

    /// Grants [`USER`] the permission to read topics, or revokes it.
    ///
    /// # Errors
    /// Returns the error of Kafka's tool.
    pub fn let_read(&self, allowed: bool) -> anyhow::Result<()> {
        let Some(acls) = tools::find("kafka-acls")? else { return Ok(()) };
        let server = self.kafka.bootstrap();
        let user = format!("User:{USER}");
        let change: &[&str] = if allowed { &["--add"] } else { &["--remove", "--force"] };
        let right = ["--allow-principal", &user, "--operation", "Read", "--topic", "*"];
        acls.succeed(&[&["--bootstrap-server", &server][..], change, &right].concat())?;
        Ok(())
    }
}

/// Creates AWS profiles with correct and with incorrect credentials.
fn aws_profiles() -> String {
    let profile = |name: &str, secret: &str| {
        format!(
            "[{name}]\naws_access_key_id = AKIDEXAMPLE\naws_secret_access_key = {secret}\naws_session_token = {AWS_SESSION}\n"
        )
    };
    profile("mirror", AWS_SECRET) + &profile("wrong", "wrong-one")
}

fn settings(folder: &Path, [sasl_ssl, ssl, sasl]: [SocketAddr; 3]) -> String {
    let server = folder.join("server.pem").display().to_string();
    let trusted = folder.join("trusted.pem").display().to_string();
    let login = "org.apache.kafka.common.security";
    let password = PASSWORD.replace('"', "\\\\\"");
    let plain = format!("{login}.plain.PlainLoginModule required user_{USER}=\"{password}\";");
    let scram = format!("{login}.scram.ScramLoginModule required;");
    let token = format!(
        "{login}.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=\"broker\";"
    );
    let aws = format!(
        "IamServer required user=\"{USER}\" accessKey=\"AKIDEXAMPLE\" secretKey=\"{AWS_SECRET}\" sessionToken=\"{AWS_SESSION}\" region=\"{}\";",
        AWS_REGION.1
    );
    let mut text = format!(
        "listeners=SASL_SSL://{sasl_ssl},SSL://{ssl},SASL_PLAINTEXT://{sasl}\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_SSL:SASL_SSL,SASL_PLAINTEXT:SASL_PLAINTEXT\n\
         ssl.keystore.type=PEM\nssl.keystore.location={server}\n\
         ssl.truststore.type=PEM\nssl.truststore.location={trusted}\n\
         listener.name.ssl.ssl.client.auth=required\n\
         sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER,AWS_MSK_IAM\n\
         connections.max.reauth.ms=3000\n\
         listener.name.sasl_plaintext.plain.connections.max.reauth.ms={SHORT_SESSION_MS}\n\
         transaction.max.timeout.ms=3600000\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
         super.users=User:ANONYMOUS\n"
    );
    for listener in ["sasl_ssl", "sasl_plaintext"] {
        for (mechanism, module) in [
            ("plain", &plain),
            ("scram-sha-256", &scram),
            ("scram-sha-512", &scram),
            ("oauthbearer", &token),
            ("aws_msk_iam", &aws),
        ] {
            text.push_str(&format!("listener.name.{listener}.{mechanism}.sasl.jaas.config={module}\n"));
        }
    }
    text
}

/// Creates a certificate authority, certificates for a server (only for 127.0.0.1) and for a client: `ca.pem`, `server.pem`
/// and `client.pem`.
///
/// # Errors
/// Fails if a file cannot be written.
pub fn make_authority(folder: &Path) -> anyhow::Result<()> {
    let mut authority = CertificateParams::new(Vec::new())?;
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    // Python demands this usage, and the identifier of the authority's key below.
    authority.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    authority.distinguished_name.push(DnType::CommonName, "authority");
    let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate()?)?;
    let issue = |name: &str, params: CertificateParams| -> anyhow::Result<()> {
        let mut params = params;
        let key = KeyPair::generate()?;
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, name);
        params.use_authority_key_identifier_extension = true;
        let certificate = params.signed_by(&key, &authority)?;
        let text = format!("{}{}", key.serialize_pem(), certificate.pem());
        Ok(fs::write(folder.join(format!("{name}.pem")), text)?)
    };
    issue("server", CertificateParams::new(vec!["127.0.0.1".to_owned()])?)?;
    issue(CLIENT, CertificateParams::new(Vec::new())?)?;
    fs::rename(folder.join(format!("{CLIENT}.pem")), folder.join("client.pem"))?;
    Ok(fs::write(folder.join("ca.pem"), authority.pem())?)
}

/// Creates certificates, and Java key stores with them.
fn make_certificates(folder: &Path) -> anyhow::Result<()> {
    make_authority(folder)?;
    let keytool = |arguments: &[&str]| {
        // Without the optimizing compiler, the program needs half of the time.
        let quick = ["-J-XX:TieredStopAtLevel=1", "-J-XX:+UseSerialGC"];
        let kind = if arguments.contains(&"client.jks") { "JKS" } else { "PKCS12" };
        let stores = ["-storetype", kind, "-storepass", STORE_PASSWORD];
        run(Command::new("keytool").current_dir(folder).args(quick).args(arguments).args(stores), b"")?
            .success()
            .context("keytool")
    };
    keytool(&["-importcert", "-noprompt", "-alias", "ca", "-file", "ca.pem", "-keystore", "trust.p12"])?;
    let name = format!("CN={CLIENT}");
    keytool(&[
        "-genkeypair",
        "-keyalg",
        "EC",
        "-alias",
        "client",
        "-dname",
        &name,
        "-keystore",
        "client.p12",
    ])?;
    let source = ["-srckeystore", "client.p12", "-srcstorepass", STORE_PASSWORD];
    keytool(&[&["-importkeystore", "-keystore", "client.jks"][..], &source].concat())?;
    let own = keytool(&["-exportcert", "-rfc", "-alias", "client", "-keystore", "client.p12"])?;
    Ok(fs::write(folder.join("trusted.pem"), format!("{}{own}", fs::read_to_string(folder.join("ca.pem"))?))?)
}
