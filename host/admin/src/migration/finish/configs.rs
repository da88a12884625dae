//! Reports the configs, ACLs and quotas that have changed at the source since the last look before the promotion.
//!
//! The target belongs to the operator by then, so they are not copied. Once a run has found none, both clusters may differ.

use std::collections::{BTreeMap, BTreeSet};

use verbatim_mirror::mirror::Inspector;
use verbatim_protocol::names::all_of;
use verbatim_switch::Ignored as _;

use super::Moved;
use crate::migration::clusters::Clusters;
use crate::migration::last_look::settings;
use crate::migration::report::Report;
use crate::migration::roles::{Role, Topic};

type Values = BTreeMap<String, String>;

impl Moved<'_> {
    pub(super) async fn check_configs(&self, report: &mut Report) -> anyhow::Result<()> {
        let Clusters { source, target } = self.clusters;
        let topics = self.topics.iter().filter(|topic| !matches!(topic.role, Role::SourceIsCopy(_)));
        let copied: BTreeMap<&str, &Values> =
            topics.filter_map(|topic| Some((topic.name(), self.copied(topic)?))).collect();
        let names = Vec::from_iter(copied.keys().copied());
        self.note_differences(report).await;
        if names.is_empty() {
            return Ok(());
        }
        let (lacking, ours, theirs) = tokio::join!(
            Inspector::lacking(&self.config.mirror, &names),
            settings(source, &names),
            settings(target, &names)
        );
        let lacking = lacking.or(self.revoked().await?);
        let mut late = Vec::new();
        for (((topic, copied), ours), theirs) in copied.iter().zip(ours?.values()).zip(theirs?.values()) {
            let lost = lost(copied, &Inspector::followed(ours), &Inspector::followed(theirs));
            late.extend(lost.iter().map(|config| format!("{config} of {topic}")));
        }
        let from = source.address();
        let to = target.address();
        if late.is_empty() && lacking.is_none() {
            let recorded = self.topics.iter().filter(|topic| recorded(topic).is_some());
            let removals = recorded.map(|topic| (topic.name().to_owned(), None)).collect();
            target
                .copies
                .record_source_configs(removals)
                .await
                .ignored("the next run compares the configs again");
        }
        report.problems.extend((!late.is_empty()).then(|| format!("configs have changed at {from} since the cut-over: {}; if that is meant for the topics in use, change them at {to} too, and otherwise take it back", all_of(&late))));
        report.problems.extend(lacking.map(|lacking| format!("after the promotion, {lacking}; make both clusters agree with kafka-acls.sh or kafka-configs.sh")));
        Ok(())
    }

    /// Describes an ACL that the source has lost since it was copied.
    async fn revoked(&self) -> anyhow::Result<Option<String>> {
        let Clusters { source, target } = self.clusters;
        let Some(before) =
            self.promoted.map(|promoted| &promoted.permissions).filter(|before| !before.is_empty())
        else {
            return Ok(None);
        };
        let ours = source.with_address(source.cluster.acls().await)?;
        let theirs = target.with_address(target.cluster.acls().await)?;
        Ok(before
            .difference(&ours)
            .find(|acl| theirs.contains(acl))
            .map(|acl| format!("the target keeps the ACL {acl}, which the source has deleted")))
    }

    /// Notes the overrides that differ in the other topics. No record shows whether this is intended.
    async fn note_differences(&self, report: &mut Report) {
        let Clusters { source, target } = self.clusters;
        let others = self
            .topics
            .iter()
            .filter(|topic| !matches!(topic.role, Role::SourceIsCopy(_)) && self.copied(topic).is_none());
        let names = Vec::from_iter(others.map(|topic| topic.name()));
        let mut different = Vec::new();
        let (ours, theirs) =
            tokio::try_join!(settings(source, &names), settings(target, &names)).unwrap_or_default();
        for ((topic, ours), theirs) in ours.iter().zip(theirs.values()) {
            let overrides = ours.all.iter().filter(|(_, one)| one.is_override).map(|(name, _)| name);
            let differs = |name: &&String| {
                ours.value(name)
                    .zip(theirs.value(name))
                    .is_some_and(|(one, other)| !Inspector::is_same(one, other))
            };
            different.extend(overrides.filter(differs).map(|name| format!("{name} of {topic}")));
        }
        report.notes.extend(
            (!different.is_empty())
                .then(|| format!("the clusters have different values for {}", all_of(&different))),
        );
    }

    /// Returns the configs that the source of a topic had just before its promotion.
    fn copied<'a>(&'a self, topic: &'a Topic) -> Option<&'a Values> {
        self.promoted.and_then(|promoted| promoted.source.configs.get(topic.name())).or(recorded(topic))
    }
}

fn recorded(topic: &Topic) -> Option<&Values> {
    topic.copy.as_ref()?.source_configs.as_ref()
}

/// Describes the changes of the source that the target lacks. A third value there is the operator's choice.
fn lost(copied: &Values, source: &Values, target: &Values) -> Vec<String> {
    let has_copied = |values: &Values, name: &String| match (values.get(name), copied.get(name)) {
        (Some(one), Some(other)) => Inspector::is_same(one, other),
        (one, other) => one == other,
    };
    let names: BTreeSet<&String> = copied.keys().chain(source.keys()).collect();
    let lost = names.into_iter().filter(|name| !has_copied(source, name) && has_copied(target, name));
    lost.map(|name| {
        source.get(name).map_or_else(|| format!("the default for {name}"), |value| format!("{name}={value}"))
    })
    .collect()
}
