//! Sends the same raw requests to Apache Kafka directly and through gateways, which switch to another cluster and back at random points.
//! The responses, the stored records and the committed offsets must be equal, apart from the differences in `permitted`.
//!
//! `VERBATIM_SEED` runs one sequence, and `VERBATIM_RUNS` that many from this seed or from 0.
#![expect(clippy::indexing_slicing, reason = "the steps name only partitions and gateways that exist")]

pub(crate) mod cases;
mod classic;
pub(crate) mod client;
mod consumer;
mod permitted;
mod producer;
mod rig;
mod run;
mod steps;
pub(crate) mod topics;
mod transactor;

use anyhow::{anyhow, ensure};
use rig::Rig;
use run::Pair;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::OnceLock;
use std::thread;
use verbatim_tests::announce;

const SEEDS: u64 = 20;
const SOAK_SEEDS: u64 = 200;
/// The number of sequences that share their clusters and switches.
const AT_ONCE: usize = 50;

#[test]
fn gateways_answer_as_brokers_do() -> anyhow::Result<()> {
    let Some(mut rig) = Rig::start(1)? else { return Ok(()) };
    cases::run(&mut rig).map_err(|error| rig.beside_logs(error))?;
    let retry = cases::BehindLargeRecords::write(&rig)?;
    compare(&rig, &Vec::from_iter(seeds(SEEDS)))?;
    retry.is_acknowledged(&rig).map_err(|error| rig.beside_logs(error))?;
    cases::after_switches(&mut rig).map_err(|error| rig.beside_logs(error))
}

#[test]
#[ignore = "long: more seeds, and two brokers in each cluster"]
fn gateways_answer_as_several_brokers_do() -> anyhow::Result<()> {
    for seeds in Vec::from_iter(seeds(SOAK_SEEDS)).chunks(AT_ONCE) {
        let Some(rig) = Rig::start(2)? else { return Ok(()) };
        compare(&rig, seeds)?;
    }
    Ok(())
}

fn seeds(count: u64) -> Range<u64> {
    let first = verbatim_fakes::given_seed();
    let runs = std::env::var("VERBATIM_RUNS").ok();
    let count = runs.and_then(|runs| runs.parse().ok()).or(first.map(|_| 1)).unwrap_or(count);
    first.unwrap_or(0)..first.unwrap_or(0) + count
}

fn compare(rig: &Rig, seeds: &[u64]) -> anyhow::Result<()> {
    println!("differential: the seeds {seeds:?}");
    let mut pairs = Vec::from_iter(seeds.iter().map(|seed| Pair::new(rig, *seed)));
    let mut switched = Ok(());
    for phase in 0..steps::PHASES {
        // The first requests of a phase arrive while the gateways hold them.
        let switch = (phase > 0)
            .then(|| rig.begin_switch(phase))
            .transpose()
            .map_err(|error| rig.beside_logs(error))?;
        let result = OnceLock::new();
        thread::scope(|scope| {
            pairs.iter_mut().for_each(|pair| drop(scope.spawn(|| pair.run_phase(phase, &result))));
            result.get_or_init(|| switch.map_or(Ok(()), |switch| rig.end_switch(switch, phase)));
        });
        switched = result.into_inner().unwrap_or(Ok(()));
        if switched.is_err() || pairs.iter().any(|pair| pair.failure.is_some()) {
            break;
        }
    }
    let failures = Vec::from_iter(pairs.iter().filter_map(|pair| pair.failure.as_deref()));
    ensure!(
        failures.is_empty(),
        rig.beside_logs(anyhow!("{} seeds have failed:\n{}", failures.len(), failures.join("\n")))
    );
    switched.map_err(|error| rig.beside_logs(error))?;
    let mut permitted = BTreeMap::<_, usize>::new();
    pairs
        .iter()
        .flat_map(|pair| &pair.permitted)
        .for_each(|reason| *permitted.entry(reason).or_default() += 1);
    let compared: usize = pairs.iter().map(|pair| pair.compared).sum();
    announce(&format!(
        "differential: {} seeds agree in {compared} results; permitted differences: {permitted:?}",
        seeds.len()
    ));
    Ok(())
}
