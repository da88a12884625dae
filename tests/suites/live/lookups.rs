//! After a switch, no batch overtakes its producer's first one. Writes still do not queue behind a DescribeProducers request for each
//! producer and partition.

use super::raw::{NOT_LEADER_OR_FOLLOWER, Producer};
use crate::gateway::wire::{Wire, codes, name};
use anyhow::{Context as _, ensure};
use std::ops::Range;
use std::time::Duration;
use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_protocol::ApiKey;
use verbatim_protocol::clock::now_ms;
use verbatim_protocol::messages::create_topics_request::CreatableTopic;
use verbatim_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use verbatim_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use verbatim_protocol::messages::{CreateTopicsRequest, ListOffsetsRequest, ProduceRequest};
use verbatim_tests::client::Client;
use verbatim_tests::migration::PATIENCE;
use verbatim_tests::migration::live::Plain;
use verbatim_tests::{bench, responses, wait_for};

const TOPIC: &str = "wide";
const PRODUCERS: usize = 24;
const ALL: Range<i32> = 0..20;
/// The partition in which the leader refuses each first batch after the switch, and the others.
const REFUSING: Range<i32> = 0..1;
const STORING: Range<i32> = 1..ALL.end;
const VERSION: i16 = 9;
const REQUEST_TIMED_OUT: i16 = 7;
const MESSAGE_TOO_LARGE: i16 = 10;

#[test]
fn continuing_producers_need_few_lookups_and_keep_their_order() -> anyhow::Result<()> {
    // The line to a distant cluster counts its requests.
    let Some(mut site) = Plain::start(1, [Duration::ZERO, Duration::from_millis(10)])? else { return Ok(()) };
    bench::create_topic(&bench::client(site.active())?, TOPIC, ALL.end.try_into()?)?;
    let wire = &mut Wire::connect(site.gateway.broker(1)?)?;
    let mut producers = Vec::new();
    for _ in 0..PRODUCERS {
        let producer = Producer::start(wire, None, 0)?;
        write(wire, &producer, ALL, 0, 0)?;
        producers.push(producer);
    }
    site.end_switch(site.migrate("--yes")?)?;

    let count = lookups(&mut site, |_| producers.iter().try_for_each(|producer| resume(wire, producer)))?;
    ensure!(count == 0, "{count} lookups, although the gateway has seen the first batches");
    producers.iter().try_for_each(|producer| write(wire, producer, REFUSING, 2, NOT_LEADER_OR_FOLLOWER))?;

    site.gateway.kill()?;
    site.gateway.start_again()?;
    let wire = &mut Wire::connect(site.gateway.broker(1)?)?;
    let (first, others) = producers.split_first().context("no producer")?;
    let count =
        lookups(&mut site, |_| { STORING }.try_for_each(|index| write(wire, first, index..index + 1, 3, 0)))?;
    ensure!(count == 1, "{count} lookups for one producer with a request for each partition");
    let count = lookups(&mut site, |site| write_together(site, others))?;
    ensure!(
        (1..=others.len() / 3).contains(&count),
        "{count} lookups for {} waiting producers",
        others.len()
    );
    // From the second one on, the leader knows another producer in this partition.
    for producer in &producers {
        for (sequence, code) in [(2, NOT_LEADER_OR_FOLLOWER), (1, 0), (2, 0)] {
            write(wire, producer, REFUSING, sequence, code)?;
        }
    }
    Ok(())
}

/// A leader describes a producer whose first batch it alone has. The next leader would accept the second batch without the first.
#[test]
fn a_batch_waits_until_the_first_one_is_replicated() -> anyhow::Result<()> {
    let Some(mut site) = Plain::start_with(2, [Duration::ZERO; 2], &[])? else { return Ok(()) };
    let topic =
        CreatableTopic::default().with_name(name(TOPIC)).with_num_partitions(2).with_replication_factor(2);
    bench::client(site.active())?
        .call(&CreateTopicsRequest::default().with_timeout_ms(30_000).with_topics(vec![topic]))?;
    let mut wires = [Wire::connect(site.gateway.broker(1)?)?, Wire::connect(site.gateway.broker(2)?)?];
    let producer = Producer::start(&mut wires[0], None, 0)?;
    for (index, wire) in led_partitions(&site)?.into_iter().zip(&mut wires) {
        write_patiently(wire, &producer, index, 0)?;
    }
    site.end_switch(site.migrate("--yes")?)?;

    let [index, _] = led_partitions(&site)?;
    let [wire, _] = &mut wires;
    let [_, new] = &mut site.clusters;
    let leader = Client::connect(*new.addresses().first().context("no broker")?)?;
    new.freeze(2, true)?;
    let first = request(&producer, index..index + 1, 1, |_| 1)?.with_timeout_ms(100);
    let first = wire.send(VERSION, &first)?;
    expect(wire, first, index..index + 1, REQUEST_TIMED_OUT)?;
    let second = wire.send(VERSION, &request(&producer, index..index + 1, 2, |_| 1)?)?;
    std::thread::sleep(Duration::from_secs(3));
    ensure!(log_end(&leader, index)? == 2, "the second batch was forwarded");
    new.freeze(2, false)?;
    wire.receive::<ProduceRequest>(VERSION, second)?;
    write_patiently(wire, &producer, index, 2)?;
    ensure!(log_end(&leader, index)? == 3);
    Ok(())
}

/// Returns the partition that each of the two brokers leads.
fn led_partitions(site: &Plain) -> anyhow::Result<[i32; 2]> {
    let brokers = site.active().addresses();
    let (leader, _) = wait_for("leader", PATIENCE, || Ok(responses::leader(&brokers, (TOPIC, 0)).ok()))?;
    Ok(if brokers.first() == Some(&leader) { [0, 1] } else { [1, 0] })
}

/// Returns the end of the leader's log, including what is not replicated.
fn log_end(leader: &Client, index: i32) -> anyhow::Result<i64> {
    let latest = ListOffsetsPartition::default().with_partition_index(index).with_timestamp(-1);
    let topic = ListOffsetsTopic::default().with_name(name(TOPIC)).with_partitions(vec![latest]);
    let response =
        leader.call(&ListOffsetsRequest::default().with_replica_id((-2).into()).with_topics(vec![topic]))?;
    Ok(response.topics.iter().flat_map(|topic| &topic.partitions).next().context("no partition")?.offset)
}

fn write_patiently(wire: &mut Wire, producer: &Producer, index: i32, sequence: i32) -> anyhow::Result<()> {
    wait_for("acknowledgement", PATIENCE, || Ok(write(wire, producer, index..index + 1, sequence, 0).ok()))
}

/// Sends the second batches before the first ones are answered.
fn resume(wire: &mut Wire, producer: &Producer) -> anyhow::Result<()> {
    let size = |index| if REFUSING.contains(&index) { 2 << 20 } else { 1 };
    let first = wire.send(VERSION, &request(producer, ALL, 1, size)?)?;
    let second = wire.send(VERSION, &request(producer, STORING, 2, |_| 1)?)?;
    let found = codes(&wire.receive::<ProduceRequest>(VERSION, first)?);
    ensure!(found == [each(REFUSING, MESSAGE_TOO_LARGE), each(STORING, 0)].concat(), "{found:?}");
    expect(wire, second, STORING, 0)
}

/// Lets each producer write over its own connection, while the broker is paused.
fn write_together(site: &mut Plain, producers: &[Producer]) -> anyhow::Result<()> {
    let [_, new] = &mut site.clusters;
    let mut sent = Vec::new();
    new.freeze(1, true)?;
    for producer in producers {
        let mut wire = Wire::connect(site.gateway.broker(1)?)?;
        sent.push((wire.send(VERSION, &request(producer, STORING, 3, |_| 1)?)?, wire));
    }
    std::thread::sleep(Duration::from_millis(500));
    new.freeze(1, false)?;
    sent.into_iter().try_for_each(|(id, mut wire)| expect(&mut wire, id, STORING, 0))
}

fn lookups(site: &mut Plain, work: impl FnOnce(&mut Plain) -> anyhow::Result<()>) -> anyhow::Result<usize> {
    let before = site.active_line()?.requests(ApiKey::DescribeProducers);
    work(site)?;
    Ok(site.active_line()?.requests(ApiKey::DescribeProducers) - before)
}

fn write(
    wire: &mut Wire,
    producer: &Producer,
    partitions: Range<i32>,
    sequence: i32,
    code: i16,
) -> anyhow::Result<()> {
    let id = wire.send(VERSION, &request(producer, partitions.clone(), sequence, |_| 1)?)?;
    expect(wire, id, partitions, code).with_context(|| format!("sequence {sequence} of {producer:?}"))
}

fn expect(wire: &mut Wire, id: i32, partitions: Range<i32>, code: i16) -> anyhow::Result<()> {
    let found = codes(&wire.receive::<ProduceRequest>(VERSION, id)?);
    ensure!(found == each(partitions, code), "{found:?} instead of {code}");
    Ok(())
}

fn each(partitions: Range<i32>, code: i16) -> Vec<(i32, i16)> {
    partitions.map(|index| (index, code)).collect()
}

fn request(
    producer: &Producer,
    partitions: Range<i32>,
    sequence: i32,
    size: fn(i32) -> usize,
) -> anyhow::Result<ProduceRequest> {
    let mut topic = TopicProduceData::default().with_name(name(TOPIC));
    for index in partitions {
        let value = vec![0; size(index)];
        let batch = BatchBuilder::new(0).producer(producer.id, producer.epoch, sequence);
        let records = Some(batch.record(NewRecord::new(0, now_ms()).value(&value)).build()?.into());
        topic.partition_data.push(PartitionProduceData::default().with_index(index).with_records(records));
    }
    Ok(ProduceRequest::default().with_acks(-1).with_timeout_ms(120_000).with_topic_data(vec![topic]))
}
