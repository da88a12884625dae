//! `--rename`: renamed copies with their consumer groups, their verification, and names that are not possible.

use super::{Pair, row};
use anyhow::{Context, ensure};
use serde_json::Value;
use tokio::runtime::Runtime;
use verbatim_client::cluster::{Cluster, ClusterConfig, GroupOffset, Partition};
use verbatim_tests::host::Host;
use verbatim_tests::{programs, run, segments};

const RENAME: [&str; 4] = ["--topics", "orders", "--rename", "(or)(ders)=eu.$2_$1"];
const COPY: &str = "eu.ders_or";

#[test]
fn copies_are_renamed_and_groups_refer_to_them() -> anyhow::Result<()> {
    let pair = Pair::new()?;
    let written = pair.fill()?;
    commit(&pair.source, "billing", "orders", 102)?;

    let printed = pair.mirror(&[&RENAME[..], &["--dry-run"]].concat())?.success()?;
    ensure!(
        printed.contains(&format!(") as {COPY} does not exist: would be created and copied")),
        "{printed}"
    );
    let printed = pair.mirror(&[&RENAME[..], &["--once", "--groups", "billing"]].concat())?.success()?;
    ensure!(printed.contains(&format!("orders: created as {COPY} with 2 partitions, ")), "{printed}");
    ensure!(printed.contains(&format!("orders-0 (copy {COPY}) is caught-up at 104")), "{printed}");
    ensure!(
        row(&printed, "orders", 0)?.get(1..4) == Some(&[COPY, "0", "caught-up"].map(str::to_owned)),
        "{printed}"
    );
    ensure!(pair.target.verbatim(&["topic", "list"], b"")?.success()?.trim() == COPY);
    let carried = committed(&pair.target, "billing")?;
    let place = Partition { topic: COPY.to_owned(), index: 0 };
    ensure!(carried.iter().map(|one| (&one.partition, one.offset)).eq([(&place, 102)]), "{carried:?}");

    let (code, report) = verify(&pair, &RENAME)?;
    let partition = &report["partitions"][0];
    ensure!(code == 0 && partition["verdict"] == "identical", "{report}");
    ensure!(partition["topic"] == "orders" && partition["target_topic"] == COPY, "{report}");
    let group = &report["groups"][0];
    ensure!(group["verdict"] == "identical" && group["target_topic"] == COPY, "{report}");
    // Without the option, the copy is not recognized as that of this topic.
    let printed = pair.mirror(&["--topics", "orders", "--dry-run"])?.success()?;
    ensure!(printed.contains(&format!("already has a copy of this topic, named {COPY}, ")), "{printed}");
    let (code, report) = verify(&pair, &RENAME[..2])?;
    ensure!(code == 1 && report["partitions"][0]["verdict"] == "missing", "{report}");

    let last = pair.mirror(&[&RENAME[..], &["--once", "--output", "json"]].concat())?.success()?;
    let last: Value = serde_json::from_str(last.lines().last().context("no line")?)?;
    let partition = &last["partitions"][0];
    ensure!(partition["topic"] == "orders" && partition["target_topic"] == COPY, "{last}");
    ensure!(partition["batches"] == 0 && last["totals"]["percent"] == 100, "{last}");

    let home = pair.home;
    let target = pair.target;
    target.stop()?;
    ensure!(segments::log_bytes(&home.data(), COPY, 0)? == written, "the copy's segments differ");
    Ok(())
}

#[test]
fn impossible_names_stop_only_their_own_topics() -> anyhow::Result<()> {
    let pair = Pair::new()?;
    pair.fill()?;
    pair.source.create_topic("third", 1, &[])?;
    let clash = ["--topics", ".*", "--rename", "or.*=same", "--rename", "other=same"];
    for how in ["--dry-run", "--once"] {
        let ended = pair.mirror(&[&clash[..], &[how]].concat())?;
        ensure!(ended.status.code() == Some(1), "{ended}");
        let reason = "topics orders, other would all be named `same` at the target";
        ensure!(ended.stdout.contains(reason), "{ended}");
    }
    let topics = pair.target.verbatim(&["topic", "list"], b"")?.success()?;
    ensure!(topics.trim() == "third", "the others go on: {topics}");
    let (code, _) = verify(&pair, &clash).unwrap_or((2, Value::Null));
    ensure!(code == 2, "{code}");

    // A mirror does not continue the copy of a different topic.
    pair.mirror(&["--topics", "orders", "--once"])?.success()?;
    let other = pair.mirror(&["--topics", "other", "--rename", "other=orders", "--once"])?;
    let output = ["the target's topic orders is a copy of topic id", "the source's topic other has topic id"];
    ensure!(
        other.status.code() == Some(1) && output.iter().all(|output| other.stdout.contains(output)),
        "{other}"
    );

    // With a different address, the source could be mistaken for a different cluster.
    let port = pair.source.address().port().to_string();
    let arguments = ["--source", &format!("localhost:{port}"), "--target", &pair.source.bootstrap()];
    let mut command = std::process::Command::new(programs::verbatim()?);
    command.arg("mirror").args(arguments).args(["--topics", ".*", "--rename", ".*=copy.$0"]);
    let ended = run::run(&mut command, b"")?;
    ensure!(ended.status.code() == Some(1), "{ended}");
    ensure!(ended.stderr.contains("source and target are the same cluster"), "{ended}");
    Ok(())
}

/// Returns the exit code and the report of `verbatim verify`.
fn verify(pair: &Pair, arguments: &[&str]) -> anyhow::Result<(i32, Value)> {
    let source = pair.source.bootstrap();
    let target = pair.target.bootstrap();
    let fixed = ["verify", "--source", &source, "--target", &target, "--groups", ".*", "--output", "json"];
    let ended = pair.target.verbatim(&[&fixed[..], arguments].concat(), b"")?;
    let code = ended.status.code().context("no exit code")?;
    let report = if ended.stdout.is_empty() { Value::Null } else { serde_json::from_str(&ended.stdout)? };
    Ok((code, report))
}

fn commit(host: &Host, group: &str, topic: &str, offset: i64) -> anyhow::Result<()> {
    let partition = Partition { topic: topic.to_owned(), index: 0 };
    let offset = GroupOffset { partition, offset, leader_epoch: 3, metadata: String::new() };
    let cluster = Cluster::new(ClusterConfig::new([host.bootstrap()]));
    let codes = Runtime::new()?.block_on(async {
        let node = cluster.coordinator(group).await?;
        cluster.commit_group_offsets(node, group, &[offset]).await
    })?;
    ensure!(codes == [0], "{codes:?}");
    Ok(())
}

fn committed(host: &Host, group: &str) -> anyhow::Result<Vec<GroupOffset>> {
    let cluster = Cluster::new(ClusterConfig::new([host.bootstrap()]));
    let offsets = Runtime::new()?.block_on(async {
        let node = cluster.coordinator(group).await?;
        cluster.group_offsets(node, group).await
    })?;
    Ok(offsets)
}
