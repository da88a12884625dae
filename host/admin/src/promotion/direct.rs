//! Promotes direct copies, which need no host.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use tokio::time::sleep;
use verbatim_client::cluster::ClusterError;
use verbatim_mirror::direct::{NotPromoted, Promoted, Promoter, PromotionOptions, Role, STATE_TOPIC};
use verbatim_mirror::selection::{self, Selection};
use verbatim_net::client::Connection;
use verbatim_protocol::messages::MetadataResponse;
use verbatim_protocol::names::HOSTS_TOPIC;
use verbatim_protocol::promotion::SourceActivity;
use verbatim_protocol::topic_properties::{EXACT, REPORT};

use super::growth::{self, Growth};
use super::progress::{Rules, waiting};
use super::request::{Outcome, Refusal};
use super::select::{self, Selected};
use crate::Notify;
use crate::connect::{self, Bootstrap};
use crate::patience::connect_again;

/// The interval between two looks at the state topic.
const PAUSE: Duration = Duration::from_millis(250);
/// The time that a change of the source may need to appear in a checkpoint.
const CHECKPOINT_LAG: Duration = Duration::from_secs(3);
/// The attempts of a request. They take 30 seconds, in which a failed leader is replaced.
const ATTEMPTS: u32 = 20;

/// A cluster with a state topic.
pub(super) struct Direct {
    promoter: Promoter,
    /// The selected topics that need no host.
    pub(super) topics: BTreeMap<String, Selected>,
    /// The selection, unless hosts must be asked about some of its topics.
    pub(super) selected: Option<selection::Selected>,
}

/// A copy without a final outcome.
struct Watched {
    /// The ends of its source, and the times at which the command began to watch them and saw them change.
    ends: Option<BTreeMap<i32, i64>>,
    since: Instant,
    changed: Instant,
}

impl Direct {
    /// Returns `None` if the cluster has no direct copies that this user can see.
    pub(super) async fn find(
        first: &Connection,
        bootstrap: &Bootstrap,
        selection: &Selection,
    ) -> anyhow::Result<Option<Self>> {
        let response = connect::all_topics(first).await?;
        let lists = |name: &str| select::named(&response).any(|(listed, _)| listed == name);
        if !lists(STATE_TOPIC) {
            return Ok(None);
        }
        let selected = selection.select(select::named(&response));
        select::check_names(selection, &response, &selected.topics)?;
        let mut config = bootstrap.cluster();
        config.attempts_max = config.attempts_max.max(ATTEMPTS);
        let promoter = Promoter::new(&config);
        let mut roles = promoter.roles(&names(&selected.topics)).await.map_err(unreadable)?;
        // Only a host knows whether it is still handing a topic over.
        roles.retain(|_, role| *role != Role::Other && (*role != Role::Normal || !lists(HOSTS_TOPIC)));
        let mut topics = BTreeMap::new();
        for (name, role) in roles {
            let properties = match role {
                Role::Copy(copy) => {
                    vec![(EXACT.to_owned(), "true".to_owned()), (REPORT.to_owned(), copy.report)]
                }
                _ => Vec::new(),
            };
            let described = Selected::new(&name, -1, Ok(properties.into_iter().collect()))?;
            topics.insert(name, Selected { is_direct: true, ..described });
        }
        let selected = (topics.len() == selected.topics.len()).then_some(selected);
        Ok(Some(Self { promoter, topics, selected }))
    }

    /// Promotes the topics that have no outcome yet. Adds those whose source no mirror observes to `unobserved`.
    pub(super) async fn promote(
        &self,
        rules: Rules,
        notify: Notify<'_>,
        outcomes: &mut BTreeMap<String, Outcome>,
        unobserved: &mut BTreeSet<String>,
    ) -> anyhow::Result<()> {
        let mut options = PromotionOptions::default();
        options.ignores_report = true;
        options.only_check = true;
        options.allows_missing_records = rules.accepted.missing_records;
        options.allows_wrong_records = rules.accepted.wrong_records;
        options.allows_other_configs = rules.accepted.other_configs;
        let open = self.topics.keys().filter(|name| !outcomes.contains_key(*name));
        let mut open: BTreeMap<String, Watched> = open.map(|name| (name.clone(), Watched::new())).collect();
        let mut has_looked = false;
        while !open.is_empty() {
            let mut due = BTreeSet::new();
            let roles = self.promoter.roles(&names(open.keys())).await.map_err(unreadable)?;
            let mut results = Vec::new();
            for (name, watched) in &mut open {
                match watched.growth(roles.get(name), rules) {
                    Growth::Grows => results.push((name.clone(), Outcome::Refused(growth::refusal(name)))),
                    growth @ (Growth::Quiet | Growth::Unobserved) => {
                        unobserved.extend((growth == Growth::Unobserved).then(|| name.clone()));
                        due.insert(name.clone());
                    }
                    _ => {}
                }
            }
            if !std::mem::replace(&mut has_looked, true) {
                // A refusal need not wait until the source is quiet.
                let checked =
                    self.call(open.keys().filter(|name| !due.contains(*name)), &options, notify).await?;
                let is_refused =
                    |one: &Outcome| matches!(one, Outcome::Refused(refusal) if !refusal.tokens.is_empty());
                results.extend(checked.into_iter().filter(|(_, one)| is_refused(one)));
            }
            options.only_check = rules.dry_run;
            results.extend(self.call(&due, &options, notify).await?);
            for (name, outcome) in results {
                let outcome = match outcome {
                    Outcome::Refused(refusal @ Refusal { may_pass: true, .. }) if rules.waits => {
                        if !outcomes.contains_key(&name) {
                            notify(&waiting(&name, &refusal));
                        }
                        Outcome::Waits(refusal)
                    }
                    outcome => {
                        open.remove(&name);
                        outcome
                    }
                };
                outcomes.insert(name, outcome);
            }
            if !open.is_empty() {
                sleep(PAUSE).await;
            }
        }
        Ok(())
    }

    async fn call<'a>(
        &self,
        topics: impl IntoIterator<Item = &'a String>,
        options: &PromotionOptions,
        notify: Notify<'_>,
    ) -> anyhow::Result<Vec<(String, Outcome)>> {
        let topics = names(topics);
        if topics.is_empty() {
            return Ok(Vec::new());
        }
        let results = self.promoter.promote(&topics, options).await.map_err(unreadable)?;
        for (name, result) in &results {
            if let Ok(Promoted::Now { other_configs: Some(why), .. }) = result {
                notify(&format!("warning: {name} is promoted, but {why}"));
            }
        }
        Ok(results.into_iter().map(|(name, result)| (name, outcome(result))).collect())
    }
}

impl Watched {
    fn new() -> Self {
        Self { ends: None, since: Instant::now(), changed: Instant::now() }
    }

    /// Judges the source by the checkpoints of a running mirror.
    fn growth(&mut self, role: Option<&Role>, rules: Rules) -> Growth {
        let Some(Role::Copy(copy)) = role.filter(|_| !rules.accepted.missing_records) else {
            return Growth::Quiet;
        };
        if self.ends.replace(copy.source_ends.clone()).is_some_and(|before| before != copy.source_ends) {
            self.changed = Instant::now();
        }
        let activity = SourceActivity::new(self.changed.elapsed(), Duration::ZERO, Duration::ZERO);
        growth::judge(
            copy.is_observed.then_some(activity),
            self.since.elapsed().saturating_sub(CHECKPOINT_LAG),
            rules.quiet,
        )
    }
}

/// Returns the metadata of all topics, for the report.
pub(super) async fn metadata(bootstrap: &Bootstrap) -> anyhow::Result<MetadataResponse> {
    Ok(connect::all_topics(&connect_again(bootstrap).await?).await?)
}

fn outcome(result: Result<Promoted, NotPromoted>) -> Outcome {
    match result {
        Ok(Promoted::Now { .. }) => Outcome::Done("promoted"),
        Ok(Promoted::Possible) => Outcome::Done("can be promoted"),
        Ok(_) => Outcome::Done("already normal"),
        Err(NotPromoted { text, has_begun: true, .. }) => Outcome::Runs(text),
        Err(NotPromoted { text, reasons, may_pass, .. }) => {
            Outcome::Refused(Refusal { text, tokens: reasons, may_pass })
        }
    }
}

fn names<'a>(topics: impl IntoIterator<Item = &'a String>) -> Vec<&'a str> {
    topics.into_iter().map(String::as_str).collect()
}

fn unreadable(error: ClusterError) -> anyhow::Error {
    match error.is_unauthorized() {
        true => anyhow::anyhow!(
            "the promotion of direct copies needs Read and Write on {STATE_TOPIC}: {}",
            error.cause()
        ),
        false => anyhow::anyhow!(
            "the state of the direct copies cannot be read: {}; repeat this command",
            error.explained()
        ),
    }
}
