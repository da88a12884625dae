//! Tests of swaps that do not take place, without a host.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tempfile::TempDir;
use verbatim_topics::properties::DEFAULT_MODULE;
use verbatim_topics::{MirrorClient, TopicKeys};

use super::*;
use crate::Outcome;

/// A client that may have disconnected, with the progress messages that it received.
#[derive(Default)]
struct Operator {
    is_disconnected: bool,
    steps: Mutex<Vec<String>>,
}

impl Requester for Operator {
    fn report(&self, step: String) {
        self.steps.lock().push(step);
    }

    fn is_disconnected(&self) -> bool {
        self.is_disconnected
    }
}

struct NoTopics;

impl Topics for NoTopics {
    fn of_mode(&self, _: &str, _: bool) -> Vec<String> {
        Vec::new()
    }

    fn keys(&self, _: &str, _: &str) -> Vec<TopicKeys> {
        Vec::new()
    }

    fn mirrors(&self, _: &str) -> BTreeMap<MirrorClient, usize> {
        BTreeMap::new()
    }
}

fn modules() -> (TempDir, Modules) {
    let data = tempfile::tempdir().unwrap();
    let modules = Modules::bundled(data.path()).unwrap();
    (data, modules)
}

/// Returns the bundled module with a custom section that changes its digest.
fn variant(number: u8) -> Vec<u8> {
    [verbatim_artifact::exact_mirroring().unwrap(), &[0, 3, 1, b'n', number]].concat()
}

fn swap(
    modules: &Modules,
    number: u8,
    shadow: Option<Bound>,
    requester: &Operator,
) -> Result<Swapped, SwapError> {
    let module = variant(number);
    let swap =
        Swap { name: DEFAULT_MODULE, module: &module, kafka: false, shadow, dry_run: false, force: false };
    modules.swap(&swap, &NoTopics, requester)
}

fn roll_back(modules: &Modules, requester: &Operator) -> Result<Swapped, SwapError> {
    modules.roll_back(DEFAULT_MODULE, false, &NoTopics, requester)
}

/// Returns the generation, and the outcome, module and reason of the last entry.
fn last(modules: &Modules) -> (u64, Outcome, String, String) {
    let entry = modules.history(DEFAULT_MODULE).unwrap().pop().unwrap();
    let generation = modules.status().pop().unwrap().serves.generation;
    (generation, entry.outcome, entry.described, entry.reason)
}

#[test]
fn waiting_for_live_requests_is_limited() {
    let (_data, mut modules) = modules();
    modules.shadow_requests_wait = Duration::ZERO;
    let error = swap(&modules, 1, Some(Bound::Requests(5)), &Operator::default()).unwrap_err();
    assert!(matches!(error, SwapError::TooFew { expected: 5, .. }) && !error.is_invalid_request(), "{error}");
    let (generation, outcome, described, reason) = last(&modules);
    assert_eq!((generation, outcome), (1, Outcome::Abandoned));
    assert!(
        described.starts_with("exact-mirroring ") && reason.contains("judged 0 live requests"),
        "{reason}"
    );
    assert_eq!(modules.status().pop().unwrap().candidate, None);
    // The next swap is not affected.
    swap(&modules, 1, Some(Bound::Time(Duration::from_millis(1))), &Operator::default()).unwrap();
}

#[test]
fn a_shadow_period_is_limited() {
    let (_data, modules) = modules();
    let shadow = Some(Bound::Time(SHADOW_TIME_MAX + Duration::from_millis(1)));
    let error = swap(&modules, 1, shadow, &Operator::default()).unwrap_err();
    assert!(
        error.is_invalid_request() && error.to_string().contains("3600 s, shadow=`3600001 ms`"),
        "{error}"
    );
    assert!(modules.history(DEFAULT_MODULE).unwrap().is_empty());
}

#[test]
fn a_swap_is_abandoned_if_the_client_disconnected() {
    let (_data, modules) = modules();
    let gone = Operator { is_disconnected: true, ..Operator::default() };
    for shadow in [None, Some(Bound::Time(SHADOW_TIME_MAX)), Some(Bound::Requests(u64::MAX))] {
        assert!(matches!(swap(&modules, 1, shadow, &gone), Err(SwapError::Disconnected { .. })));
        let (generation, outcome, described, reason) = last(&modules);
        assert_eq!((generation, outcome), (1, Outcome::Abandoned));
        assert!(!described.is_empty() && reason.contains("because the client disconnected"), "{reason}");
    }
}

#[test]
fn a_rollback_abandons_a_swap_in_progress() {
    let (_data, modules) = modules();
    swap(&modules, 1, None, &Operator::default()).unwrap();
    let operator = Operator::default();
    std::thread::scope(|scope| {
        let trying =
            scope.spawn(|| swap(&modules, 2, Some(Bound::Time(SHADOW_TIME_MAX)), &Operator::default()));
        let candidate = loop {
            assert!(!trying.is_finished());
            if let Some(candidate) = modules.status().pop().unwrap().candidate {
                break candidate;
            }
            std::thread::yield_now();
        };
        assert_eq!((candidate.sha256, candidate.judged), (Digest::of(&variant(2)).to_string(), 0));
        assert_eq!(roll_back(&modules, &operator).unwrap().serves.generation, 3);
        assert!(matches!(trying.join().unwrap(), Err(SwapError::Overtaken { .. })));
    });
    assert_eq!(operator.steps.lock().len(), 1);
    let outcomes = modules.history(DEFAULT_MODULE).unwrap().into_iter().map(|entry| entry.outcome);
    let expected = [Outcome::Swapped, Outcome::Abandoned, Outcome::RolledBack];
    assert_eq!(outcomes.collect::<Vec<_>>(), expected);
    assert!(modules.status().pop().unwrap().serves.sha256 != Digest::of(&variant(1)).to_string());
}

#[test]
fn a_module_whose_file_is_missing_is_not_restored() {
    let (data, modules) = modules();
    for number in [1, 2] {
        swap(&modules, number, None, &Operator::default()).unwrap();
    }
    let file = data.path().join(format!("modules/{}.wasm", Digest::of(&variant(1))));
    std::fs::remove_file(&file).unwrap();
    let error = roll_back(&modules, &Operator::default()).unwrap_err().to_string();
    assert!(error.contains("missing") && error.contains(file.to_str().unwrap()), "{error}");
    assert_eq!(last(&modules).0, 3);
    std::fs::write(file, variant(1)).unwrap();
    roll_back(&modules, &Operator::default()).unwrap();
}
