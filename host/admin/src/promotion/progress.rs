//! Promotes all topics together. Each host has one request in flight, with all its topics that are due.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use tokio::task::JoinSet;
use tokio::time::sleep;
use verbatim_net::backoff::Patience;
use verbatim_protocol::promotion::Obstacle;

use super::growth::{self, Growth};
use super::hosts::Hosts;
use super::request::{Accepted, Outcome, Refusal, Request, Response};
use super::select::{Selected, TOPICS_MAX};
use crate::Notify;
use crate::patience::is_temporary;

/// The intervals between attempts after a refusal, between checks of a source, and between requests for the progress.
const REFUSAL_PAUSE: Duration = Duration::from_millis(500);
const SOURCE_PAUSE: Duration = Duration::from_millis(250);
const PROGRESS_PAUSE: Duration = Duration::from_millis(100);
/// The interval at which topics that have become due are sent.
const TICK: Duration = Duration::from_millis(20);
/// The time after which the steps of promotions are shown.
const STEPS_FROM: Duration = Duration::from_secs(5);

/// The choices of the operator.
#[derive(Clone, Copy)]
pub(super) struct Rules {
    pub(super) accepted: Accepted,
    pub(super) dry_run: bool,
    /// True if refusals that a mirror can resolve are retried.
    pub(super) waits: bool,
    /// The time for which the source must not have grown.
    pub(super) quiet: Duration,
}

/// A topic without a final outcome.
struct Open<'a> {
    selected: &'a Selected,
    /// The host to ask, unless it must be found again.
    host: Option<i32>,
    due: Instant,
    /// True if the next request only asks about the source.
    checks: bool,
    /// The time at which the command began to watch the source.
    watched: Option<Instant>,
    patience: Patience,
}

/// The progress of all promotions.
pub(super) struct Progress<'a> {
    rules: Rules,
    notify: Notify<'a>,
    began: Instant,
    open: BTreeMap<String, Open<'a>>,
    pub(super) outcomes: BTreeMap<String, Outcome>,
    /// The copies whose source no mirror observes.
    pub(super) unobserved: BTreeSet<String>,
    /// The steps and reasons that were reported.
    shown: BTreeSet<String>,
    /// The reason why a topic was given up without a response.
    failure: Option<anyhow::Error>,
}

/// A request that has ended, with its host.
type Ended = (i32, Request, anyhow::Result<Vec<Response>>);

impl<'a> Progress<'a> {
    /// Begins with all topics of hosts that have no outcome yet.
    pub(super) fn new(
        rules: Rules,
        notify: Notify<'a>,
        topics: &'a BTreeMap<String, Selected>,
        outcomes: BTreeMap<String, Outcome>,
    ) -> Self {
        let began = Instant::now();
        let open =
            topics.iter().filter(|(name, selected)| !selected.is_direct && !outcomes.contains_key(*name));
        let open = open.map(|(name, selected)| {
            let host = Some(selected.host);
            let checks = rules.checks(selected);
            (
                name.clone(),
                Open { selected, host, due: began, checks, watched: None, patience: Patience::default() },
            )
        });
        let open = open.collect();
        let unobserved = BTreeSet::new();
        let shown = BTreeSet::new();
        Self { rules, notify, began, open, outcomes, unobserved, shown, failure: None }
    }

    /// Runs until each topic has its outcome. Fails if one has none because no host answers.
    pub(super) async fn run(&mut self, hosts: &mut Hosts<'_>) -> anyhow::Result<()> {
        let mut flying = JoinSet::<Ended>::new();
        let mut busy = BTreeSet::new();
        while !self.open.is_empty() {
            self.route(hosts).await;
            let idle: BTreeSet<i32> = self.open.values().filter_map(|open| open.host).collect();
            for node in &idle - &busy {
                if let Some(request) = self.request(hosts, node) {
                    busy.insert(node);
                    flying.spawn(async move {
                        let responses = request.send().await;
                        (node, request, responses)
                    });
                }
            }
            let (node, request, responses) = tokio::select! {
                Some(ended) = flying.join_next() => ended?,
                () = sleep(TICK) => continue,
            };
            busy.remove(&node);
            let names = request.topics.into_iter().map(|(name, _)| name);
            match responses {
                Ok(responses) => {
                    names.zip(responses).for_each(|(name, one)| self.answered(name, one, hosts.is_in_cluster))
                }
                Err(error) if !hosts.is_in_cluster => return Err(error),
                Err(error) => {
                    hosts.forget(node);
                    self.unanswered(names, error.context(format!("host {node}")));
                }
            }
        }
        self.failure.take().map_or(Ok(()), Err)
    }

    /// Finds the hosts of the topics that are due and have none.
    async fn route(&mut self, hosts: &mut Hosts<'_>) {
        let now = Instant::now();
        let lost = self.open.iter().filter(|(_, open)| open.host.is_none() && open.due <= now);
        let lost: BTreeSet<String> = lost.map(|(name, _)| name.clone()).collect();
        if lost.is_empty() {
            return;
        }
        let routes = async {
            let metadata = hosts.metadata().await?;
            hosts.route(&metadata, &lost).await
        };
        match routes.await {
            Ok(routes) => {
                self.open
                    .iter_mut()
                    .for_each(|(name, open)| open.host = open.host.or(routes.get(name).copied()));
            }
            Err(error) => self.unanswered(lost.into_iter(), error),
        }
    }

    /// Returns the request with the topics that have waited longest for a host.
    fn request(&mut self, hosts: &Hosts<'_>, node: i32) -> Option<Request> {
        let own = self.open.iter_mut().filter(|(_, open)| open.host == Some(node));
        let now = Instant::now();
        let Some(host) = hosts.get(node) else {
            own.for_each(|(_, open)| open.host = None);
            return None;
        };
        let mut due: Vec<_> = own.collect();
        due.sort_by_key(|(_, open)| open.due);
        let checks = due.first().filter(|(_, open)| open.due <= now)?.1.checks;
        // A standalone host answers only after the whole promotion. In a cluster, topics that are due a little later share
        // the request, or they would drift apart.
        let (most, until) = if hosts.is_in_cluster { (TOPICS_MAX, now + TICK) } else { (1, now) };
        let due = due.into_iter().filter(|(_, open)| open.due <= until && open.checks == checks).take(most);
        Some(Request {
            host,
            is_in_cluster: hosts.is_in_cluster,
            topics: due.map(|(name, open)| (name.clone(), open.selected.clone())).collect(),
            accepted: self.rules.accepted,
            only_check: checks || self.rules.dry_run,
        })
    }

    fn unanswered(&mut self, names: impl Iterator<Item = String>, error: anyhow::Error) {
        let mut is_given_up = false;
        for name in names {
            if !(is_temporary(&error) && self.retry(&name)) {
                self.open.remove(&name);
                is_given_up = true;
            }
        }
        if is_given_up {
            self.failure = Some(error);
        } else {
            self.show(format!("waiting: {error:#}"));
        }
    }

    /// Lets a topic begin again at the host that then leads it. Returns false if it has failed for too long.
    fn retry(&mut self, name: &str) -> bool {
        let has_begun = matches!(self.outcomes.get(name), Some(Outcome::Runs(_)));
        let Some(open) = self.open.get_mut(name) else { return false };
        let Some(pause) = open.patience.pause() else { return false };
        open.host = None;
        open.due = Instant::now() + pause;
        open.watched = None;
        open.checks = !has_begun && self.rules.checks(open.selected);
        true
    }

    fn answered(&mut self, name: String, response: Response, is_in_cluster: bool) {
        let Some(open) = self.open.get_mut(&name) else { return };
        if let Outcome::Refused(refusal) = &response.outcome {
            // A host that has just taken over has not heard from the mirror yet.
            let is_new_host =
                open.patience.has_failed() && refusal.tokens.contains(&Obstacle::SourceUnknown.name());
            if is_in_cluster && (response.is_temporary || is_new_host) && self.retry(&name) {
                return self.show(format!("waiting: {}", refusal.text));
            }
        }
        let Some(open) = self.open.get_mut(&name) else { return };
        if !open.checks || !matches!(response.outcome, Outcome::Done(_)) {
            return self.conclude(name, response.outcome);
        }
        let watched = open.watched.get_or_insert_with(Instant::now).elapsed();
        let growth = growth::judge(response.activity, watched, self.rules.quiet);
        if growth == Growth::Unobserved {
            self.unobserved.insert(name.clone());
        }
        let outcome = match growth {
            Growth::Grows => Outcome::Refused(growth::refusal(&name)),
            Growth::PartlyObserved => Outcome::Refused(growth::partly_observed(&name)),
            Growth::Undecided => return open.due = Instant::now() + SOURCE_PAUSE,
            Growth::Quiet | Growth::Unobserved if self.rules.dry_run => response.outcome,
            // The topic stays due, so that its promotion follows the check at once.
            Growth::Quiet | Growth::Unobserved => return open.checks = false,
        };
        self.conclude(name, outcome);
    }

    /// Records an outcome, and decides whether the topic is asked about again.
    fn conclude(&mut self, name: String, outcome: Outcome) {
        let is_first = !self.outcomes.contains_key(&name);
        let (outcome, pause) = match outcome {
            Outcome::Refused(refusal @ Refusal { may_pass: true, .. }) if self.rules.waits => {
                if is_first {
                    (self.notify)(&waiting(&name, &refusal));
                }
                (Outcome::Waits(refusal), Some(REFUSAL_PAUSE))
            }
            Outcome::Runs(step) if !self.rules.dry_run => {
                if self.began.elapsed() > STEPS_FROM && self.shown.insert(step.clone()) {
                    (self.notify)(&format!("promoting {name}: {step}"));
                }
                (Outcome::Runs(step), Some(PROGRESS_PAUSE))
            }
            Outcome::Done(_) if !is_first => (Outcome::Done("promoted"), None),
            outcome => (outcome, None),
        };
        match self.open.get_mut(&name).zip(pause) {
            Some((open, pause)) => {
                open.due = Instant::now() + pause;
                open.patience = Patience::default();
                open.checks = matches!(outcome, Outcome::Waits(_)) && self.rules.checks(open.selected);
            }
            None => _ = self.open.remove(&name),
        }
        self.outcomes.insert(name, outcome);
    }

    /// Reports a reason for waiting, once for all topics.
    fn show(&mut self, message: String) {
        let cause = message.split(", topic=`").next().unwrap_or_default();
        if self.shown.insert(cause.to_owned()) {
            (self.notify)(&message);
        }
    }
}

pub(super) fn waiting(topic: &str, refusal: &Refusal) -> String {
    format!("error: topic {topic} cannot be promoted yet, waiting: {}", refusal.text)
}

impl Rules {
    /// Returns true if the source of a topic must be quiet before its promotion.
    fn checks(self, selected: &Selected) -> bool {
        selected.is_copy() && !self.accepted.missing_records
    }
}
