//! Consumer groups with real clients: members share partitions, offsets survive restarts of the host, Kafka's own
//! tool lists and moves them, and a group continues at the target of a mirror with the next record.

#![expect(clippy::indexing_slicing, reason = "indexing a missing JSON field returns null")]

use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use serde_json::Value;
use tokio::runtime::Runtime;
use verbatim_client::cluster::{Cluster, ClusterConfig, GroupOffset, Partition};
use verbatim_tests::BesideLog as _;
use verbatim_tests::client::Client;
use verbatim_tests::exact::batch;
use verbatim_tests::host::{Home, Host};
use verbatim_tests::kafka::Kafka;
use verbatim_tests::tools::{self, Tool};

/// The time limit for each step of a member, which allows for a busy machine.
const PATIENCE: Duration = Duration::from_secs(120);
const FAMILIES: &[&str] = &["Java", "librdkafka", "kafka-python"];

fn program(family: &str) -> anyhow::Result<Option<Tool>> {
    match family {
        "Java" => tools::find("java-group-member"),
        "librdkafka" => tools::python("group_confluent.py"),
        _ => tools::python("group_kafka_py.py"),
    }
}

/// A member that reads until it is asked to leave the group.
struct Member {
    child: Child,
    input: ChildStdin,
    lines: Receiver<Value>,
    partitions: Vec<i64>,
    /// The offsets of the records that it read.
    read: Vec<i64>,
}

impl Member {
    fn start(program: &Tool, bootstrap: &str, group: &str, topic: &str) -> anyhow::Result<Self> {
        let mut command = Command::new(program.program());
        command.args(program.script()).args([bootstrap, group, topic, "0"]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut child = command.spawn()?;
        let input = child.stdin.take().context("no standard input")?;
        let output = BufReader::new(child.stdout.take().context("no standard output")?);
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || {
            let values =
                output.lines().map_while(Result::ok).filter_map(|line| serde_json::from_str(&line).ok());
            values.map(|value: Value| sender.send(value)).take_while(Result::is_ok).count()
        });
        Ok(Self { child, input, lines, partitions: Vec::new(), read: Vec::new() })
    }

    /// Reads the output of the member. Its partitions are those of the last assignment.
    fn look(&mut self) {
        while let Ok(line) = self.lines.recv_timeout(Duration::from_millis(50)) {
            if let Some(assigned) = line["assigned"].as_array() {
                self.partitions = assigned.iter().filter_map(Value::as_i64).collect();
            }
            self.read.extend(line["offset"].as_i64());
        }
    }

    fn leave(mut self) -> anyhow::Result<()> {
        writeln!(self.input)?;
        self.input.flush()?;
        let status = verbatim_tests::run::wait(&mut self.child, PATIENCE)?;
        ensure!(status.success(), "{status}");
        Ok(())
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        // The member may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Waits until all four partitions are assigned exactly once to these members.
fn shared(members: &mut [Member]) -> anyhow::Result<()> {
    let began = Instant::now();
    loop {
        members.iter_mut().for_each(Member::look);
        let mut all: Vec<i64> = members.iter().flat_map(|member| member.partitions.clone()).collect();
        all.sort_unstable();
        if all == [0, 1, 2, 3] && members.iter().all(|member| !member.partitions.is_empty()) {
            return Ok(());
        }
        ensure!(began.elapsed() < PATIENCE, "{} members have {all:?}", members.len());
    }
}

/// Returns the offsets that a member reads before it commits and leaves.
fn read(program: &Tool, bootstrap: &str, group: &str, topic: &str, count: usize) -> anyhow::Result<Vec<i64>> {
    let lines = program.json_lines(&[bootstrap, group, topic, &count.to_string()])?;
    Ok(lines.iter().filter_map(|line| line["offset"].as_i64()).collect())
}

/// Writes a batch with this number of records.
fn fill(address: SocketAddr, topic: &str, records: usize) -> anyhow::Result<()> {
    let values = vec!["value"; records];
    let response = Client::connect(address)?.produce((topic, 0), None, &batch(0, 0, &values)?)?;
    ensure!(response.error_code == 0, "{response:?}");
    Ok(())
}

#[test]
fn two_members_share_partitions_until_one_leaves() -> anyhow::Result<()> {
    let home = Home::new()?;
    let host = home.start()?;
    host.create_topic("shared", 4, &[])?;
    for (family, program) in tools::families(FAMILIES, program)? {
        let start = || Member::start(&program, &host.bootstrap(), &format!("share-{family}"), "shared");
        let take = || {
            let mut members = vec![start()?];
            shared(&mut members)?;
            members.push(start()?);
            shared(&mut members)?;
            members.remove(0).leave()?;
            shared(&mut members)?;
            members.remove(0).leave()
        };
        take().context(family).beside("the host", || host.log())?;
    }
    host.stop()
}

#[test]
fn a_group_continues_with_the_next_record_after_the_host_was_killed() -> anyhow::Result<()> {
    let home = Home::new()?;
    let mut host = home.start()?;
    host.create_topic("numbers", 1, &[])?;
    fill(host.address(), "numbers", 20)?;
    for (family, program) in tools::families(FAMILIES, program)? {
        let group = format!("kill-{family}");
        let first = read(&program, &host.bootstrap(), &group, "numbers", 7).context(family)?;
        ensure!(first == (0..7).collect::<Vec<_>>(), "{family}: {first:?}");
        host.kill()?;
        host = home.start()?;
        let rest = read(&program, &host.bootstrap(), &group, "numbers", 13).context(family)?;
        ensure!(rest == (7..20).collect::<Vec<_>>(), "{family}: {rest:?}");
    }
    host.stop()
}

/// Members remain in their generation while the host is stopped or killed and restarted: they commit what they read
/// before.
#[test]
fn members_read_no_record_twice_when_the_host_is_restarted() -> anyhow::Result<()> {
    let home = Home::new()?;
    let mut host = home.start()?;
    host.create_topic("numbers", 1, &[])?;
    let mut members = Vec::new();
    for (family, program) in tools::families(FAMILIES, program)? {
        let group = format!("stays-{family}");
        members.push((Member::start(&program, &host.bootstrap(), &group, "numbers")?, group));
    }
    for round in 1..=3 {
        fill(host.address(), "numbers", 5)?;
        let expected: Vec<i64> = (0..round * 5).collect();
        for (member, group) in &mut members {
            let all = || {
                member.look();
                ensure!(expected.starts_with(&member.read), "{group} in round {round}: {:?}", member.read);
                Ok((member.read == expected).then_some(()))
            };
            verbatim_tests::wait_for("records", PATIENCE, all).beside("the host", || home.log())?;
        }
        match round {
            1 => host.stop()?,
            2 => host.kill()?,
            _ => break,
        }
        host = home.start()?;
    }
    for (member, group) in members {
        member.leave().context(group.clone()).beside("the host", || home.log())?;
        let committed = committed(&host, &group)?;
        ensure!(committed.iter().map(|one| one.offset).eq([15]), "{group}: {committed:?}");
    }
    host.stop()
}

#[test]
fn kafkas_own_tool_lists_describes_moves_and_deletes_groups() -> anyhow::Result<()> {
    let (Some(member), Some(tool)) = (program("Java")?, tools::find("kafka-consumer-groups")?) else {
        return Ok(());
    };
    let home = Home::new()?;
    let host = home.start()?;
    host.create_topic("numbers", 1, &[])?;
    fill(host.address(), "numbers", 20)?;
    let bootstrap = host.bootstrap();
    read(&member, &bootstrap, "tooled", "numbers", 7)?;
    let run = |arguments: &[&str]| tool.succeed(&[&["--bootstrap-server", &bootstrap], arguments].concat());
    ensure!(run(&["--list"])?.lines().any(|line| line == "tooled"));
    let described = run(&["--describe", "--group", "tooled"])?;
    let row: Vec<&str> = described.lines().last().unwrap_or_default().split_whitespace().collect();
    ensure!(row.get(..6) == Some(&["tooled", "numbers", "0", "7", "20", "13"]), "{described}");
    let state = run(&["--describe", "--group", "tooled", "--state"])?;
    ensure!(state.contains("Empty"), "{state}");
    run(&["--reset-offsets", "--group", "tooled", "--topic", "numbers", "--to-offset", "11", "--execute"])?;
    let rest = read(&member, &bootstrap, "tooled", "numbers", 9)?;
    ensure!(rest == (11..20).collect::<Vec<_>>(), "{rest:?}");
    run(&["--delete-offsets", "--group", "tooled", "--topic", "numbers"])?;
    run(&["--delete", "--group", "tooled"]).or_else(|error| {
        // If there are no more offsets, deleting them again fails.
        if run(&["--list"])?.is_empty() { Ok(String::new()) } else { Err(error) }
    })?;
    ensure!(!run(&["--list"])?.contains("tooled"));
    host.stop()
}

#[test]
fn a_group_continues_at_the_target_with_the_next_record() -> anyhow::Result<()> {
    let Some(kafka) = Kafka::shared()? else { return Ok(()) };
    let source = kafka.bootstrap();
    let address = *kafka.addresses().first().context("no broker")?;
    let client = Client::connect(address)?;
    // The records have old timestamps, so the broker would delete them while the groups read.
    client.create_topic("numbers", 1, &[("retention.ms", "-1")])?;
    // The broker may not be the leader yet.
    verbatim_tests::wait_for("a leader", PATIENCE, || Ok(client.latest(("numbers", 0)).ok()))?;
    fill(address, "numbers", 20)?;
    let home = Home::new()?;
    let host = home.start()?;
    let families = tools::families(FAMILIES, program)?;
    for ((family, program), count) in families.iter().zip([9, 13, 17]) {
        let first = read(program, &source, &format!("moves-{family}"), "numbers", count).context(*family)?;
        ensure!(first == (0..).take(count).collect::<Vec<_>>(), "{family}: {first:?}");
    }
    let mirrored = ["mirror", "--source", &source, "--topics", "numbers", "--groups", "moves-.*", "--once"];
    host.verbatim(&mirrored, b"")?.success()?;
    let (mut code, mut differ) = compare(&source, &host, "moves-.*")?;
    for ((family, program), count) in families.iter().zip([9_usize, 13, 17]) {
        let group = format!("moves-{family}");
        // Only the committed offsets of groups that have moved differ.
        ensure!(code == 0 && !differ.contains(&group), "{code}: {differ:?}");
        let before = differ.len();
        let rest = read(program, &host.bootstrap(), &group, "numbers", 20 - count).context(*family)?;
        ensure!(rest == (0..20).skip(count).collect::<Vec<_>>(), "{family}: {rest:?}");
        (code, differ) = compare(&source, &host, "moves-.*")?;
        ensure!(code == 0 && differ.contains(&group) && differ.len() == before + 1, "{code}: {differ:?}");
    }
    host.stop()
}

/// Returns the exit code of `verbatim verify`, and the groups that have moved.
fn compare(source: &str, target: &Host, groups: &str) -> anyhow::Result<(i32, Vec<String>)> {
    let sides = ["--source", source, "--target", &target.bootstrap()];
    let what = ["--topics", "numbers", "--groups", groups, "--output", "json"];
    let output = target.verbatim(&[&["verify"], &sides[..], &what].concat(), b"")?;
    let report: Value = serde_json::from_str(&output.stdout).with_context(|| output.to_string())?;
    let compared = report["groups"].as_array().context("no groups")?;
    ensure!(!compared.is_empty() && report["partitions"][0]["verdict"] == "identical", "{report}");
    ensure!(
        compared.iter().all(|one| one["verdict"] == "identical" || one["verdict"] == "moved"),
        "{report}"
    );
    let differ = compared.iter().filter(|one| one["verdict"] == "moved");
    let differ = differ.map(|one| one["group"].as_str().unwrap_or_default().to_owned()).collect();
    Ok((output.status.code().context("no exit code")?, differ))
}

#[test]
fn offsets_are_copied_after_their_data_and_only_to_inactive_groups() -> anyhow::Result<()> {
    let Some(program) = program("librdkafka")? else { return Ok(()) };
    let homes = (Home::new()?, Home::new()?);
    let source = homes.0.start()?;
    let host = homes.1.start()?;
    source.create_topic("numbers", 1, &[])?;
    fill(source.address(), "numbers", 20)?;
    commit(&source, "ahead", 25)?;
    let first = commit(&source, "live", 9)?;
    let output = carry(&source, &host)?;
    ensure!(output["ahead"]["offset"] == -1, "{output}");
    let reason = output["ahead"]["reason"].as_str().unwrap_or_default();
    ensure!(reason.contains("the copy ends before it, at 20"), "{output}");
    ensure!(
        committed(&host, "ahead")?.is_empty() && committed(&host, "live")? == [first.clone()],
        "{output}"
    );
    ensure!(output["live"]["offset"] == 9 && output["live"]["reason"].is_null(), "{output}");

    fill(source.address(), "numbers", 10)?;
    commit(&source, "live", 13)?;
    let mut member = Member::start(&program, &host.bootstrap(), "live", "numbers")?;
    assigned(&mut member)?;
    let output = carry(&source, &host)?;
    let reason = output["live"]["reason"].as_str().unwrap_or_default();
    ensure!(output["live"]["offset"] == 9 && reason.contains("has members"), "{output}");
    ensure!(committed(&host, "live")? == [first], "{output}");
    ensure!(output["ahead"]["offset"] == 25 && output["ahead"]["reason"].is_null(), "{output}");
    ensure!(committed(&host, "ahead")? == committed(&source, "ahead")?, "{output}");
    drop(member);
    host.stop()?;
    source.stop()
}

/// Mirrors once and returns the final status of each group. One of them is not copied, so the command fails.
fn carry(source: &Host, target: &Host) -> anyhow::Result<Value> {
    let source = source.bootstrap();
    let what = ["--topics", "numbers", "--groups", "ahead,live"];
    let arguments = [&["mirror", "--once", "--output", "json", "--source", &source], &what[..]].concat();
    let output = target.verbatim(&arguments, b"")?;
    ensure!(output.status.code() == Some(1), "{output}");
    let last: Value = serde_json::from_str(output.stdout.lines().last().context("no line")?)?;
    ensure!(last["event"] == "final", "{last}");
    let groups = last["groups"].as_array().context("no groups")?;
    Ok(groups.iter().map(|one| (one["group"].as_str().unwrap_or_default(), one.clone())).collect())
}

#[test]
fn only_members_can_commit_offsets_of_an_active_group() -> anyhow::Result<()> {
    let home = Home::new()?;
    let host = home.start()?;
    host.create_topic("numbers", 1, &[])?;
    for (family, program) in tools::families(FAMILIES, program)? {
        let first = commit(&host, family, 9)?;
        let mut member = Member::start(&program, &host.bootstrap(), family, "numbers")?;
        assigned(&mut member)?;
        // The error is UNKNOWN_MEMBER_ID, as in Kafka. A mirror interprets it as an active group.
        ensure!(try_commit(&host, &at(13), family)? == [25], "{family}");
        ensure!(committed(&host, family)? == [first], "{family}");
        member.leave()?;
        commit(&host, family, 13).with_context(|| format!("{family} has left"))?;
    }
    host.stop()
}

#[test]
fn damage_in_the_journal_is_reported_and_affects_no_other_commits() -> anyhow::Result<()> {
    let home = Home::new()?;
    let host = home.start()?;
    host.create_topic("numbers", 1, &[])?;
    let committed_before: Vec<_> = ["first", "second", "third"]
        .into_iter()
        .map(|group| Ok((group, commit(&host, group, 5)?)))
        .collect::<anyhow::Result<_>>()?;
    host.kill()?;
    let journal = home.data().join("group-offsets.1.journal");
    let mut bytes = std::fs::read(&journal)?;
    let second = bytes.windows(6).position(|bytes| bytes == b"second").context("no second record")?;
    bytes[second] ^= 1;
    std::fs::write(&journal, &bytes)?;
    let host = home.start()?;
    let look = || {
        for (group, before) in &committed_before {
            let expected = if *group == "second" { Vec::new() } else { vec![before.clone()] };
            ensure!(committed(&host, group)? == expected, "{group}");
        }
        let log = host.logs("skipped=")?;
        let output =
            log.lines().find(|line| line.contains("ERROR") && line.contains("journal")).context("untold")?;
        let names = ["group-offsets.1.journal", "position=", "skipped="];
        ensure!(names.iter().all(|name| output.contains(name)), "{output}");
        let aside = journal.with_extension("journal.damaged");
        ensure!(std::fs::read(aside)? == bytes, "the damaged journal is not kept");
        Ok(())
    };
    look().beside("the host", || host.log())?;
    host.stop()
}

/// Waits until the only partition is assigned to a member.
fn assigned(member: &mut Member) -> anyhow::Result<()> {
    verbatim_tests::wait_for("assignment", PATIENCE, || {
        member.look();
        Ok((member.partitions == [0]).then_some(()))
    })
}

fn at(offset: i64) -> GroupOffset {
    let partition = Partition { topic: "numbers".to_owned(), index: 0 };
    GroupOffset { partition, offset, leader_epoch: 0, metadata: "by hand".to_owned() }
}

/// Commits an offset for a group without members.
fn commit(host: &Host, group: &str, offset: i64) -> anyhow::Result<GroupOffset> {
    let committed = at(offset);
    let codes = try_commit(host, &committed, group)?;
    ensure!(codes == [0], "{codes:?}");
    Ok(committed)
}

/// Commits an offset as a client that is not a member, and returns the error codes.
pub(crate) fn try_commit(host: &Host, offset: &GroupOffset, group: &str) -> anyhow::Result<Vec<i16>> {
    let cluster = Cluster::new(ClusterConfig::new([host.bootstrap()]));
    let codes = Runtime::new()?.block_on(async {
        let node = cluster.coordinator(group).await?;
        cluster.commit_group_offsets(node, group, std::slice::from_ref(offset)).await
    })?;
    Ok(codes)
}

/// Returns the committed offsets of a group.
pub(crate) fn committed(host: &Host, group: &str) -> anyhow::Result<Vec<GroupOffset>> {
    let cluster = Cluster::new(ClusterConfig::new([host.bootstrap()]));
    let offsets = Runtime::new()?.block_on(async {
        let node = cluster.coordinator(group).await?;
        cluster.group_offsets(node, group).await
    })?;
    Ok(offsets)
}
