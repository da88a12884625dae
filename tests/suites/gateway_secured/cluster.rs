//! A broker with TLS, SASL and an authorizer, and the client properties of its users.

use anyhow::ensure;
use std::collections::BTreeSet;
use std::fs;
use std::io::Write as _;
use std::time::Duration;
use tempfile::{NamedTempFile, TempDir};
use verbatim_protocol::messages::CreateAclsRequest;
use verbatim_protocol::messages::create_acls_request::AclCreation;
use verbatim_tests::client::Client;
use verbatim_tests::kafka::secured::make_authority;
use verbatim_tests::kafka::{Kafka, STEADY};
use verbatim_tests::secured_host::{ISSUER, Issuer};
use verbatim_tests::tools::{self, Tool};
use verbatim_tests::wait_for;

pub(super) const PATIENCE: Duration = Duration::from_secs(120);
pub(super) const STORE: &str = "__verbatim_gateway";
/// The end of all passwords.
pub(super) const SECRET: &str = "-s3cret";
/// The lifetime of sessions at the listener BRIEF. Those of the others do not end, so that a busy machine cannot miss a renewal.
pub(super) const SESSION: Duration = Duration::from_secs(5);
pub(super) const MODULES: &str = "org.apache.kafka.common.security";

const READ: i8 = 3;
const WRITE: i8 = 4;
const DESCRIBE: i8 = 8;
/// The manual's operations on [`STORE`]. The user `gateway` has all, and `no_Read` and so on lack one.
pub(super) const NEEDED: [(&str, i8); 4] =
    [("Create", 5), ("Read", READ), ("Write", WRITE), ("DescribeConfigs", 10)];
/// The other permissions. Only one user sees each topic `of-..`, which thus shows whom the broker takes a client for.
const ALLOWED: &[(&str, &str, &[i8])] = &[
    ("gateway", "orders", &[READ]),
    ("gateway", "unreadable", &[DESCRIBE]),
    ("shop", "of-shop", &[READ, WRITE]),
    ("shop", "orders", &[WRITE]),
    ("shop", "steady", &[WRITE]),
    ("audit", "of-audit", &[READ, WRITE]),
    ("audit", "orders", &[READ]),
    ("rotated", "of-rotated", &[READ, WRITE]),
    ("CN=mirror", "of-mirror", &[READ, WRITE]),
];

pub(super) struct Cluster {
    pub(super) kafka: Kafka,
    /// A super user.
    pub(super) admin: Client,
    pub(super) issuer: Issuer,
    configs: Tool,
    folder: TempDir,
}

impl Cluster {
    /// Starts the broker with the listeners SASL_SSL, BRIEF and SSL. Returns `None` if Kafka is missing.
    pub(super) fn start() -> anyhow::Result<Option<Self>> {
        let Some(configs) = tools::find("kafka-configs")? else { return Ok(None) };
        let folder = tempfile::tempdir()?;
        make_authority(folder.path())?;
        let issuer = Issuer::new(&folder.path().join("keys.json"))?;
        let settings = settings(&folder);
        let settings = Vec::from_iter(settings.lines().chain(STEADY.iter().copied()));
        let Some(kafka) = Kafka::start_with(1, &settings)? else { return Ok(None) };
        let admin = Client::connect(kafka.bootstrap().parse()?)?;
        let cluster = Self { kafka, admin, issuer, configs, folder };
        for (user, mechanism) in
            [("shop", "SCRAM-SHA-256"), ("shop", "SCRAM-SHA-512"), ("rotated", "SCRAM-SHA-512")]
        {
            cluster.set_password(mechanism, user, user)?;
        }
        let created = cluster.admin.call(&CreateAclsRequest::default().with_creations(acls()))?;
        ensure!(created.results.iter().all(|result| result.error_code == 0), "{created:?}");
        for topic in BTreeSet::from_iter(ALLOWED.iter().map(|(_, topic, _)| *topic)) {
            cluster.create(topic)?;
        }
        Ok(Some(cluster))
    }

    /// Creates a topic. Afterwards, the broker also knows all earlier changes of users and ACLs.
    pub(super) fn create(&self, topic: &str) -> anyhow::Result<()> {
        self.admin.create_topic(topic, 1, &[("retention.ms", "-1")])?;
        wait_for("leader", PATIENCE, || Ok(self.end(topic).ok().map(drop)))
    }

    pub(super) fn end(&self, topic: &str) -> anyhow::Result<i64> {
        Ok(self.admin.latest((topic, 0))?.0)
    }

    /// Gives a user the password that begins with `word`.
    pub(super) fn set_password(&self, mechanism: &str, user: &str, word: &str) -> anyhow::Result<()> {
        let server = self.kafka.bootstrap();
        let config = format!("{mechanism}=[password={word}{SECRET}]");
        self.configs
            .succeed(&["--bootstrap-server", &server, "--alter", "--user", user, "--add-config", &config])
            .map(drop)
    }

    pub(super) fn path(&self, name: &str) -> String {
        self.folder.path().join(name).display().to_string()
    }

    /// Writes a new file, and returns its path.
    pub(super) fn file(&self, text: &str) -> anyhow::Result<String> {
        let (mut file, path) = NamedTempFile::new_in(&self.folder)?.keep()?;
        file.write_all(text.as_bytes())?;
        Ok(path.display().to_string())
    }

    /// Returns the properties that the listeners of the broker and of gateways share.
    pub(super) fn server(&self) -> String {
        server(&self.folder)
    }

    /// Returns client properties without credentials.
    pub(super) fn trust(&self, protocol: &str) -> String {
        format!(
            "security.protocol={protocol}\nssl.truststore.type=PEM\nssl.truststore.location={}\n",
            self.path("ca.pem")
        )
    }

    /// Returns client properties with the password that begins with `word`. At the broker, this is the user's name.
    pub(super) fn password(&self, mechanism: &str, user: &str, word: &str) -> String {
        let module = if mechanism == "PLAIN" { "plain.Plain" } else { "scram.Scram" };
        format!(
            "{}sasl.mechanism={mechanism}\n\
             sasl.jaas.config={MODULES}.{module}LoginModule required username=\"{user}\" password=\"{word}{SECRET}\";\n",
            self.trust("SASL_SSL")
        )
    }

    pub(super) fn plain(&self, user: &str) -> String {
        self.password("PLAIN", user, user)
    }

    pub(super) fn scram(&self, user: &str, word: &str) -> String {
        self.password("SCRAM-SHA-512", user, word)
    }

    /// Returns client properties with `client.pem`, which is for `CN=mirror`, or with `server.pem`.
    pub(super) fn certificate(&self, file: &str) -> String {
        format!("{}ssl.keystore.type=PEM\nssl.keystore.location={}\n", self.trust("SSL"), self.path(file))
    }

    pub(super) fn token(&self, user: &str) -> anyhow::Result<String> {
        Ok(self.token_in(&self.file(&self.issuer.token(user, 3_600, None)?)?))
    }

    pub(super) fn token_in(&self, file: &str) -> String {
        format!(
            "{}sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=file://{file}\n\
             sasl.login.callback.handler.class={MODULES}.oauthbearer.OAuthBearerLoginCallbackHandler\n\
             sasl.jaas.config={MODULES}.oauthbearer.OAuthBearerLoginModule required;\n",
            self.trust("SASL_SSL")
        )
    }

    /// Checks that a text has no password, token or private key.
    pub(super) fn has_no_secret(&self, text: &str) -> anyhow::Result<()> {
        let keys =
            [fs::read_to_string(self.path("server.pem"))?, fs::read_to_string(self.path("client.pem"))?];
        // The claims of each token begin like this.
        for secret in keys.iter().filter_map(|key| key.lines().nth(2)).chain([SECRET, ".eyJ"]) {
            let line = text.lines().find(|line| line.contains(secret));
            ensure!(line.is_none(), "a secret in {line:?}");
        }
        Ok(())
    }
}

/// Returns the property for PLAIN, in which each password begins with the name of its user.
pub(super) fn plain_users(users: &[&str]) -> String {
    let users = Vec::from_iter(users.iter().map(|user| format!("user_{user}=\"{user}{SECRET}\"")));
    format!("plain.sasl.jaas.config={MODULES}.plain.PlainLoginModule required {};\n", users.join(" "))
}

fn acls() -> Vec<AclCreation> {
    let allow = |user: &str, topic: &'static str, operation| {
        let on_topic = AclCreation::default().with_resource_type(2).with_resource_pattern_type(3);
        let allowed =
            on_topic.with_resource_name(topic.into()).with_operation(operation).with_permission_type(3);
        allowed.with_principal(format!("User:{user}").into()).with_host("*".into())
    };
    let mut all = Vec::new();
    for (user, topic, operations) in ALLOWED {
        all.extend(operations.iter().map(|operation| allow(user, topic, *operation)));
    }
    for (name, operation) in NEEDED {
        all.extend(["gateway", "CN=server"].map(|user| allow(user, STORE, operation)));
        let others = NEEDED.iter().filter(|(other, _)| *other != name);
        all.extend(others.map(|(other, _)| allow(&format!("no_{other}"), STORE, operation)));
    }
    all
}

fn server(folder: &TempDir) -> String {
    let folder = folder.path().display();
    format!(
        "ssl.keystore.type=PEM\nssl.keystore.location={folder}/server.pem\n\
         ssl.truststore.type=PEM\nssl.truststore.location={folder}/ca.pem\n\
         sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER\n\
         sasl.oauthbearer.jwks.endpoint.url=file://{folder}/keys.json\n\
         sasl.oauthbearer.expected.audience=kafka\n"
    )
}

fn settings(folder: &TempDir) -> String {
    let mut text = format!(
        "{}listeners=SASL_SSL://127.0.0.1:0,BRIEF://127.0.0.1:0,SSL://127.0.0.1:0\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_SSL:SASL_SSL,BRIEF:SASL_SSL\n\
         listener.name.ssl.ssl.client.auth=required\n\
         listener.name.brief.connections.max.reauth.ms={}\n\
         sasl.oauthbearer.expected.issuer={ISSUER}\n\
         -Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=file://{}/keys.json\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
         super.users=User:ANONYMOUS\n",
        server(folder),
        SESSION.as_millis(),
        folder.path().display()
    );
    let users =
        plain_users(&["gateway", "shop", "audit", "no_Create", "no_Read", "no_Write", "no_DescribeConfigs"]);
    for own in ["listener.name.sasl_ssl", "listener.name.brief"] {
        text += &format!(
            "{own}.{users}\
             {own}.scram-sha-256.sasl.jaas.config={MODULES}.scram.ScramLoginModule required;\n\
             {own}.scram-sha-512.sasl.jaas.config={MODULES}.scram.ScramLoginModule required;\n\
             {own}.oauthbearer.sasl.jaas.config={MODULES}.oauthbearer.OAuthBearerLoginModule required;\n\
             {own}.oauthbearer.sasl.server.callback.handler.class={MODULES}.oauthbearer.OAuthBearerValidatorCallbackHandler\n"
        );
    }
    text
}
