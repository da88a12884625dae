//! A host with a listener for each security protocol, and an authorizer.

use crate::client::Client;
use crate::host::{Home, Host, free_address};
use crate::kafka::secured::make_authority;
use crate::tools;
use anyhow::anyhow;
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use serde_json::json;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use tempfile::TempDir;
use verbatim_net::client::Security;

/// The super user, who has a password for PLAIN and SCRAM.
pub const ADMIN: &str = "admin";
/// The password of [`ADMIN`].
pub const PASSWORD: &str = "admin's secret";
/// The time after which clients must authenticate again over SASL_PLAINTEXT, in milliseconds.
pub const SESSION_MS: u64 = 2_000;
/// The expected issuer of tokens.
pub const ISSUER: &str = "https://issuer.example";

/// A host that requires encryption, authentication and permissions.
#[derive(Debug)]
pub struct SecuredHost {
    /// The host. Its default listener is not secured.
    pub host: Host,
    /// The folder in which it can be started again.
    pub home: Home,
    folder: TempDir,
    /// The addresses for SASL_SSL, SSL and SASL_PLAINTEXT.
    addresses: [SocketAddr; 3],
    tokens: Issuer,
}

impl SecuredHost {
    /// Starts the host, and creates the super user with Kafka's own tool. Returns `None` if the tool is missing.
    ///
    /// # Errors
    /// Fails if a step fails.
    pub fn start() -> anyhow::Result<Option<Self>> {
        Self::start_in(Home::new()?)
    }

    /// Starts the host like [`Self::start`], with the arguments and the environment of this home.
    ///
    /// # Errors
    /// Fails if a step fails.
    pub fn start_in(home: Home) -> anyhow::Result<Option<Self>> {
        let Some(configs) = tools::find("kafka-configs")? else { return Ok(None) };
        let folder = tempfile::Builder::new().prefix("verbatim-secured-host-").tempdir()?;
        make_authority(folder.path())?;
        let tokens = Issuer::new(&folder.path().join("keys.json"))?;
        let file = folder.path().join("listeners.properties");
        fs::write(&file, properties(folder.path()))?;
        let addresses = [free_address()?, free_address()?, free_address()?];
        let [sasl_ssl, ssl, sasl] = addresses;
        let home = home.arguments(&[
            "--authorizer",
            "--super-users",
            "User:admin",
            "--listener-config",
            &file.display().to_string(),
            "--listen",
            &format!("SASL_SSL://{sasl_ssl},SSL://{ssl},INTERNAL://{sasl}"),
        ]);
        let host = home.start()?;
        let secured = Self { host, home, folder, addresses, tokens };
        secured.add_user(&configs, ADMIN, PASSWORD)?;
        Ok(Some(secured))
    }

    /// Gives a user a password for SCRAM, with Kafka's own tool.
    ///
    /// # Errors
    /// Fails if the tool fails.
    pub fn add_user(&self, configs: &tools::Tool, user: &str, password: &str) -> anyhow::Result<()> {
        let login = self.client_config("admin", &self.properties("SASL_SSL", "PLAIN", ADMIN, PASSWORD))?;
        let server = ["--bootstrap-server", &self.address("SASL_SSL"), "--command-config", &login];
        for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
            let scram = format!("{mechanism}=[password={password}]");
            let change = ["--alter", "--entity-type", "users", "--entity-name", user, "--add-config", &scram];
            configs.succeed(&[&server[..], &change].concat())?;
        }
        Ok(())
    }

    /// Returns the arguments with which the programs in `tests/tools` connect.
    pub fn login(&self) -> [String; 4] {
        let authority = self.file("ca.pem").display().to_string();
        [self.address("SASL_SSL"), authority, ADMIN.to_owned(), PASSWORD.to_owned()]
    }

    /// Returns the address for a `security.protocol`.
    pub fn address(&self, protocol: &str) -> String {
        let [sasl_ssl, ssl, sasl] = self.addresses;
        match protocol {
            "SASL_SSL" => sasl_ssl.to_string(),
            "SSL" => ssl.to_string(),
            "SASL_PLAINTEXT" => sasl.to_string(),
            _ => self.host.bootstrap(),
        }
    }

    /// Returns the path of a file next to the certificates.
    pub fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Returns the client properties for a mechanism with passwords.
    pub fn properties(
        &self,
        protocol: &str,
        mechanism: &str,
        user: &str,
        password: &str,
    ) -> Vec<(String, String)> {
        let module = if mechanism == "PLAIN" { "plain.Plain" } else { "scram.Scram" };
        let jaas = format!(
            "org.apache.kafka.common.security.{module}LoginModule required username=\"{user}\" password=\"{password}\";"
        );
        self.with_authority(&[
            ("security.protocol", protocol),
            ("sasl.mechanism", mechanism),
            ("sasl.jaas.config", &jaas),
        ])
    }

    /// Adds the trusted authority to client properties.
    pub fn with_authority(&self, properties: &[(&str, &str)]) -> Vec<(String, String)> {
        let authority = self.file("ca.pem").display().to_string();
        let trust = [("ssl.truststore.type", "PEM"), ("ssl.truststore.location", authority.as_str())];
        let all = properties.iter().copied().chain(trust);
        all.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    /// Writes client properties to a file, and returns its path.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn client_config(&self, name: &str, properties: &[(String, String)]) -> anyhow::Result<String> {
        let file = self.file(&format!("{name}.properties"));
        let lines = properties.iter().map(|(name, value)| format!("{name}={value}\n"));
        fs::write(&file, lines.collect::<String>())?;
        Ok(file.display().to_string())
    }

    /// Connects with client properties.
    ///
    /// # Errors
    /// Returns the reason for which the host refuses the client.
    pub fn connect(&self, protocol: &str, properties: Vec<(String, String)>) -> anyhow::Result<Client> {
        Client::connect_with(self.address(protocol).parse()?, Security::from_properties(properties)?)
    }

    /// Creates a token for a user that is valid for some seconds from now on.
    ///
    /// # Errors
    /// Fails if the token cannot be signed.
    pub fn token(&self, user: &str, seconds: i64, issuer: Option<&str>) -> anyhow::Result<String> {
        self.tokens.token(user, seconds, issuer)
    }
}

/// The private key of an issuer of tokens for the audience `kafka`.
#[derive(Debug)]
pub struct Issuer(Vec<u8>);

impl Issuer {
    /// Creates a key, and writes its public part to this file.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn new(file: &Path) -> anyhow::Result<Self> {
        let random = SystemRandom::new();
        let algorithm = &ECDSA_P256_SHA256_FIXED_SIGNING;
        let tokens = EcdsaKeyPair::generate_pkcs8(algorithm, &random).map_err(|_| anyhow!("no key"))?;
        let issuer = EcdsaKeyPair::from_pkcs8(algorithm, tokens.as_ref(), &random)
            .map_err(|error| anyhow!("no key: {error}"))?;
        fs::write(file, keys(issuer.public_key().as_ref()).to_string())?;
        Ok(Self(tokens.as_ref().to_vec()))
    }

    /// Works like [`SecuredHost::token`].
    ///
    /// # Errors
    /// Fails if the token cannot be signed.
    pub fn token(&self, user: &str, seconds: i64, issuer: Option<&str>) -> anyhow::Result<String> {
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH)?.as_secs();
        let expires = i64::try_from(now)?.saturating_add(seconds);
        let mut claims = json!({ "sub": user, "iat": now, "exp": expires, "iss": issuer.unwrap_or(ISSUER), "aud": "kafka" });
        // An empty issuer stands for a token without one.
        claims.as_object_mut().into_iter().for_each(|claims| claims.retain(|_, value| *value != ""));
        let header = Header { kid: Some("one".to_owned()), ..Header::new(Algorithm::ES256) };
        Ok(jsonwebtoken::encode(&header, &claims, &EncodingKey::from_ec_der(&self.0))?)
    }
}

/// Returns the public key with which the host verifies tokens.
fn keys(public: &[u8]) -> serde_json::Value {
    // The format is followed by two coordinates of 32 bytes.
    let encode = |bytes: Option<&[u8]>| BASE64_URL_SAFE_NO_PAD.encode(bytes.unwrap_or_default());
    let x = encode(public.get(1..33));
    let y = encode(public.get(33..65));
    json!({ "keys": [{ "kty": "EC", "crv": "P-256", "kid": "one", "alg": "ES256", "use": "sig", "x": x, "y": y }] })
}

fn properties(folder: &Path) -> String {
    let file = |name: &str| folder.join(name).display().to_string();
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    format!(
        "listener.security.protocol.map=INTERNAL:SASL_PLAINTEXT\n\
         ssl.keystore.location={}\n\
         ssl.truststore.location={}\n\
         listener.name.ssl.ssl.client.auth=required\n\
         ssl.principal.mapping.rules=RULE:^CN=(.*)$/by-certificate-$1/\n\
         sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER\n\
         plain.sasl.jaas.config={module} user_{ADMIN}=\"{PASSWORD}\";\n\
         listener.name.internal.connections.max.reauth.ms={SESSION_MS}\n\
         sasl.oauthbearer.jwks.endpoint.url=file://{}\n\
         listener.name.sasl_ssl.oauthbearer.sasl.oauthbearer.expected.issuer={ISSUER}\n\
         sasl.oauthbearer.expected.audience=kafka\n",
        file("server.pem"),
        file("ca.pem"),
        file("keys.json"),
    )
}
