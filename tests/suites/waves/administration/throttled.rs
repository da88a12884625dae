//! A producer that waits for its quota is named by the failed hold and by the plan, and their remedy works.

use anyhow::ensure;
use rustix::process::Signal;
use serde_json::Value;
use verbatim_protocol::messages::ProduceRequest;
use verbatim_tests::bench;
use verbatim_tests::migration::Migrating;
use verbatim_tests::migration::live::Plain;

use super::quota;
use crate::gateway::wire::{Wire, codes, produce};

const RATE: &str = "producer_byte_rate";
/// The wave has the producer's topic, but not its application.
const WAVE: &str = "--groups .* --wave topic:loads";
const NAMED: [&str; 2] = ["a quota delays the writes of the application bulk", "raise that quota"];

pub(super) fn a_quota_is_named(site: &Plain) -> anyhow::Result<()> {
    let source = bench::client(site.active())?;
    bench::create_topic(&source, "loads", 1)?;
    source.call(&quota("bulk", RATE, 1e4))?;
    let command = Migrating::start_until(site.command(&format!("{WAVE} --yes --hold-ms 4000"))?, "hold")?;
    // Not earlier: a gateway closes a connection that has no first request within ten seconds.
    let mut wire = Wire::connect(site.gateway.broker(1)?)?;
    wire.client_id = "bulk";
    // The first write causes a throttle time of 20 seconds, for which the broker does not read the second.
    let large = wire.send(9, &produce("loads", &[&"x".repeat(300_000)])?)?;
    let waiting = wire.send(9, &produce("loads", &["waits"])?)?;
    ensure!(wire.receive::<ProduceRequest>(9, large)?.throttle_time_ms > 10_000);
    command.signal(Signal::CONT)?;
    command.end(1)?.says(&["within the hold"])?.says(&NAMED)?;
    let planned = site.migrate(&format!("{WAVE} --dry-run"))?.end(0)?;
    let plan = planned.says(&NAMED)?.last("migration-plan")?;
    ensure!(plan.pointer("/live/pause_ms").and_then(Value::as_u64) > Some(10_000), "{plan}");

    source.call(&quota("bulk", RATE, 1e9))?;
    site.move_wave("--wave topic:loads")?;
    ensure!(codes(&wire.receive::<ProduceRequest>(9, waiting)?) == [(0, 0)]);
    ensure!(bench::client(&site.clusters[1])?.latest(("loads", 0))?.0 == 2);
    Ok(())
}
