//! After a switch, writes do not queue behind a DescribeProducers request for each producer and partition.

use super::raw::{NOT_LEADER_OR_FOLLOWER, Producer};
use crate::gateway::wire::{Wire, codes, name};
use anyhow::{Context as _, ensure};
use std::ops::Range;
use std::time::Duration;
use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_protocol::ApiKey;
use verbatim_protocol::clock::now_ms;
use verbatim_protocol::messages::ProduceRequest;
use verbatim_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use verbatim_tests::bench;
use verbatim_tests::migration::live::Plain;

const TOPIC: &str = "wide";
const PRODUCERS: usize = 24;
const ALL: Range<i32> = 0..20;
/// The partition in which the leader refuses each first batch after the switch, and the others.
const REFUSING: Range<i32> = 0..1;
const STORING: Range<i32> = 1..ALL.end;
const VERSION: i16 = 9;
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
