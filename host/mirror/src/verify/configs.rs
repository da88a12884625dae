//! Compares the effective configs of the topics that both sides have.

use std::collections::BTreeMap;

use verbatim_client::cluster::{Cluster, ClusterError, TopicInfo, TopicSettings, id_text};
use verbatim_protocol::topic_properties::{COMPACTION, REPORT, SOURCE_TOPIC_ID};

use super::direct::ByRecords;
use super::plan::TopicsByName;
use super::report::Both;
use crate::configs::{self, AtTarget, Topic};
use crate::direct::claims::ByTopic;
use crate::inventory::{ALL, Inventory, Item, Kind, State};

/// Returns the items of all configs.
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
        tokio::join!(configs::read(clusters.source, &ours), of_target(clusters.target, &theirs, direct));
    if matches!((&source, &target), (Err(ClusterError::Unsupported(_)), Err(ClusterError::Unsupported(_)))) {
        // Neither side has configs.
        return Vec::new();
    }
    let has_copies = target.iter().flat_map(BTreeMap::values).flatten().any(configs::is_copy);
    let cluster = match has_copies {
        true => configs::cluster_defaults(clusters.target, theirs.first().copied()).await.unwrap_or_default(),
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
                if [&source, &target].into_iter().any(configs::is_protected) =>
            {
                vec![
                    Item::new(Kind::Setting, ALL, State::Excluded)
                        .because("only a host knows those of a copy, and none leads it"),
                ]
            }
            (Some(Ok(source)), Some(Ok(target))) => {
                let source =
                    Topic { configs: &source, replicas: clusters.source.replication_factor(&info.name) };
                if is_mirrored(info, &target) {
                    // A direct copy reports the defaults of its cluster itself.
                    let own = direct.copies.contains_key(&copy.name).then_some(&target);
                    of_copy(source, &target, own.or(cluster.as_ref()))
                } else {
                    of_topic(
                        source,
                        Topic { configs: &target, replicas: clusters.target.replication_factor(&copy.name) },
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

/// Reads the configs at the target. Those of a direct copy are the ones after its promotion.
async fn of_target(target: &Cluster, topics: &[&str], direct: &ByRecords) -> Result<ByTopic, ClusterError> {
    let (copies, others): (Vec<&str>, Vec<&str>) =
        topics.iter().partition(|topic| direct.copies.contains_key(**topic));
    let mut all = configs::read(target, &others).await?;
    if !copies.is_empty() {
        all.extend(direct.claims.configs(&copies).await?);
    }
    Ok(all)
}

/// Returns true if the target's topic is a copy that a mirror has made of this topic.
fn is_mirrored(source: &TopicInfo, target: &TopicSettings) -> bool {
    configs::is_copy(target) && target.value(SOURCE_TOPIC_ID) == Some(&id_text(source.id))
}

/// Compares a copy. A config that a mirror would change is pending, unless the last one has explained the difference.
fn of_copy(source: Topic<'_>, copy: &TopicSettings, cluster: Option<&TopicSettings>) -> Vec<Item> {
    let report = copy.value(REPORT).and_then(Inventory::from_report).unwrap_or_default();
    let target = AtTarget { cluster, chosen: &BTreeMap::new(), chosen_replicas: None };
    let compared = configs::compare(source, Topic::copy(copy, cluster), target);
    let pending = compared.changes.iter().map(|change| {
        let item = configs::pending(change, source.configs, copy, State::Pending);
        // Hosts of earlier releases store no reports, and none has all configs of Kafka.
        if item.state == State::Pending && !copy.all.contains_key(&item.name) {
            let target =
                if cluster.is_some() && !copy.all.contains_key(COMPACTION) { "the target" } else { "a host" };
            return configs::refused(change, &format!("{target} does not have this setting"));
        }
        item.remedy("Run the mirror again, with the same --target-config as before.")
    });
    let explained = |item: Item| {
        let source_value =
            source.configs.value(&item.name).map(str::to_owned).or_else(|| item.source_value.clone());
        let current = Item { source_value, ..item };
        let mut item = report.items.iter().find(|known| known.explains(&current)).cloned().unwrap_or(current);
        item.confirmed_ms = Some(crate::inventory::now_ms());
        item
    };
    let items = pending.filter(|item| item.state != State::Copied).chain(compared.differences);
    items.map(explained).chain([Item::new(Kind::Setting, ALL, State::Copied)]).collect()
}

/// Compares a topic that no mirror maintains. Its operator decides about its configs, so differences are only reported.
fn of_topic(source: Topic<'_>, target: Topic<'_>) -> Vec<Item> {
    let theirs = configs::effective(source.configs);
    let ours = configs::effective(target.configs);
    let values = theirs
        .iter()
        .filter_map(|(name, one)| Some((name.as_str(), one.value.clone()?, ours.get(name)?.value.clone()?)));
    let replicas = source
        .replicas
        .zip(target.replicas)
        .map(|(theirs, ours)| (configs::REPLICATION_FACTOR, theirs.to_string(), ours.to_string()));
    let different = values.chain(replicas).filter(|(_, theirs, ours)| !configs::is_same(theirs, ours)).map(
        |(name, theirs, ours)| {
            Item::new(Kind::Setting, name, State::Different)
                .because(format!("{theirs} at the source, {ours} at the target"))
        },
    );
    different.chain([Item::new(Kind::Setting, ALL, State::Copied)]).collect()
}
