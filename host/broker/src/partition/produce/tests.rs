//! Sends random requests to the in-memory partition of the engine and to a partition with a real log. Their
//! verdicts and visible states must be the same after each request.

mod twins;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};

use proptest::collection::vec;
use proptest::test_runner::{Config, RngAlgorithm, TestCaseError, TestRng, TestRunner};
use verbatim_harness::random::{self, Choices};

use twins::Twins;

const CASES: u32 = 3000;
/// The time after which no further case begins, once all required events have occurred. It limits the
/// duration on slow machines.
const TIME: Duration = Duration::from_secs(6);
const REQUESTS: usize = 12;
/// Sufficient for all random choices of a case.
const TAPE_LEN: usize = 1500;
/// If set to a printed seed, all cases of that run are repeated.
const SEED_VARIABLE: &str = "VERBATIM_SEED";

/// Events that must occur at least once, so that the test is meaningful.
const HAPPENINGS: [&str; 10] = [
    "a cut",
    "a gap",
    "a gap at the tail",
    "a declared entry",
    "several epochs in a request",
    "a restart below the end",
    "a start that moves",
    "a repetition",
    "a sequence seen before",
    "a log opened again",
];

#[test]
fn a_log_behaves_like_the_partition_in_memory() {
    let given = std::env::var(SEED_VARIABLE).ok();
    let seed =
        given.as_ref().map_or_else(|| RandomState::new().hash_one(CASES), |text| text.parse().unwrap());
    println!("{SEED_VARIABLE}={seed}");
    let mut bytes = [0; 32];
    bytes[..8].copy_from_slice(&seed.to_be_bytes());
    let config = Config { cases: CASES, failure_persistence: None, ..Config::default() };
    let mut runner = TestRunner::new_with_rng(config, TestRng::from_seed(RngAlgorithm::ChaCha, &bytes));
    let begun = Instant::now();
    let happened = RefCell::new(BTreeMap::new());
    let choices = vec(proptest::num::u16::ANY, TAPE_LEN);
    let run = runner.run(&choices, |numbers| {
        let mut happened = happened.borrow_mut();
        if given.is_none() && begun.elapsed() > TIME && happened.len() == HAPPENINGS.len() {
            return Ok(());
        }
        case(&mut Choices::new(&numbers), &mut happened)
    });
    run.unwrap_or_else(|error| panic!("{SEED_VARIABLE}={seed}: {error}"));
    let happened = happened.into_inner();
    println!("{happened:?}");
    for happening in HAPPENINGS {
        assert!(happened.contains_key(happening), "this event never occurred: {happening}, {happened:?}");
    }
}

fn case(choices: &mut Choices<'_>, happened: &mut BTreeMap<&'static str, u32>) -> Result<(), TestCaseError> {
    let mut note = |happening| *happened.entry(happening).or_default() += 1;
    let mut twins = Twins::new(choices)?;
    twins.agree("at first")?;
    let mut sent = Vec::new();
    for _ in 0..REQUESTS {
        let one = random::request(choices, twins.memory(), &sent);
        sent.push(one.clone());
        twins.produce(one, choices.rarely(4), &mut note)?;
        if choices.rarely(8) {
            twins.reopen_log(choices.rarely(2))?;
            note("a log opened again");
        }
    }
    Ok(())
}
