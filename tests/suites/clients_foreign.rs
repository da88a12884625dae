//! Test suites of other projects, run against a host. `tests/compat` contains a script and a list of tests for each.
//!
//! Every test of a suite must be listed, either to be run or to be excluded with a reason. New tests of a new version
//! must be added, and in long runs, an excluded test that passes causes a failure.

use anyhow::{Context, ensure};
use ring::pbkdf2;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;
use verbatim_protocol::messages::AlterUserScramCredentialsRequest;
use verbatim_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use verbatim_tests::client::Client;
use verbatim_tests::host::{Home, Host, free_address};
use verbatim_tests::kafka::secured::make_authority;
use verbatim_tests::{not_run, run, soak, tools, workspace};

/// The time limit in seconds for all tests of a suite in Go, for each test in Python, and for each excluded test in a
/// long run. A suite usually takes half a minute.
const SUITE_SECONDS: u32 = 280;
const EXCLUDED_SECONDS: u32 = 10;
/// The time limit for a script.
const PATIENCE: Duration = Duration::from_secs(300);
/// The user that the tests of kafka-python expect.
pub(super) const USER: &str = "alice";
pub(super) const PASSWORD: &str = "alice-secret";

#[test]
fn franz_go() -> anyhow::Result<()> {
    suite("franz-go", "franz-go/kgo.test")
}

#[test]
fn kafka_python() -> anyhow::Result<()> {
    suite("kafka-python", "kafka-python/test")
}

/// Runs a suite. `fetched` is the path in target/tools that exists after `make tools`.
fn suite(name: &str, fetched: &str) -> anyhow::Result<()> {
    if !tools::fetched(fetched)? {
        return Ok(());
    }
    let list = List::read(name)?;
    list.must_be_of(&tests_of(name)?)?;
    let broker = Broker::start()?;
    let host = &broker.host;
    let wanted: Vec<&str> = list.run.iter().map(String::as_str).collect();
    let results = broker.results(name, SUITE_SECONDS, &wanted)?;
    for test in &list.run {
        let result = results.get(test).map_or("not ended", String::as_str);
        ensure!(result == "pass", "{name}: {test}: {result}; its output is in target/tools\n{}", host.log());
    }
    if soak() {
        for (test, reason) in &list.excluded {
            let results = broker.results(name, EXCLUDED_SECONDS, &[test])?;
            let passed = results.get(test).is_some_and(|result| result == "pass");
            ensure!(!passed, "{name}: {test} passes: run it, it is excluded because it {reason}");
        }
    } else {
        not_run(&format!("{} excluded tests, see tests/compat/{name}.txt", list.excluded.len()));
    }
    broker.host.stop()
}

/// The listed tests of a suite.
struct List {
    run: BTreeSet<String>,
    /// The excluded tests with their reasons.
    excluded: BTreeMap<String, String>,
}

impl List {
    fn read(name: &str) -> anyhow::Result<Self> {
        let file = workspace().join("tests/compat").join(name).with_extension("txt");
        let text = fs::read_to_string(&file).with_context(|| file.display().to_string())?;
        let mut list = Self { run: BTreeSet::new(), excluded: BTreeMap::new() };
        let mut reason = None;
        for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let new = if let Some(section) = line.strip_prefix("[excluded: ") {
                reason = Some(section.strip_suffix(']').context("a reason ends with ]")?.to_owned());
                true
            } else if line == "[run]" {
                reason = None;
                true
            } else {
                !list.contains(line)
                    && match &reason {
                        None => list.run.insert(line.to_owned()),
                        Some(reason) => list.excluded.insert(line.to_owned(), reason.clone()).is_none(),
                    }
            };
            ensure!(new, "{}: {line} is listed twice", file.display());
        }
        Ok(list)
    }

    fn contains(&self, test: &str) -> bool {
        self.run.contains(test) || self.excluded.contains_key(test)
    }

    fn must_be_of(&self, there: &BTreeSet<String>) -> anyhow::Result<()> {
        let unlisted: Vec<_> = there.iter().filter(|test| !self.contains(test)).collect();
        ensure!(unlisted.is_empty(), "the list lacks these tests: {unlisted:?}");
        let gone: Vec<_> =
            self.run.iter().chain(self.excluded.keys()).filter(|test| !there.contains(*test)).collect();
        ensure!(gone.is_empty(), "the list contains tests that do not exist: {gone:?}");
        Ok(())
    }
}

/// A host with the settings of the brokers that the suites are written for.
struct Broker {
    host: Host,
    sasl: SocketAddr,
    tls: SocketAddr,
    certificates: TempDir,
    _home: Home,
}

impl Broker {
    fn start() -> anyhow::Result<Self> {
        let sasl = free_address()?;
        let tls = free_address()?;
        let certificates = listener_files()?;
        let file = |name: &str| certificates.path().join(name).display().to_string();
        let home = Home::new()?
            .arguments(&["--group-session-ms-min=1000", "--group-initial-rebalance-delay-ms=0"])
            .arguments(&["--authorizer", "--allow-everyone-if-no-acl-found"])
            .arguments(&["--listener-config", &file("listeners.properties")])
            .arguments(&["--listen", &format!("SASL_PLAINTEXT://{sasl},SSL://{tls}")]);
        let host = home.start()?;
        add_scram_user(host.address())?;
        Ok(Self { host, sasl, tls, certificates, _home: home })
    }

    /// Runs tests and returns `pass`, `fail` or `skip` for each that ended.
    fn results(&self, name: &str, seconds: u32, tests: &[&str]) -> anyhow::Result<BTreeMap<String, String>> {
        let mut script = script(name);
        script.args(["run", &self.host.bootstrap(), &seconds.to_string()]).args(tests);
        script.env("SASL_ADDRESS", self.sasl.to_string()).env("SASL_LOGIN", format!("{USER}:{PASSWORD}"));
        script.env("TLS_ADDRESS", self.tls.to_string()).env("TLS_FOLDER", self.certificates.path());
        Ok(results_in(&succeed(&mut script)?))
    }
}

/// Returns the names of all tests of a suite.
pub(super) fn tests_of(name: &str) -> anyhow::Result<BTreeSet<String>> {
    Ok(succeed(script(name).arg("list"))?.lines().map(str::to_owned).collect())
}

/// Returns the result of each test in the output of a script.
pub(super) fn results_in(lines: &str) -> BTreeMap<String, String> {
    let results = lines.lines().filter_map(|line| line.split_once(' '));
    results.map(|(result, test)| (test.to_owned(), result.to_owned())).collect()
}

/// Creates a folder with certificates and `listeners.properties`.
pub(super) fn listener_files() -> anyhow::Result<TempDir> {
    let certificates = TempDir::new()?;
    let file = |name: &str| certificates.path().join(name).display().to_string();
    make_authority(certificates.path())?;
    // kafka-python expects this name.
    fs::rename(file("ca.pem"), file("ca-cert"))?;
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    let properties = format!(
        "ssl.keystore.location={}\n\
         sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512\n\
         plain.sasl.jaas.config={module} user_{USER}=\"{PASSWORD}\";\n",
        file("server.pem")
    );
    fs::write(file("listeners.properties"), properties)?;
    Ok(certificates)
}

/// Adds the user for both SCRAM mechanisms. Kafka's own tool would make these suites depend on Java.
pub(super) fn add_scram_user(broker: SocketAddr) -> anyhow::Result<()> {
    let salt = b"salt of the tests";
    let iterations = NonZeroU32::new(4_096).context("no iterations")?;
    let client = Client::connect(broker)?;
    for (mechanism, algorithm, len) in
        [(1, pbkdf2::PBKDF2_HMAC_SHA256, 32), (2, pbkdf2::PBKDF2_HMAC_SHA512, 64)]
    {
        let mut salted = vec![0; len];
        pbkdf2::derive(algorithm, iterations, salt, PASSWORD.as_bytes(), &mut salted);
        let user = ScramCredentialUpsertion::default()
            .with_name(USER.into())
            .with_mechanism(mechanism)
            .with_iterations(i32::try_from(iterations.get())?)
            .with_salt(salt.to_vec().into())
            .with_salted_password(salted.into());
        let response =
            client.call(&AlterUserScramCredentialsRequest::default().with_upsertions(vec![user]))?;
        ensure!(response.results.iter().map(|result| result.error_code).eq([0]), "{response:?}");
    }
    Ok(())
}

pub(super) fn script(name: &str) -> Command {
    let mut script = Command::new("sh");
    script.arg(workspace().join("tests/compat").join(name).with_extension("sh"));
    script
}

fn succeed(script: &mut Command) -> anyhow::Result<String> {
    run::run_within(script, b"", PATIENCE)?.success()
}
