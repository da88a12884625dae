//! The outages. Each begins with the cluster that the one before it has left. Broker 1 is the controller.

use super::members::Members;
use super::traffic::Traffic;
use super::{DIRECT, FORWARDED, Site, lost_broker};
use crate::gateway::wire::{Wire, fetch, name};
use crate::gateway_differential::client::{Client, To};
use crate::gateway_differential::topics::{produce, produced};
use crate::gateway_faults::site::eventually;
use anyhow::{Context as _, ensure};
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use verbatim_client::table;
use verbatim_protocol::clock::now_ms;
use verbatim_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use verbatim_protocol::messages::describe_configs_request::DescribeConfigsResource;
use verbatim_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use verbatim_protocol::messages::{
    AlterClientQuotasRequest, DescribeConfigsRequest, ListOffsetsRequest, MetadataRequest,
};
use verbatim_protocol::names::GATEWAYS_TOPIC;
use verbatim_tests::gateway::Gateway;
use verbatim_tests::proxy::balancer::port_after;
use verbatim_tests::soak;

type Outage = fn(&mut Site<'_>) -> anyhow::Result<()>;

pub(super) const ALL: [(&str, Outage); 6] = [
    ("a rolling restart", rolling_restart),
    ("one broker lost for good", one_broker_lost),
    ("two brokers down", two_brokers_down),
    ("a leader that keeps its high watermark back", lagging_leader),
    ("a broker that returns", returning_broker),
    ("exhausted quotas", exhausted_quotas),
];
/// Longer than a lease.
const OUTLASTED: Duration = Duration::from_secs(33);
const INVALID_REQUEST: i16 = 42;
const BROKER: i8 = 4;
const OFFSET_NOT_AVAILABLE: i16 = 78;

fn rolling_restart(site: &mut Site<'_>) -> anyhow::Result<()> {
    for id in if soak() { &[2, 3, 1][..] } else { &[2] } {
        site.check()?;
        site.kafka.stop(*id)?;
        site.kafka.start_again(*id)?;
        site.wait_for_replicas(3)?;
    }
    Ok(())
}

fn one_broker_lost(site: &mut Site<'_>) -> anyhow::Result<()> {
    let ways = [(DIRECT, site.first()?), (FORWARDED, site.balancer.address)];
    let mut members = Members::start(site.first()?, 3, &ways)?;
    lost_broker::create(site.first()?, lost_broker::UNREPLICATED, &[&[3]])?;
    members.commit("before")?;
    site.kafka.kill(3)?;
    let first = site.first()?;
    let ports = site.gateways.each_ref().map(|one| port_after(one.address(), 3));
    ports.into_iter().try_for_each(lost_broker::gives_no_false_versions)?;
    site.wait_for_replicas(2)?;
    members.commit("after")?;
    ports.into_iter().try_for_each(|port| lost_broker::has_a_harmless_substitute(port, first))?;
    ports.into_iter().try_for_each(lost_broker::has_no_substitute_after_a_lost_write)
}

fn two_brokers_down(site: &mut Site<'_>) -> anyhow::Result<()> {
    site.kafka.stop(2)?;
    site.wait_for_replicas(1)?;
    site.gateways.iter_mut().skip(1).try_for_each(restart)?;
    site.stay_ready()?;
    site.gateways.iter().try_for_each(|gateway| {
        eventually("reason on the status page", || {
            let page = gateway.get("/status.json")?.1;
            ensure!(
                page.contains("the gateway cannot write") && page.contains("NOT_ENOUGH_REPLICAS"),
                "{page}"
            );
            Ok(())
        })
    })
}

/// Lets the only broker begin a leader epoch with a record that no other one has.
fn lagging_leader(site: &mut Site<'_>) -> anyhow::Result<()> {
    let request = produce(GATEWAYS_TOPIC, 0, 1, table::batch(now_ms(), [("unknown", None)]).to_vec())?;
    ensure!(produced(&Wire::connect(site.first()?)?.call(9, &request)?).0 == 0);
    // librdkafka can repeat an unanswered write under a new epoch when its leader returns (its issue 4953).
    let pauses = site.traffic.iter().map(Traffic::rest).collect::<anyhow::Result<Vec<_>>>()?;
    site.kafka.stop(1)?;
    site.kafka.start_again(1)?;
    drop(pauses);
    let latest = ListOffsetsTopic::default().with_name(name(GATEWAYS_TOPIC));
    let latest = latest.with_partitions(vec![ListOffsetsPartition::default().with_timestamp(-1)]);
    let request = ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![latest]);
    eventually("refusal of the latest offset", || {
        let response = Wire::connect(site.first()?)?.call(7, &request)?;
        let mut codes = response.topics.iter().flat_map(|topic| &topic.partitions).map(|one| one.error_code);
        ensure!(codes.next() == Some(OFFSET_NOT_AVAILABLE), "{response:?}");
        Ok(())
    })?;
    site.gateways.iter_mut().take(1).try_for_each(restart)?;
    site.check()?;
    site.stay_ready()
}

/// Checks that broker 1 answers for broker 2 until it returns. Both gateways have started without broker 2.
fn returning_broker(site: &mut Site<'_>) -> anyhow::Result<()> {
    let broker = DescribeConfigsResource::default().with_resource_type(BROKER).with_resource_name("2".into());
    let request = DescribeConfigsRequest::default().with_resources(vec![broker]);
    // Only a broker itself describes its configs.
    let answers = |wire: &mut Wire, code| {
        let results = wire.call(4, &request)?.results;
        ensure!(results.iter().map(|result| result.error_code).eq([code]), "{results:?}");
        Ok(())
    };
    let connect = |gateway: &Gateway| Wire::connect(port_after(gateway.address(), 2));
    let mut wires = site.gateways.iter().map(connect).collect::<anyhow::Result<Vec<_>>>()?;
    wires.iter_mut().try_for_each(|wire| answers(wire, INVALID_REQUEST))?;
    site.kafka.start_again(2)?;
    site.wait_for_replicas(2)?;
    wires.iter_mut().try_for_each(|wire| eventually("response of broker 2", || answers(wire, 0)))
}

/// Lets another client use up the quotas that it shares with the gateways. The applications have their own.
fn exhausted_quotas(site: &mut Site<'_>) -> anyhow::Result<()> {
    let own = ["rdkafka", "kgo", "producer-1"].map(|client| quota(Some(client), 1e9));
    let request =
        AlterClientQuotasRequest::default().with_entries([&own[..], &[quota(None, 20_000.0)]].concat());
    let response = Client::new(site.first()?, "").call(&To::Any, (1, &request), |_| 0)?;
    ensure!(response.entries.iter().all(|one| one.error_code == 0), "{response:?}");
    // A broker counts a write even if it refuses it.
    let bulk =
        produce("missing", 0, 1, table::batch(now_ms(), [("bulk", Some(&vec![0; 8 << 20][..]))]).to_vec())?;
    for broker in site.kafka.addresses().into_iter().take(2) {
        eventually("throttling", || {
            ensure!(Wire::connect(broker)?.call(9, &bulk)?.throttle_time_ms > 60_000);
            Ok(())
        })?;
    }
    let begun = Instant::now();
    // The first write of a gateway still passes, and the second one waits for minutes.
    while begun.elapsed() < 2 * OUTLASTED {
        for broker in site.kafka.addresses().into_iter().take(2) {
            Wire::connect(broker)?.call(12, &fetch(DIRECT))?;
        }
        site.are_ready()?;
    }
    Ok(())
}

fn quota(client: Option<&'static str>, bytes_per_second: f64) -> EntryData {
    let entity = |kind: &'static str, name: &'static str| {
        EntityData::default().with_entity_type(kind.into()).with_entity_name(Some(name.into()))
    };
    let entities = [entity("user", "ANONYMOUS")].into_iter().chain(client.map(|id| entity("client-id", id)));
    let rates = ["producer_byte_rate", "consumer_byte_rate"];
    let rates = rates.map(|key| OpData::default().with_key(key.into()).with_value(bytes_per_second));
    EntryData::default().with_entity(entities.collect()).with_ops(rates.into())
}

fn restart(gateway: &mut Gateway) -> anyhow::Result<()> {
    gateway.stop().and_then(|()| gateway.start_again())
}

impl Site<'_> {
    fn first(&self) -> anyhow::Result<SocketAddr> {
        self.kafka.addresses().first().copied().context("no broker")
    }

    fn wait_for_replicas(&self, in_sync: usize) -> anyhow::Result<()> {
        eventually("in-sync replicas", || {
            let topics =
                Wire::connect(self.first()?)?.call(12, &MetadataRequest::default().with_topics(None))?.topics;
            let mut partitions =
                topics.iter().flat_map(|topic| &topic.partitions).filter(|one| one.replica_nodes.len() > 1);
            ensure!(!topics.is_empty() && partitions.all(|one| one.isr_nodes.len() == in_sync), "{topics:?}");
            Ok(())
        })
    }

    fn stay_ready(&self) -> anyhow::Result<()> {
        let begun = Instant::now();
        while begun.elapsed() < OUTLASTED {
            self.are_ready()?;
        }
        Ok(())
    }

    /// Waits a second, and then for the lease of each gateway. One that has ended for good fails the test.
    fn are_ready(&self) -> anyhow::Result<()> {
        std::thread::sleep(Duration::from_secs(1));
        self.gateways.iter().try_for_each(|gateway| {
            eventually("readiness", || {
                let (status, reason) = gateway.get("/readyz")?;
                ensure!(status == 200, reason);
                Ok(())
            })
        })
    }
}
