//! Maintains topics at the target: checks them before the first write, and updates their configs.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::OnceCell;
use uuid::Uuid;
use verbatim_client::cluster::{Cluster, ClusterError, TopicInfo, TopicSettings, Topics, id_text};
use verbatim_protocol::topic_properties::{EXACT, REPORT, REWIND, REWRITE, RULES, SOURCE_TOPIC_ID, rules};

use super::Target;
use crate::configs::{self, Change, is_copy, shapes_records, words};
use crate::inventory::Item;
use crate::mirror::config::TargetConfig;
use crate::mirror::partition_error::{FatalError, PartitionError, Side};
use crate::mirror::status::StatusRegistry;
use crate::mirror::topic::Topic;
use crate::requests::Denied;

/// The interval at which a direct copy tries again to get the configs that its target has refused.
const HOLD_INTERVAL: Duration = Duration::from_secs(120);

/// Maintains topics at the target.
pub(in crate::mirror) struct TopicSync<'a> {
    pub(in crate::mirror) admin: &'a Target,
    pub(in crate::mirror) target: &'a Cluster,
    pub(in crate::mirror) registry: &'a StatusRegistry,
    /// Configs of new topics, in addition to those that make them copies.
    pub(in crate::mirror) wanted: &'a TargetConfig,
    /// The number of replicas of new topics, if it is not the default.
    pub(in crate::mirror) replicas: Option<i16>,
    pub(in crate::mirror) copies: &'a Copies,
}

/// The source topic ids of the target's topics by name, as of the first request.
#[derive(Debug, Default)]
pub(in crate::mirror) struct Copies(OnceCell<BTreeMap<String, String>>);

impl TopicSync<'_> {
    /// Checks that the target has an exact or promoted copy of a source topic. Returns its configs and its number
    /// of partitions.
    pub(in crate::mirror) async fn inspect(
        &self,
        topic: &Topic,
    ) -> Result<(TopicSettings, i32), PartitionError> {
        let found = self.find(topic).await?.ok_or_else(|| absent(topic))?;
        let configs = self.configs(topic).await?;
        if !is_promoted(topic, &configs) {
            self.check(topic, &configs)?;
        }
        Ok((configs, count(&found)))
    }

    /// Makes the topic a direct copy of a source with this number of partitions, unless it is one. An exact copy is one from its
    /// creation on.
    pub(in crate::mirror) async fn claim(
        &self,
        topic: &Topic,
        partitions: i32,
    ) -> Result<(), PartitionError> {
        let Some(direct) = self.admin.direct() else { return Ok(()) };
        topic.doubt_held();
        let found = self.find(topic).await?.ok_or_else(|| absent(topic))?;
        if direct.claim(topic, &found, partitions, false).await? == Some(true) {
            self.registry.done(&topic.name, "the existing topic is a prefix of the source, and is continued");
        }
        let changes = direct.tighten(&topic.copy).await?;
        if !changes.is_empty() {
            self.registry.note(
                &topic.name,
                format!("only the records that are copied from now on get {}", words(&changes)),
            );
        }
        Ok(())
    }

    /// Adds a note if the topic already has a copy with another name than the current one.
    pub(in crate::mirror) async fn note_other_copy(&self, topic: &Topic) {
        let ask = async || self.admin.sources().await;
        let copies = match self.copies.0.get_or_try_init(ask).await {
            Ok(copies) => copies,
            Err(error) => return tracing::debug!(%error, "other copies are unknown"),
        };
        let id = id_text(topic.id);
        let is_other = |(name, of): &(&String, &String)| **of == id && **name != topic.copy;
        if let Some((name, _)) = copies.iter().find(is_other).filter(|_| !topic.id.is_nil()) {
            let text = format!(
                "the target already has a copy of this topic, named {name}, which this mirror does not \
                 continue: it creates another one, named {}",
                topic.copy
            );
            self.registry.note(&topic.name, text);
        }
    }

    /// Adds the partitions that the copy lacks.
    pub(in crate::mirror) async fn grow_from(
        &self,
        topic: &Topic,
        present: i32,
        wanted: i32,
    ) -> Result<(), PartitionError> {
        if wanted < present {
            let text = format!(
                "the copy has {present} partitions, the source {wanted}: the additional ones are ignored"
            );
            self.registry.note(&topic.name, text);
        }
        if wanted > present {
            if let Err(denied) = self.admin.create_partitions(&topic.copy, wanted).await {
                // Another mirror may have added them.
                return match self.find(topic).await? {
                    Some(found) if count(&found) >= wanted => Ok(()),
                    _ => Err(refused("partitions were not added", &denied)),
                };
            }
            self.registry.done(&topic.name, format!("{wanted} partitions, {present} before"));
        }
        Ok(())
    }

    /// Changes the configs of the copy. Returns an item for each change that the target refuses.
    pub(in crate::mirror) async fn settle(
        &self,
        topic: &Topic,
        changes: &[Change],
    ) -> Result<Vec<Item>, PartitionError> {
        let mut refused = Vec::new();
        if !changes.is_empty() && self.try_changes(topic, changes).await?.is_some() {
            for change in changes {
                let refusal = self.try_changes(topic, std::slice::from_ref(change)).await?;
                refused.extend(refusal.map(|denied| configs::refused(change, &denied.to_string())));
            }
        }
        if let Some(direct) = self.admin.direct().filter(|direct| {
            !changes.is_empty() || !direct.is_unchanged(&topic.copy) || !topic.was_held_within(HOLD_INTERVAL)
        }) {
            direct.hold(topic).await?;
        }
        Ok(refused)
    }

    /// Makes all these changes, or returns the reason for their refusal.
    async fn try_changes(&self, topic: &Topic, changes: &[Change]) -> Result<Option<Denied>, PartitionError> {
        match self.admin.alter(&topic.copy, changes).await {
            Ok(()) => self.registry.done(&topic.name, format!("settings: {}", words(changes))),
            Err(Denied::Passing(text)) => {
                return Err(PartitionError::retriable(format!("target: {text}")));
            }
            Err(denied) => return Ok(Some(denied)),
        }
        Ok(None)
    }

    /// Replaces the report that the copy has.
    pub(in crate::mirror) async fn report(&self, topic: &Topic, report: &str) -> Result<(), Denied> {
        let change = (REPORT.to_owned(), (!report.is_empty()).then(|| report.to_owned()));
        self.admin.alter(&topic.copy, &[change]).await
    }

    /// Permits truncation of the copy. Returns the change that restores the previous config, if it was
    /// different.
    pub(in crate::mirror) async fn allow_rewind(
        &self,
        topic: &Topic,
    ) -> Result<Option<Change>, PartitionError> {
        let set = self.configs(topic).await?;
        let before = set.all.get(REWIND);
        if before.is_some_and(|config| config.value.as_deref() == Some("truncate")) {
            return Ok(None);
        }
        self.set_rewind(topic, (REWIND.to_owned(), Some("truncate".to_owned()))).await?;
        let own = before.filter(|config| config.is_override).and_then(|config| config.value.clone());
        Ok(Some((REWIND.to_owned(), own)))
    }

    /// Changes the permission for truncation.
    pub(in crate::mirror) async fn set_rewind(
        &self,
        topic: &Topic,
        change: Change,
    ) -> Result<(), PartitionError> {
        let changes = [change];
        let altered = self.admin.alter(&topic.copy, &changes).await;
        altered.map_err(|denied| refused("truncations cannot be followed", &denied))?;
        self.registry.done(&topic.name, format!("settings: {}", words(&changes)));
        Ok(())
    }

    /// Returns true if the topic allows a module to rewrite records.
    pub(in crate::mirror) async fn may_rewrite(&self, topic: &Topic) -> Result<bool, PartitionError> {
        Ok(self.configs(topic).await?.value(REWRITE) == Some("allow"))
    }

    /// Verifies that the topic is exact, is the copy of this source topic, and has the configured permission
    /// to rewrite records.
    pub(in crate::mirror) fn check(
        &self,
        topic: &Topic,
        configs: &TopicSettings,
    ) -> Result<(), PartitionError> {
        let Some(found) = configs.value(EXACT) else {
            return Err(PartitionError::Fatal(FatalError::ordinary_topic(&topic.copy, EXACT)));
        };
        if found != "true" {
            let reason = format!("the target's topic {} has {EXACT}={found}, expected true", topic.copy);
            return Err(PartitionError::Fatal(FatalError::not_exact(reason)));
        }
        self.check_wanted(topic, configs)?;
        if topic.id.is_nil() {
            return Ok(());
        }
        let unknown = id_text(Uuid::nil());
        let ours = configs.value(SOURCE_TOPIC_ID).unwrap_or(&unknown);
        let theirs = id_text(topic.id);
        if ours == unknown {
            self.registry
                .note(&topic.name, "the target's topic does not report the topic from which it was copied");
        } else if ours != theirs {
            return Err(PartitionError::Fatal(match topic.renamed() {
                Some(copy) => FatalError::copy_of_another(copy, ours, &topic.name, &theirs),
                None => FatalError::other_copy(ours, &theirs),
            }));
        }
        Ok(())
    }

    /// Verifies that the topic has the configured configs that determine the stored records. Otherwise the mirror
    /// copies nothing, because a missing rule could reveal data that it should remove.
    pub(in crate::mirror) fn check_wanted(
        &self,
        topic: &Topic,
        copy: &TopicSettings,
    ) -> Result<(), PartitionError> {
        let differs =
            |(key, wanted): &(&str, &str)| shapes_records(key) && !satisfies(key, copy.value(key), wanted);
        match self.wanted.iter().find(differs) {
            None => Ok(()),
            Some((REWRITE, wanted)) => Err(PartitionError::Fatal(FatalError::other_permission(
                &topic.copy,
                copy.value(REWRITE).unwrap_or("unknown"),
                wanted,
            ))),
            Some((key, wanted)) => {
                Err(PartitionError::Fatal(FatalError::other_rule(&topic.copy, key, copy.value(key), wanted)))
            }
        }
    }

    pub(in crate::mirror) async fn find(&self, topic: &Topic) -> Result<Option<TopicInfo>, PartitionError> {
        let named = [topic.copy.clone()];
        let found = self.target.topics(Topics::Named(&named)).await;
        let found = found.map_err(|error| PartitionError::of_cluster(Side::Target, &error))?;
        Ok(found.into_iter().find(|found| found.name == topic.copy))
    }

    /// Returns the configs of the copy.
    pub(in crate::mirror) async fn configs(&self, topic: &Topic) -> Result<TopicSettings, PartitionError> {
        self.find_configs(topic).await?.ok_or_else(|| absent(topic))
    }

    /// Returns the configs of the topic with the name of the copy, if there is one.
    pub(in crate::mirror) async fn find_configs(
        &self,
        topic: &Topic,
    ) -> Result<Option<TopicSettings>, PartitionError> {
        let found = self.admin.settings(&[&topic.copy]).await.map(|mut all| all.remove(&topic.copy));
        match found.and_then(Option::transpose) {
            Err(ClusterError::Unknown(_)) => Ok(None),
            found => found.map_err(|error| PartitionError::of_cluster(Side::Target, &error)),
        }
    }
}

/// Returns true if a copy has a config as configured. It may have further rules, which `verbatim module deploy` has added.
fn satisfies(key: &str, found: Option<&str>, wanted: &str) -> bool {
    match (key, found) {
        (RULES, Some(found)) => {
            let mut found = rules(found);
            rules(wanted).all(|wanted| found.any(|found| found == wanted))
        }
        _ => found == Some(wanted.trim()),
    }
}

fn absent(topic: &Topic) -> PartitionError {
    PartitionError::retriable(format!("target: there is no topic {}", topic.copy))
}

/// Returns true if a topic with these configs was the copy of this source topic until its promotion.
pub(in crate::mirror) fn is_promoted(topic: &Topic, copy: &TopicSettings) -> bool {
    let is_source = |id: &str| topic.id.is_nil() || id == id_text(topic.id) || id == id_text(Uuid::nil());
    let source = copy
        .all
        .get(SOURCE_TOPIC_ID)
        .filter(|source| source.is_override)
        .and_then(|source| source.value.as_deref());
    match copy.recorded {
        Some(recorded) => recorded.is_promoted && is_source(&id_text(recorded.source_topic_id)),
        None => !is_copy(copy) && source.is_some_and(is_source),
    }
}

/// Returns a topic's number of partitions.
pub(in crate::mirror) fn count(topic: &TopicInfo) -> i32 {
    i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX)
}

/// Classifies a failed change.
pub(super) fn refused(what: &str, denied: &Denied) -> PartitionError {
    let text = format!("target: {what}: {denied}");
    match denied {
        Denied::Passing(_) => PartitionError::retriable(text),
        Denied::Refused { .. } => PartitionError::Fatal(FatalError::failed(text)),
        Denied::Unsupported(_) => PartitionError::Fatal(FatalError::not_exact(text)),
    }
}
