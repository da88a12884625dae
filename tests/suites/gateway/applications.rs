//! Kafka's own tools, groups of each kind and Kafka Streams, which know only the gateway's address.

use super::scene::{PATIENCE, Scene, shows, words};
use crate::inventory::Running;
use anyhow::{Context, ensure};
use rustix::process::Signal;
use std::fs;
use std::process::Command;
use tempfile::TempDir;
use verbatim_tests::{tools, wait_for};

pub(super) fn tools_manage_the_cluster(scene: &Scene) -> anyhow::Result<()> {
    let file = |name: &str, field: &str| {
        let path = scene.folder.0.path().join(name);
        fs::write(
            &path,
            format!(r#"{{"version":1,"partitions":[{{"topic":"managed","partition":0,{field}}}]}}"#),
        )?;
        anyhow::Ok(path.display().to_string())
    };
    let trim = format!("--offset-json-file {}", file("offsets.json", r#""offset":2"#)?);
    let reassign =
        format!("--execute --reassignment-json-file {}", file("moves.json", r#""replicas":[3,1]"#)?);
    let load =
        "--topic managed --num-records 100 --record-size 100 --throughput -1 --transactional-id manager";
    scene.create("managed", &[2])?;
    for (class, line, expected) in [
        ("TopicCommand", "--create --topic created --partitions 3 --replication-factor 3", "Created topic"),
        ("TopicCommand", "--describe --topic managed", "Leader: 2"),
        ("ConfigCommand", "--alter --topic managed --add-config retention.ms=-1", "Completed"),
        ("ConfigCommand", "--describe --broker 3 --all", " listeners=null"),
        ("ProducerPerformance", load, "100 records sent"),
        ("TransactionsCommand", "list", "manager"),
        ("TransactionsCommand", "describe-producers --topic managed --partition 0", "ProducerEpoch"),
        ("DeleteRecordsCommand", &trim, "low_watermark: 2"),
        ("GetOffsetShell", "--topic managed --time earliest", "managed:0:2"),
        ("LogDirsCommand", "--describe --topic-list managed", "managed-0"),
        ("BrokerApiVersionsCommand", "", &format!("{} (id: 3", scene.gateway.broker(3)?)),
        ("MetadataQuorumCommand", "describe --status", "CurrentVoters"),
        ("FeatureCommand", "describe", "transaction.version"),
        ("LeaderElectionCommand", "--election-type preferred --topic managed --partition 0", "managed-0"),
        ("reassign.ReassignPartitionsCommand", &reassign, "Successfully started"),
        ("ProducerPerformance", load, "100 records sent"),
        ("TopicCommand", "--delete --topic managed", ""),
    ] {
        let output = scene.tool(class, line)?;
        let real = format!("{},{}", scene.kafka.bootstrap(), scene.kafka.controllers());
        ensure!(
            !real.split(',').any(|address| output.to_string().contains(address)),
            "one of {real} in {output}"
        );
        shows(Ok(output), expected)?;
    }
    Ok(())
}

pub(super) fn groups_of_each_kind_read_and_commit(scene: &Scene) -> anyhow::Result<()> {
    scene.create("grouped", &[1, 2, 3])?;
    shows(
        scene.tool("ConfigCommand", "--alter --group share --add-config share.auto.offset.reset=earliest"),
        "Completed",
    )?;
    // The members of the second round continue after the records of the first.
    for values in [["a", "b", "c"], ["d", "e", "f"]] {
        for (index, value) in values.iter().enumerate() {
            send(scene, &format!("-t grouped -p {index}"), value)?;
        }
        for (class, options) in [
            (
                "consumer.ConsoleConsumer",
                "classic --from-beginning --command-property group.protocol=classic",
            ),
            (
                "consumer.ConsoleConsumer",
                "consumer --from-beginning --command-property group.protocol=consumer",
            ),
            ("consumer.ConsoleShareConsumer", "share"),
        ] {
            let line = format!("--topic grouped --max-messages 3 --timeout-ms 120000 --group {options}");
            let output = scene.tool(class, &line)?;
            let mut read = words(&output.stdout);
            read.sort_unstable();
            ensure!(read == values, "{output}");
        }
    }
    let listed = words(&scene.tool("GroupsCommand", "--list")?.success()?).join(" ");
    ensure!(
        ["classic Classic", "consumer Consumer", "share Share"].iter().all(|group| listed.contains(group)),
        "{listed}"
    );
    shows(
        scene.tool("consumer.group.ConsumerGroupCommand", "--describe --group consumer --timeout 120000"),
        "grouped",
    )?;
    shows(
        scene.tool("consumer.group.ShareGroupCommand", "--describe --group share --timeout 120000"),
        "grouped",
    )
}

/// Lets a rule change the output. The second process restores its state from the changelog.
pub(super) fn streams_count_exactly_once(scene: &Scene) -> anyhow::Result<()> {
    const WORDS: usize = 100;
    scene.create("words", &[2, 3])?;
    scene.create("counts", &[1])?;
    scene.deploy_suffix("counts")?.success()?;
    let application = tools::find("streams-count")?.context("no Kafka Streams")?;
    let client = scene.client()?;
    for round in 1..=2 {
        send(scene, "-t words -K :", &String::from_iter((0..WORDS).map(|word| format!("{word}a:text\n"))))?;
        let state = TempDir::new()?;
        let mut command = Command::new(application.program());
        command.arg(scene.gateway.bootstrap()).arg(state.path());
        let running = Running::start(command)?;
        let counts = String::from_iter((1..=round * WORDS).map(|count| format!("{count}! ")));
        let end = i64::try_from(round * WORDS)?;
        wait_for("counts", PATIENCE, || Ok((client.stable(("counts", 0))? >= end).then_some(())))
            .and_then(|()| scene.has(("counts", 0), &words(&counts)))
            .with_context(|| running.texts().concat())?;
        running.end(Some(Signal::TERM))?;
    }
    Ok(())
}

fn send(scene: &Scene, options: &str, lines: &str) -> anyhow::Result<()> {
    let line = format!("-b {} -P {options}", scene.gateway.bootstrap());
    scene.kcat.succeed_with(&words(&line), lines.as_bytes()).map(drop)
}
