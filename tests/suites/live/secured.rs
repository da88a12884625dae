//! Clusters with logins and ACLs behind two gateways on one port.

use std::fs;
use std::process::Command;

use anyhow::Context as _;
use verbatim_net::client::Security;
use verbatim_tests::client::Client;
use verbatim_tests::gateway::Timings;
use verbatim_tests::kafka::{PROMPT_RETENTION, STEADY};
use verbatim_tests::migration::live::{APPLICATIONS, Site};
use verbatim_tests::migration::{Migrating, Mode};
use verbatim_tests::{run, tools};

use super::tls::{Authority, DOMAIN};

/// The login of the programs, and so the name of their application.
pub(crate) const USER: &str = "limited";
/// The login with which a test itself writes and reads.
const TESTER: &str = "shop";
const PASSWORD: &str = "secret";

/// Runs a test on such a site with this number of brokers. Its `variables` let clients reach the gateways.
pub(crate) fn on_site(
    brokers: usize,
    test: impl FnOnce(&mut Site) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    // It comes with the library that resolves the names.
    let Some(_) = tools::find("haproxy")? else { return Ok(()) };
    let settings = [STEADY, &[PROMPT_RETENTION]].concat();
    let Some(site) = Site::start_timed(Timings::Short, brokers, &settings, &settings)? else { return Ok(()) };
    site.run(|site| {
        add_logins(site)?;
        site.variables = Authority::create(site.clusters.folder())?.variables();
        site.use_one_port(DOMAIN)?;
        test(site)
    })
}

/// Lets each application log in at the gateways with its own name.
fn add_logins(site: &Site) -> anyhow::Result<()> {
    for (side, name) in ["old", "new"].into_iter().flat_map(|side| APPLICATIONS.map(|name| (side, name))) {
        let folder = site.clusters.folder().join(side);
        let hidden = folder.join(".new");
        let own = folder.join(name).with_extension("properties");
        fs::copy(folder.join("limited.properties"), &hidden).and_then(|_| fs::rename(&hidden, own))?;
    }
    Ok(())
}

/// A site with three brokers on each side, for programs that take their login from the environment.
pub(crate) struct Secured<'a> {
    pub(crate) site: &'a Site,
    /// The properties with which Java's clients log in.
    pub(crate) login: String,
}

impl<'a> Secured<'a> {
    /// Creates these topics. Lets the programs use the names that begin with one of them, or with one of the prefixes.
    pub(crate) fn prepare(
        site: &'a Site,
        topics: &[&str],
        partitions: i32,
        prefixes: &[&str],
    ) -> anyhow::Result<Self> {
        let old = &site.clusters.old;
        let folder = site.clusters.folder();
        // The new cluster gets these ACLs from the first wave.
        for name in topics.iter().chain(prefixes) {
            for kind in ["TOPIC", "GROUP", "TRANSACTIONAL_ID"] {
                old.run(&format!("acl ALLOW {USER} ALL {kind} {name}+"))?;
            }
        }
        for topic in topics {
            old.run(&format!("create {topic} {partitions} 3"))?;
        }
        // The Java client 2.4 cannot read PEM.
        let import = format!(
            "-importcert -noprompt -file gateways-ca.pem -keystore trusted.p12 -storepass {PASSWORD}"
        );
        run::run(Command::new("keytool").args(import.split(' ')).current_dir(folder), b"")?.success()?;
        let login = format!(
            "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\n\
             sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username={USER} password={PASSWORD};\n\
             ssl.truststore.type=PKCS12\nssl.truststore.location={}/trusted.p12\nssl.truststore.password={PASSWORD}",
            folder.display()
        );
        Ok(Self { site, login })
    }

    /// Adds the variables of `tests/tools/defaults/README.md` to a command.
    pub(crate) fn logged_in(&self, mut command: Command) -> Command {
        command.envs(self.site.variables.iter().cloned());
        command.envs([("LIVE_USER", USER), ("LIVE_PASSWORD", PASSWORD), ("LIVE_PROPERTIES", &self.login)]);
        command
    }

    /// Moves or returns the wave that these options name.
    pub(crate) fn move_wave(&self, options: &str) -> anyhow::Result<()> {
        // Each cluster has its own topic `ready`.
        let options = format!("--live --topics .* --exclude ready --groups .* --acls --yes {options}");
        let command = self.site.clusters.command(Mode::Direct, &options)?;
        Migrating::start(self.site.timings.of(command))?.end(0).map(drop)
    }

    /// Runs kcat as the tester, and returns its output.
    pub(crate) fn kcat(&self, options: &str, input: &str) -> anyhow::Result<String> {
        let mut command = self.logged_in(Command::new(tools::find("kcat")?.context("no kcat")?.program()));
        command.args(["-b", &self.site.bootstrap]).args(options.split(' '));
        command.args(self.tester().map(|(key, value)| format!("-X{key}={value}")));
        run::run(&mut command, input.as_bytes())?.success()
    }

    /// Connects as the tester to the balancer's address, because this process cannot resolve the names.
    pub(crate) fn client(&self) -> anyhow::Result<Client> {
        let any_name = ("ssl.endpoint.identification.algorithm".to_owned(), String::new());
        let security = Security::from_properties(self.tester().into_iter().chain([any_name]))?;
        Client::connect_with(self.site.balancer.address, security)
    }

    fn tester(&self) -> [(String, String); 5] {
        let authority = self.site.clusters.folder().join("gateways-ca.pem");
        [
            ("security.protocol", "SASL_SSL"),
            ("ssl.ca.location", &authority.to_string_lossy()),
            ("sasl.mechanism", "PLAIN"),
            ("sasl.username", TESTER),
            ("sasl.password", PASSWORD),
        ]
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
    }
}
