//! Rules together with the cluster's ACLs, and the users who may change them.

use super::cluster::{Cluster, PATIENCE};
use super::programs::Programs;
use super::setup::{Running, Setup, TOPIC_AUTHORIZATION_FAILED, write};
use anyhow::ensure;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_protocol::messages::InitProducerIdRequest;
use verbatim_tests::client::Client;
use verbatim_tests::proxy::forward_from;
use verbatim_tests::run::run;

const INVALID_RECORD: i16 = 87;
const VALID: &str = r#"{"id":"1"}"#;
const INVALID: &str = "{}";
const NOBODY: u32 = 65_534;

pub(super) fn with_acls(cluster: &Cluster, programs: &Programs, is_root: bool) -> anyhow::Result<()> {
    let rule = verbatim_tests::workspace().join("tests/modules/kept/has-id.wasm").display().to_string();
    Setup::new(cluster, Vec::new()).run(|running| {
        let deploy = |topic| running.gateway.module(&["deploy", &rule, "--topics", topic]);
        let shop = running.connect(&cluster.plain("shop"))?;
        let early = idempotent(&shop)?;
        ensure!(
            shop.produce(("orders", 0), None, &early)?.error_code == 0
                && write(&shop, "orders", VALID)?.error_code == 0
        );
        // The trial and the search for a stored batch need no more than Read.
        let deployed = deploy("orders")?;
        ensure!(
            deployed.status.success() && deployed.stderr.contains("recent records of orders"),
            "{deployed}"
        );
        ensure!(!deployed.stderr.contains("does not respond"), "an earlier gateway has not left: {deployed}");
        let repeated = shop.produce(("orders", 0), None, &early)?;
        ensure!((repeated.error_code, repeated.base_offset) == (0, 0), "{repeated:?}");
        if is_root {
            another_user(running)?;
        }
        verdicts(running, programs)?;
        ensure!(cluster.end("orders")? == 2);
        by_host(running, programs)?;
        let hidden = deploy("of-shop")?;
        ensure!(!hidden.status.success() && hidden.stderr.contains("--command-config"), "{hidden}");
        let unreadable = deploy("unreadable")?;
        ensure!(!unreadable.status.success() && unreadable.stderr.contains("Read"), "{unreadable}");
        Ok(())
    })
}

/// Returns the first batch of a new producer, which the rule would refuse.
fn idempotent(client: &Client) -> anyhow::Result<Vec<u8>> {
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    let producer = verbatim_tests::wait_for("producer id", PATIENCE, || {
        Ok(Some(client.call(&request)?).filter(|response| response.error_code == 0))
    })?;
    let batch = BatchBuilder::new(0).producer(producer.producer_id.0, producer.producer_epoch, 0);
    let record = NewRecord::new(0, verbatim_protocol::clock::now_ms()).value(INVALID.as_bytes());
    batch.record(record).build().map_err(|error| anyhow::anyhow!("{error:?}"))
}

/// Checks that only a client with Write learns anything about the rule.
fn verdicts(running: &Running<'_>, programs: &Programs) -> anyhow::Result<()> {
    let cluster = running.cluster;
    let refused = programs.produce(running, &cluster.plain("shop"), "orders", INVALID)?;
    ensure!(!refused.status.success() && refused.stderr.contains("a string field id"), "{refused}");
    // One may read the topic, and the other may not even see it.
    for properties in [cluster.plain("audit"), cluster.token("guest")?] {
        let direct =
            Client::connect_with(cluster.kafka.listener(1, "SASL_SSL")?, running.security(&properties)?)?;
        let expected = write(&direct, "orders", VALID)?;
        let client = running.connect(&properties)?;
        for value in [VALID, INVALID] {
            let response = write(&client, "orders", value)?;
            ensure!(
                response == expected && response.error_code == TOPIC_AUTHORIZATION_FAILED,
                "{response:?}"
            );
        }
    }
    Ok(())
}

/// Runs the manual's commands, with the gateway at 127.0.0.1 and the application at 127.0.0.2.
fn by_host(running: &Running<'_>, programs: &Programs) -> anyhow::Result<()> {
    let cluster = running.cluster;
    let connect = |address| {
        Client::connect_with(forward_from("127.0.0.2", address)?, running.security(&cluster.plain("shop"))?)
    };
    let direct = connect(cluster.kafka.listener(1, "SASL_SSL")?)?;
    let forwarded = connect(running.gateway.address())?;
    ensure!(write(&direct, "orders", INVALID)?.error_code == 0);
    let manual = fs::read_to_string(verbatim_tests::workspace().join("docs/operate/gateway.md"))?;
    for line in manual.lines().filter_map(|line| line.strip_prefix("$acls ")?.split('#').next()) {
        let line = line.replace("10.0.0.7", "127.0.0.1").replace("10.0.0.8", "127.0.0.8").replace('\'', "");
        let line = format!("--bootstrap-server {} {line}", cluster.kafka.bootstrap());
        programs.acls.succeed(&Vec::from_iter(line.split_whitespace()))?;
    }
    cluster.create("after-the-acls")?;
    for (client, value, code) in [
        (&direct, VALID, TOPIC_AUTHORIZATION_FAILED),
        (&forwarded, INVALID, INVALID_RECORD),
        (&forwarded, VALID, 0),
    ] {
        let response = write(client, "orders", value)?;
        ensure!(response.error_code == code, "expected {code}: {response:?}");
    }
    Ok(())
}

/// Checks that another user of the machine can neither see nor remove the rule.
fn another_user(running: &Running<'_>) -> anyhow::Result<()> {
    // That user may be unable to reach the build folder. A copy by this process could still be open in another test's child.
    let folder = tempfile::tempdir()?;
    let program = folder.path().join("verbatim");
    let port = running.gateway.address().port().to_string();
    fs::set_permissions(&folder, Permissions::from_mode(0o755))?;
    run(Command::new("install").arg(verbatim_tests::programs::verbatim()?).arg(&program), b"")?.success()?;
    for arguments in ["module status", "module remove has-id --topics orders"] {
        let mut command = Command::new(&program);
        command.uid(NOBODY).gid(NOBODY).env_clear().current_dir(&folder);
        let output = run(command.args(arguments.split(' ')).args(["--gateway", &port]), b"")?;
        ensure!(!output.status.success() && output.stderr.contains("belongs to another user"), "{output}");
    }
    Ok(())
}
