//! Determines the actions of a mirror without changing anything.

mod direct;
mod notes;
mod partitions;
mod planner;
mod readable;
mod settings;
mod types;

use std::collections::BTreeMap;
use std::pin::Pin;

use verbatim_client::BoxFuture;
use verbatim_client::cluster::Cluster;

use super::config::MirrorConfig;
use super::discover::{Discovered, check_clusters, discover};
use super::error::MirrorError;
use super::status::StatusRegistry;
use super::target::{Copies, Target};
use super::{groups, security};
use crate::combiner::CALLERS_MAX;
use crate::direct::{DirectConfig, Effort};
use crate::inventory::{Inventory, Item, State};
use crate::verify::Both;
use crate::{configs, progress};
use direct::TargetAbilities;
pub use direct::{Rehearsal, rehearse};
use notes::{described, is_unlisted, of_settings_and_groups};
use partitions::SourceLogs;
use planner::{Findings, Planner};
use types::DirectNote;
pub use types::{OpenTransaction, Plan, PlannedCopy, PlannedPartition, PlannedTopic, Preview, Step};

/// A boxed future is not compiled again by each caller.
type Planning<'a, T> = Pin<Box<dyn Future<Output = Result<T, MirrorError>> + Send + 'a>>;

/// Returns the first actions that a mirror with this configuration would take. Changes neither cluster.
///
/// # Errors
/// One of the clusters does not answer, no topic matches, or the security settings are not accessible.
#[inline(never)]
pub fn plan(config: &MirrorConfig) -> Planning<'_, Plan> {
    Box::pin(async {
        let (Preview { plan, .. }, error) = compare(config, None).await?;
        error.map_or(Ok(plan), Err)
    })
}

/// Does the same as [`plan`], and also returns the inventory. Its items are [`State::Planned`] if the mirror would copy
/// them, and have the state that they would get otherwise.
///
/// # Errors
/// One of the clusters does not answer, or no topic matches.
#[inline(never)]
pub fn dry_run(config: &MirrorConfig) -> Planning<'_, (Plan, Inventory)> {
    Box::pin(async { compare(config, None).await.map(|(preview, _)| (preview.plan, preview.inventory)) })
}

/// Does the same as [`dry_run`], with more results. If `will_join` is true, the target is a Kafka cluster without these topics
/// that a host is going to join.
///
/// # Errors
/// As [`dry_run`].
#[inline(never)]
pub fn preview(config: &MirrorConfig, will_join: bool) -> Planning<'_, Preview> {
    Box::pin(async move {
        // Such a cluster treats the configs of a direct copy like those of an exact one after its promotion.
        let mut config = config.clone();
        let mut comparing = DirectConfig::default();
        comparing.probes = false;
        if will_join {
            config.target_config.set_direct(comparing);
        }
        Ok(compare(&config, will_join.then(|| Cluster::new(config.source.clone()))).await?.0)
    })
}

/// Returns the results, and the first error about security settings. `exact` is the source of a host that is going to join.
async fn compare(
    config: &MirrorConfig,
    exact: Option<Cluster>,
) -> Result<(Preview, Option<MirrorError>), MirrorError> {
    let (source, target) = config.clusters();
    let selection = config.selection();
    let is_exact = exact.is_some() || config.target_config.direct().is_none();
    let source = exact.unwrap_or(source);
    check_clusters(&source, &target).await?;
    let clusters = Both { source: &source, target: &target };
    let admin = Target::new(config, clusters);
    let registry = StatusRegistry::new().0;
    let at_source = crate::direct::Copies::new(&config.source);
    let Discovered { wanted, paused, mut items, warnings, .. } =
        discover(config, &selection, clusters, &admin, &at_source, |_| false).await?;
    source.topics_left_out().inspect(|why| tracing::warn!("{why}"));
    if wanted.is_empty() && paused.is_empty() && items.iter().all(|item| item.state <= State::Unmatched) {
        return Err(MirrorError::NoTopic { patterns: selection.patterns() });
    }
    let mut notes = described(items.iter().filter(|item| item.state != State::Paused));
    let names: Vec<&str> = wanted.iter().map(|topic| topic.name.as_str()).collect();
    let refused = config.rename.refused(names.iter().copied());
    let mut sources = configs::read(&source, &names).await.map_err(MirrorError::Source)?;
    let first = names.first().map(|name| config.rename.target_name(name));
    let cluster = admin.defaults(first.as_deref()).await.map_err(MirrorError::Target)?;
    config.log_returning_copies(cluster.as_ref());
    let allowed = match admin.direct().filter(|direct| direct.config.probes) {
        Some(direct) => Some(TargetAbilities::probe(direct).await),
        None => None,
    };
    notes.extend(allowed.iter().flatten().map(TargetAbilities::note));
    let planner = Planner {
        allowed,
        is_exact,
        source: &source,
        logs: SourceLogs::new(&source),
        target: &target,
        config,
        admin,
        registry,
        copies: Copies::default(),
        cluster,
    };
    // Topics that are planned at the same time share their requests.
    let mut planning: Vec<BoxFuture<'_, _>> = Vec::new();
    for info in wanted.iter().chain(&paused) {
        planning.push(Box::pin(planner.topic(info, sources.remove(&info.name), refused.get(&info.name))));
    }
    let results = Results::of(progress::counting("topics checked", CALLERS_MAX, planning).await);
    let Results { topics, items: of_topics, effort, caveats, mut dangers, reach } = results;
    let (of_groups, groups, group_warnings) = groups::plan(config, &reach).await;
    notes.extend(of_settings_and_groups(&of_topics, &of_groups));
    notes.extend(warnings.into_iter().chain(group_warnings.clone()));
    let copied = topics.iter().filter(|topic| matches!(topic.step, Step::Create | Step::GoOn));
    let names = copied.map(|topic| (topic.topic.clone(), topic.target_topic.clone())).collect();
    let security = security::plan(config, clusters, &names).await;
    notes.extend(described(security.items.iter().filter(|item| is_unlisted(item))));
    items.extend([of_topics, of_groups, security.items].concat());
    let plan = Plan { topics, groups, security: security.changes, notes };
    let inventory = Inventory::new(items);
    let filling = effort.sum();
    let additions = security.additions;
    dangers.extend(inventory.dangers());
    let preview = Preview { plan, inventory, filling, effort, additions, dangers, caveats, group_warnings };
    Ok((preview, security.error))
}

/// The results of all topics.
#[derive(Default)]
struct Results {
    topics: Vec<PlannedTopic>,
    items: Vec<Item>,
    /// The estimated time for all gaps.
    effort: Effort,
    caveats: BTreeMap<String, Vec<String>>,
    dangers: Vec<String>,
    /// The ends that the copies would reach.
    reach: groups::Copies,
}

impl Results {
    fn of(all: Vec<(PlannedTopic, Findings)>) -> Self {
        let mut results = Self::default();
        for (mut planned, Findings { items, direct_notes, effort, reach }) in all {
            let texts = direct_notes.into_iter().map(|note| results.add_note(&planned.topic, note));
            planned.notes.splice(..0, texts);
            for (partition, limit) in reach {
                results.reach.add(&partition, &planned.target_topic, limit);
            }
            results.items.extend(items);
            results.effort.merge(effort);
            results.topics.push(planned);
        }
        results.topics.sort_by(|one, other| one.topic.cmp(&other.topic));
        results
    }

    /// Adds a note to the caveats and the dangers if it is one, and returns its text.
    fn add_note(&mut self, topic: &str, note: DirectNote) -> String {
        let text = match note {
            DirectNote::Filling(text) => return text,
            DirectNote::Caveat(text) => text,
            DirectNote::Danger(text) => {
                self.dangers.push(format!("{topic}: {text}"));
                text
            }
        };
        self.caveats.entry(text.clone()).or_default().push(topic.to_owned());
        text
    }
}
