//! Decides from the replies that the gateways have collected whether each application may log in and work at the target.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use verbatim_client::BoxFuture;
use verbatim_client::cluster::Acl;
use verbatim_mirror::permissions::{Operation, Prediction, Question, predict};

use super::{CutOver, PAUSE};
use crate::ignored::Ignored as _;
use crate::named;
use crate::records::moving_set::MovingSet;
use crate::records::replies::{self, INTERVAL_MIN, Need, Needs, Permission, Replies};
use crate::records::report::Report;
use crate::records::route::Stage;
use crate::verdicts::{Concern, Verdict};

/// The time in which a gateway with few applications asks again, and reports it.
const ASKED_WITHIN: Duration = INTERVAL_MIN.saturating_add(Duration::from_secs(2));

/// A need of an application, with what one gateway has heard.
struct Case<'a> {
    application: &'a str,
    need: &'a Need,
    question: Question<'a>,
}

/// The concerns, and true if newer replies may change them.
type Outcome = (Vec<Concern>, bool);

impl CutOver {
    /// Returns the concerns about logins and permissions, given the ACLs that the migration will create.
    pub fn check_permissions<'a>(&'a self, planned: &'a BTreeSet<Acl>) -> BoxFuture<'a, Vec<Concern>> {
        Box::pin(async move {
            let begun = Instant::now();
            let mut heard = None;
            let mut outcome = Outcome::default();
            // If the cluster does not answer, its last state counts, and the next step of the command says so.
            self.home.store.sync().await.ignored("the gateways' replies about permissions may be outdated");
            // Later needs do not prolong the wait.
            let needs = self.home.observation().needs();
            loop {
                let route = self.home.route().unwrap_or_default();
                // An attempt has made the gateways ask again.
                let is_attempt = route.stage != Stage::Serving;
                let mut reports = self.reports(&route).unwrap_or_default();
                if reports.iter().any(Report::is_recent) {
                    reports.retain(Report::is_recent);
                }
                let replies = Vec::from_iter(reports.into_iter().map(|report| report.checked?.replies));
                if heard.as_ref() != Some(&replies) {
                    let is_prompt = is_attempt || replies::interval(needs.len()) == INTERVAL_MIN;
                    outcome = self.judge_replies(&needs, &replies, planned, is_prompt).await;
                }
                if !outcome.1 || is_attempt || begun.elapsed() > ASKED_WITHIN {
                    return outcome.0;
                }
                heard = Some(replies);
                sleep(PAUSE).await;
                self.home
                    .store
                    .sync()
                    .await
                    .ignored("the gateways' replies about permissions may be outdated");
            }
        })
    }

    /// Judges the replies of each gateway. With `is_prompt`, they are newer than the command's look at the ACLs, or soon will be.
    async fn judge_replies(
        &self,
        needs: &Needs,
        gateways: &[Option<BTreeMap<String, Replies>>],
        planned: &BTreeSet<Acl>,
        is_prompt: bool,
    ) -> Outcome {
        let is_home = Arc::ptr_eq(&self.home, &self.target);
        let mut concerns = BTreeSet::new();
        let mut cases = Vec::new();
        let mut is_outdated = false;
        for (application, all) in needs {
            let moving = self.moving_needs(all, is_home);
            let heard = Vec::from_iter(gateways.iter().flatten().filter_map(|one| one.get(application)));
            if moving.is_empty() {
                continue;
            } else if heard.is_empty() {
                let can_ask = gateways.is_empty() || gateways.iter().any(Option::is_some);
                is_outdated |= can_ask;
                concerns.insert(unasked(application, can_ask));
            }
            for replies in heard {
                if let Some(why) = &replies.refusal {
                    concerns.insert(refused(application, why));
                    continue;
                }
                is_outdated |= (1..all.len()).contains(&replies.asked);
                let user = replies.users.get(usize::from(!is_home)).and_then(Option::as_ref);
                cases.extend(moving.iter().filter(|need| !replies.needless.contains(need)).map(|need| {
                    let (resource, operation) = in_acls(need.permission);
                    let question = Question {
                        principal: user.map(|user| user.principal.as_str()),
                        is_guess: user.is_none_or(|user| user.is_guess),
                        resource,
                        name: &need.name,
                        operation: operation as i8,
                        reply: replies.to(need, all.len()),
                    };
                    Case { application, need, question }
                }));
            }
        }
        let questions = Vec::from_iter(cases.iter().map(|case| case.question));
        let predictions = predict(&self.target.cluster, planned, &questions).await;
        let predictions = predictions.unwrap_or_else(|_| vec![Prediction::Unknown; questions.len()]);
        is_outdated |= is_prompt && predictions.contains(&Prediction::Disputed);
        concerns.extend(lacking(&cases, &predictions, is_prompt));
        (concerns.into_iter().collect(), is_outdated)
    }

    /// Returns the needs of an application that the target must meet after this switch, and does not meet yet.
    fn moving_needs<'a>(&self, all: &'a BTreeSet<Need>, is_home: bool) -> Vec<&'a Need> {
        // A coordinator checks Read on the placeholders.
        let has_moving_group = matches!(&self.moving_set, MovingSet::Wave(share)
            if all.iter().any(|need| need.permission == Permission::Group && share.groups.contains(&need.name)));
        let moves = |need: &&Need| {
            let owner = self.home.owner(&self.placement, need.resource(), &need.name);
            let is_taken = self.home.is_taken(&self.moving_set, (need.resource(), &need.name), owner);
            owner.is_away == is_home && (is_taken || has_moving_group && need.permission == Permission::Read)
        };
        all.iter().filter(moves).collect()
    }
}

const fn in_acls(permission: Permission) -> (i8, Operation) {
    match permission {
        Permission::Read => (Acl::TOPIC, Operation::Read),
        Permission::Write => (Acl::TOPIC, Operation::Write),
        Permission::Group => (Acl::GROUP, Operation::Read),
        Permission::Transaction => (Acl::TRANSACTIONAL_ID, Operation::Write),
    }
}

fn lacking(cases: &[Case<'_>], predictions: &[Prediction], is_prompt: bool) -> Vec<Concern> {
    let mut found = BTreeMap::<_, BTreeSet<_>>::new();
    for (case, prediction) in cases.iter().zip(predictions) {
        let verdict = match prediction {
            Prediction::Allowed => continue,
            Prediction::Denied => Verdict::WillFail,
            Prediction::Disputed if is_prompt => Verdict::WillFail,
            Prediction::Disputed | Prediction::Unknown => Verdict::Unknown,
        };
        found.entry((case.application, verdict)).or_default().insert(case.need.to_string());
    }
    let concerns = found.into_iter().filter_map(|((application, verdict), needs)| {
        let needs = named(needs)?;
        let (reason, remedy) = match verdict {
            Verdict::WillFail => {
                (format!("the target denies it {needs}"), "grant this at the target, or add --acls")
            }
            _ => (
                format!("the target does not show yet whether it will have {needs}"),
                "check its permissions at the target yourself",
            ),
        };
        Some(Concern { application: application.to_owned(), verdict, reason, remedy: remedy.to_owned() })
    });
    concerns.collect()
}

fn refused(application: &str, why: &str) -> Concern {
    Concern {
        application: application.to_owned(),
        verdict: Verdict::WillFail,
        reason: format!("it cannot log in at the target: {why}"),
        remedy: "create its user there, or correct its file for the gateways".to_owned(),
    }
}

fn unasked(application: &str, can_ask: bool) -> Concern {
    let remedy = match can_ask {
        true => "repeat the command while it is connected, or give the gateways a file with its login",
        false => "upgrade the gateways",
    };
    Concern {
        application: application.to_owned(),
        verdict: Verdict::Unknown,
        reason: "no gateway has tried its login at the target".to_owned(),
        remedy: remedy.to_owned(),
    }
}
