use std::time::Duration;

use tokio::time::Instant;
use verbatim_switch::Resource;

use super::{APPLICATIONS_MAX, Cause, ENTRIES_MAX, Ledger, Outcome, Place};
use crate::clusters::Role;
use crate::messages::api::{FETCH, METADATA, PRODUCE, SASL_AUTHENTICATE};

const PLACE: Place = Place { era: 1, role: Role::Target };
const DENIED: i16 = 29;
const TOO_LARGE: i16 = 10;
const OUT_OF_ORDER: i16 = 45;
const NOT_ENOUGH_REPLICAS: i16 = 19;

fn outcome(topic: &str, partition: i32, code: i16) -> Outcome<'_> {
    Outcome { subject: Some((Resource::Topic, topic)), partition: Some(partition), topic: None, code }
}

fn note(ledger: &mut Ledger, application: &str, outcome: Outcome<'_>, now: Instant) {
    match Cause::of(outcome.code) {
        Some(cause) => ledger.note_refusal(application, (PRODUCE, cause), &outcome, PLACE, now),
        None => ledger.note_success(application, PRODUCE, &outcome, PLACE.role),
    }
}

fn fails(ledger: &mut Ledger, now: Instant) -> bool {
    ledger.due(now).iter().for_each(|refused| ledger.judge(refused, true));
    !ledger.failing(now).is_empty()
}

/// Returns the seconds at which a failure begins or ends, for writes with their second, partition and error code.
fn changes(writes: impl IntoIterator<Item = (u64, i32, i16)>) -> Vec<u64> {
    let writes = Vec::from_iter(writes);
    let mut ledger = Ledger::default();
    let begun = Instant::now();
    let mut last = false;
    let is_change = |second: &u64| {
        let now = begun + Duration::from_secs(*second);
        for (_, partition, code) in writes.iter().filter(|write| write.0 == *second) {
            note(&mut ledger, "shop", outcome("orders", *partition, *code), now);
        }
        let is_failing = fails(&mut ledger, now);
        std::mem::replace(&mut last, is_failing) != is_failing
    };
    (0..100_000).filter(is_change).collect()
}

#[test]
fn a_failure_lasts_until_a_success_or_for_a_day() {
    assert_eq!(changes([(1, 0, DENIED), (60, 1, 0)]), [1, 60]);
    assert_eq!(changes([(1, 0, DENIED)]), [1, 86_402]);
}

#[test]
fn the_successes_of_other_instances_and_batches_end_nothing() {
    let refusals = (0..100).step_by(10).map(|second| (second, 0, DENIED));
    assert_eq!(changes(refusals.chain((0..200).map(|second| (second, 0, 0)))), [0, 3, 10, 110]);
    assert_eq!(changes([(1, 0, TOO_LARGE), (1, 0, 0)]), [1, 301]);
}

#[test]
fn an_error_from_which_the_client_recovers_is_no_failure() {
    assert_eq!(changes([(1, 0, OUT_OF_ORDER), (2, 0, 0), (20, 0, OUT_OF_ORDER), (25, 0, 0)]), [0; 0]);
    assert_eq!(changes([(1, 0, OUT_OF_ORDER), (50, 0, 0)]), [11, 50]);
}

#[test]
fn a_retriable_error_counts_only_if_it_lasts_for_one_partition() {
    let refusals =
        |seconds: std::ops::Range<u64>, index| seconds.map(move |at| (at, index, NOT_ENOUGH_REPLICAS));
    let healthy = (0..100).map(|second| (second, 1, 0));
    assert_eq!(changes(refusals(0..50, 0).chain(healthy).chain([(60, 0, 0)])), [30, 60]);
    assert_eq!(changes(refusals(0..50, 0).chain([(25, 0, 0)])), [0; 0]);
    assert_eq!(changes(refusals(0..20, 0).chain(refusals(20..40, 1)).chain(refusals(100..120, 0))), [0; 0]);
}

#[test]
fn only_the_same_request_at_the_same_cluster_ends_a_failure() {
    let mut ledger = Ledger::default();
    let begun = Instant::now();
    note(&mut ledger, "shop", outcome("orders", 0, DENIED), begun);
    ledger.note_success("mail", PRODUCE, &outcome("orders", 0, 0), PLACE.role);
    ledger.note_success("shop", FETCH, &outcome("orders", 0, 0), PLACE.role);
    ledger.note_success("shop", PRODUCE, &outcome("audit", 0, 0), PLACE.role);
    ledger.note_success("shop", PRODUCE, &outcome("orders", 0, 0), Role::Bootstrap);
    assert!(fails(&mut ledger, begun + Duration::from_secs(60)));
}

#[test]
fn metadata_proves_no_login() {
    let mut ledger = Ledger::default();
    let begun = Instant::now();
    ledger.note_refusal("shop", (SASL_AUTHENTICATE, Cause::Login), &Outcome::default(), PLACE, begun);
    let still_fails = [METADATA, PRODUCE].map(|api| {
        ledger.note_success("shop", api, &outcome("orders", 0, 0), PLACE.role);
        fails(&mut ledger, begun + Duration::from_secs(60))
    });
    assert_eq!(still_fails, [true, false]);
}

#[test]
fn a_success_at_another_gateway_ends_a_failure() {
    let mut ledger = Ledger::default();
    let mut other = Ledger::default();
    let begun = Instant::now();
    let later = begun + Duration::from_secs(60);
    note(&mut ledger, "shop", outcome("orders", 0, DENIED), begun);
    assert!(fails(&mut ledger, later));
    let open = Vec::from_iter(ledger.open(later).map(|request| (request, PLACE)));
    assert!(other.watch(open.clone()).is_empty());
    note(&mut other, "shop", outcome("orders", 0, 0), later);
    other.watch(open).iter().for_each(|request| ledger.close(request));
    assert!(!fails(&mut ledger, later));
    assert!(other.watch(Vec::new()).is_empty() && other.is_empty());
}

#[test]
fn clients_cannot_fill_the_memory_or_hide_a_failure_behind_passing_errors() {
    let mut ledger = Ledger::default();
    let now = Instant::now();
    for number in 0..2 * APPLICATIONS_MAX {
        let name = number.to_string();
        for code in [5, 6, 7, 19, 20, 56] {
            note(&mut ledger, "shop", outcome(&name, 0, code), now);
        }
        note(&mut ledger, &name, outcome("orders", 0, NOT_ENOUGH_REPLICAS), now);
    }
    assert!(ledger.entries.len() == APPLICATIONS_MAX && !fails(&mut ledger, now));
    note(&mut ledger, "shop", outcome("orders", 0, DENIED), now);
    assert!(fails(&mut ledger, now) && ledger.entries.values().all(|all| all.len() <= ENTRIES_MAX));
}
