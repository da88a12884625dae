//! Two secured clusters behind two gateways and their load balancer, and `verbatim migrate --live` between them.
//!
//! The new cluster has other passwords, and its third broker has another id.

mod crowd;
mod fleet;
mod pipeline;
mod plain;
mod programs;

pub use crowd::{Crowd, Size};
pub use fleet::{Application, Fleet, Pace, Seen};
pub use pipeline::{APPLICATIONS, Pipeline};
pub use plain::Plain;
pub use programs::{Family, java};

use super::{Clusters, Ended, Migrating, Mode, PATIENCE, REPLICATED};
use crate::gateway::{Gateway, Timings, free_ports};
use crate::kafka::secured::make_authority;
use crate::kafka::target::{Target, User};
use crate::kafka::{QUIET, STEADY};
use crate::proxy::balancer::Balancer;
use crate::{BesideLog as _, wait_for};
use anyhow::{Context as _, anyhow};
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// The topic that all applications write or read.
pub const INPUT: &str = "limited-input";
/// The options that move all applications.
pub const EVERYTHING: &str = "--topics limited.* --groups limited.* --acls";
/// The setting that gives the new cluster TLS, whose handshakes cost a new broker much time.
pub const TLS: &str =
    "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,USERS:SASL_SSL";

const STEPS_LOGGED: &str = "warn,verbatim_admin::migration=debug,verbatim_switch=debug";
const LOGIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const NEW_PASSWORD: &str = "another-secret";
/// Spreads the coordinators over the brokers, and restores Kafka's delay of a group's first rebalance.
const SETTINGS: [&str; 4] = [
    QUIET,
    "offsets.topic.num.partitions=3",
    "transaction.state.log.num.partitions=3",
    "group.initial.rebalance.delay.ms=3000",
];

/// The running servers.
pub struct Site {
    /// The gateways.
    pub gateways: [Gateway; 2],
    /// The balancer, whose address the applications know.
    pub balancer: Balancer,
    /// The address that a [`Fleet`] gets.
    pub bootstrap: String,
    /// The further variables of its programs.
    pub variables: Vec<(&'static str, PathBuf)>,
    /// The clusters.
    pub clusters: Clusters,
    /// The number of completed switches.
    pub switches: u64,
    /// The timings of its gateways and commands.
    pub timings: Timings,
}

impl Site {
    /// Starts clusters of one or three brokers with further settings. Returns `None` if a tool is missing.
    pub fn start(brokers: usize, old: &[&str], new: &[&str]) -> anyhow::Result<Option<Self>> {
        Self::start_timed(Timings::Usual, brokers, old, new)
    }

    /// Does the same with these timings.
    pub fn start_timed(
        timings: Timings,
        brokers: usize,
        old: &[&str],
        new: &[&str],
    ) -> anyhow::Result<Option<Self>> {
        if !programs::are_installed()? {
            return Ok(None);
        }
        let folder = TempDir::with_prefix("verbatim-live-")?;
        let secured = secure(folder.path())?;
        let has_tls = new.contains(&TLS);
        let start = |own: &[&str]| {
            Target::start(
                brokers,
                &[&SETTINGS[..], if brokers > 1 { &REPLICATED[..] } else { STEADY }, own].concat(),
                None,
            )
        };
        let (old, new) = std::thread::scope(|scope| {
            let new = scope.spawn(|| start(&[&Vec::from_iter(secured.lines()), new].concat()));
            (start(old), new.join().unwrap_or_else(|_| Err(anyhow!("a panic"))))
        });
        let Some((old, new)) = old?.zip(new?) else { return Ok(None) };
        old.run("acl ALLOW limited WRITE TRANSACTIONAL_ID limited+")?;
        let clusters = Clusters { old, new, folder };
        write_logins(&clusters, has_tls)?;
        let front = free_ports()?;
        let start = || {
            let mut command = switching(&clusters, &plain_listener()?)?;
            command.args(["--advertise", &front.to_string()]);
            Gateway::start_command(timings.of(command))
        };
        let gateways = [start()?, start()?];
        let balancer = Balancer::start(front, gateways.each_ref().map(Gateway::address))?;
        Ok(Some(Self {
            gateways,
            balancer,
            bootstrap: front.to_string(),
            variables: Vec::new(),
            clusters,
            switches: 0,
            timings,
        }))
    }

    /// Restarts the gateways with the certificate in `tls.crt`, and with a name in this domain for each broker.
    pub fn use_one_port(&mut self, domain: &str) -> anyhow::Result<()> {
        let file = self.clusters.folder().join("listener.properties");
        fs::write(
            &file,
            fs::read_to_string(&file)? + "ssl.certificate.location=tls.crt\nssl.key.location=tls.key\n",
        )?;
        self.bootstrap = self.bootstrap.replace("127.0.0.1", &format!("bootstrap.{domain}"));
        for gateway in &mut self.gateways {
            let mut command = switching(&self.clusters, &format!("SASL_SSL://{}", gateway.address()))?;
            command.args([
                "--advertise",
                &self.bootstrap,
                "--advertise-brokers",
                &format!("b{{id}}.{domain}"),
            ]);
            gateway.stop()?;
            *gateway = Gateway::start_command(self.timings.of(command))?;
        }
        Ok(())
    }

    /// Starts a further gateway that knows only the old cluster.
    pub fn gateway_without_target(&self) -> anyhow::Result<Gateway> {
        Gateway::start_command(self.timings.of(gateway(&self.clusters, &plain_listener()?)?))
    }

    /// Returns the file with which the gateways log in at the new cluster for the applications.
    pub fn new_login(&self) -> PathBuf {
        self.clusters.folder().join("new/limited.properties")
    }

    /// Returns true if the applications use the new cluster.
    pub fn has_moved(&self) -> bool {
        self.switches % 2 == 1
    }

    /// Returns the cluster that the applications use.
    pub fn active(&self) -> &Target {
        if self.has_moved() { &self.clusters.new } else { &self.clusters.old }
    }

    /// Starts a migration to the other cluster, which logs its steps.
    pub fn migrate(&self, options: &str) -> anyhow::Result<Migrating> {
        Migrating::start(self.command(options)?)
    }

    /// Starts the migration of all applications, and waits until it has paused itself just before a step.
    pub fn migrate_until(&self, step: &str) -> anyhow::Result<Migrating> {
        Migrating::start_until(self.command(&format!("{EVERYTHING} --yes"))?, step)
    }

    fn command(&self, options: &str) -> anyhow::Result<Command> {
        let mut command = self.timings.of(self.clusters.command(Mode::Direct, options)?);
        command.arg("--live").args(self.has_moved().then_some("--back"));
        command.env("VERBATIM_LOG", STEPS_LOGGED);
        Ok(command)
    }

    /// Moves all applications.
    pub fn switch(&mut self, options: &str) -> anyhow::Result<Ended> {
        let mut command = self.migrate(&format!("{EVERYTHING} --yes {options}"))?;
        // On a busy machine, the copy gains only slowly on the producers.
        wait_for("end of the command", 3 * PATIENCE, || Ok((!command.is_running()).then_some(())))
            .with_context(|| command.output())?;
        let ended = command.end(0).with_context(|| format!("switch {}", self.switches + 1))?;
        self.count_switch(&ended).map(|()| ended)
    }

    /// Waits until both gateways have followed the switch of this command.
    pub fn count_switch(&mut self, ended: &Ended) -> anyhow::Result<()> {
        self.switches += 1;
        fs::write(self.clusters.folder().join(format!("switch-{}.log", self.switches)), ended.to_string())?;
        wait_for("switch of both gateways", PATIENCE, || {
            Ok(self.status("switches")?.iter().all(|count| *count == self.switches).then_some(()))
        })
    }

    /// Returns a field of each gateway's status.
    pub fn status(&self, field: &str) -> anyhow::Result<Vec<Value>> {
        let of = |gateway: &Gateway| {
            let page: Value = serde_json::from_str(&gateway.get("/status.json")?.1)?;
            page.pointer(&format!("/gateway/{field}"))
                .cloned()
                .with_context(|| format!("no {field} in {page}"))
        };
        self.gateways.iter().map(of).collect()
    }

    /// Runs a test, and keeps all logs if it fails.
    pub fn run(mut self, test: impl FnOnce(&mut Self) -> anyhow::Result<()>) -> anyhow::Result<()> {
        let Err(error) = test(&mut self) else { return Ok(()) };
        let Clusters { old, new, folder } = self.clusters;
        let [first, second] = self.gateways.map(|one| one.log());
        let folder = folder.keep();
        for (name, log) in [
            ("gateway-1", &first),
            ("gateway-2", &second),
            ("old", &old.kafka.log()),
            ("new", &new.kafka.log()),
        ] {
            fs::write(folder.join(name).with_extension("log"), log)?;
        }
        Err(error.context(format!("the logs are in {}", folder.display())))
            .beside("each gateway", || first + &second)
    }
}

/// Creates the certificates of the new cluster, and returns its settings.
fn secure(folder: &Path) -> anyhow::Result<String> {
    make_authority(folder)?;
    Ok(format!(
        "cluster.id=dGhlLW5ldy1jbHVzdGVyIQ\n3:node.id=4\n\
         ssl.keystore.type=PEM\nssl.keystore.location={}/server.pem\n\
         listener.name.users.plain.sasl.jaas.config={LOGIN} user_admin=\"{NEW_PASSWORD}\" user_limited=\"{NEW_PASSWORD}\";",
        folder.display()
    ))
}

fn write_logins(clusters: &Clusters, has_tls: bool) -> anyhow::Result<()> {
    let folder = clusters.folder();
    let tls =
        format!("SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location={}/ca.pem", folder.display());
    for user in [User::Admin, User::Limited] {
        let name = user.name();
        let protocol = if has_tls { tls.as_str() } else { "SASL_PLAINTEXT" };
        let properties = format!(
            "security.protocol={protocol}\n\
             sasl.mechanism=PLAIN\nsasl.jaas.config={LOGIN} username=\"{name}\" password=\"{NEW_PASSWORD}\";\n"
        );
        fs::write(clusters.new.properties(user), properties)?;
    }
    for (name, cluster) in [("old", &clusters.old), ("new", &clusters.new)] {
        fs::create_dir(folder.join(name))?;
        fs::copy(cluster.properties(User::Limited), folder.join(name).join("limited.properties"))?;
    }
    let users = String::from_iter(
        ["limited"].iter().chain(&APPLICATIONS).map(|name| format!(" user_{name}=\"secret\"")),
    );
    let listener = format!("sasl.enabled.mechanisms=PLAIN\nplain.sasl.jaas.config={LOGIN}{users};\n");
    Ok(fs::write(folder.join("listener.properties"), listener)?)
}

fn plain_listener() -> anyhow::Result<String> {
    Ok(format!("SASL_PLAINTEXT://{}", free_ports()?))
}

fn switching(clusters: &Clusters, listener: &str) -> anyhow::Result<Command> {
    let mut command = gateway(clusters, listener)?;
    command.args(["--target", clusters.new.bootstrap(), "--target-logins", "new", "--target-command-config"]);
    command.arg(clusters.new.properties(User::Admin));
    Ok(command)
}

fn gateway(clusters: &Clusters, listener: &str) -> anyhow::Result<Command> {
    let line = format!(
        "gateway --listen {listener}  --listener-config listener.properties --logins old --metrics-listen 127.0.0.1:0"
    );
    let mut command = clusters.old.verbatim(User::Admin, &line)?;
    command.current_dir(clusters.folder());
    Ok(command)
}
