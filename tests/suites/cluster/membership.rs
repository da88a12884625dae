//! A host follows its controllers, answers like a stock broker, and keeps ordinary topics off stopped hosts.

mod cordons;
mod quorum;
mod responses;
mod waiting;

use super::{NODE, OLD_LEVEL, PATIENCE, Trial};
use anyhow::{Context, ensure};
use verbatim_protocol::messages::describe_topic_partitions_request::TopicRequest;
use verbatim_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use verbatim_protocol::messages::{
    BrokerId, DescribeClusterRequest, DescribeTopicPartitionsRequest, IncrementalAlterConfigsRequest,
    TopicName,
};
use verbatim_protocol::protocol::StrBytes;
use verbatim_tests::client::Client;
use verbatim_tests::exact::EXACT;
use verbatim_tests::kafka::{Kafka, LIVELY};
use verbatim_tests::{BesideLog as _, wait_for};

/// The resource types of settings.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
/// Each broker is a rack. A host begins in the first one, whose broker can be stopped.
const RACKS: [&str; 2] = ["1:broker.rack=b", "2:broker.rack=a"];
/// Settings in which the cluster differs from a standalone host.
const DEFAULTS: [&str; 3] = ["default.replication.factor=2", "num.partitions=7", "log.retention.hours=5"];

#[test]
#[ignore = "long: racks, features and broker defaults"]
fn a_host_is_a_good_member() -> anyhow::Result<()> {
    let Some(mut kafka) = Kafka::start_with(2, &[LIVELY, &RACKS, &DEFAULTS, &[OLD_LEVEL]].concat())? else {
        return Ok(());
    };
    waiting::wrong_logins_are_final(&kafka)?;
    waiting::a_host_waits_for_enough_brokers(&mut kafka)?;
    let Some(mut trial) = Trial::start(kafka, &["--connections-max", "40"])? else { return Ok(()) };
    let steps = [
        Trial::features_are_those_of_stock_brokers,
        Trial::defaults_are_those_of_stock_brokers,
        Trial::replicas_return_after_eligible_ones_are_cleared,
        Trial::stopped_hosts_get_no_replicas,
        Trial::features_are_those_of_stock_brokers,
        Trial::requests_for_any_broker_are_passed_on,
        Trial::idle_clients_are_replaced,
        Trial::hosts_wait_for_their_cluster,
    ];
    let done = steps.iter().try_for_each(|step| step(&mut trial));
    done.beside("Kafka", || trial.kafka.log()).beside("the host", || trial.home.log())
}

impl Trial {
    /// Lowers `min.insync.replicas` while a stopped broker is eligible, which raises the partition epoch. The host changes its rack
    /// meanwhile.
    fn replicas_return_after_eligible_ones_are_cleared(&mut self) -> anyhow::Result<()> {
        let broker = self.stock_broker()?;
        let host = Client::connect(self.host.address())?;
        self.host.create_topic("elr", 1, &[EXACT, "min.insync.replicas=3"])?;
        // Returns the leader's epoch if the partition has this number of in-sync replicas, and these eligible ones.
        let has = |in_sync: usize, eligible: &[BrokerId]| {
            wait_for(&format!("{in_sync} in-sync replicas and eligible {eligible:?}"), PATIENCE, || {
                let topic = TopicRequest::default().with_name(TopicName(text("elr")));
                let response =
                    broker.call(&DescribeTopicPartitionsRequest::default().with_topics(vec![topic]))?;
                let partition = response.topics.into_iter().flat_map(|topic| topic.partitions).find(|one| {
                    let elr = one.eligible_leader_replicas.as_deref().unwrap_or_default();
                    one.leader_id == NODE && one.isr_nodes.len() == in_sync && elr == eligible
                });
                Ok(partition.map(|partition| partition.leader_epoch))
            })
        };
        let epoch = has(3, &[])?;
        is_in_rack(&host, NODE, "a")?;
        self.kafka.freeze(2, true)?;
        has(2, &[BrokerId(2)])?;
        is_in_rack(&host, NODE, "b")?;
        alter(&broker, (TOPIC, "elr"), "min.insync.replicas", "2")?;
        has(2, &[])?;
        self.kafka.freeze(2, false)?;
        ensure!(has(3, &[])? == epoch, "the change of the rack has caused an election");
        is_in_rack(&host, NODE, "b")
    }

    /// Occupies all connections of the host like clients that have only asked it for metadata.
    fn idle_clients_are_replaced(&mut self) -> anyhow::Result<()> {
        let connect = || Client::connect(self.host.address()).ok();
        let idle: Vec<Client> =
            (0..50).map(|_| wait_for("connection", PATIENCE, || Ok(connect()))).collect::<Result<_, _>>()?;
        let remaining = idle.iter().filter(|client| client.brokers().is_ok()).count();
        ensure!((1..=40).contains(&remaining), "{remaining} connections are open");
        Ok(())
    }
}

/// Waits until a broker is running in this rack.
fn is_in_rack(broker: &Client, node: i32, rack: &str) -> anyhow::Result<()> {
    wait_for(&format!("broker {node} in rack {rack}"), PATIENCE, || {
        let brokers = broker.call(&DescribeClusterRequest::default())?.brokers;
        Ok(brokers.iter().any(|one| one.broker_id == node && one.rack.as_deref() == Some(rack)).then_some(()))
    })
}

fn alter(broker: &Client, (kind, resource): (i8, &str), name: &str, value: &str) -> anyhow::Result<()> {
    let config = AlterableConfig::default().with_name(text(name)).with_value(Some(text(value)));
    let resource = AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(resource))
        .with_configs(vec![config]);
    let response = broker.call(&IncrementalAlterConfigsRequest::default().with_resources(vec![resource]))?;
    ensure!(response.responses.first().context("no result")?.error_code == 0, "{response:?}");
    Ok(())
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
