//! Compares the configs, ACLs and quotas of both clusters for a migration, while no mirror runs.

mod reversal;

use std::collections::BTreeMap;
use std::sync::Arc;

use verbatim_client::BoxFuture;
use verbatim_client::cluster::{Cluster, ClusterError, TopicSettings};

use super::config::MirrorConfig;
use super::context::MirrorContext;
use super::security;
use crate::configs;
use crate::direct::Additions;
use crate::direct::claims::Claims;
use crate::inventory::{Inventory, Item, Kind, State};
use crate::verify::Both;

/// A view of both clusters with the options of a mirror.
#[derive(Debug, Clone)]
pub struct Inspector(pub(super) Arc<MirrorContext>);

impl Inspector {
    /// Describes a change that the mirror would still make for topics with these configs at the source. The `inventory`
    /// explains those that the target refuses.
    ///
    /// # Errors
    /// The target does not answer.
    pub async fn outdated(
        &self,
        sources: &BTreeMap<String, TopicSettings>,
        inventory: &Inventory,
    ) -> Result<Option<String>, ClusterError> {
        let MirrorContext { config, source, target, admin, .. } = &*self.0;
        let names: Vec<&str> = sources.keys().map(String::as_str).collect();
        let claims = admin.direct().map(|direct| direct.claims.clone());
        let (copies, lacking) =
            tokio::join!(admin.settings(&names), lacking(config, (Both { source, target }, claims), &names));
        let copies = copies?;
        let defaults = admin.defaults(names.first().copied()).await?;
        for ((topic, configs), copy) in sources.iter().zip(copies.into_values()) {
            let copy = copy?;
            let cluster = admin.defaults_of(&copy, defaults.as_ref());
            let theirs = configs::Topic { configs, replicas: source.replication_factor(topic) };
            let compared =
                configs::compare(theirs, configs::Topic::copy(&copy, cluster), config.target(cluster));
            let is_refused = |(name, value): &configs::Change| {
                let is_meant = |item: &&Item| {
                    (item.kind, item.topic.as_ref(), &item.name) == (Kind::Setting, Some(topic), name)
                };
                inventory
                    .items
                    .iter()
                    .filter(is_meant)
                    .any(|item| item.state == State::Different && item.source_value == *value)
            };
            let is_due = |change: &&_| !is_refused(change) && !configs::pins_default(change, configs, &copy);
            if let Some((name, _)) = compared.changes.iter().find(is_due) {
                return Ok(Some(format!(
                    "{name} of {topic} differs from its source; if the target keeps its own value, accept that with --target-config"
                )));
            }
        }
        Ok(lacking)
    }

    /// Describes an ACL or a quota that a mirror with this configuration would add for these topics.
    pub fn lacking<'a>(config: &'a MirrorConfig, topics: &'a [&'a str]) -> BoxFuture<'a, Option<String>> {
        Box::pin(async {
            let (source, target) = config.clusters();
            lacking(config, (Both { source: &source, target: &target }, None), topics).await
        })
    }

    /// Adds these ACLs and quotas, or only checks that. Returns the state of each entry, and those that are new.
    pub fn security<'a>(
        config: &'a MirrorConfig,
        (source, target): (&'a Cluster, &'a Cluster),
        topics: &'a [&'a str],
        only_check: bool,
    ) -> BoxFuture<'a, (Vec<Item>, Additions)> {
        Box::pin(async move {
            let round = security::first_round(
                config,
                (Both { source, target }, None),
                &unrenamed(topics),
                only_check,
            )
            .await;
            (round.items, round.additions)
        })
    }

    /// Returns an item for everything that would hinder direct copies back into these topics and groups of the source. Changes nothing.
    ///
    /// # Errors
    /// The source does not answer.
    pub fn reversal<'a>(
        config: &'a MirrorConfig,
        topics: &'a [&'a str],
        groups: &'a [String],
    ) -> BoxFuture<'a, Result<Vec<Item>, ClusterError>> {
        Box::pin(reversal::check(config, topics, groups))
    }

    /// Returns true if two texts are the same value of a config.
    pub fn is_same(one: &str, other: &str) -> bool {
        configs::is_same(one, other)
    }

    /// Returns the configs of a topic that its copy follows.
    pub fn followed(topic: &TopicSettings) -> BTreeMap<String, String> {
        configs::followed(topic)
    }
}

async fn lacking(
    config: &MirrorConfig,
    clients: (Both<&Cluster>, Option<Claims>),
    topics: &[&str],
) -> Option<String> {
    let planned = security::first_round(config, clients, &unrenamed(topics), true).await;
    let acl = planned.additions.acls.first().map(|acl| format!("the target lacks the ACL {acl}"));
    let quota =
        planned.additions.quotas.first().map(|quota| format!("the target lacks a quota {}", quota.key));
    planned
        .error
        .map(|error| error.to_string())
        .or(acl)
        .or(quota)
        .or_else(|| planned.items.iter().find(|item| item.state.needs_operator()).map(ToString::to_string))
}

fn unrenamed(topics: &[&str]) -> security::Names {
    topics.iter().map(|name| ((*name).to_owned(), (*name).to_owned())).collect()
}
