//! The same applications use three brokers directly and through two gateways. Whatever works directly during an outage works through the
//! gateways too, also while their own topic accepts no writes.

mod lost_broker;
mod members;
mod outages;
pub(crate) mod traffic;

use self::traffic::Traffic;
use crate::gateway_faults::load::Load;
use crate::gateway_faults::repeat_during;
use crate::gateway_faults::rules::require_ids;
use anyhow::Context as _;
use std::time::Duration;
use verbatim_tests::gateway::{Gateway, free_ports};
use verbatim_tests::kafka::Kafka;
use verbatim_tests::proxy::balancer::Balancer;
use verbatim_tests::{BesideLog as _, announce};

const DIRECT: &str = "direct";
const FORWARDED: &str = "forwarded";
/// The topic of the gateways inherits two in-sync replicas. Those of the applications need only one.
const SETTINGS: &[&str] = &[
    "min.insync.replicas=2",
    "auto.create.topics.enable=false",
    "log.retention.ms=-1",
    "offsets.topic.num.partitions=3",
];

struct Site<'a> {
    kafka: Kafka,
    gateways: [Gateway; 2],
    balancer: Balancer,
    traffic: &'a [Traffic; 2],
}

#[test]
fn whatever_works_directly_works_through_the_gateways() -> anyhow::Result<()> {
    if !Load::is_installed()? {
        return Ok(());
    }
    let Some(kafka) = Kafka::start_with(3, SETTINGS)? else { return Ok(()) };
    [DIRECT, FORWARDED].into_iter().try_for_each(|topic| traffic::create(&kafka, topic))?;
    // With a target, reads need the lease too. The test does not need that cluster to exist.
    let front = free_ports()?;
    let absent = free_ports()?.to_string();
    let start = |more: &[&str]| {
        Gateway::start_fixed(&kafka.bootstrap(), &[&["--advertise", &front.to_string()], more].concat())
    };
    let gateways = [start(&[])?, start(&["--target", &absent])?];
    let balancer = Balancer::start(front, gateways.each_ref().map(Gateway::address))?;
    require_ids(&gateways[0], &[FORWARDED])?;
    let first = kafka.addresses().first().context("no broker")?.to_string();
    let traffic = &[Traffic::start(&first, DIRECT)?, Traffic::start(&front.to_string(), FORWARDED)?];
    let mut site = Site { kafka, gateways, balancer, traffic };
    let feed = || traffic.iter().try_for_each(Traffic::feed);
    let result = repeat_during(Duration::from_millis(400), feed, || {
        outages::ALL.into_iter().try_for_each(|(name, outage)| {
            announce(&format!("gateway_outages: {name}"));
            outage(&mut site).and_then(|()| site.check()).context(name)
        })
    });
    let result = result.and_then(|()| traffic.iter().try_for_each(Traffic::check_records));
    site.gateways.iter().fold(result, |result, gateway| result.beside(&gateway.bootstrap(), || gateway.log()))
}

impl Site<'_> {
    fn check(&self) -> anyhow::Result<()> {
        self.traffic.iter().try_for_each(Traffic::wait_for_progress)?;
        self.gateways.iter().try_for_each(|gateway| traffic::check_rule(gateway, FORWARDED))
    }
}
