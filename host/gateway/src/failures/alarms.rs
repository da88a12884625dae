//! Finds the applications that fail because of a switch, and shows each with its causes and the command that returns it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use verbatim_monitor::quoted;
use verbatim_switch::{Era, Eras, Extent, Failure, FailureReport, OpenRequest, Refusal};

use super::outcomes::place;
use super::{Cause, Failures, RefusedRequest};
use crate::clients::Clients;
use crate::clusters::{Clusters, Role};
use crate::reports::Problems;

const INTERVAL: Duration = Duration::from_millis(400);
/// These limit the report, which must fit into one record, and the series of the metric.
const FAILURES_MAX: usize = 50;
const CAUSES_MAX: usize = 3;
const OPEN_MAX: usize = 100;
const CONNECTED_MAX: usize = 10_000;

struct Alarms<'a> {
    clusters: &'a Clusters,
    failures: &'a Failures,
    problems: &'a Problems,
    /// The applications that have been connected, each with the number of switches at its first connection.
    connected: BTreeMap<String, u16>,
    shown: BTreeMap<(String, Role), Shown>,
}

/// A failure, with what it was derived from.
struct Shown {
    switches: u16,
    refusals: Vec<RefusedRequest>,
    failure: Failure,
}

pub(crate) async fn keep_raising(
    clusters: &Clusters,
    clients: &Clients,
    failures: &Failures,
    problems: &Problems,
) {
    let mut alarms =
        Alarms { clusters, failures, problems, connected: BTreeMap::new(), shown: BTreeMap::new() };
    while clusters.target.is_some() {
        let due = failures.with_ledger(|ledger| ledger.due(Instant::now()));
        remember(clusters, &due);
        // Meanwhile, all gateways store the refusals from just before a switch.
        sleep(INTERVAL).await;
        let clients = clients.all();
        let eras = clusters.switch.gate.eras();
        for client in clients.iter().take(CONNECTED_MAX.saturating_sub(alarms.connected.len())) {
            alarms.connected.entry(client.application()).or_insert(eras.latest());
        }
        for refused in &due {
            let is_failure = era_of(&eras, refused).is_some_and(|era| alarms.is_new(era, refused));
            failures.with_ledger(|ledger| ledger.judge(refused, is_failure));
        }
        if eras.latest() > 0 {
            let succeeded = exchange_successes(clusters, failures, &eras);
            let shown = alarms.show(&eras);
            let open = failures.with_ledger(|ledger| ledger.open(Instant::now()).take(OPEN_MAX).collect());
            let report = FailureReport { switches: 0, failures: shown, open, succeeded };
            // A healthy gateway adds nothing to its record.
            let switches = if report == FailureReport::default() { 0 } else { eras.latest() };
            clusters.switch.report_failures(&FailureReport { switches, ..report });
        }
    }
}

impl Alarms<'_> {
    /// Returns true if the application did not have this error before the switch that began this era.
    fn is_new(&self, era: &Era, refused: &RefusedRequest) -> bool {
        let switch = &self.clusters.switch;
        let has_moved = || {
            self.connected.get(&refused.application).is_some_and(|switches| *switches < era.number)
                || switch.has_known_before(era, &refused.application)
        };
        let name = refused.subject.as_ref().map(|(_, name)| name.as_str());
        let was_refused = || switch.was_refused_before(era, Refusal { name, ..stored(refused) });
        let is_certain = matches!(refused.cause, Cause::Version(_));
        switch.returnable(era).is_some()
            && (is_certain || era.is_comparable() && has_moved() && !was_refused())
    }

    /// Updates the problems of the status page, which also logs when each begins and ends.
    fn show(&mut self, eras: &Eras) -> Vec<Failure> {
        let Self { clusters, failures, problems, .. } = *self;
        let mut all = BTreeMap::<_, Vec<_>>::new();
        for refused in failures.with_ledger(|ledger| ledger.failing(Instant::now())) {
            match era_of(eras, &refused) {
                Some(_) => all
                    .entry((refused.application.clone(), refused.goal.place.role))
                    .or_default()
                    .push(refused),
                None => failures.with_ledger(|ledger| ledger.judge(&refused, false)),
            }
        }
        let mut last = std::mem::take(&mut self.shown);
        for (key, refusals) in all.into_iter().take(FAILURES_MAX) {
            let same =
                last.remove(&key).filter(|one| one.switches == eras.latest() && one.refusals == refusals);
            let failure = same.map(|one| one.failure).or_else(|| described(clusters, eras, &refusals));
            set_problem(clusters, problems, &key, failure.as_ref());
            self.shown
                .extend(failure.map(|failure| (key, Shown { switches: eras.latest(), refusals, failure })));
        }
        last.keys().for_each(|key| set_problem(clusters, problems, key, None));
        self.shown.values().map(|one| one.failure.clone()).collect()
    }
}

/// Returns the era of a refusal, unless a later switch has moved its name.
fn era_of<'a>(eras: &'a Eras, refused: &RefusedRequest) -> Option<&'a Era> {
    let is_meant = |era: &&Arc<Era>| era.number == refused.goal.place.era;
    let era = match &refused.subject {
        Some((resource, name)) => Some(eras.of(*resource, name)).filter(is_meant),
        None if refused.cause == Cause::Login => eras.all().find(is_meant),
        // Its era remains for the other applications of its wave.
        None if eras.of_application(&refused.application).number > refused.goal.place.era => None,
        None => eras.all().find(is_meant),
    };
    era.map(Arc::as_ref)
}

fn stored(RefusedRequest { application, goal, cause, .. }: &RefusedRequest) -> Refusal<'_> {
    Refusal { application, api: goal.api, code: cause.code(), name: goal.name.as_deref() }
}

fn remember(clusters: &Clusters, due: &[RefusedRequest]) {
    let each = due.iter().filter_map(|refused| {
        let side = clusters.sides().find(|side| side.role == refused.goal.place.role)?;
        Some((&*side.link, stored(refused)))
    });
    clusters.switch.note_refusals(&Vec::from_iter(each));
}

/// Ends the failures whose requests have succeeded at any gateway. Returns those that have succeeded at this one.
fn exchange_successes(clusters: &Clusters, failures: &Failures, eras: &Eras) -> Vec<OpenRequest> {
    let reports = clusters.switch.failures_of_peers();
    let open = reports.iter().flat_map(|report| &report.open).filter_map(|request| {
        let era = eras.all().find(|era| era.number == request.era)?;
        Some((request.clone(), place(clusters, era)))
    });
    let open = open.collect();
    failures.with_ledger(|ledger| {
        reports.iter().flat_map(|report| &report.succeeded).for_each(|request| ledger.close(request));
        ledger.watch(open).into_iter().take(OPEN_MAX).collect()
    })
}

/// Describes the refusals of one application at one cluster.
fn described(clusters: &Clusters, eras: &Eras, refusals: &[RefusedRequest]) -> Option<Failure> {
    let first = refusals.first()?;
    let era = era_of(eras, first)?;
    let extents = refusals.iter().flat_map(|one| {
        let named = one.subject.clone().map(|(resource, name)| Extent::Name(resource, name));
        let further = match one.cause {
            Cause::Login => Some(Extent::Everything),
            Cause::Code(_) if one.goal.name.is_some() || one.is_of_transaction() => None,
            _ => Some(Extent::Used),
        };
        named.into_iter().chain(further)
    });
    let other = &clusters.other_side(era)?.link;
    let arguments = eras.way_back(&first.application, &Vec::from_iter(extents), era, other);
    let causes = BTreeSet::from_iter(refusals.iter().map(|one| {
        let subject = one.subject.as_ref().map(|(resource, name)| (*resource, name.as_str()));
        one.cause.described(one.api, subject, one.topic.as_deref())
    }));
    let arguments = Vec::from_iter(arguments.iter().map(|argument| quoted(argument)));
    Some(Failure {
        application: first.application.clone(),
        cluster_id: clusters.switch.returnable(era)?.clone(),
        causes: causes.into_iter().take(CAUSES_MAX).collect(),
        command: format!("verbatim migrate --direct --live {}", arguments.join(" ")),
    })
}

fn set_problem(
    clusters: &Clusters,
    problems: &Problems,
    (application, role): &(String, Role),
    failure: Option<&Failure>,
) {
    let cluster =
        String::from_iter(clusters.sides().filter(|side| side.role == *role).map(|side| side.address()));
    let subject = format!("failing application {application} at {cluster}");
    let Some(Failure { causes, command, .. }) = failure else {
        return problems.set(&subject, None::<&str>, "");
    };
    let reasons = Vec::from_iter(causes.iter().map(|cause| cause.reason.as_str())).join("; ");
    let remedies = Vec::from_iter(BTreeSet::from_iter(causes.iter().map(|cause| cause.remedy.as_str())));
    problems.set(
        &subject,
        Some(format!("{application} fails since its switch: {reasons}")),
        &format!("Either {}, or return the application: `{command}`", remedies.join(" and ")),
    );
}
