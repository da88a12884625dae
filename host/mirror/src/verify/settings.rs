//! Compares the effective settings of the topics that both sides have.

use std::collections::BTreeMap;

use verbatim_client::cluster::{Cluster, ClusterError, TopicInfo, TopicSettings, id_text};
use verbatim_protocol::topic_properties::{COMPACTION, REPORT, SOURCE_TOPIC_ID};

use super::direct::ByRecords;
use super::plan::TopicsByName;
use super::report::Both;
use crate::direct::claims::ByTopic;
use crate::inventory::{ALL, Inventory, Item, Kind, State};
use crate::settings::{self, AtTarget, Topic};

/// Returns the items of all settings.
pub(super) async fn compare(
    clusters: Both<&Cluster>,
    topics: &Both<TopicsByName>,
    direct: &ByRecords,
) -> Vec<Item> {
    let pairs: Vec<(&TopicInfo, &TopicInfo)> =
        topics.source.values().filter_map(|one| Some((one, topics.target.get(&one.name)?))).collect();
    let (ours, theirs): (Vec<&str>, Vec<&str>) =
        pairs.iter().map(|(one, copy)| (one.name.as_str(), copy.name.as_str())).unzip();
    let (source, target) =
        tokio::join!(settings::read(clusters.source, &ours), of_target(clusters.target, &theirs, direct));
    if matches!((&source, &target), (Err(ClusterError::Unsupported(_)), Err(ClusterError::Unsupported(_)))) {
        // Neither side has settings.
        return Vec::new();
    }
    let has_copies = target.iter().flat_map(BTreeMap::values).flatten().any(settings::is_copy);
    let cluster = match has_copies {
        true => {
            settings::cluster_defaults(clusters.target, theirs.first().copied()).await.unwrap_or_default()
        }
        false => None,
    };
    let mut items = Vec::new();
    for (info, copy) in pairs {
        let of = |all: &Result<BTreeMap<String, Result<TopicSettings, _>>, _>, name: &String, side| {
            let found = all.as_ref().map(|all| all.get(name)).transpose()?.and_then(Result::as_ref);
            Some(found.cloned().map_err(|error| Box::new(Item::failed(Kind::Setting, ALL, side, error))))
        };
        let found = match (of(&source, &info.name, "source"), of(&target, &copy.name, "target")) {
            (Some(Ok(source)), Some(Ok(target)))
                if [&source, &target].into_iter().any(settings::is_protected) =>
            {
                vec![
                    Item::new(Kind::Setting, ALL, State::Excluded)
                        .because("only a host knows those of a copy, and none leads it"),
                ]
            }
            (Some(Ok(source)), Some(Ok(target))) => {
                let source =
                    Topic { settings: &source, replicas: clusters.source.replication_factor(&info.name) };
                if is_mirrored(info, &target) {
                    // A direct copy reports the defaults of its cluster itself.
                    let own = direct.copies.contains_key(&copy.name).then_some(&target);
                    of_copy(source, &target, own.or(cluster.as_ref()))
                } else {
                    of_topic(
                        source,
                        Topic { settings: &target, replicas: clusters.target.replication_factor(&copy.name) },
                    )
                }
            }
            (Some(Err(item)), _) | (_, Some(Err(item))) => vec![*item],
            _ => continue,
        };
        items.extend(found.into_iter().map(|item| item.of(&info.name)));
    }
    items
}

/// Reads the settings at the target. Those of a direct copy are the ones after its promotion.
async fn of_target(target: &Cluster, topics: &[&str], direct: &ByRecords) -> Result<ByTopic, ClusterError> {
    let (copies, others): (Vec<&str>, Vec<&str>) =
        topics.iter().partition(|topic| direct.copies.contains_key(**topic));
    let mut all = settings::read(target, &others).await?;
    if !copies.is_empty() {
        all.extend(direct.claims.settings(&copies).await?);
    }
    Ok(all)
}

/// Returns true if the target's topic is a copy that a mirror has made of this topic.
fn is_mirrored(source: &TopicInfo, target: &TopicSettings) -> bool {
    settings::is_copy(target) && target.value(SOURCE_TOPIC_ID) == Some(&id_text(source.id))
}

/// Compares a copy. A setting that a mirror would change is pending, unless the last one has explained the difference.
fn of_copy(source: Topic<'_>, copy: &TopicSettings, cluster: Option<&TopicSettings>) -> Vec<Item> {
    let report = copy.value(REPORT).and_then(Inventory::from_report).unwrap_or_default();
    let target = AtTarget { cluster, chosen: &BTreeMap::new(), chosen_replicas: None };
    let compared = settings::compare(source, Topic::copy(copy, cluster), target);
    let pending = compared.changes.iter().map(|change| {
        let item = settings::pending(change, source.settings, copy, State::Pending);
        // Hosts of earlier releases store no reports, and none has all settings of Kafka.
        if item.state == State::Pending && !copy.all.contains_key(&item.name) {
            let target =
                if cluster.is_some() && !copy.all.contains_key(COMPACTION) { "the target" } else { "a host" };
            return settings::refused(change, &format!("{target} does not have this setting"));
        }
        item.remedy("Run the mirror again, with the same --target-config as before.")
    });
    let explained = |item: Item| {
        let source_value =
            source.settings.value(&item.name).map(str::to_owned).or_else(|| item.source_value.clone());
        let current = Item { source_value, ..item };
        let mut item = report.items.iter().find(|known| known.explains(&current)).cloned().unwrap_or(current);
        item.confirmed_ms = Some(crate::inventory::now_ms());
        item
    };
    let items = pending.filter(|item| item.state != State::Copied).chain(compared.differences);
    items.map(explained).chain([Item::new(Kind::Setting, ALL, State::Copied)]).collect()
}

/// Compares a topic that no mirror maintains. Its operator decides about its settings, so differences are only reported.
fn of_topic(source: Topic<'_>, target: Topic<'_>) -> Vec<Item> {
    let (theirs, ours) = (settings::effective(source.settings), settings::effective(target.settings));
    let values = theirs
        .iter()
        .filter_map(|(name, one)| Some((name.as_str(), one.value.clone()?, ours.get(name)?.value.clone()?)));
    let replicas = source
        .replicas
        .zip(target.replicas)
        .map(|(theirs, ours)| (settings::REPLICATION_FACTOR, theirs.to_string(), ours.to_string()));
    let different = values.chain(replicas).filter(|(_, theirs, ours)| !settings::is_same(theirs, ours)).map(
        |(name, theirs, ours)| {
            Item::new(Kind::Setting, name, State::Different)
                .because(format!("{theirs} at the source, {ours} at the target"))
        },
    );
    different.chain([Item::new(Kind::Setting, ALL, State::Copied)]).collect()
}
