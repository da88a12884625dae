//! Groups the topics for which the target must take the same steps.

use std::collections::BTreeMap;

use verbatim_client::cluster::{Cluster, ClusterError, TopicInfo, TopicSettings, Topics, id_text};

use crate::configs::{self, Change, overrides};
use crate::direct::claims::ByTopic;
use crate::direct::held::is_held;
use crate::direct::scratch::Template;
use crate::mirror::config::MirrorConfig;
use crate::mirror::plan::types::{PlannedCopy, PlannedTopic, Step};
use crate::mirror::target::DirectTarget;

/// The topics of a rehearsal: those that get a new copy, and those whose copy is continued.
#[derive(Clone, Copy)]
pub(super) struct TopicNames<'a> {
    pub(super) new: &'a [&'a str],
    pub(super) existing: &'a [&'a str],
}

/// All that decides the steps of a copy.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum CopyProfile {
    /// A copy of a source with these configs and replicas.
    New(TopicSettings, Option<i16>),
    Existing {
        present: Template,
        /// The held configs after the promotion, and the changes with which the topic follows its source.
        finals: TopicSettings,
        changes: Vec<Change>,
    },
}

/// A topic of the source.
#[derive(Debug)]
pub(super) struct Selected {
    pub(super) info: TopicInfo,
    pub(super) configs: TopicSettings,
    copy: Option<PlannedCopy>,
}

/// Reads both clusters, and returns each need with its topics.
pub(super) async fn group(
    config: &MirrorConfig,
    source: &Cluster,
    direct: &DirectTarget,
    TopicNames { new, existing }: TopicNames<'_>,
) -> Result<Vec<(CopyProfile, Vec<Selected>)>, ClusterError> {
    let all = [new, existing].concat();
    let target = &direct.claims.cluster;
    let infos = listed(source, &all).await?;
    let mut sources = configs::read(source, &all).await?;
    let copies = listed(target, existing).await?;
    let mut real = target.settings(None, existing).await?;
    let mut described =
        if copies.is_empty() { ByTopic::new() } else { direct.claims.configs(existing).await? };
    let mut groups: Vec<(CopyProfile, Vec<Selected>)> = Vec::new();
    for (name, info) in infos {
        let take = |all: &mut ByTopic| {
            all.remove(&name).unwrap_or_else(|| Err(ClusterError::Unknown(format!("topic {name}"))))
        };
        let mut configs = TopicSettings::default();
        configs.all = configs::effective(&take(&mut sources)?);
        let copy =
            copies.get(&name).map(|copy| PlannedCopy { exact: false, partitions: copy.partitions.len() });
        let need = if copy.is_some() {
            let described = take(&mut described)?;
            let replicas = target.replication_factor(&name);
            let mut finals = TopicSettings::default();
            finals.all.extend(described.all.clone().into_iter().filter(|(name, _)| is_held(name)));
            CopyProfile::Existing {
                present: Template { replicas, overrides: overrides(&take(&mut real)?) },
                finals,
                changes: changes(config, &configs, configs::Topic { configs: &described, replicas }),
            }
        } else {
            CopyProfile::New(configs.clone(), source.replication_factor(&name))
        };
        let topic = Selected { info, configs, copy };
        match groups.iter_mut().find(|(other, _)| *other == need) {
            Some((_, topics)) => topics.push(topic),
            None => groups.push((need, vec![topic])),
        }
    }
    Ok(groups)
}

/// Returns the changes that a mirror would make to a copy.
pub(super) fn changes(
    config: &MirrorConfig,
    source: &TopicSettings,
    copy: configs::Topic<'_>,
) -> Vec<Change> {
    let source = configs::Topic { configs: source, replicas: None };
    configs::compare(source, copy, config.target(Some(copy.configs))).changes
}

async fn listed(cluster: &Cluster, names: &[&str]) -> Result<BTreeMap<String, TopicInfo>, ClusterError> {
    let names = Vec::from_iter(names.iter().map(ToString::to_string));
    let found = if names.is_empty() { Vec::new() } else { cluster.topics(Topics::Named(&names)).await? };
    Ok(found.into_iter().map(|info| (info.name.clone(), info)).collect())
}

impl Selected {
    /// Describes it for the checks of a dry run, without its partitions.
    pub(super) fn planned(&self) -> PlannedTopic {
        PlannedTopic {
            topic: self.info.name.clone(),
            target_topic: self.info.name.clone(),
            source_topic_id: id_text(self.info.id),
            step: if self.copy.is_some() { Step::GoOn } else { Step::Create },
            copy: self.copy,
            reason: None,
            remedy: None,
            settings: BTreeMap::new(),
            secret: Vec::new(),
            notes: Vec::new(),
            partitions: Vec::new(),
        }
    }
}
