//! Keeps a copy of the rules at the other cluster, for the case that this one is lost.
//!
//! The copy has keys of its own, so that a late write of a paused gateway never changes rules that are in force.
//!
//! It also puts the copy into force at a cluster that has no rules of its own.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::ensure;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use verbatim_protocol::names::GATEWAYS_TOPIC;

use crate::cluster::link::ClusterLink;
use crate::cluster::store::{ACCEPTED, Entry, OTHER_ERA, STANDBY, is_rule};
use crate::records::encoding::entry;
use crate::records::route::Stage;

const ORIGIN: &str = "switch/origin";

/// The mark before and after the records that copy another cluster's rules. The rules count as a copy until the next
/// deployment.
#[derive(Serialize, Deserialize)]
struct Origin {
    cluster: String,
    is_complete: bool,
}

type Records = BTreeMap<String, Bytes>;

impl ClusterLink {
    /// Makes the copy at the other cluster equal to the present rules, unless gateways may serve that cluster.
    pub(crate) async fn copy_rules_to(&self, there: &Self) -> anyhow::Result<()> {
        let theirs = there.read_route().await?;
        let id = self.id().await?;
        let ours = self.read_route().await?;
        let is_unused = match theirs.stage {
            Stage::Left => theirs.attempt.target == *id,
            _ => {
                theirs.era == 0
                    && ours.arrival.as_ref().is_none_or(|arrival| Some(&arrival.source) != there.id.get())
            }
        };
        let is_serving = is_unused && ours.stage < Stage::Holding;
        let is_lagging = self.store.content().is_lagging;
        // In these cases, the copy may be more current or more complete than the rules here.
        if !is_serving || is_lagging || self.loss().is_some() || id == there.id().await? {
            return Ok(());
        }
        let changes = difference(there.standby_of(id), self.rules()).into_iter();
        let prefix = format!("{STANDBY}{id}/");
        let changes = changes.map(|(key, value)| (format!("{prefix}{key}"), value));
        let is_new = ours.latest_era() > there.era_of_other();
        there
            .store
            .write(&Vec::from_iter(
                changes.chain(is_new.then(|| entry(OTHER_ERA.to_owned(), &ours.latest_era()))),
            ))
            .await
    }

    /// Returns the highest era that another cluster of its gateways is known to have had. A fail-over must begin a later one.
    pub(crate) fn era_of_other(&self) -> u16 {
        self.store.get(OTHER_ERA).unwrap_or(0)
    }

    /// Returns the copy of a cluster's rules, with the keys that they have there.
    pub(crate) fn standby_of(&self, cluster: &str) -> Records {
        let prefix = format!("{STANDBY}{cluster}/");
        let all = self.store.under(&prefix).into_iter();
        all.filter_map(|(key, value)| Some((key.strip_prefix(&prefix)?.to_owned(), value))).collect()
    }

    /// Returns the records of the rules in force.
    pub(crate) fn rules(&self) -> Records {
        let content = self.store.content();
        let rules = content.settings().filter(|(key, _)| is_rule(key));
        rules.map(|(key, record)| (key.clone(), record.value.clone())).collect()
    }

    /// Returns the clusters of whose rules this one has a copy, unless a switch has brought it rules since.
    pub(crate) fn copied_clusters(&self) -> anyhow::Result<BTreeSet<String>> {
        let is_first_era = self.route()?.era == 0;
        let keys = self.store.under(STANDBY).into_keys().filter(|_| is_first_era);
        Ok(keys.filter_map(|key| Some(key.strip_prefix(STANDBY)?.split('/').next()?.to_owned())).collect())
    }

    /// Returns the cluster whose rules this one must get before it is served, because nothing was ever deployed here.
    pub(crate) fn rules_to_adopt(&self) -> anyhow::Result<Option<String>> {
        let mut clusters = self.copied_clusters()?;
        let origin = self.store.get::<Origin>(ORIGIN);
        let content = self.store.content();
        let is_unchanged =
            content.records.get(ORIGIN).is_some_and(|record| record.offset >= content.revision);
        match origin.filter(|origin| is_unchanged || !origin.is_complete) {
            Some(Origin { cluster, .. }) if clusters.contains(&cluster) => return Ok(Some(cluster)),
            _ if content.revision > 0 || content.records.contains_key(ACCEPTED) && clusters.len() > 1 => {
                return Ok(None);
            }
            _ => {}
        }
        ensure!(
            clusters.len() < 2,
            "{GATEWAYS_TOPIC} at {} has copies of the rules of several clusters; run `verbatim gateway --accept-lost-state` for it, and deploy the rules again",
            self.address()
        );
        Ok(clusters.pop_first())
    }

    /// Puts the copy of a cluster's rules into force. After an interruption, any gateway completes this.
    pub(crate) async fn adopt_rules(&self, cluster: &str) -> anyhow::Result<()> {
        let rules = with_origin(cluster, difference(self.rules(), self.standby_of(cluster)));
        self.store.write(&[rules, self.without_standby(cluster)].concat()).await?;
        tracing::warn!(
            cluster = self.address(),
            of = cluster,
            "this cluster had no rules of its own, and now has those that the gateways of another cluster have copied to it"
        );
        Ok(())
    }

    /// Returns the records that delete the copy of a cluster's rules.
    pub(crate) fn without_standby(&self, cluster: &str) -> Vec<Entry> {
        self.store.removal(&format!("{STANDBY}{cluster}/"))
    }
}

/// Marks changes as the copy of a cluster's records.
pub(crate) fn with_origin(cluster: &str, changes: Vec<Entry>) -> Vec<Entry> {
    let mark =
        |is_complete| vec![entry(ORIGIN.to_owned(), &Origin { cluster: cluster.to_owned(), is_complete })];
    if changes.is_empty() { changes } else { [mark(false), changes, mark(true)].concat() }
}

/// Returns the records that turn one table into another. Nothing is deleted before all new values are stored.
pub(crate) fn difference(mut before: Records, mut after: Records) -> Vec<Entry> {
    after.retain(|key, value| before.remove(key).as_ref() != Some(value));
    let stored = after.into_iter().map(|(key, value)| (key, Some(value)));
    stored.chain(before.into_keys().map(|key| (key, None))).collect()
}
