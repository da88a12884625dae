//! Stopped hosts and spare brokers get no replicas of ordinary topics: by their rack, and from Kafka 4.3 on by a cordon.

use super::super::{partitions, reassign};
use super::{NODE, PATIENCE, Trial, is_in_rack, text};
use anyhow::{Context, ensure};
use rustix::process::Signal;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Runtime;
use uuid::Uuid;
use verbatim_metadata::{Endpoint, Image, JoinConfig, Member};
use verbatim_net::client::ClientConfig;
use verbatim_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use verbatim_protocol::messages::{BrokerId, CreateTopicsRequest, TopicName};
use verbatim_tests::client::Client;
use verbatim_tests::host::{Home, free_address};
use verbatim_tests::wait_for;

/// The node ids of a stopped host, of a member within the test, and of its spare broker.
const STOPPED: i32 = 101;
const INSIDE: i32 = 102;
const SPARE: i32 = 103;
/// The error code of an assignment that names a cordoned broker.
const INVALID_REPLICA_ASSIGNMENT: i16 = 39;

impl Trial {
    pub(super) fn stopped_hosts_get_no_replicas(&mut self) -> anyhow::Result<()> {
        let broker = self.stock_broker()?;
        let runtime = Runtime::new()?;
        // The first controller is not running.
        let controllers = format!("{},{}", free_address()?, self.kafka.controllers());
        let join = ["--join", &self.kafka.bootstrap(), "--controllers", &controllers, "--node-id", "101"];
        let home = Home::new()?.arguments(&join);
        let stopped = home.start()?;
        is_in_rack(&broker, STOPPED, "b").with_context(|| home.log())?;
        stopped.stop()?;
        let member =
            runtime.block_on(Member::join(config(&self.kafka.bootstrap())?, Box::new(|_| Ok(()))))?;
        runtime.block_on(member.register_spare(SPARE))?;
        // No host is running that could move partitions away.
        self.host.signal(Signal::TERM)?;
        wait_for("end of the host", PATIENCE, || Ok((!self.host.is_running()).then_some(())))?;
        is_placed_on_stock_brokers(&broker, "by-rack")?;
        runtime.block_on(member.unregister(SPARE))?;
        self.host = self.home.start()?;
        is_in_rack(&broker, NODE, "b")?;

        self.features_are_upgraded()?;
        shows(&member, "upgrade", |image| image.features.get("metadata.version") == Some(&33))?;
        runtime.block_on(member.cordon(STOPPED));
        ensure!(!is_assignable(&broker, STOPPED)?, "a host that stopped before the upgrade is not cordoned");
        self.reassignments_leave_cordons(&member)?;
        cordons_are_restored(&runtime, &member, &broker)?;
        is_placed_on_stock_brokers(&broker, "by-cordon")?;
        runtime.block_on(member.leave())?;
        Ok(runtime.block_on(member.unregister(STOPPED))?)
    }

    fn reassignments_leave_cordons(&self, member: &Member) -> anyhow::Result<()> {
        let broker = self.stock_broker()?;
        let host = Client::connect(self.host.address())?;
        ensure!(create(&broker, assigned("moved", 1), false)? == 0);
        let before =
            shows(member, "cordon", |image| image.topic("moved").is_some() && is_cordoned(image, STOPPED))?;
        reassign(&host, "moved", &[BrokerId(2)])?;
        let is_moved = |image: &Image| image.partitions_of(2).any(|(topic, ..)| topic.name == "moved");
        let after = shows(member, "move", is_moved)?;
        // Every record about a broker replaces its description.
        let [before, after] = [before, after].map(|image| image.brokers.get(&STOPPED).cloned());
        ensure!(
            before.zip(after).is_some_and(|(one, other)| Arc::ptr_eq(&one, &other)),
            "a cordon was lifted"
        );
        ensure!(reassign(&host, "moved", &[BrokerId(STOPPED), BrokerId(77)]).is_err());
        ensure!(!is_assignable(&broker, STOPPED)?, "no cordon after a refused reassignment");
        reassign(&host, "moved", &[BrokerId(2), BrokerId(STOPPED)])?;
        ensure!(!is_assignable(&broker, STOPPED)?, "no cordon after a reassignment");
        reassign(&host, "moved", &[BrokerId(2)])
    }
}

fn cordons_are_restored(runtime: &Runtime, member: &Member, broker: &Client) -> anyhow::Result<()> {
    runtime.block_on(member.register_spare(SPARE))?;
    let nodes = [STOPPED, INSIDE, SPARE];
    let are_cordoned =
        || anyhow::Ok(nodes.iter().all(|node| is_assignable(broker, *node).is_ok_and(|is| !is)));
    ensure!(are_cordoned()?, "the spare broker is not cordoned");
    for node in nodes.into_iter().chain([NODE]) {
        let request = CreateTopicsRequest::default().with_validate_only(true).with_timeout_ms(30_000);
        let request = request.with_topics(vec![assigned("trial", node)]);
        // A running host may cordon itself first.
        wait_for(&format!("assignment to {node}"), PATIENCE, || {
            let response =
                runtime.block_on(member.accept_partitions_with(&[node], member.call(&request, |_| 0)))?;
            ensure!(are_cordoned()?, "no cordon after an assignment to {node}");
            Ok(response.topics.iter().all(|topic| topic.error_code == 0).then_some(()))
        })?;
    }
    let (begin, begun) = tokio::sync::oneshot::channel();
    let abandoned = member.accept_partitions_with(&nodes, async {
        let _ = begin.send(());
        tokio::time::sleep(Duration::MAX).await;
    });
    runtime.block_on(async {
        tokio::select! {
            () = abandoned => {}
            _ = begun => {}
        }
    });
    wait_for("cordons after an abandoned request", PATIENCE, || Ok(are_cordoned()?.then_some(())))?;
    runtime.block_on(member.let_accept(STOPPED));
    runtime.block_on(member.accept_partitions(async {}));
    ensure!(are_cordoned()?, "no cordon after let_accept");
    let image = member.image();
    ensure!(
        nodes.iter().all(|node| image.brokers.get(node).is_some_and(|broker| broker.fenced)),
        "{:?}",
        image.brokers
    );
    Ok(runtime.block_on(member.unregister(SPARE))?)
}

/// Checks the replicas of a new topic with the default of two replicas.
fn is_placed_on_stock_brokers(broker: &Client, name: &str) -> anyhow::Result<()> {
    let topic = CreatableTopic::default().with_name(TopicName(text(name))).with_num_partitions(12);
    ensure!(create(broker, topic.with_replication_factor(2), false)? == 0);
    let placed =
        wait_for("topic", PATIENCE, || Ok(Some(partitions(broker, name)?).filter(|all| all.len() == 12)))?;
    let mut replicas = placed.iter().flat_map(|partition| &partition.replica_nodes);
    ensure!(replicas.all(|node| node.0 < NODE), "{placed:?}");
    Ok(())
}

fn assigned(name: &str, node: i32) -> CreatableTopic {
    let mut assignment =
        CreatableReplicaAssignment::default().with_broker_ids(vec![BrokerId(1), BrokerId(node)]);
    assignment.broker_ids.dedup();
    let topic = CreatableTopic::default().with_name(TopicName(text(name))).with_assignments(vec![assignment]);
    topic.with_num_partitions(-1).with_replication_factor(-1)
}

/// Returns the error code of a creation.
fn create(broker: &Client, topic: CreatableTopic, validate_only: bool) -> anyhow::Result<i16> {
    let request = CreateTopicsRequest::default().with_timeout_ms(30_000).with_validate_only(validate_only);
    Ok(broker.call(&request.with_topics(vec![topic]))?.topics.first().context("no result")?.error_code)
}

/// Asks the controller whether it would assign a partition to this node.
fn is_assignable(broker: &Client, node: i32) -> anyhow::Result<bool> {
    let code = create(broker, assigned("trial", node), true)?;
    ensure!([0, INVALID_REPLICA_ASSIGNMENT].contains(&code), "error {code}");
    Ok(code == 0)
}

fn is_cordoned(image: &Image, node: i32) -> bool {
    image.brokers.get(&node).is_some_and(|broker| !broker.cordoned.is_empty())
}

/// Waits for metadata that meets a condition.
fn shows(member: &Member, what: &str, is_met: impl Fn(&Image) -> bool) -> anyhow::Result<Arc<Image>> {
    wait_for(what, PATIENCE, || Ok(Some(member.image()).filter(|image| is_met(image))))
}

/// Returns the settings of a member that stays fenced and has no server.
fn config(bootstrap: &str) -> anyhow::Result<JoinConfig> {
    let name = "PLAINTEXT".to_owned();
    let host = "127.0.0.1".to_owned();
    Ok(JoinConfig {
        bootstrap: bootstrap.split(',').map(str::to_owned).collect(),
        controllers: Vec::new(),
        node: INSIDE,
        directory: Uuid::new_v4(),
        incarnation: Uuid::new_v4(),
        endpoints: vec![Endpoint { name, host, port: free_address()?.port(), protocol: 0 }],
        adopts_name: false,
        cluster_id: None,
        previous_epoch: None,
        client: ClientConfig::default(),
        controller_client: ClientConfig::default(),
        has_authorizer: false,
    })
}
