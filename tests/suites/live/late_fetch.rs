//! A fetch that the former cluster answers after the switch delivers no records: the copy has other ones at their offsets.

use crate::gateway::wire::{Wire, codes, fetch, produce};
use anyhow::ensure;
use rustix::process::Signal;
use std::time::Duration;
use verbatim_protocol::messages::{FetchRequest, FetchResponse};
use verbatim_tests::migration::PATIENCE;
use verbatim_tests::migration::live::Plain;
use verbatim_tests::{bench, wait_for};

const VERSION: i16 = 12;
/// The topics, and the sizes of their records. A gateway passes on a large response in pieces.
const TOPICS: [(&str, usize); 2] = [("small", 10), ("large", 900_000)];

#[test]
fn a_late_response_of_the_former_cluster_is_emptied() -> anyhow::Result<()> {
    let Some(site) = Plain::start(1, [Duration::ZERO; 2])? else { return Ok(()) };
    let former = &mut Wire::connect(site.active().bootstrap().parse()?)?;
    let mut waiting = Vec::new();
    for (topic, _) in TOPICS {
        bench::create_topic(&bench::client(site.active())?, topic, 1)?;
        let forwarded = || site.gateway.metric("verbatim_gateway_requests_total");
        let before = forwarded()?;
        let mut wire = Wire::connect(site.gateway.broker(1)?)?;
        let id = wire.send(VERSION, &fetch(topic).with_min_bytes(1).with_max_wait_ms(i32::MAX))?;
        wait_for("forwarded fetch", PATIENCE, || Ok((forwarded()? > before).then_some(())))?;
        waiting.push((wire, id));
    }
    // A running gateway would repeat its fetches at the new cluster. This one sleeps through the switch and its lease.
    let command = site.migrate_until("copy-rest")?;
    site.gateway.signal(Signal::STOP)?;
    command.signal(Signal::CONT)?;
    command.end(1)?.says(&["has not switched"])?;
    for (topic, size) in TOPICS {
        ensure!(codes(&former.call(9, &produce(topic, &[&"s".repeat(size)])?)?) == [(0, 0)]);
        ensure!(content(&former.call(VERSION, &fetch(topic))?).1.len() > size);
    }
    site.gateway.signal(Signal::CONT)?;

    for ((topic, _), (mut wire, id)) in TOPICS.into_iter().zip(waiting) {
        // The high watermark shows that the former cluster has answered.
        let (high_watermark, records) = content(&wire.receive::<FetchRequest>(VERSION, id)?);
        ensure!(
            (high_watermark, records.len()) == (1, 0),
            "{topic}: {} bytes below {high_watermark}",
            records.len()
        );

        ensure!(codes(&wire.call(9, &produce(topic, &["moved"])?)?) == [(0, 0)]);
        let (high_watermark, records) = content(&wire.call(VERSION, &fetch(topic))?);
        ensure!(high_watermark == 1 && records.contains("moved"), "{topic}: {records:.100}");
    }
    Ok(())
}

/// Returns the high watermark and the batches of the only partition.
fn content(response: &FetchResponse) -> (i64, String) {
    let partition = response.responses.iter().flat_map(|topic| &topic.partitions).next();
    let records = partition.and_then(|one| one.records.clone()).unwrap_or_default();
    (partition.map_or(-1, |one| one.high_watermark), String::from_utf8_lossy(&records).into_owned())
}
