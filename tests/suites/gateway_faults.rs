//! Gateways and brokers fail under load while the rule is swapped. No acknowledged record is lost, repeated or unjudged.
//! The one exception is a defect of librdkafka: see [`load::MAY_REPEAT`].

pub(crate) mod application;
mod cases;
mod faults;
mod ledger;
pub(crate) mod load;
mod overtaking;
pub(crate) mod rules;
pub(crate) mod site;

use self::faults::Fault;
use self::load::Load;
use self::rules::Generations;
use self::site::Site;
use anyhow::Context as _;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};
use verbatim_fakes::Random;
use verbatim_tests::load::setting;
use verbatim_tests::{BesideLog as _, announce, soak};

/// The topics of the producers, of the transactional loop, and of two single cases.
const INPUT: &str = "input";
const OUTPUT: &str = "output";
const PROBED: &str = "probed";
const RETRIED: &str = "retried";
const PARTITIONS: u8 = 3;
const PATIENCE: Duration = Duration::from_secs(150);
const SWAP_INTERVAL: Duration = Duration::from_secs(3);

#[test]
fn no_acknowledged_record_is_lost_repeated_or_unjudged() -> anyhow::Result<()> {
    if !Load::is_installed()? {
        return Ok(());
    }
    let mut random = Random::announced("gateway_faults");
    let generations = Generations::default();
    at_a_site(|site| {
        cases::a_newer_rule_does_not_refuse_a_stored_batch(site)?;
        overtaking::a_refusal_makes_java_repeat_nothing(site)?;
        generations.swap(site.gateways[0].address().port())?;
        let load = Load::start(&site.balancer.address.to_string())?;
        let mut values = random.fork();
        let feed = || load.feed(generations.confirmed(), &mut values);
        // The load of long runs takes more than a core, and would starve the tests beside this one.
        repeat_during(Duration::from_millis(if soak() { 40 } else { 180 }), feed, || {
            load.wait_for_progress()?;
            strike_and_swap(site, &load, &generations, &mut random)?;
            cases::a_paused_gateway_wakes_with_the_new_rule(site, &generations)?;
            load.wait_for_progress()
        })?;
        ledger::check(site, &load)?;
        cases::a_refused_batch_is_not_taken_for_a_stored_one(site)
    })
}

fn at_a_site(test: impl FnOnce(&mut Site) -> anyhow::Result<()>) -> anyhow::Result<()> {
    let Some(mut site) = Site::start()? else { return Ok(()) };
    let result = cases::a_new_broker_gets_the_next_port(&mut site)
        .and_then(|()| site.create_topics())
        .and_then(|()| test(&mut site));
    site.gateways.iter().fold(result, |result, gateway| result.beside(&gateway.bootstrap(), || gateway.log()))
}

/// Causes each fault once, and then as many random ones as `VERBATIM_FAULTS` says.
fn strike_and_swap(
    site: &mut Site,
    load: &Load,
    generations: &Generations,
    random: &mut Random,
) -> anyhow::Result<()> {
    let more = setting("VERBATIM_FAULTS", if soak() { 60 } else { 0 })?;
    let more =
        Vec::from_iter((0..more).filter_map(|_| Fault::ALL.get(random.index(Fault::ALL.len())).copied()));
    let mut ports = site.gateways.each_ref().map(|gateway| gateway.address().port());
    let began = Instant::now();
    let swap = || {
        ports.reverse();
        // A fault may interrupt it. Either generation may then judge.
        _ = generations.swap(ports[0]).inspect_err(|error| println!("an interrupted swap: {error:#}"));
        Ok(())
    };
    repeat_during(SWAP_INTERVAL, swap, || {
        for fault in Fault::ALL.into_iter().chain(more) {
            let seconds = began.elapsed().as_secs();
            let generation = generations.confirmed();
            announce(&format!("gateway_faults: {fault:?} after {seconds} s, in generation {generation}"));
            let survived = fault
                .strike(site, random)
                .and_then(|()| site.settle())
                .and_then(|()| load.wait_for_progress());
            survived.with_context(|| format!("{fault:?}"))?;
        }
        Ok(())
    })
}

/// Repeats a step in another thread until the work is done.
pub(crate) fn repeat_during<T>(
    interval: Duration,
    mut step: impl FnMut() -> anyhow::Result<()> + Send,
    work: impl FnOnce() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    thread::scope(|scope| {
        let (working, done) = mpsc::channel::<()>();
        let repeating = scope.spawn(move || {
            while done.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
                step()?;
            }
            anyhow::Ok(())
        });
        let result = work();
        drop(working);
        repeating.join().ok().context("a step has panicked")?.and(result)
    })
}
