//! Apache Kafka as the target of direct copies: brokers with an authorizer, and users with different permissions.
//!
//! The users connect to a listener with SASL. The default listener requires no authentication and allows everything.

use super::Kafka;
use super::operator::Operator;
use crate::client::Client;
use crate::distance::Line;
use crate::proxy::{Faults, Proxy};
use crate::{programs, tools, wait_for};
use anyhow::{Context, ensure};
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tempfile::TempDir;

/// The name of the mirrors' own topic and group, and the prefix of their transactional ids.
pub const OWN: &str = "__verbatim_direct";

const LOGIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const PASSWORD: &str = "secret";

/// A user of the target.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum User {
    /// May do everything, so that its mirrors fill gaps with markers.
    Admin,
    /// Has only permissions on topics and groups that begin with its name, and on [`OWN`]. Its mirrors fill gaps with
    /// transactions.
    Limited,
    /// Has the same kind of permissions, but may not change settings.
    Fixed,
}

impl User {
    /// Returns the user's name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Admin => "admin",
            Self::Limited => "limited",
            Self::Fixed => "fixed",
        }
    }

    /// Returns the beginning of the names of this user's copies.
    pub const fn prefix(self) -> &'static str {
        match self {
            Self::Admin => "",
            Self::Limited => "limited.",
            Self::Fixed => "fixed.",
        }
    }

    /// Returns the name of this user's copy of a topic.
    pub fn copy_of(self, topic: &str) -> String {
        format!("{}{topic}", self.prefix())
    }
}

/// The running brokers.
#[derive(Debug)]
pub struct Target {
    /// The brokers.
    pub kafka: Kafka,
    /// The proxies between the users and the brokers, if there are any.
    pub proxies: Vec<Proxy>,
    _lines: Vec<Line>,
    /// The addresses for the users.
    bootstrap: String,
    operator: Mutex<Operator>,
    folder: TempDir,
}

impl Target {
    /// Starts brokers with these settings, as [`Kafka::start_with`] does. With a seed, each broker has a proxy, which
    /// causes no faults at first. Returns `None` if Kafka is missing.
    ///
    /// # Errors
    /// Fails if a broker does not start.
    pub fn start(brokers: usize, settings: &[&str], seed: Option<u64>) -> anyhow::Result<Option<Self>> {
        let seeds =
            seed.into_iter().flat_map(|seed| (0..).map(move |more| seed.wrapping_add(more))).take(brokers);
        let proxies =
            seeds.map(|seed| Proxy::bind(seed, Faults::NONE)).collect::<anyhow::Result<Vec<_>>>()?;
        Self::start_behind(brokers, settings, proxies, Vec::new())
    }

    /// Starts brokers that the users reach with this round-trip time. Returns `None` if Kafka is missing.
    ///
    /// # Errors
    /// Fails if a broker does not start.
    pub fn start_distant(
        brokers: usize,
        settings: &[&str],
        round_trip: Duration,
    ) -> anyhow::Result<Option<Self>> {
        let lines = (0..brokers).map(|_| Line::bind(round_trip)).collect::<anyhow::Result<_>>()?;
        Self::start_behind(brokers, settings, Vec::new(), lines)
    }

    /// Starts brokers with a proxy each, a line each, or neither.
    fn start_behind(
        brokers: usize,
        settings: &[&str],
        proxies: Vec<Proxy>,
        lines: Vec<Line>,
    ) -> anyhow::Result<Option<Self>> {
        let advertised = proxies.iter().map(Proxy::address).chain(lines.iter().map(Line::address));
        let own = own_settings(&Vec::from_iter(advertised));
        let settings: Vec<&str> = own.lines().chain(settings.iter().copied()).collect();
        let Some(kafka) = Kafka::start_with(brokers, &settings)? else { return Ok(None) };
        let listeners = (1..=brokers).map(|id| kafka.listener(id, "USERS"));
        let mut addresses = listeners.collect::<anyhow::Result<Vec<_>>>()?;
        for (proxy, address) in proxies.iter().zip(&mut addresses) {
            proxy.forward_to(std::mem::replace(address, proxy.address()));
        }
        for (line, address) in lines.iter().zip(&mut addresses) {
            line.forward_to(std::mem::replace(address, line.address()));
        }
        let bootstrap = addresses.iter().map(SocketAddr::to_string).collect::<Vec<_>>().join(",");
        let operator = Mutex::new(Operator::start(&kafka.bootstrap())?);
        let target = Self { kafka, proxies, _lines: lines, bootstrap, operator, folder: TempDir::new()? };
        fs::write(target.server_properties(), own_settings(&[]))?;
        target.add_users()?;
        Ok(Some(target))
    }

    /// Returns the addresses for the users.
    pub fn bootstrap(&self) -> &str {
        &self.bootstrap
    }

    /// Returns the file with a user's client properties.
    pub fn properties(&self, user: User) -> PathBuf {
        self.folder.path().join(user.name())
    }

    /// Returns the file with the brokers' settings for listeners, users and the authorizer.
    pub fn server_properties(&self) -> PathBuf {
        self.folder.path().join("server.properties")
    }

    /// Returns a command of `verbatim` that connects as this user. Spaces separate the arguments.
    ///
    /// # Errors
    /// Fails if the command has not been built.
    pub fn verbatim(&self, user: User, line: &str) -> anyhow::Result<Command> {
        let mut command = Command::new(programs::verbatim()?);
        command.args(line.split_whitespace()).args(["--bootstrap-server", &self.bootstrap]);
        command.arg("--command-config").arg(self.properties(user));
        Ok(command)
    }

    /// Returns the command of a direct mirror that creates this user's copies.
    ///
    /// # Errors
    /// Fails if the command has not been built.
    pub fn mirror(&self, user: User, source: &str, options: &str) -> anyhow::Result<Command> {
        let mut command = self.verbatim(user, &format!("mirror --direct --source {source} {options}"))?;
        if !user.prefix().is_empty() {
            command.args(["--rename", &format!("(.+)={}", user.copy_of("$1"))]);
        }
        Ok(command)
    }

    /// Runs commands of an [`Operator`].
    ///
    /// # Errors
    /// As [`Operator::run`].
    pub fn run(&self, commands: &str) -> anyhow::Result<String> {
        self.operator.lock().unwrap_or_else(PoisonError::into_inner).run(commands)
    }

    /// Checks that the brokers deny this user a write to a topic.
    ///
    /// # Errors
    /// Fails if kcat is missing, or if its write has any other result.
    pub fn denies_writes(&self, user: User, topic: &str) -> anyhow::Result<()> {
        let name = user.name();
        let bootstrap = &self.bootstrap;
        let line = format!(
            "-P -b {bootstrap} -t {topic} -X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN \
             -X sasl.username={name} -X sasl.password={PASSWORD}"
        );
        let kcat = tools::find("kcat")?.context("no kcat")?;
        let output = kcat.output(&Vec::from_iter(line.split(' ')), b"forgotten\n")?;
        ensure!(output.stderr.contains("Topic authorization failed"), "a write was not denied: {output}");
        Ok(())
    }

    fn add_users(&self) -> anyhow::Result<()> {
        let without_changes = ["CREATE", "DESCRIBE", "READ", "WRITE", "DELETE", "ALTER", "DESCRIBE_CONFIGS"];
        for (user, operations) in
            [(User::Admin, &[][..]), (User::Limited, &["ALL"]), (User::Fixed, &without_changes)]
        {
            let name = user.name();
            let login = format!("sasl.jaas.config={LOGIN} username=\"{name}\" password=\"{PASSWORD}\";");
            let properties = format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n{login}\n");
            fs::write(self.properties(user), properties)?;
            for operation in operations {
                self.run(&format!(
                    "acl ALLOW {name} {operation} TOPIC {name}+\nacl ALLOW {name} {operation} TOPIC {OWN}"
                ))?;
            }
            if user != User::Admin {
                self.run(&format!(
                    "acl ALLOW {name} READ GROUP {name}+
                     acl ALLOW {name} READ GROUP {OWN}
                     acl ALLOW {name} DESCRIBE_CONFIGS CLUSTER kafka-cluster
                     acl ALLOW {name} WRITE TRANSACTIONAL_ID {OWN}+"
                ))?;
            }
        }
        // A broker that knows this topic also knows the earlier ACLs.
        self.run("create ready 1 1")?;
        self.kafka.addresses().into_iter().try_for_each(|address| {
            let is_known = || crate::responses::leader(&[address], ("ready", 0)).is_ok();
            wait_for("ACLs at all brokers", super::PATIENCE, || Ok(is_known().then_some(())))
        })
    }
}

/// Connects to the leader of a partition and makes requests. Repeats both until they succeed, because leaders may change.
///
/// # Errors
/// Fails with the last error if they do not succeed in time.
pub fn at_leader<T>(
    addresses: &[SocketAddr],
    partition: (&str, i32),
    ask: impl Fn(&Client) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let mut last = None;
    let response = wait_for(&format!("answer for {partition:?}"), super::PATIENCE, || {
        let leader = crate::responses::leader(addresses, partition);
        Ok(leader
            .and_then(|(leader, _)| ask(&Client::connect(leader)?))
            .map_err(|error| last = Some(error))
            .ok())
    });
    response.map_err(|late| match last {
        Some(error) => error.context(late),
        None => late,
    })
}

fn own_settings(advertised: &[SocketAddr]) -> String {
    let users =
        [User::Admin, User::Limited, User::Fixed].map(|user| format!("user_{}=\"{PASSWORD}\"", user.name()));
    let advertised = (1..).zip(advertised).map(|(id, users): (u32, _)| {
        format!("{id}:advertised.listeners=PLAINTEXT://{{address}},USERS://{users}\n")
    });
    format!(
        "listeners=USERS://127.0.0.1:0\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,USERS:SASL_PLAINTEXT\n\
         sasl.enabled.mechanisms=PLAIN\n\
         listener.name.users.plain.sasl.jaas.config={LOGIN} {};\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
         super.users=User:ANONYMOUS;User:admin\n\
         auto.create.topics.enable=false\n\
         {}",
        users.join(" "),
        advertised.collect::<String>()
    )
}
