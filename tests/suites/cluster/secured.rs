//! A cluster in which brokers, controllers and clients must log in, and in which an authorizer checks every request.

mod protected;

use super::refused::is_refused;
use super::{PATIENCE, Trial};
use crate::access::requests::{EXISTING, Seen, TABLE, find_coordinator, text};
use anyhow::{Context, ensure};
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Instant;
use verbatim_net::client::Security;
use verbatim_protocol::ApiKey;
use verbatim_protocol::messages::ApiVersionsRequest;
use verbatim_tests::BesideLog as _;
use verbatim_tests::client::Client;
use verbatim_tests::host::free_address;
use verbatim_tests::kafka::secured::make_authority;
use verbatim_tests::kafka::{Kafka, LIVELY};
use verbatim_tests::tools::{self, Tool};

const MODULES: &str = "org.apache.kafka.common.security";
/// The user whose permissions are compared.
const USER: &str = "alice";
const PASSWORD: &str = "alice's secret";

/// Permissions of the user, as arguments of `kafka-acls`.
const RULES: [&[&str]; 7] = [
    &["--consumer", "--topic", "*", "--group", "*"],
    &["--operation", "Describe", "--topic", "orders"],
    &["--operation", "All", "--topic", "*"],
    &["--operation", "Read", "--group", "*"],
    &["--operation", "Describe", "--cluster"],
    &["--operation", "AlterConfigs", "--cluster"],
    &["--operation", "All", "--cluster"],
];

/// The other requests that a host passes on: key, version, and a body that changes nothing.
const PASSED_ON: [(i16, i16, &[u8]); 12] = [
    (38, 3, b"\0\0\x01\0\0\0\0\0\0\0\0\0"),
    (39, 2, b"\x02?\0\0\0\0\0\0\0\0\0"),
    (40, 2, b"\x02?\0\0\0\0\0\0\0\0\0"),
    (43, 2, b"\0\x01\0\0\x70\0\0"),
    (45, 0, b"\0\0\x70\0\x01\0"),
    (46, 0, b"\0\0\x70\0\0\0"),
    (55, 0, b"\x01\0"),
    (57, 1, b"\0\0\x70\0\x01\x01\0"),
    (64, 0, b"\0\0\x70\0\0"),
    (80, 0, b"\x02?\0\0\x70\0\0\0\0\x09an unknown disk!\x01\0"),
    (81, 0, b"\x02?\0\0\0\x09an unknown disk!\0"),
    (94, 0, b"\0\0\x70\0\0"),
];

#[test]
#[ignore = "long: a host in a secured cluster"]
fn a_host_joins_a_secured_cluster() -> anyhow::Result<()> {
    let folder = tempfile::Builder::new().prefix("verbatim-secured-cluster-").tempdir()?;
    make_authority(folder.path())?;
    let properties = properties(folder.path());
    let own = ["listeners=INTERNAL://127.0.0.1:0,CLIENTS://127.0.0.1:0", "default.replication.factor=3"];
    let settings = [LIVELY, &own, &properties.lines().collect::<Vec<_>>()].concat();
    let Some(kafka) = Kafka::start_with(3, &settings)? else { return Ok(()) };
    let file = |name: &str, text: &str| -> anyhow::Result<String> {
        let path = folder.path().join(name);
        fs::write(&path, text)?;
        Ok(path.display().to_string())
    };
    let listeners = file("listeners.properties", &properties)?;
    let login = file("login.properties", &client(folder.path(), "plain.Plain", "broker", "broker's secret"))?;
    let internal = free_address()?;
    let clients = free_address()?;
    let join = kafka.listener(1, "INTERNAL")?.to_string();
    let listen = format!("INTERNAL://{internal},CLIENTS://{clients}");
    let secured = ["--listener-config", &listeners, "--join-config", &login, "--join", &join];
    let home = verbatim_tests::host::Home::new()?;
    is_refused(&kafka, &home, &secured[2..], "start it with --authorizer")?;
    let super_users = ["--authorizer", "--super-users", "User:broker;User:ANONYMOUS"];
    let no_login = file(
        "tls.properties",
        &fs::read_to_string(&login)?.replace("SASL_SSL", "SSL").replace("sasl.", "#"),
    )?;
    let no_login = [&secured[2..], &super_users, &["--controllers-config", &no_login]].concat();
    is_refused(&kafka, &home, &no_login, "it probably requires SASL")?;
    let listen = ["--listen", listen.as_str()];
    let Some(mut trial) = Trial::start(kafka, &[&secured[..], &super_users, &listen].concat())? else {
        return Ok(());
    };
    let user = client(folder.path(), "scram.Scram", USER, PASSWORD);
    let as_user =
        ["--command-config", &file("user.properties", &user)?, "--bootstrap-server", &clients.to_string()];
    let done = trial.a_user_has_the_same_rights(&user, clients).and_then(|sides| {
        let unprivileged =
            ["--join-config", as_user[1], "--join", &trial.kafka.listener(2, "CLIENTS")?.to_string()];
        is_refused(&trial.kafka, &home, &unprivileged, "lacks the permissions ClusterAction")?;
        trial.copies_of_every_kind_are_replicated()?;
        trial.copies_are_protected(&sides, &as_user)?;
        trial.stock_brokers_take_over()?;
        trial.all_copies_are_promoted()?;
        trial.the_host_leaves_no_trace()?;
        trial.no_denial_remains()
    });
    done.beside("Kafka", || trial.kafka.log()).beside("the host", || trial.home.log())
}

impl Trial {
    /// Creates a user and permissions at the host, and compares the responses of the host with those of a stock broker. The topic to
    /// which the requests refer is on another one, which also coordinates all groups.
    fn a_user_has_the_same_rights(&mut self, user: &str, clients: SocketAddr) -> anyhow::Result<[Client; 2]> {
        let (Some(configs), Some(acls)) = (tools::find("kafka-configs")?, tools::find("kafka-acls")?) else {
            anyhow::bail!("the tools of Kafka are missing")
        };
        let server = ["--bootstrap-server", &self.host.bootstrap()];
        let scram = format!("SCRAM-SHA-512=[password={PASSWORD}]");
        let added = ["--alter", "--entity-type", "users", "--entity-name", USER, "--add-config", &scram];
        configs.succeed(&[&server[..], &added].concat())?;
        let mut sides = Vec::new();
        for address in [self.kafka.listener(2, "CLIENTS")?, clients] {
            let login = || Client::connect_with(address, Security::from_properties(pairs(user))?);
            sides.push(verbatim_tests::wait_for("login", PATIENCE, || Ok(login().ok()))?);
        }
        let principal = ["--allow-principal", &format!("User:{USER}")];
        let change = |tool: &Tool, change: &[&str], rule: &[&str]| {
            tool.succeed(&[&server[..], change, &principal, rule].concat())
        };
        self.maker.run(&format!("create {EXISTING} 1 1 retention.ms=-1"))?;
        // The broker to compare with neither leads the topic nor coordinates groups.
        find_coordinator(&self.stock_broker()?)?;
        self.maker.run_all(&format!("lead {EXISTING} 0 1\nlead __consumer_offsets 0 1"))?;
        let mut different = Vec::new();
        for rule in [None].into_iter().chain(RULES.map(Some)) {
            rule.map(|rule| change(&acls, &["--add"], rule)).transpose()?;
            // The client has already logged in.
            let is_login = |api: ApiKey| matches!(api, ApiKey::SaslHandshake | ApiKey::SaslAuthenticate);
            let asked = TABLE.iter().filter(|(api, _)| !is_login(*api));
            for (api, ask) in asked {
                if let Some(responses) = difference(&sides, *ask).with_context(|| format!("{api:?}"))? {
                    different.push(format!("{api:?} with {rule:?}: {responses}"));
                }
            }
            different.extend(
                difference(&sides, passed_on)?.map(|responses| format!("with {rule:?}: {responses}")),
            );
            rule.map(|rule| change(&acls, &["--remove", "--force"], rule)).transpose()?;
        }
        ensure!(different.is_empty(), "{different:#?}");
        self.maker.run(&format!("delete {EXISTING}"))?;
        let request = ApiVersionsRequest::default()
            .with_client_software_name(text("test"))
            .with_client_software_version(text("1"));
        let advertised = Client::connect(self.host.address())?.call(&request)?.api_keys;
        ensure!(
            advertised.len() == TABLE.len() + PASSED_ON.len(),
            "not all APIs are compared: {advertised:?}"
        );
        sides.try_into().ok().context("not two sides")
    }
}

/// Returns the error codes of the requests in [`PASSED_ON`].
fn passed_on(client: &Client) -> Seen {
    let ask = |(key, version, body): (i16, i16, &[u8])| {
        let response = client.call_raw((key, version), body)?;
        // The code follows the header, and in most responses a throttle time.
        let at = if key == ApiKey::DescribeQuorum.number() || (38..=40).contains(&key) { 5 } else { 9 };
        let code = response.get(at..).and_then(<[u8]>::first_chunk).context("no error code")?;
        Ok((format!("API {key}"), i16::from_be_bytes(*code).into()))
    };
    PASSED_ON.into_iter().map(ask).collect()
}

/// Returns the responses of both sides if they still differ after a while.
fn difference(sides: &[Client], ask: fn(&Client) -> Seen) -> anyhow::Result<Option<String>> {
    let started = Instant::now();
    loop {
        let seen = sides.iter().map(ask).collect::<anyhow::Result<Vec<_>>>()?;
        if seen.windows(2).all(|pair| pair.first() == pair.last()) {
            return Ok(None);
        }
        if started.elapsed().as_secs() > 10 {
            return Ok(Some(format!("{seen:?}")));
        }
        std::thread::sleep(std::time::Duration::from_millis(50));
    }
}

/// Returns the properties of brokers, which are also those of the host's listeners.
fn properties(folder: &Path) -> String {
    let file = |name: &str| folder.join(name).display().to_string();
    let login = format!(
        "{MODULES}.plain.PlainLoginModule required username=\"broker\" password=\"broker's secret\" user_broker=\"broker's secret\";"
    );
    format!(
        "listener.security.protocol.map=CONTROLLER:SASL_SSL,INTERNAL:SASL_SSL,CLIENTS:SASL_SSL,PLAINTEXT:PLAINTEXT\n\
         inter.broker.listener.name=INTERNAL\n\
         sasl.mechanism.inter.broker.protocol=PLAIN\n\
         sasl.mechanism.controller.protocol=PLAIN\n\
         sasl.enabled.mechanisms=PLAIN\n\
         listener.name.clients.sasl.enabled.mechanisms=SCRAM-SHA-512\n\
         listener.name.internal.plain.sasl.jaas.config={login}\n\
         listener.name.controller.plain.sasl.jaas.config={login}\n\
         listener.name.clients.scram-sha-512.sasl.jaas.config={MODULES}.scram.ScramLoginModule required;\n\
         ssl.keystore.type=PEM\n\
         ssl.keystore.location={}\n\
         ssl.truststore.type=PEM\n\
         ssl.truststore.location={}\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
         super.users=User:broker;User:ANONYMOUS\n",
        file("server.pem"),
        file("ca.pem"),
    )
}

/// Returns the properties of a client that logs in.
fn client(folder: &Path, module: &str, user: &str, password: &str) -> String {
    let mechanism = if module.starts_with("plain") { "PLAIN" } else { "SCRAM-SHA-512" };
    format!(
        "security.protocol=SASL_SSL\n\
         sasl.mechanism={mechanism}\n\
         sasl.jaas.config={MODULES}.{module}LoginModule required username=\"{user}\" password=\"{password}\";\n\
         ssl.truststore.type=PEM\n\
         ssl.truststore.location={}\n",
        folder.join("ca.pem").display()
    )
}

fn pairs(properties: &str) -> impl Iterator<Item = (String, String)> + '_ {
    properties
        .lines()
        .filter_map(|line| line.split_once('='))
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
}
