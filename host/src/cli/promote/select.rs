//! Finds the topics to promote, and their hosts.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use anyhow::Context as _;
use verbatim::client::cluster::check_member;
use verbatim::mirror::inventory::{Inventory, Item, Note, State};
use verbatim::mirror::selection::Selection;
use verbatim::wire::client::Connection;
use verbatim::wire::messages::{MetadataRequest, MetadataResponse};
use verbatim::wire::topic_properties::{EXACT, REPORT};

use super::super::Usage;
use super::super::client::Bootstrap;
use super::super::connect::{connect, is_host};
use super::super::terminal::print_message;
use super::super::topic::own_properties;

/// A topic to promote.
pub(super) struct Selected {
    /// The host that leads it.
    pub(super) host: Rc<Connection>,
    pub(super) properties: BTreeMap<String, String>,
    pub(super) is_in_cluster: bool,
    /// The known differences between the copy and its source.
    pub(super) differences: Vec<Item>,
}

impl Selected {
    pub(super) fn is_copy(&self) -> bool {
        self.properties.get(EXACT).is_some_and(|value| value == "true")
    }
}

/// Returns the selected topics, and the patterns without a match. Prints the topics that are left out.
pub(super) async fn select(
    first: &Rc<Connection>,
    bootstrap: &Bootstrap,
    selection: &Selection,
) -> anyhow::Result<(BTreeMap<String, Selected>, Vec<String>)> {
    let answer = first.call(&MetadataRequest::default().with_topics(None)).await?;
    let named = || answer.topics.iter().filter_map(|topic| Some((topic.name.as_ref()?.as_str(), topic)));
    let selected = selection.select(named().map(|(name, topic)| (name, topic.is_internal)));
    check_names(selection, &named().map(|(name, _)| name).collect(), &selected.topics)?;
    selected.warnings.iter().for_each(|warning| print_message(warning));
    Note::all(&selected.excluded.items).iter().for_each(|note| print_message(&format!("note: {note}")));
    let is_in_cluster = answer.brokers.iter().any(|broker| broker.node_id != answer.controller_id);
    let mut hosts = BTreeMap::from([(answer.controller_id.0, Rc::clone(first))]);
    let mut topics = BTreeMap::new();
    for (name, topic) in named().filter(|(name, _)| selected.topics.contains(*name)) {
        let leader = topic.partitions.first().map_or(answer.controller_id, |partition| partition.leader_id).0;
        if let Entry::Vacant(unknown) = hosts.entry(leader) {
            let other = other_host(bootstrap, &answer, leader).await?;
            unknown.insert(other.map_or_else(|| Rc::clone(first), Rc::new));
        }
        let host = Rc::clone(hosts.get(&leader).unwrap_or(first));
        let properties = own_properties(&host, name).await?;
        let report = Inventory::from_report(properties.get(REPORT).map_or("", String::as_str)).with_context(|| {
            format!("the property {REPORT} of topic {name} is damaged or from a later release; run the mirror again, or remove it")
        })?;
        let differences = report.items.into_iter().filter(|item| item.state >= State::Different).collect();
        topics.insert(name.to_owned(), Selected { host, properties, is_in_cluster, differences });
    }
    Ok((topics, selected.unmatched))
}

/// Refuses a name with dots that selects only other topics. It may name a topic that was not copied, and a promotion
/// cannot be undone.
fn check_names(
    selection: &Selection,
    all: &BTreeSet<&str>,
    selected: &BTreeSet<String>,
) -> Result<(), Usage> {
    let names: BTreeSet<String> = selection.names().collect();
    for name in
        names.iter().filter(|name| !all.contains(name.as_str()) && !name.split('.').any(str::is_empty))
    {
        let pattern = regex::Regex::new(&format!("^{name}$")).ok();
        let is_like = |other: &&String| {
            !names.contains(*other) && pattern.as_ref().is_some_and(|pattern| pattern.is_match(other))
        };
        if let Some(other) = selected.iter().find(is_like) {
            return Err(Usage(format!(
                "promote: there is no topic {name}, but its dots also match {other}; write `{other}` to promote that topic"
            )));
        }
    }
    Ok(())
}

/// Connects to a broker if it is a host. Fails if its address leads to another cluster.
async fn other_host(
    bootstrap: &Bootstrap,
    metadata: &MetadataResponse,
    node: i32,
) -> anyhow::Result<Option<Connection>> {
    let Some(listed) = metadata.brokers.iter().find(|broker| broker.node_id.0 == node) else {
        return Ok(None);
    };
    let address = format!("{}:{}", listed.host.as_str(), listed.port);
    let Ok(broker) =
        connect(&Bootstrap { address: address.clone(), security: bootstrap.security.clone() }).await
    else {
        return Ok(None);
    };
    check_member((&broker, &address), (&bootstrap.address, metadata.cluster_id.as_deref())).await?;
    Ok((is_host(&broker, node).await.ok().flatten() == Some(true)).then_some(broker))
}
