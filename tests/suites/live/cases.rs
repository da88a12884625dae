//! One migration between single brokers, with everything that can be in its way. Real applications run through all of it.

mod slow_consumer;

use self::slow_consumer::SlowConsumer;
use super::producers::Producers;
use super::raw::{self, TIMEOUT_MS};
use super::{ledger, refusals};
use crate::gateway::wire::{Wire, fetch};
use anyhow::{Context as _, ensure};
use verbatim_protocol::messages::FetchRequest;
use verbatim_tests::migration::Mode;
use verbatim_tests::migration::live::{EVERYTHING, Family, Fleet, Pace, Site, TLS};
use verbatim_tests::{announce, run};

const ROLES: [(Family, &str); 3] =
    [(Family::Java, "produce copy eager"), (Family::Librdkafka, "copy"), (Family::FranzGo, "copy")];
const FETCH_VERSION: i16 = 12;

#[test]
fn awkward_clients_move_from_an_older_kafka_or_are_named() -> anyhow::Result<()> {
    migrate(&["version=3.7.2"], false)
}

#[test]
#[ignore = "long: differs only in the version of transactions"]
fn awkward_clients_move_from_the_latest_kafka_or_are_named() -> anyhow::Result<()> {
    migrate(&[], true)
}

fn migrate(old: &[&str], raises_epoch: bool) -> anyhow::Result<()> {
    let limits = ["group.max.session.timeout.ms", "transaction.max.timeout.ms"]
        .map(|key| format!("{key}={TIMEOUT_MS}"));
    let Some(site) = Site::start(1, old, &[TLS, &limits[0], &limits[1]])? else { return Ok(()) };
    site.run(|site| {
        let fleet = &mut Fleet::start(site, Pace { partitions: 2, interval_ms: 500 }, &ROLES)?;
        site.active().run(&format!(
            "create {} 1 1\n create limited-large 1 1\n create limited-idle 1 1",
            raw::TOPIC
        ))?;
        refusals::the_plan_lists_the_clients(site, fleet)?;
        refusals::a_migration_without_live_is_refused(site)?;
        refusals::the_plan_names_all_obstacles(site, fleet)?;
        announce("live: the plan names all clients and obstacles");
        refusals::a_missing_permission_is_named(site)?;
        refusals::a_hanging_transaction_is_named(site, fleet)?;
        announce("live: two cut-overs have fallen back");

        let mut producers = Producers::before_switch(site, raises_epoch)?;
        let slow = SlowConsumer::start(site)?;
        let mut waiting = raw::connect(&site.gateways[0])?;
        let id = waiting
            .send(FETCH_VERSION, &fetch("limited-idle").with_min_bytes(1).with_max_wait_ms(TIMEOUT_MS))?;
        site.switch("")?;
        slow.catch_up().context("the slow consumer")?;
        producers.after_switch(site)?;
        fleet.wait_for_progress()?;
        a_stranded_record_reaches_no_consumer(site, waiting, id).context("a stranded record")?;

        for log in site.gateways.iter().map(|gateway| gateway.log()) {
            ensure!(!log.contains("limited cannot log in"), "a login has gone to the wrong cluster");
        }

        site.clusters.old.kafka.kill(1)?;
        for gateway in &mut site.gateways {
            gateway.stop()?;
            gateway.start_again()?;
            fleet.wait_for_progress().context("without the old cluster")?;
        }
        producers.after_restart(site)?;
        ledger::check(site, fleet)
    })
}

/// Writes to both clusters while a fetch from before the switch waits. It must get the record of the new one.
fn a_stranded_record_reaches_no_consumer(site: &Site, mut waiting: Wire, id: i32) -> anyhow::Result<()> {
    site.clusters.old.run("put limited-idle key stranded")?;
    site.clusters.new.run("put limited-idle key arrived")?;
    let response = waiting.receive::<FetchRequest>(FETCH_VERSION, id)?;
    let records =
        response.responses.iter().flat_map(|topic| &topic.partitions).filter_map(|one| one.records.as_ref());
    let text = String::from_iter(records.map(|records| String::from_utf8_lossy(records)));
    ensure!(text.contains("arrived") && !text.contains("stranded"), "{response:?}");
    let output =
        run::run(&mut site.clusters.command(Mode::Direct, &format!("{EVERYTHING} --live --yes"))?, b"")?;
    ensure!(output.status.code() == Some(1) && output.to_string().contains("not acknowledged"), "{output}");
    Ok(())
}
