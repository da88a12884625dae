//! The test suites of other projects have the same results through gateways as at the brokers.

use super::scene::{PATIENCE, SETTINGS, Scene};
use crate::clients_foreign::{PASSWORD, USER, add_scram_user, listener_files, results_in, script, tests_of};
use anyhow::ensure;
use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use verbatim_protocol::messages::FindCoordinatorRequest;
use verbatim_tests::client::Client;
use verbatim_tests::gateway::Gateway;
use verbatim_tests::kafka::{Kafka, STEADY};
use verbatim_tests::{announce, parts, programs, run, tools, wait_for};

struct Suite {
    name: &'static str,
    /// The time limit for all tests in Go, and for each in Python.
    seconds: &'static str,
    /// The number of brokers for which the whole suite is written. With more, some tests would pass only by chance.
    brokers: usize,
    /// The tests of a short run, which has three brokers.
    some: &'static [&'static str],
}

const FRANZ_GO: Suite = Suite {
    name: "franz-go",
    seconds: "900",
    brokers: 3,
    some: &["Test848RegexBrokerResolves", "TestGroupSimple", "TestShareGroup"],
};
const KAFKA_PYTHON: Suite = Suite {
    name: "kafka-python",
    seconds: "120",
    brokers: 1,
    some: &[
        "test_admin_integration.py::test_describe_configs_broker_resource_returns_configs",
        "test_admin_integration.py::test_describe_metadata_quorum",
        "test_producer_integration.py::test_transactional_producer_messages",
        "test_producer_integration.py::test_transactional_producer_offsets",
    ],
};

/// A way to the cluster.
struct Side<'a> {
    name: &'static str,
    /// The addresses for PLAINTEXT, SASL_PLAINTEXT and SSL.
    listeners: [SocketAddr; 3],
    certificates: &'a Path,
}

#[test]
#[ignore = "long: a whole test suite, twice"]
fn franz_go_has_the_same_results() -> anyhow::Result<()> {
    on_both_sides(&FRANZ_GO)
}

#[test]
#[ignore = "long: a whole test suite, twice"]
fn kafka_python_has_the_same_results() -> anyhow::Result<()> {
    on_both_sides(&KAFKA_PYTHON)
}

pub(super) fn are_fetched() -> anyhow::Result<bool> {
    Ok(tools::fetched("franz-go/kgo.test")? && tools::fetched("kafka-python/test")?)
}

pub(super) fn some_tests_pass(scene: &Scene) -> anyhow::Result<()> {
    let side =
        Side { name: "short", listeners: [scene.gateway.address(); 3], certificates: scene.folder.0.path() };
    for suite in [&FRANZ_GO, &KAFKA_PYTHON] {
        let results = side.run(suite, suite.some)?;
        ensure!(with(&results, "pass").len() == suite.some.len(), "{results:?}: see {}", logs()?.display());
    }
    Ok(())
}

fn on_both_sides(suite: &Suite) -> anyhow::Result<()> {
    if !are_fetched()? {
        return Ok(());
    }
    let folder = listener_files()?;
    let certificates = folder.path();
    let Some(kafka) = start_brokers(suite.brokers, certificates)? else { return Ok(()) };
    let [plain, sasl, tls] = ["PLAINTEXT", "SASL_PLAINTEXT", "SSL"].map(|name| kafka.listener(1, name));
    let direct = Side { name: "direct", listeners: [plain?, sasl?, tls?], certificates };
    let mut gateways = start_gateways(&direct)?;
    let forwarded =
        Side { name: "gateway", listeners: gateways.each_ref().map(Gateway::address), certificates };
    let compared = compare(suite, &direct, &forwarded);
    fs::write(logs()?.join(format!("{}.log", suite.name)), gateways.each_ref().map(Gateway::log).concat())?;
    compared.and(gateways.iter_mut().try_for_each(Gateway::stop))
}

fn compare(suite: &Suite, direct: &Side<'_>, forwarded: &Side<'_>) -> anyhow::Result<()> {
    let all = tests_of(suite.name)?;
    let all = Vec::from_iter(all.iter().map(String::as_str).filter(|test| parts::is_selected(test)));
    ensure!(!all.is_empty(), "VERBATIM_PARTS names no test of {}", suite.name);
    let expected = direct.run(suite, &all)?;
    let found = forwarded.run(suite, &all)?;
    let different = all.iter().map(|test| (test, expected.get(*test), found.get(*test)));
    let different =
        Vec::from_iter(different.filter(|(_, expected, found)| expected != found || found.is_none()));
    ensure!(different.is_empty(), "directly and through gateways: {different:?}; see {}", logs()?.display());
    // A broken cluster would give the same results too.
    ensure!(with(&found, "pass").len() * 10 >= all.len() * 8, "too few tests pass: {found:?}");
    Ok(())
}

impl Side<'_> {
    /// Runs tests, and returns the result of each that has ended.
    fn run(&self, suite: &Suite, tests: &[&str]) -> anyhow::Result<BTreeMap<String, String>> {
        let [plain, sasl, tls] = self.listeners.map(|address| address.to_string());
        let mut script = script(suite.name);
        let name = format!("{}-{}", suite.name, self.name);
        script.args(["run", &plain, suite.seconds]).args(tests);
        script.envs([
            ("SASL_ADDRESS", sasl),
            ("SASL_LOGIN", format!("{USER}:{PASSWORD}")),
            ("TLS_ADDRESS", tls),
        ]);
        script.env("TLS_FOLDER", self.certificates);
        script.env("RUN_LOG", logs()?.join(format!("{name}.log")));
        let results = results_in(&run::run_within(&mut script, b"", Duration::from_secs(1_800))?.success()?);
        let [passed, failed, skipped] = ["pass", "fail", "skip"].map(|result| with(&results, result));
        announce(&format!(
            "gateway: {name}: {} of {} pass; failed: {failed:?}; skipped: {skipped:?}",
            passed.len(),
            tests.len()
        ));
        Ok(results)
    }
}

fn with<'a>(results: &'a BTreeMap<String, String>, result: &str) -> Vec<&'a str> {
    results.iter().filter(|(_, its)| *its == result).map(|(test, _)| test.as_str()).collect()
}

/// Returns the folder for the output of the suites.
fn logs() -> anyhow::Result<PathBuf> {
    let folder = programs::profile_folder()?.join("gateway-suites");
    fs::create_dir_all(&folder)?;
    Ok(folder)
}

fn start_brokers(count: usize, certificates: &Path) -> anyhow::Result<Option<Kafka>> {
    let scram = "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;";
    let listeners = fs::read_to_string(certificates.join("listeners.properties"))?;
    let own = format!(
        "listeners=SASL_PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0\n\
         advertised.listeners=PLAINTEXT://{{address}},SASL_PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT\n\
         listener.name.sasl_plaintext.scram-sha-256.{scram}\nlistener.name.sasl_plaintext.scram-sha-512.{scram}\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
         allow.everyone.if.no.acl.found=true\nsuper.users=User:ANONYMOUS\n\
         num.partitions=4\ngroup.share.delivery.count.limit=10\nssl.keystore.type=PEM\n{}",
        listeners.replace("\nplain.", "\nlistener.name.sasl_plaintext.plain.")
    );
    let settings = [STEADY, SETTINGS, &Vec::from_iter(own.lines())].concat();
    let Some(kafka) = Kafka::start_with(count, &settings)? else { return Ok(None) };
    let first = kafka.listener(1, "PLAINTEXT")?;
    add_scram_user(first)?;
    // Otherwise only the first side would have to wait for the internal topics.
    let client = Client::connect(first)?;
    for kind in [0, 1] {
        let request =
            FindCoordinatorRequest::default().with_key_type(kind).with_coordinator_keys(vec!["a".into()]);
        wait_for("coordinator", PATIENCE, || {
            Ok(client.call(&request)?.coordinators.pop().filter(|one| one.error_code == 0))
        })?;
    }
    Ok(Some(kafka))
}

/// Starts a gateway for each listener, with the same protocol on both of its sides.
fn start_gateways(brokers: &Side<'_>) -> anyhow::Result<[Gateway; 3]> {
    let file = |name: &str| brokers.certificates.join(name).display().to_string();
    let logins = file("logins");
    let login = file(&format!("logins/{USER}.properties"));
    let trust = file("trust.properties");
    fs::create_dir(&logins)?;
    let user = format!("sasl.mechanism=PLAIN\nsasl.username={USER}\nsasl.password={PASSWORD}");
    fs::write(&login, format!("security.protocol=SASL_PLAINTEXT\n{user}\n"))?;
    fs::write(&trust, format!("security.protocol=SSL\nssl.ca.location={}\n", file("ca-cert")))?;
    let [plain, sasl, tls] = brokers.listeners.map(|address| address.to_string());
    let listener = format!("--listener-config={}", file("listeners.properties"));
    Ok([
        Gateway::start(&plain, &[])?,
        Gateway::start(
            &sasl,
            &[
                "--listen=SASL_PLAINTEXT://127.0.0.1:0",
                &listener,
                "--command-config",
                &login,
                "--logins",
                &logins,
            ],
        )?,
        Gateway::start(&tls, &["--listen=SSL://127.0.0.1:0", &listener, "--command-config", &trust])?,
    ])
}
