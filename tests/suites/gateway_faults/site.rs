//! Three brokers, two gateways and their load balancer.

use super::{INPUT, OUTPUT, PARTITIONS, PATIENCE, PROBED, RETRIED};
use anyhow::{Context as _, ensure};
use std::net::SocketAddr;
use std::thread;
use std::time::Duration;
use verbatim_protocol::messages::create_topics_request::CreatableTopic;
use verbatim_protocol::messages::{CreateTopicsRequest, MetadataRequest, TopicName};
use verbatim_tests::client::Client;
use verbatim_tests::gateway::{Gateway, free_ports};
use verbatim_tests::kafka::Kafka;
use verbatim_tests::proxy::balancer::{Balancer, port_after};
use verbatim_tests::{bench, soak, tools, wait_for};

/// Leaders are replaced soon, and return to their broker before its next fault.
const SETTINGS: &[&str] = &[
    "broker.heartbeat.interval.ms=500",
    "broker.session.timeout.ms=5000",
    "leader.imbalance.check.interval.seconds=3",
    "log.retention.ms=-1",
    "auto.create.topics.enable=false",
];

pub(super) struct Site {
    pub(super) gateways: [Gateway; 2],
    pub(super) balancer: Balancer,
    pub(super) kafka: Kafka,
}

impl Site {
    /// Starts everything but broker 3. In long runs, each broker is a controller, so that any may fail.
    pub(super) fn start() -> anyhow::Result<Option<Self>> {
        let settings = Vec::from_iter(SETTINGS.iter().copied().chain(soak().then_some("controllers=all")));
        let Some(mut kafka) = Kafka::start_with(3, &settings)? else { return Ok(None) };
        kafka.stop(3)?;
        for address in kafka.addresses().into_iter().take(2) {
            eventually("metadata without broker 3", || {
                ensure!(Client::connect(address)?.brokers()? == 2);
                Ok(())
            })?;
        }
        let front = free_ports()?;
        let start = || Gateway::start_fixed(&kafka.bootstrap(), &["--advertise", &front.to_string()]);
        let gateways = [start()?, start()?];
        let balancer = Balancer::start(front, gateways.each_ref().map(Gateway::address))?;
        Ok(Some(Self { gateways, balancer, kafka }))
    }

    pub(super) fn create_topics(&self) -> anyhow::Result<()> {
        let topics = [INPUT, OUTPUT, PROBED, RETRIED].map(|name| {
            let topic = CreatableTopic::default().with_name(TopicName(name.into()));
            topic.with_num_partitions(PARTITIONS.into()).with_replication_factor(3)
        });
        let request = CreateTopicsRequest::default().with_timeout_ms(30_000).with_topics(topics.into());
        let response = bench::client(&self.kafka)?.call(&request)?;
        ensure!(response.topics.iter().all(|topic| topic.error_code == 0), "{response:?}");
        self.settle()
    }

    /// Waits until each broker finds all replicas in sync, and the preferred ones leading.
    pub(super) fn settle(&self) -> anyhow::Result<()> {
        eventually("healthy cluster", || {
            for address in self.kafka.addresses() {
                let topics =
                    Client::connect(address)?.call(&MetadataRequest::default().with_topics(None))?.topics;
                ensure!(topics.iter().any(|topic| topic.name == Some(TopicName(INPUT.into()))));
                for one in topics.iter().flat_map(|topic| &topic.partitions) {
                    let is_preferred = one.replica_nodes.first() == Some(&one.leader_id);
                    ensure!(is_preferred && one.isr_nodes.len() == one.replica_nodes.len(), "{one:?}");
                }
            }
            Ok(())
        })
    }

    /// Returns the committed values of a topic, which are read without a gateway.
    pub(super) fn read(&self, topic: &str) -> anyhow::Result<Vec<String>> {
        let kcat = tools::find("kcat")?.context("no kcat")?;
        let values = kcat.succeed(&[
            "-C",
            "-b",
            &self.kafka.bootstrap(),
            "-t",
            topic,
            "-e",
            "-X",
            "isolation.level=read_committed",
        ])?;
        Ok(values.lines().map(str::to_owned).collect())
    }
}

/// Returns the address at which a gateway stands for the leader of partition 0, and a client of it.
pub(super) fn leader(gateway: &Gateway, topic: &str) -> anyhow::Result<(SocketAddr, Client)> {
    let connect = |slot| {
        let address = port_after(gateway.address(), slot);
        Some((address, Client::connect(address).ok().filter(|client| client.latest((topic, 0)).is_ok())?))
    };
    eventually("leader", || (1..=3).find_map(connect).context("no broker leads the partition"))
}

/// Repeats an attempt until it succeeds.
pub(crate) fn eventually<T>(what: &str, mut attempt: impl FnMut() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let mut last = String::new();
    let found = wait_for(what, PATIENCE, || {
        let failed = |error| {
            last = format!("{error:#}");
            thread::sleep(Duration::from_millis(300));
        };
        Ok(attempt().map_err(failed).ok())
    });
    found.context(last)
}
