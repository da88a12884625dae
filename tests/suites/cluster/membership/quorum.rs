//! Hosts follow a dynamic quorum whose controllers are replaced.

use super::PATIENCE;
use super::responses::finalized;
use anyhow::{Context, ensure};
use rustix::process::Signal;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use verbatim_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use verbatim_protocol::messages::{DescribeQuorumRequest, TopicName};
use verbatim_tests::client::Client;
use verbatim_tests::host::{Home, free_address};
use verbatim_tests::{BesideLog as _, tools, wait_for};

/// A broker or a controller, which is killed when it is dropped.
struct Node(Child);

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
#[ignore = "long: the replacement of controllers"]
fn hosts_find_new_controllers() -> anyhow::Result<()> {
    if tools::find("kafka-server")?.is_none() {
        return Ok(());
    }
    let folder = tempfile::tempdir()?;
    let old = free_address()?;
    let new = [free_address()?, free_address()?];
    let address = free_address()?;
    let start = |id, role, address| start(folder.path(), (id, role, address), [old, new[0], new[1]]);
    let first = start(1, "controller", old)?;
    let _broker = start(4, "broker", address)?;
    let join =
        |node| Home::new().map(|home| home.arguments(&["--join", &address.to_string(), "--node-id", node]));
    let following = join("100")?;
    let paused = join("101")?;
    let _following = following.start()?;
    let host = paused.start()?;
    let has_brokers = |address, count| {
        let brokers = || Client::connect(address).and_then(|client| client.brokers());
        wait_for(&format!("{count} brokers"), PATIENCE, || Ok(brokers().ok().filter(|found| *found == count)))
    };
    let replaced = || {
        has_brokers(host.address(), 3)?;
        ensure!(finalized(&Client::connect(host.address())?, "kraft.version")? == Some(1));
        // This host does not see the new voters in the log.
        host.signal(Signal::STOP)?;
        let _new = [start(2, "controller", new[0])?, start(3, "controller", new[1])?];
        let broker = Client::connect(address)?;
        wait_for("three voters", PATIENCE, || Ok((voters(&broker)? == 3).then_some(())))?;
        let is_known = |log: String| new.iter().all(|address| log.contains(&address.to_string()));
        wait_for("voters in the log", PATIENCE, || Ok(is_known(following.log()).then_some(())))?;
        has_brokers(address, 2)?;
        drop(first);
        host.signal(Signal::CONT)?;
        has_brokers(address, 3)?;
        broker.create_topic("later", 1, &[])?;
        [&following, &paused].into_iter().try_for_each(|home| {
            let partitions =
                || Client::connect(home.address()).and_then(|host| super::super::partitions(&host, "later"));
            wait_for("new topic", PATIENCE, || Ok(partitions().is_ok_and(|all| all.len() == 1).then_some(())))
        })
    };
    let log = || fs::read_to_string(folder.path().join("log")).unwrap_or_default();
    replaced()
        .beside("Kafka", log)
        .beside("the host", || following.log())
        .beside("the paused host", || paused.log())
}

fn voters(broker: &Client) -> anyhow::Result<usize> {
    let topic = TopicData::default()
        .with_topic_name(TopicName(super::text("__cluster_metadata")))
        .with_partitions(vec![PartitionData::default()]);
    let response = broker.call(&DescribeQuorumRequest::default().with_topics(vec![topic]))?;
    Ok(response.topics.iter().flat_map(|topic| &topic.partitions).map(|one| one.current_voters.len()).sum())
}

/// Starts a node with an id, a role and an address. Further controllers add themselves to the quorum of the first one.
fn start(
    folder: &Path,
    (id, role, address): (i32, &str, SocketAddr),
    [first, second, third]: [SocketAddr; 3],
) -> anyhow::Result<Node> {
    let tool = |name| tools::find(name)?.context("Kafka is missing");
    let is_controller = role == "controller";
    let properties = folder.join(format!("{id}.properties"));
    let listener = if is_controller { "CONTROLLER" } else { "PLAINTEXT" };
    let settings = format!(
        "process.roles={role}\n\
         node.id={id}\n\
         listeners={listener}://{address}\n\
         advertised.listeners={listener}://{address}\n\
         controller.listener.names=CONTROLLER\n\
         controller.quorum.bootstrap.servers={first},{second},{third}\n\
         controller.quorum.auto.join.enable={is_controller}\n\
         log.cleaner.dedupe.buffer.size=4194304\n\
         log.dirs={}\n",
        folder.join(id.to_string()).display()
    );
    fs::write(&properties, settings)?;
    let voters = if address == first { "--standalone" } else { "--no-initial-controllers" };
    let config = properties.display().to_string();
    tool("kafka-storage")?.succeed(&[
        "format",
        "--cluster-id",
        "dmVyYmF0aW0tdGVzdGluZw",
        "--config",
        &config,
        voters,
    ])?;
    let log = File::options().append(true).create(true).open(folder.join("log"))?;
    let mut command = Command::new(tool("kafka-server")?.program());
    Ok(Node(command.arg(properties).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?))
}
