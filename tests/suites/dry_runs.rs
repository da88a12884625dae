//! The dry runs of the small commands change nothing, and fail where the commands do. Options have the same spellings everywhere.

use anyhow::ensure;
use std::fs;
use verbatim_protocol::messages::CreateAclsRequest;
use verbatim_protocol::messages::create_acls_request::AclCreation;
use verbatim_tests::client::Client;
use verbatim_tests::exact::EXACT;
use verbatim_tests::host::{Home, Host, free_address};

/// The types of resources in ACLs.
const TOPIC: i8 = 2;
const CLUSTER: i8 = 4;
const RECORD: &str = r#"{"topic":"orders","partition":0,"timestamp":1,"value":"a"}"#;

/// Runs a command with two lines of input, and checks its exit code and a part of its output.
fn ends(host: &Host, command: &str, code: i32, part: &str) -> anyhow::Result<()> {
    let output = host.verbatim(&Vec::from_iter(command.split(' ')), b"a\nb\n")?;
    let is_shown = output.stdout.contains(part) || output.stderr.contains(part);
    ensure!(output.status.code() == Some(code) && is_shown, "expected {part:?} of {output}");
    Ok(())
}

/// Checks that a command fails like its dry run, which gives this reason.
fn both_fail(host: &Host, command: &str, code: i32, reason: &str) -> anyhow::Result<()> {
    ends(host, &format!("{command} --dry-run"), code, reason)?;
    ends(host, command, code, "")
}

#[test]
fn no_record_is_written_or_deleted() -> anyhow::Result<()> {
    let home = Home::new()?.arguments(&["--authorizer", "--allow-everyone-if-no-acl-found"]);
    let host = home.start()?;
    let file = home.data().with_file_name("stranded.jsonl");
    let client = Client::connect(host.address())?;
    let replay = format!("replay {}", file.display());
    fs::write(&file, [RECORD; 3].join("\n"))?;
    both_fail(&host, &replay, 1, "there is no partition orders-0")?;
    host.create_topic("orders", 1, &[])?;
    ends(&host, &format!("{replay} --dry-run --output json"), 0, r#""records":3"#)?;
    ensure!(client.latest(("orders", 0))?.0 == 0);
    ends(&host, &replay, 0, "RECORDS")?;
    ensure!(client.latest(("orders", 0))?.0 == 3);

    host.create_topic("exact", 1, &[EXACT])?;
    ends(&host, "produce --topic exact --offset 5 --epoch 2 --dry-run", 0, "would write 2 records")?;
    ensure!(client.latest(("exact", 0))?.0 == 0);
    ends(&host, "produce --topic exact --offset 5 --epoch 2", 0, "wrote 2 records")?;
    both_fail(&host, "produce --topic exact --offset 6 --epoch 2", 1, "already ends at 7")?;
    both_fail(&host, "produce --topic exact --offset 7 --epoch 1", 1, "already has epoch 2")?;
    both_fail(&host, "produce --topic orders --offset 3 --epoch 9", 1, "produce.at.offset")?;

    ends(&host, "topic delete exact --dry-run", 0, "would delete topic exact")?;
    ensure!(client.latest(("exact", 0))?.0 == 7);
    ends(&host, "topic delete exact", 0, "deleted topic exact")?;
    both_fail(&host, "topic delete exact", 1, "does not exist")?;

    let acls = vec![only_describe(TOPIC, "orders"), only_describe(CLUSTER, "kafka-cluster")];
    client.call(&CreateAclsRequest::default().with_creations(acls))?;
    both_fail(&host, "topic delete orders", 1, "lacks Delete")?;
    both_fail(&host, &replay, 1, "lacks Write")?;
    both_fail(&host, &format!("cluster leave --data {}", home.data().display()), 1, "has not joined")?;
    host.stop()
}

fn only_describe(resource: i8, name: &'static str) -> AclCreation {
    let literal = 3;
    let describe = 8;
    let allow = 3;
    AclCreation::default()
        .with_resource_type(resource)
        .with_resource_name(name.into())
        .with_resource_pattern_type(literal)
        .with_principal("User:*".into())
        .with_host("*".into())
        .with_operation(describe)
        .with_permission_type(allow)
}

#[test]
fn modules_stay_in_service() -> anyhow::Result<()> {
    let home = Home::new()?;
    let host = home.start()?;
    let module = |command: &str| format!("module {command} --data {}", home.data().display());
    host.create_topic("orders", 1, &[])?;
    ends(&host, &module("deploy bundled:exact-mirroring --name own --topics orders"), 0, "is in service")?;
    both_fail(&host, &module("rollback own"), 1, "own")?;
    ends(&host, &module("swap own bundled:redact"), 0, "redact")?;
    ends(&host, &module("rollback own --dry-run"), 0, "can be restored")?;
    // A second rollback would be refused, and so would a second removal.
    ends(&host, &module("rollback own"), 0, "restored exact-mirroring")?;
    both_fail(&host, &module("rollback own"), 1, "rolled back")?;

    both_fail(&host, &module("remove own"), 2, "topics select the module")?;
    ends(&host, &module("remove own --topics orders --dry-run"), 0, "would no longer judge orders")?;
    ends(&host, &module("remove own --topics orders"), 0, "no longer judges orders")?;
    both_fail(&host, &module("remove own --topics orders"), 2, "none of these topics")?;
    ends(&host, &module("remove own --dry-run"), 0, "can be removed")?;
    ends(&host, &module("remove own"), 0, "own: removed")?;
    both_fail(&host, &module("remove own"), 2, "own")?;
    host.stop()
}

#[test]
fn a_gateway_only_logs_in() -> anyhow::Result<()> {
    let home = Home::new()?;
    let host = home.start()?;
    let gateway = format!("gateway --listen {}", free_address()?);
    ends(&host, &format!("{gateway} --dry-run"), 0, "can log in")?;
    ensure!(host.verbatim(&["topic", "list"], b"")?.success()?.is_empty());
    let closed = free_address()?.to_string();
    ends(&host, &format!("{gateway} --target {closed} --dry-run"), 1, &closed)?;
    both_fail(&host, &format!("{gateway} --listener-config missing.properties"), 2, "missing.properties")
}

#[test]
fn both_spellings_of_an_option_work() -> anyhow::Result<()> {
    let home = Home::new()?;
    let other = Home::new()?;
    let host = home.start()?;
    let source = other.start()?;
    let file = home.data().with_file_name("records");
    fs::write(&file, RECORD)?;
    for one in [&host, &source] {
        one.create_topic("orders", 1, &[])?;
        ends(one, &format!("replay {}", file.display()), 0, "orders")?;
    }
    for option in ["--records", "--by-records"] {
        ends(&host, &format!("verify --source {} --topics orders {option}", source.bootstrap()), 0, "same")?;
    }
    let bench = "module bench bundled:exact-mirroring --rounds 1 --output json";
    for options in [
        "--seconds 1 --module-compile-time 5m --records",
        "--time-ms 1000 --module-compile-time-ms 300000 --records-file",
    ] {
        ends(&host, &format!("{bench} {options} {}", file.display()), 0, "record_ns")?;
    }
    ends(&host, &format!("{bench} --time-ms 30"), 2, "expected 1s to 1h")?;
    ends(&host, &format!("{bench} --time-ms 1s --seconds 1"), 2, "cannot be used with")
}
