//! What one client does wrong has no effect on others.

use super::scene::Scene;
use super::wire::{Wire, encoded, fetch, frame, produce};
use crate::rules::write;
use anyhow::ensure;
use std::io::Write as _;
use verbatim_protocol::messages::{ApiVersionsRequest, FetchRequest, MetadataRequest};
use verbatim_tests::client::Client;
use verbatim_tests::gateway::Gateway;

const UNSUPPORTED_VERSION: i16 = 35;

pub(super) fn a_bad_request_closes_only_its_connection(scene: &Scene) -> anyhow::Result<()> {
    scene.create("bad", &[1])?;
    let bystander = scene.client()?;
    let address = scene.gateway.broker(1)?;
    let id = scene.topic_id(1, "bad")?;
    let mut request = produce("bad", &["never stored"])?;
    let mut cut = encoded(7, &request)?;
    cut.truncate(cut.len() - 5);
    request.topic_data.iter_mut().for_each(|topic| topic.topic_id = id);
    for (what, bytes) in [
        ("Produce with topic ids", frame((0, 13), 2, 1, &encoded(13, &request)?)?),
        ("Produce with old messages", frame((0, 2), 1, 1, &[0, 1, 0, 0, 0, 0, 0, 0, 0, 0])?),
        ("Fetch with addresses", frame((1, 16), 2, 1, &encoded(16, &FetchRequest::default())?)?),
        ("Envelope", frame((58, 0), 2, 1, &[1, 0, 1, 0])?),
        ("an unknown API", frame((10_000, 0), 1, 1, &[])?),
        ("a negative version", frame((3, -1), 1, 1, &[0; 4])?),
        ("a truncated Produce", frame((0, 7), 1, 1, &cut)?),
        ("Metadata with too few topics", frame((3, 1), 1, 1, &i32::MAX.to_be_bytes())?),
        ("half a header", vec![0, 0, 0, 3, 0, 3, 0]),
        ("an empty request", vec![0; 4]),
        ("a negative length", vec![0xff; 4]),
        ("one byte more than the limit", 104_857_601_i32.to_be_bytes().to_vec()),
        ("HTTP", b"GET / HTTP/1.1\r\n\r\n".to_vec()),
    ] {
        for is_first in [true, false] {
            let mut wire = Wire::connect(address)?;
            if !is_first {
                wire.call(12, &MetadataRequest::default())?;
            }
            wire.stream.write_all(&bytes)?;
            ensure!(wire.ends(), "the connection is open after {what}");
            ensure!(bystander.brokers()? == 3, "after {what}");
        }
    }
    // A newer client learns which version to use instead (KIP-511).
    let mut wire = Wire::connect(address)?;
    let id = wire.send_body::<ApiVersionsRequest>(99, &[1, 1, 0])?;
    let refusal = wire.receive::<ApiVersionsRequest>(0, id)?;
    ensure!(refusal.error_code == UNSUPPORTED_VERSION && refusal.api_keys.len() == 1, "{refusal:?}");
    ensure!(wire.call(0, &ApiVersionsRequest::default())?.error_code == 0);
    write(&bystander, "bad", &["good"])?;
    scene.has(("bad", 0), &["good"])
}

/// Stalls more responses than fit into the gateway's memory and the buffers of the sockets.
pub(super) fn stalled_consumers_delay_nobody(scene: &Scene) -> anyhow::Result<()> {
    scene.create("large", &[1])?;
    let limits = ["--in-flight-bytes-max", "8MiB", "--request-bytes-max", "2MiB"];
    let mut gateway = Gateway::start(&scene.kafka.bootstrap(), &limits)?;
    let client = Client::connect(gateway.broker(1)?)?;
    let direct = Client::connect(scene.broker(1)?)?;
    for letter in 'a'..='x' {
        ensure!(write(&client, "large", &[&letter.to_string().repeat(1_000_000)])?.error_code == 0);
    }
    let records = |wire: &mut Wire, id| {
        let partitions =
            wire.receive::<FetchRequest>(12, id)?.responses.into_iter().flat_map(|topic| topic.partitions);
        anyhow::Ok(Vec::from_iter(partitions.filter_map(|partition| partition.records)).concat())
    };
    let begin = |_| {
        let mut wire = Wire::connect(gateway.broker(1)?)?;
        let id = wire.send(12, &fetch("large"))?;
        wire.stream.peek(&mut [0])?;
        anyhow::Ok((wire, id))
    };
    let mut wire = Wire::connect(scene.broker(1)?)?;
    let id = wire.send(12, &fetch("large"))?;
    let stored = records(&mut wire, id)?;
    let stalled = (0..6).map(begin).collect::<anyhow::Result<Vec<_>>>()?;
    ensure!(write(&client, "large", &["more"])?.base_offset == 24 && stored.len() > 24_000_000);
    ensure!(client.fetch(("large", 0), 23)?.eq(&direct.fetch(("large", 0), 23)?), "other records");
    // The last one finishes first, and none of the others was closed to make room for it.
    for (mut wire, id) in stalled.into_iter().rev() {
        ensure!(records(&mut wire, id)? == stored, "a stalled consumer has got other bytes");
    }
    gateway.stop()
}
