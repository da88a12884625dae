//! Single faults at a chosen moment.

use super::rules::{self, Generations};
use super::site::{Site, eventually, leader};
use super::{INPUT, PATIENCE, PROBED, RETRIED};
use anyhow::ensure;
use rustix::process::Signal;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_protocol::clock::now_ms;
use verbatim_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use verbatim_protocol::messages::{MetadataRequest, ProduceRequest, TopicName};
use verbatim_protocol::{ErrorCode, Request, request};
use verbatim_tests::client::Client;
use verbatim_tests::exact::batch;
use verbatim_tests::gateway::Gateway;
use verbatim_tests::proxy::balancer::port_after;

const INVALID_RECORD: i16 = 87;
/// An id that the cluster gives to no other producer.
const PRODUCER: i64 = 1 << 40;

pub(super) fn a_new_broker_gets_the_next_port(site: &mut Site) -> anyhow::Result<()> {
    site.kafka.start_again(3)?;
    site.kafka.wait_until_known()?;
    let expected = [1, 2, 3].map(|id| (i32::from(id), i32::from(site.balancer.address.port() + id)));
    for gateway in &site.gateways {
        ensure!(gateway.broker(3).is_err(), "broker 3 was known from the start");
        eventually("port for broker 3", || {
            let metadata =
                Client::connect(port_after(gateway.address(), 3))?.call(&MetadataRequest::default())?;
            let mut ports = Vec::from_iter(metadata.brokers.iter().map(|one| (one.node_id.0, one.port)));
            ports.sort_unstable();
            ensure!(ports == expected, "{ports:?}");
            Ok(())
        })?;
    }
    Ok(())
}

pub(super) fn a_newer_rule_does_not_refuse_a_stored_batch(site: &Site) -> anyhow::Result<()> {
    let [first, second] = &site.gateways;
    let send = |gateway, sequence, value| write_idempotent(gateway, (PRODUCER, sequence), value);
    assert_eq!([send(first, 0, "a")?, send(first, 1, "b")?], [0, 0]);
    rules::require_ids(first, &[RETRIED, INPUT])?;
    for gateway in [second, first] {
        let codes = [send(gateway, 0, "a")?, send(gateway, 1, "b")?, send(gateway, 2, "c")?];
        assert_eq!(codes, [0, 0, INVALID_RECORD]);
    }
    // It ends at the last stored sequence, but a broker would not take it for a retry.
    let other = BatchBuilder::new(0).producer(PRODUCER, 0, 0).record(NewRecord::new(0, now_ms()));
    assert_eq!(
        write(first, RETRIED, &other.record(NewRecord::new(1, now_ms()).value(b"new")).build()?)?,
        INVALID_RECORD
    );
    let valid = r#"{"id":"d"}"#;
    assert_eq!(send(second, 2, valid)?, 0);
    assert_eq!(site.read(RETRIED)?, ["a", "b", valid]);
    Ok(())
}

/// Repeats a refused first batch after the second one was stored, for which a broker accepts any sequence.
pub(super) fn a_refused_batch_is_not_taken_for_a_stored_one(site: &Site) -> anyhow::Result<()> {
    let send = |sequence, value| write_idempotent(&site.gateways[0], (PRODUCER + 1, sequence), value);
    let codes = [send(0, "invalid")?, send(1, r#"{"id":"second"}"#)?, send(0, "invalid")?];
    ensure!(codes == [INVALID_RECORD, 0, INVALID_RECORD], "refused, stored and repeated: {codes:?}");
    Ok(())
}

pub(super) fn a_paused_gateway_wakes_with_the_new_rule(
    site: &Site,
    generations: &Generations,
) -> anyhow::Result<()> {
    let [running, paused] = &site.gateways;
    // The connection to the broker exists, so that only the lease keeps the write from overtaking the new rule.
    let mut stream = TcpStream::connect(leader(paused, PROBED)?.0)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    send(&mut stream, &MetadataRequest::default().into())?;
    receive(&mut stream)?;
    paused.signal(Signal::STOP)?;
    generations.swap(running.address().port())?;
    let data = PartitionProduceData::default().with_records(Some(batch(0, -1, &["waiting"])?.into()));
    let topic =
        TopicProduceData::default().with_name(TopicName(PROBED.into())).with_partition_data(vec![data]);
    let produce =
        ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![topic]);
    send(&mut stream, &produce.into())?;
    paused.signal(Signal::CONT)?;
    // The gateway may also refuse this write or close the connection, until it has compiled the rule.
    _ = receive(&mut stream);
    assert_eq!(write(paused, PROBED, &batch(0, -1, &["later"])?)?, 0);
    let stored = site.read(PROBED)?;
    let new = generations.confirmed();
    let is_new = |value: &String| rules::judged(value).is_some_and(|(_, generation)| generation == new);
    ensure!(!stored.is_empty() && stored.iter().all(is_new), "generation {new} has not judged {stored:?}");
    Ok(())
}

fn write_idempotent(gateway: &Gateway, (producer, sequence): (i64, i32), value: &str) -> anyhow::Result<i16> {
    let record = NewRecord::new(0, now_ms()).value(value.as_bytes());
    write(gateway, RETRIED, &BatchBuilder::new(0).producer(producer, 0, sequence).record(record).build()?)
}

/// Repeats a write to partition 0 as a producer does, and returns the final error code.
fn write(gateway: &Gateway, topic: &str, batch: &[u8]) -> anyhow::Result<i16> {
    let is_retriable = |code| ErrorCode::from_number(code).is_some_and(ErrorCode::is_retriable);
    eventually("final response", || {
        let (_, client) = leader(gateway, topic)?;
        let mut response = client.produce((topic, 0), None, batch)?;
        if is_retriable(response.error_code) {
            response = client.produce((topic, 0), None, batch)?;
        }
        ensure!(!is_retriable(response.error_code), "{response:?}");
        Ok(response.error_code)
    })
}

fn send(stream: &mut TcpStream, request: &Request) -> anyhow::Result<()> {
    Ok(stream.write_all(&request::encode(9, 0, Some("paused"), request)?)?)
}

fn receive(stream: &mut TcpStream) -> anyhow::Result<()> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    Ok(stream.read_exact(&mut vec![0; usize::try_from(i32::from_be_bytes(length))?])?)
}
