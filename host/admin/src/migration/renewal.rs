//! Deletes the topics of the target that are copied again, and keeps the commits for them.
//!
//! The commits are stored at the target before the deletion. If the command dies, its repetition or a gateway restores them.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use regex::Regex;
use tokio::time::{Instant, sleep};
use verbatim_client::cluster::{TopicInfo, Topics};
use verbatim_mirror::direct::Commits;
use verbatim_mirror::mirror::create_placeholders;
use verbatim_protocol::names::all_of;
use verbatim_switch::Ignored as _;
use verbatim_switch::pause_point;

use super::clusters::{Client, Clusters};
use super::config::MigrationConfig;
use super::deletion;
use super::groups::{self, Groups};
use super::plan::Plan;
use super::roles::{AsFound, Role};
use crate::offsets::{Ends, ends};

/// The time for which open transactions with offsets may delay a renewal, and the pause between two looks.
const PENDING_MAX: Duration = Duration::from_secs(4);
const PENDING_PAUSE: Duration = Duration::from_millis(100);

/// Deletes the topics that the plan replaces.
pub(super) async fn replace(config: &MigrationConfig, plan: &Plan) -> anyhow::Result<()> {
    let Some(found) = &plan.replaced else { return Ok(()) };
    let target = &found.clusters.target;
    let names = Vec::from_iter(found.topics.iter().map(|topic| topic.name()));
    let renewal = Renewal { config, plan, found, names: &names };
    let Err(error) = renewal.run().await else { return Ok(()) };
    target.copies.withdraw_promotions(&names).await.ignored("the copies may stay sealed until the next run");
    let is_optional = |name: &&str| plan.renewal_of(name).is_some_and(|one| one.is_optional);
    if error.is::<deletion::Refused>() && !config.is_strict && names.iter().all(is_optional) {
        tracing::warn!(topics = all_of(&names), error = format!("{error:#}"), "copies keep too few replicas");
        return complete_interrupted(config, &found.clusters).await;
    }
    Err(error)
}

/// Restores the commits that an earlier command has saved for topics of the source.
pub(super) async fn complete_interrupted(
    config: &MigrationConfig,
    clusters: &Clusters,
) -> anyhow::Result<()> {
    let interrupted = interrupted(clusters).await?;
    restore(config, clusters, &Vec::from_iter(interrupted.iter().map(String::as_str))).await
}

/// Returns the topics of the source for which the target has saved commits.
pub(super) async fn interrupted(Clusters { source, target }: &Clusters) -> anyhow::Result<Vec<String>> {
    let saved = Vec::from_iter(target.with_address(target.copies.unrestored_topics().await)?);
    if saved.is_empty() {
        return Ok(saved);
    }
    let listed = source.with_address(source.cluster.topics(Topics::Named(&saved)).await)?;
    Ok(listed.into_iter().map(|topic| topic.name).collect())
}

/// Deletes the copies whose source was deleted, as far as the operator has named them.
pub(super) async fn delete_orphans(plan: &Plan) -> anyhow::Result<()> {
    let Some(found) = &plan.orphans else { return Ok(()) };
    let target = &found.clusters.target;
    let topics = Vec::from_iter(found.topics.iter().filter_map(|topic| topic.target.clone()));
    deletion::delete_topics(found, &target.with_address(ends(&target.cluster, &topics).await)?).await?;
    let names = Vec::from_iter(topics.iter().map(|topic| topic.name.as_str()));
    target.with_address(target.copies.forget(&names).await)
}

struct Renewal<'a> {
    config: &'a MigrationConfig,
    plan: &'a Plan,
    found: &'a AsFound,
    names: &'a [&'a str],
}

impl Renewal<'_> {
    async fn run(&self) -> anyhow::Result<()> {
        let target = &self.found.clusters.target;
        let ends = self.examined_ends().await?;
        if self.plan.renewals.is_empty() && self.config.part.is_none() {
            return deletion::delete_topics(self.found, &ends).await;
        }
        let commits = to_commits(self.kept_groups().await?);
        target.with_address(target.copies.check_restorable(&commits).await).with_context(|| {
            format!(
                "nothing was deleted, because the commits for {} could not be kept; this user needs Read on their groups, and \
                 Write on the transactional ids with the prefix __verbatim_direct",
                all_of(self.names)
            )
        })?;
        match &self.plan.cut_over {
            Some(cut_over) => cut_over.while_commits_wait(self.names, Box::pin(self.renew(&ends))).await,
            None => self.renew(&ends).await,
        }
    }

    async fn renew(&self, ends: &Ends) -> anyhow::Result<()> {
        let clusters = &self.found.clusters;
        let target = &clusters.target;
        let commits = to_commits(self.settled_groups().await?);
        target.with_address(target.copies.save_commits(self.names, self.config.is_back, &commits).await)?;
        pause_point("renewal-saved");
        deletion::delete_topics(self.found, ends).await?;
        pause_point("renewal-deleted");
        restore(self.config, clusters, self.names).await
    }

    /// Returns the ends up to which the topics may be deleted. A mirror may have extended copies since the plan.
    async fn examined_ends(&self) -> anyhow::Result<Ends> {
        let target = &self.found.clusters.target;
        let copies = self.found.topics.iter().filter(|topic| matches!(topic.role, Role::DirectCopy(_)));
        let mut copies = Vec::from_iter(copies.filter_map(|topic| topic.target.clone()));
        let names = Vec::from_iter(copies.iter().map(|topic| topic.name.as_str()));
        target.with_address(target.copies.stop_mirrors(&names).await)?;
        let is_stranded = |topic: &str, index| {
            self.plan.stranded.iter().any(|one| one.topic == topic && one.partition == index)
        };
        for TopicInfo { name, partitions, .. } in &mut copies {
            partitions.retain(|info| !is_stranded(name, info.index));
        }
        let mut all = self.plan.saved_ends.clone();
        all.extend(target.with_address(ends(&target.cluster, &copies).await)?);
        if let Some((topic, why)) =
            target.with_address(target.copies.foreign_records(&copies).await)?.pop_first()
        {
            bail!("nothing was deleted: {topic}, {why}; stop that producer, and repeat the command");
        }
        Ok(all)
    }

    /// Returns the groups with the offsets that stay valid. The clients of gateways have committed those of the source.
    async fn kept_groups(&self) -> anyhow::Result<Groups> {
        let target = &self.found.clusters.target;
        let mut all = target.with_address(groups::read(&target.cluster, &[Regex::new(".*")?], true).await)?;
        let of_wave = self.config.part.as_ref().map(|part| &part.movement.target_groups);
        for (id, group) in &mut all {
            let is_owned = of_wave.is_some_and(|owned| owned.contains(id));
            group.offsets.retain(|one| {
                let topic = self.found.topics.iter().find(|topic| topic.name() == one.partition.topic);
                let has_partition = topic.is_some_and(|topic| {
                    topic.source.partitions.iter().any(|info| info.index == one.partition.index)
                });
                has_partition
                    && one.offset >= 0
                    && (is_owned || self.plan.renewal_of(&one.partition.topic).is_some())
            });
        }
        all.retain(|_, group| !group.offsets.is_empty());
        Ok(all)
    }

    /// Does the same once no transaction has offsets for the topics, because Kafka would delete these too.
    async fn settled_groups(&self) -> anyhow::Result<Groups> {
        let target = &self.found.clusters.target;
        let begun = Instant::now();
        let topics = BTreeSet::from_iter(self.names.iter().copied());
        for (id, group) in
            self.kept_groups().await?.iter().filter(|(_, group)| group.has_members && !group.is_share)
        {
            while has_pending(target, (group.coordinator, id), &topics).await? {
                ensure!(
                    begun.elapsed() < PENDING_MAX,
                    "nothing was deleted: a transaction with offsets of the group {id} stays open; repeat the command"
                );
                sleep(PENDING_PAUSE).await;
            }
        }
        self.kept_groups().await
    }
}

/// A cluster that cannot tell has only the short wait of the gateways.
async fn has_pending(target: &Client, place: (i32, &str), topics: &BTreeSet<&str>) -> anyhow::Result<bool> {
    match target.copies.has_pending_offsets(place, topics).await {
        Err(error) if !error.is_temporary() => Ok(false),
        result => target.with_address(result),
    }
}

fn to_commits(groups: Groups) -> Vec<Commits> {
    let each = groups.into_iter().map(|(group, one)| Commits {
        group,
        is_share: one.is_share,
        offsets: one.offsets,
    });
    each.collect()
}

/// Creates these topics unless they exist, because Kafka accepts no commits without them, and restores the commits.
async fn restore(config: &MigrationConfig, clusters: &Clusters, topics: &[&str]) -> anyhow::Result<()> {
    if topics.is_empty() {
        return Ok(());
    }
    let Clusters { source, target } = clusters;
    let mut mirror = config.mirror.clone();
    mirror.target_config.set_direct(config.direct().cloned().unwrap_or_default());
    let restored = async {
        if let Some((topic, why)) =
            source.with_address(create_placeholders(&mirror, topics, false).await)?.pop_first()
        {
            bail!("{} does not create {topic}: {why}", target.address());
        }
        target.with_address(target.copies.restore_commits(topics).await)
    };
    restored.await.with_context(|| {
        format!(
            "the commits for {} are saved, but not restored; remove the cause, and repeat the command",
            all_of(topics)
        )
    })
}
