//! Partitions of ordinary topics that the controller places on the host.

use super::{NODE, PATIENCE, Trial, reassign};
use anyhow::{Context, ensure};
use rustix::process::Signal;
use verbatim_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use verbatim_protocol::messages::{BrokerId, CreateTopicsRequest, TopicName};
use verbatim_protocol::protocol::StrBytes;
use verbatim_tests::client::Client;
use verbatim_tests::exact::batch;
use verbatim_tests::responses::leader;
use verbatim_tests::{segments, wait_for};

const TOPIC: &str = "stranger";
const STOPPED: usize = 3;
/// The replicas of each partition. The stopped broker has one, or must get one.
const PLACED: [[i32; 3]; 3] = [[NODE, 3, 1], [NODE, 1, 2], [1, NODE, 2]];

impl Trial {
    /// Checks that an admin client can use the host like any broker, and that the host keeps no partitions that it has not
    /// requested.
    pub(super) fn ordinary_topics_stay_on_stock_brokers(&mut self) -> anyhow::Result<()> {
        self.maker.run_all(
            "create single 8 1
             create triple 4 3
             alter triple retention.ms=-1",
        )?;
        for (topic, partitions) in [("single", 8), ("triple", 4)] {
            for index in 0..partitions {
                self.maker.run(&format!("write {topic} {index} 1 1 5"))?;
            }
            // A partition accepts writes before its move has ended.
            let moved = wait_for("partitions without the host", PATIENCE, || {
                let placed = self.partitions(topic)?;
                let is_kept = placed.iter().any(|one| one.replica_nodes.contains(&NODE.into()));
                Ok((placed.len() == partitions && !is_kept).then_some(()))
            });
            moved.with_context(|| format!("{topic}: {:#?}", self.partitions(topic)))?;
        }
        self.maker.run_all(
            "lead single 0 1
             lead single 0 3
             delete triple",
        )
    }

    /// Checks that such partitions accept writes while a broker is stopped, and have all their replicas after its return.
    pub(super) fn ordinary_topics_do_not_wait_for_a_stopped_broker(&mut self) -> anyhow::Result<()> {
        let broker = self.stock_broker()?;
        wait_for("running host", PATIENCE, || Ok((broker.brokers()? == 4).then_some(())))?;
        self.kafka.freeze(STOPPED, true)?;
        wait_for("fenced broker", PATIENCE, || Ok((broker.brokers()? == 3).then_some(())))?;
        // If the stopped broker was the active controller, another one forwards to it until its own request times out.
        let nothing = CreateTopicsRequest::default().with_timeout_ms(30_000);
        wait_for("forwarded request", PATIENCE, || Ok(self.stock_broker()?.call(&nothing).ok()))?;
        create(&broker, TOPIC, &PLACED, false)?;
        let addresses = self.kafka.addresses();
        let written = batch(0, -1, &["a"])?;
        let running = addresses.get(..STOPPED - 1).context("no brokers")?;
        for (index, replicas) in (0..).zip(PLACED) {
            wait_for(&format!("write to a partition on {replicas:?}"), PATIENCE, || {
                let client = leader(running, (TOPIC, index)).and_then(|(leader, _)| Client::connect(leader));
                let response = client.and_then(|client| client.produce((TOPIC, index), None, &written));
                Ok(response.is_ok_and(|response| response.error_code == 0).then_some(()))
            })?;
        }
        wait_for("end of the moves", PATIENCE, || {
            let has_left =
                self.partitions(TOPIC)?.iter().all(|one| !one.replica_nodes.contains(&BrokerId(NODE)));
            Ok(has_left.then_some(()))
        })?;
        self.kafka.freeze(STOPPED, false)?;
        let is_stock = |nodes: &[BrokerId]| nodes.len() == 3 && !nodes.contains(&BrokerId(NODE));
        wait_for("three stock replicas", PATIENCE, || {
            let partitions = self.partitions(TOPIC)?;
            Ok(partitions
                .iter()
                .all(|one| is_stock(&one.replica_nodes) && is_stock(&one.isr_nodes))
                .then_some(()))
        })
    }

    /// Lets the host lead a partition whose only data is on a stopped broker, and checks that no empty replica replaces this data.
    pub(super) fn ordinary_topics_keep_their_data(&mut self) -> anyhow::Result<()> {
        let name = ("written", 0);
        let broker = self.stock_broker()?;
        let stopped = *self.kafka.addresses().last().context("no broker")?;
        let running =
            |count| wait_for("fenced broker", PATIENCE, || Ok((broker.brokers()? == count).then_some(())));
        self.host.signal(Signal::STOP)?;
        running(3)?;
        create(&broker, name.0, &[[3, NODE]], true)?;
        wait_for("write", PATIENCE, || {
            let response = Client::connect(stopped)?.produce(name, None, &batch(0, -1, &["a"])?)?;
            Ok((response.error_code == 0).then_some(()))
        })?;
        let written = segments::log_bytes(&self.kafka.data_of(STOPPED), name.0, 0)?;
        self.kafka.freeze(STOPPED, true)?;
        running(2)?;
        self.host.signal(Signal::CONT)?;
        wait_for("warning", PATIENCE, || {
            let leader = self.partitions(name.0)?.first().context("no partition")?.leader_id.0;
            ensure!(![1, 2].contains(&leader), "the empty broker {leader} leads");
            Ok(self.home.log().contains("may have its only data").then_some(()))
        })?;
        self.kafka.freeze(STOPPED, false)?;
        wait_for("two replicas with the data", PATIENCE, || {
            let replicas = self.partitions(name.0)?.pop().context("no partition")?.replica_nodes;
            let log = |broker| segments::log_bytes(&self.kafka.data_of(broker), name.0, 0).ok();
            let complete = (1..=3).filter_map(log).filter(|log| *log == written).count();
            Ok((complete == 2 && !replicas.contains(&BrokerId(NODE))).then_some(()))
        })
    }

    /// Checks that a partition keeps its brokers if an administrator moves a replica to the host.
    pub(super) fn moves_to_the_host_are_cancelled(&mut self) -> anyhow::Result<()> {
        let first = || self.partitions(TOPIC)?.into_iter().next().context("no partition");
        let before = first()?;
        reassign(&self.stock_broker()?, TOPIC, &[1, 2, NODE].map(BrokerId))?;
        wait_for("cancellation", PATIENCE, || {
            let now = first()?;
            // The leader epoch distinguishes the result from the state before the move.
            Ok((now.leader_epoch > before.leader_epoch && now.replica_nodes == [1, 2, 3].map(BrokerId))
                .then_some(()))
        })
        .with_context(|| format!("{:?}", first()))
    }
}

fn create<const N: usize>(
    broker: &Client,
    topic: &'static str,
    placed: &[[i32; N]],
    elects_unclean: bool,
) -> anyhow::Result<()> {
    let assignment = |(index, replicas): (i32, &[i32; N])| {
        CreatableReplicaAssignment::default()
            .with_partition_index(index)
            .with_broker_ids(replicas.map(BrokerId).into())
    };
    let config = |name, value: String| {
        CreatableTopicConfig::default()
            .with_name(StrBytes::from_static_str(name))
            .with_value(Some(value.into()))
    };
    let unclean = config("unclean.leader.election.enable", elects_unclean.to_string());
    let topic = CreatableTopic::default()
        .with_configs(vec![unclean, config("retention.ms", "-1".to_owned())])
        .with_name(TopicName(StrBytes::from_static_str(topic)))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments((0..).zip(placed).map(assignment).collect());
    let response =
        broker.call(&CreateTopicsRequest::default().with_timeout_ms(30_000).with_topics(vec![topic]))?;
    ensure!(response.topics.iter().all(|topic| topic.error_code == 0), "{response:?}");
    Ok(())
}
