//! A host with an authorizer answers its clients like Apache Kafka with the same ACLs.

mod mirrored;
pub(crate) mod requests;
mod sides;

use self::requests::{Ask, TABLE};
use self::sides::Side;
use anyhow::{Context, ensure};
use std::time::{Duration, Instant};
use verbatim_protocol::APIS;
use verbatim_tests::host::Home;
use verbatim_tests::tools;

/// The time until Kafka's broker and controller apply an ACL.
const PATIENCE: Duration = Duration::from_secs(30);

/// The numbers of the resource types with the operations that clients need for them.
const OPERATIONS: &[(i8, &[i8])] =
    &[(2, &[3, 4, 5, 6, 7, 8, 10, 11]), (3, &[3, 6, 8]), (4, &[5, 6, 7, 8, 9, 10, 11, 12])];
/// The number of the operation that stands for all.
const ALL: i8 = 2;

/// An ACL for all resources of a type: the type, the operation, and whether it is allowed.
type Rule = (i8, i8, bool);

/// Every API is called without any ACL, with each single permission, with all permissions, and with each single denial.
/// The same broker then serves as the source of a mirror.
#[test]
fn every_api_needs_the_same_permissions_as_in_kafka() -> anyhow::Result<()> {
    let missing = APIS.iter().find(|api| !TABLE.iter().any(|(key, _)| *key == api.key));
    ensure!(missing.is_none(), "{missing:?} is missing in the table");
    let Some(kafka) = Side::kafka()? else { return Ok(()) };
    let host = Side::host()?;
    let single = OPERATIONS.iter().flat_map(|(kind, operations)| operations.iter().map(|one| (*kind, *one)));
    let everything: Vec<Rule> = OPERATIONS.iter().map(|(kind, _)| (*kind, ALL, true)).collect();
    let allowed = single.clone().map(|(kind, operation)| vec![(kind, operation, true)]);
    let denied = single.map(|(kind, operation)| [&everything[..], &[(kind, operation, false)]].concat());
    let mut different = Vec::new();
    for rules in [vec![], everything.clone()].into_iter().chain(allowed).chain(denied) {
        kafka.apply(&rules)?;
        host.apply(&rules)?;
        for (api, ask) in TABLE {
            if let Some(responses) = difference(&kafka, &host, *ask).with_context(|| format!("{api:?}"))? {
                different.push(format!("{api:?} with {rules:?}: {responses}"));
            }
        }
    }
    ensure!(different.is_empty(), "{different:#?}");
    kafka.apply(&[])?;
    mirrored::security_settings_are_copied(&kafka).context("mirroring security settings")
}

/// Returns the responses of Kafka and the host if they still differ after a while.
fn difference(kafka: &Side, host: &Side, ask: Ask) -> anyhow::Result<Option<String>> {
    let started = Instant::now();
    loop {
        let theirs = ask(&kafka.client).context("Kafka")?;
        let ours = ask(&host.client).context("the host")?;
        if theirs == ours {
            return Ok(None);
        }
        if started.elapsed() > PATIENCE {
            return Ok(Some(format!("Kafka answers {theirs:?}, the host {ours:?}")));
        }
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn kafka_acls_manages_the_acls_of_a_host() -> anyhow::Result<()> {
    let Some(acls) = tools::find("kafka-acls")? else { return Ok(()) };
    let home = Home::new()?.arguments(&["--authorizer", "--super-users", "User:ANONYMOUS"]);
    let host = home.start()?;
    let server = ["--bootstrap-server", &host.bootstrap()];
    let reading =
        ["--allow-principal", "User:alice", "--consumer", "--topic", "orders", "--group", "billing"];
    let added = acls.succeed(&[&server[..], &["--add"], &reading].concat())?;
    ensure!(added.contains("principal=User:alice, host=*, operation=READ, permissionType=ALLOW"), "{added}");
    host.stop()?;
    let host = home.start()?;
    let removed = acls.succeed(&[&server[..], &["--remove", "--force"], &reading].concat())?;
    ensure!(!removed.contains("User:alice"), "{removed}");
    host.stop()
}
