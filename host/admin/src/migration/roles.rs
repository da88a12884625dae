//! Finds out from the clusters how far each selected topic has moved.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, ensure};
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{ClusterError, Permit, TopicInfo, Topics, id_text};
use verbatim_mirror::direct::{Described, Mandate};
use verbatim_mirror::fence;
use verbatim_mirror::selection::Selection;
use verbatim_mirror::verify::Both;
use verbatim_net::backoff::Patience;
use verbatim_protocol::names::all_of;
use verbatim_protocol::topic_properties::EXACT;

use super::clusters::{Client, Clusters};
use super::config::MigrationConfig;
use crate::connect::{self, PROTECTION, connect, is_host};
use crate::status::survey::promoting;

/// The relation between a topic of the source and that of the target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Role {
    /// The target lacks the topic.
    Absent,
    ExactCopy,
    /// The target has a direct copy. The flag is true if its topic existed before.
    DirectCopy(bool),
    /// The abort of such a copy has begun, and cannot be undone.
    Aborted(bool),
    /// The target has a copy of another topic.
    OtherCopy,
    /// The promotion of an exact or a direct copy has begun, and cannot be undone.
    Promoting {
        is_direct: bool,
    },
    /// The target's topic has replaced the source's, with these ends.
    Promoted(Vec<i64>),
    /// The source's topic has replaced the target's, with these ends.
    Replaced(Vec<i64>),
    /// Only the records can show the relation.
    Unrecorded,
    /// The source's topic is a copy. The flag is true if it is known to be one of the target's topic.
    SourceIsCopy(bool),
}

/// A selected topic.
#[derive(Debug, Clone)]
pub(super) struct Topic {
    pub(super) source: TopicInfo,
    pub(super) target: Option<TopicInfo>,
    pub(super) role: Role,
    pub(super) home: Home,
    /// The target's topic, if it is or was a direct copy.
    pub(super) copy: Option<Described>,
    /// True if the source has got its topic by `--back`.
    pub(super) has_returned: bool,
    /// True if the topic counts as moved although the source's topic has become a copy of the target's.
    pub(super) has_standby: bool,
}

/// The cluster in which applications are to write to a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Home {
    Source,
    /// Also if that is only possible, because no record shows the promotion of an exact copy.
    Target,
}

/// The selected topics, and the hosts at the target.
#[derive(Debug)]
pub(super) struct Roles {
    pub(super) topics: Vec<Topic>,
    /// The patterns that match no topic.
    pub(super) unmatched: Vec<String>,
    pub(super) warnings: Vec<String>,
    /// The names of the source's other topics, and of all topics of the target.
    pub(super) unselected: BTreeSet<String>,
    pub(super) at_target: BTreeSet<String>,
    /// True if the target's address is that of a host, and if a host has joined its cluster and not left.
    pub(super) is_host: bool,
    pub(super) has_records: bool,
    /// Ends when one of the topics is promoted or aborted as a direct copy.
    pub(super) mandate: Mandate,
}

/// A permit to change a cluster, which is valid while these topics keep the roles that were found, or are deleted at
/// the target.
#[derive(Debug, Clone)]
pub(super) struct AsFound {
    config: MigrationConfig,
    pub(super) clusters: Clusters,
    pub(super) topics: Vec<Topic>,
    mandate: Mandate,
}

/// The copies in one cluster.
struct Copies {
    direct: BTreeMap<String, Described>,
    exact: BTreeSet<String>,
    /// The topics whose settings are unknown.
    hidden: Vec<String>,
}

impl Topic {
    pub(super) fn name(&self) -> &str {
        &self.source.name
    }

    pub(super) fn is_sealed(&self) -> bool {
        self.copy.as_ref().is_some_and(|copy| copy.is_sealed)
    }
}

impl Roles {
    pub(super) fn names(&self, is_meant: impl Fn(&Topic) -> bool) -> Vec<&str> {
        self.topics.iter().filter(|topic| is_meant(topic)).map(Topic::name).collect()
    }

    pub(super) fn get(&self, name: &str) -> Option<&Topic> {
        self.topics.get(self.topics.binary_search_by(|topic| topic.name().cmp(name)).ok()?)
    }
}

impl AsFound {
    pub(super) fn new(config: &MigrationConfig, clusters: &Clusters, roles: &Roles, names: &[&str]) -> Self {
        let topics = names.iter().filter_map(|name| roles.get(name).cloned()).collect();
        Self { config: config.clone(), clusters: clusters.clone(), topics, mandate: roles.mandate.clone() }
    }
}

impl Permit for AsFound {
    fn check(&self) -> BoxFuture<'_, Result<(), ClusterError>> {
        Box::pin(async {
            let roles = find(&self.config, &self.clusters)
                .await
                .map_err(|error| ClusterError::withheld(format!("{error:#}")))?;
            let identity =
                |topic: &Topic| (topic.role.clone(), topic.home, topic.target.as_ref().map(|info| info.id));
            for found in &self.topics {
                if roles
                    .get(found.name())
                    .is_none_or(|now| now.role != Role::Absent && identity(now) != identity(found))
                {
                    return Err(ClusterError::withheld(format!(
                        "another command has changed topic {}; repeat this one",
                        found.name()
                    )));
                }
            }
            self.mandate.check().await
        })
    }
}

/// Does the same as [`find`], for clusters that have answered before.
pub(super) async fn find_again(config: &MigrationConfig, clusters: &Clusters) -> anyhow::Result<Roles> {
    let mut patience = Patience::default();
    loop {
        match find(config, clusters).await {
            Ok(roles) => return Ok(roles),
            Err(error) => patience.wait(error).await?,
        }
    }
}

pub(super) async fn find(
    config: &MigrationConfig,
    Clusters { source, target }: &Clusters,
) -> anyhow::Result<Roles> {
    let mut all = source.with_address(source.cluster.topics(Topics::All).await)?;
    let listed = BTreeSet::from_iter(all.iter().map(|topic| topic.name.clone()));
    all.extend(config.deleted.iter().filter(|topic| !listed.contains(&topic.name)).cloned());
    let selection = Selection::new(&config.mirror.topics, &config.mirror.exclude);
    let selected = selection.select(all.iter().map(|topic| (topic.name.as_str(), topic.internal)));
    let mandate = target.with_address(
        target.copies.mandate(&Vec::from_iter(selected.topics.iter().map(String::as_str))).await,
    )?;
    let there = target.with_address(target.cluster.topics(Topics::All).await)?;
    let at_target = there.iter().map(|topic| topic.name.clone()).collect();
    let mut there: BTreeMap<String, TopicInfo> = there
        .into_iter()
        .filter(|topic| selected.topics.contains(&topic.name))
        .map(|topic| (topic.name.clone(), topic))
        .collect();
    let ours = copies(source, selected.topics.intersection(&listed)).await?;
    let theirs = copies(target, there.keys()).await?;
    ensure!(
        theirs.hidden.is_empty(),
        "{} does not show the settings of {}; this user needs DescribeConfigs on them",
        target.address(),
        all_of(&theirs.hidden)
    );
    let first = connect(&target.bootstrap).await?;
    let controller = connect::brokers(&first).await?.controller_id.0;
    let begun = match config.direct() {
        Some(_) => None,
        None => promoting(&target.bootstrap, &first)
            .await
            .context("exact copies need a super user at the target, or else --direct")?,
    };
    let unrecorded = all.iter().filter(|info| !theirs.direct.contains_key(&info.name));
    let unrecorded = Vec::from_iter(unrecorded.filter_map(|info| Some((there.get(&info.name)?, info.id))));
    let unfinished = target.with_address(target.copies.unfinished(&unrecorded).await)?;
    let mut topics = Vec::new();
    for info in all.into_iter().filter(|topic| selected.topics.contains(&topic.name)) {
        let found = there.remove(&info.name);
        let mut role = role(&info, found.as_ref(), Both { source: &ours, target: &theirs });
        if let Some(found) = &found {
            ensure!(
                found.id.is_nil() || found.id != info.id,
                "source and target are the same cluster: topic {} has the same id at both; name two clusters",
                info.name
            );
            if begun.iter().any(|begun| begun.contains(&id_text(found.id))) {
                role = Role::Promoting { is_direct: false };
            } else if role == Role::Unrecorded && unfinished.contains(&info.name) {
                role = Role::DirectCopy(false);
            }
        }
        let home = home(
            &role,
            ours.direct.get(&info.name),
            config.direct().is_some() && target.copies.was_unpromoted(&info.name, info.id),
        );
        let copy = theirs.direct.get(&info.name).cloned();
        let has_returned =
            ours.direct.get(&info.name).and_then(|own| own.choices).is_some_and(|had| had.is_back);
        let has_standby = role == Role::SourceIsCopy(true) && config.accepts_standby;
        topics.push(Topic { source: info, target: found, role, home, copy, has_returned, has_standby });
    }
    if config.is_live_return() && !config.accepts_standby {
        accept_mirrored(&mut topics, &ours, target).await?;
    }
    topics.sort_by(|one, other| one.source.name.cmp(&other.source.name));
    let is_host = is_host(&first, controller).await? == Some(true);
    let unselected = &listed - &selected.topics;
    let has_records = begun.is_some();
    let unmatched = selected.unmatched;
    let warnings = selected.warnings;
    Ok(Roles { topics, unmatched, warnings, unselected, at_target, is_host, has_records, mandate })
}

/// Accepts the copies that a mirror makes again as soon as their topics have returned through gateways.
async fn accept_mirrored(topics: &mut [Topic], ours: &Copies, target: &Client) -> anyhow::Result<()> {
    let mirrored = Vec::from_iter(
        topics.iter_mut().filter(|topic| is_copied_after_return(topic, ours.direct.get(topic.name()))),
    );
    if mirrored.is_empty() {
        return Ok(());
    }
    // A fence belongs to a further migration, which has begun its cut-over.
    let fenced = match fence::fenced(&target.cluster).await {
        // The target has no authorizer, or hides its ACLs.
        Err(error) if !error.is_temporary() => BTreeSet::new(),
        read => target.with_address(read)?,
    };
    for topic in mirrored {
        topic.has_standby = !fenced.contains(topic.name());
    }
    Ok(())
}

/// Returns true if `--back` has moved the topic, and the source's topic, which `own` describes, is only a copy since.
fn is_copied_after_return(topic: &Topic, own: Option<&Described>) -> bool {
    let has_returned = |copy: &Described| {
        copy.is_promoted
            && copy.source_topic_id == topic.source.id
            && copy.choices.is_some_and(|had| had.is_back)
    };
    topic.role == Role::SourceIsCopy(true)
        && topic.copy.as_ref().is_some_and(has_returned)
        && own.is_some_and(|own| own.promoted_at.is_none() && !own.is_sealed && !own.is_aborted)
}

async fn copies(client: &Client, names: impl Iterator<Item = &String>) -> anyhow::Result<Copies> {
    let names: Vec<&str> = names.map(String::as_str).collect();
    let direct = client.with_address(client.copies.describe(&names).await)?;
    let (exact, hidden) = exact_copies(client, &names).await?;
    Ok(Copies { direct, exact, hidden })
}

/// Returns the exact copies among these topics, and the topics whose settings are unknown.
pub(super) async fn exact_copies(
    client: &Client,
    names: &[&str],
) -> anyhow::Result<(BTreeSet<String>, Vec<String>)> {
    let settings = client.with_address(client.cluster.settings(None, names).await)?.into_iter();
    let settings: Vec<_> = settings.collect();
    let hidden = settings.iter().filter(|(_, found)| found.is_err()).map(|(name, _)| name.clone()).collect();
    let exact = settings.into_iter().filter_map(|(name, found)| {
        let found = found.ok()?;
        (found.value(EXACT) == Some("true") || found.value(PROTECTION.0) == Some(PROTECTION.1))
            .then_some(name)
    });
    Ok((exact.collect(), hidden))
}

fn role(
    source: &TopicInfo,
    target: Option<&TopicInfo>,
    Both { source: ours, target: theirs }: Both<&Copies>,
) -> Role {
    let own = ours.direct.get(&source.name);
    let other = theirs.direct.get(&source.name);
    if let Some(own) = own.filter(|own| !own.is_promoted) {
        return Role::SourceIsCopy(target.is_some_and(|target| target.id == own.source_topic_id));
    } else if ours.exact.contains(&source.name) {
        return Role::SourceIsCopy(false);
    }
    let Some(target) = target else { return Role::Absent };
    let ends = |copy: &Described| copy.promoted_at.clone().unwrap_or_default();
    match (own, other) {
        _ if theirs.exact.contains(&source.name) => Role::ExactCopy,
        (_, Some(copy)) if !copy.is_promoted && copy.source_topic_id != source.id => Role::OtherCopy,
        (_, Some(copy)) if copy.is_aborted => Role::Aborted(copy.continued_at.is_some()),
        (_, Some(copy)) if copy.promoted_at.is_none() => Role::DirectCopy(copy.continued_at.is_some()),
        (_, Some(copy)) if !copy.is_promoted => Role::Promoting { is_direct: true },
        (Some(own), _) if own.replaces(source.id, (target.id, other)) => Role::Replaced(ends(own)),
        (_, Some(copy)) if copy.source_topic_id == source.id => Role::Promoted(ends(copy)),
        _ => Role::Unrecorded,
    }
}

/// Returns the cluster to which applications should write. `own` describes the source's topic as a copy. `had_copy` is
/// true if the target's last copy of it was never promoted.
fn home(role: &Role, own: Option<&Described>, had_copy: bool) -> Home {
    match role {
        Role::Unrecorded if had_copy => Home::Source,
        Role::SourceIsCopy(_) if own.is_some_and(|own| own.promoted_at.is_some()) => Home::Source,
        Role::Promoting { .. } | Role::Promoted(_) | Role::Unrecorded | Role::SourceIsCopy(_) => Home::Target,
        Role::Absent
        | Role::ExactCopy
        | Role::DirectCopy(_)
        | Role::Aborted(_)
        | Role::OtherCopy
        | Role::Replaced(_) => Home::Source,
    }
}
