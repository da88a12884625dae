//! Notices that the topic of the gateways has lost rules or a route. No gateway serves then, until the operator accepts the loss.
//!
//! It also carries out `--accept-lost-state`, which restores the missing rules that the other cluster has.

use anyhow::ensure;
use verbatim_protocol::names::GATEWAYS_TOPIC;

use crate::cluster::link::ClusterLink;
use crate::cluster::store::{ACCEPTED, Content, STANDBY, Store, is_rule};
use crate::records::encoding::entry;
use crate::records::handover::ERAS;
use crate::records::route::{Route, Stage};

const LOST: &str = "switch/lost";
/// The first gateway of a cluster stores its ports before any rule, so they are the first records to be deleted.
const FIRST_RECORDS: [&str; 3] = ["slot/", STANDBY, ACCEPTED];
const DELETED: &str = "it was deleted while gateways were running";

/// Describes a loss that only this process can see: it has read records that a starting gateway would miss.
fn witnessed(content: &Content) -> Option<String> {
    let mut needed = content.settings().filter(|(key, _)| is_rule(key)).chain(content.under(ERAS));
    if content.is_replaced {
        return needed.next().map(|_| DELETED.to_owned());
    }
    (content.start > 0 && needed.any(|(_, record)| record.offset < content.start)).then(|| trimmed(content))
}

/// Describes a loss that any gateway can see in the topic.
fn evident(content: &Content) -> Option<String> {
    if let Some(record) = content.records.get(LOST) {
        return Some(serde_json::from_slice(&record.value).unwrap_or_default());
    }
    let has_first = || FIRST_RECORDS.iter().any(|prefix| content.under(prefix).next().is_some());
    (content.start > 0 && !has_first()).then(|| trimmed(content))
}

fn trimmed(content: &Content) -> String {
    format!("its records below offset {} were deleted", content.start)
}

impl ClusterLink {
    /// Returns the reason, with its remedy, why the rules or the route may be incomplete.
    pub(crate) fn loss(&self) -> Option<String> {
        let content = self.store.content();
        witnessed(&content).or_else(|| evident(&content)).map(|sign| self.explain_loss(&sign))
    }

    pub(crate) fn explain_loss(&self, sign: &str) -> String {
        let address = self.address();
        format!(
            "the topic {GATEWAYS_TOPIC} at {address} may have lost rules or the route, because {sign}; stop all gateways, run `verbatim gateway --accept-lost-state` with their options, without those of a cluster that has gone, and deploy the missing rules before the clients return"
        )
    }

    /// Looks for a loss that only a running gateway can notice, and leaves a sign of it for those that start later.
    pub(crate) async fn record_loss(&self) -> anyhow::Result<()> {
        let read = self.store.sync_start().await;
        // A broker that has just started knows no topics, so only a new topic id proves that the topic was deleted.
        let present = Store::new(self.cluster.config());
        if read.is_err() && self.store.is_missing().await? {
            present.prepare().await?;
            _ = self.store.sync().await;
        }
        let Some(sign) = witnessed(&self.store.content()) else { return read };
        present.sync().await?;
        let start = present.content().start;
        let is_known = present.age(LOST).is_some() || present.get(ACCEPTED) >= Some(start);
        if is_known { Ok(()) } else { present.write(&[entry(LOST.to_owned(), &sign)]).await }
    }

    /// Returns the remedy if the other cluster's route, `left`, says that the clients have moved here, but this cluster
    /// lacks their route.
    pub(crate) async fn check_arrival(&self, left: &Route) -> anyhow::Result<Option<String>> {
        let era = self.read_route().await?.era;
        if era >= left.attempt.era
            || *self.id().await? != left.attempt.target
            || self.store.content().is_lagging
        {
            return Ok(None);
        }
        if !self.has_had_loss() {
            self.store
                .write(&[entry(LOST.to_owned(), &"it has no route, although the clients have moved there")])
                .await?;
        }
        let accepted = "that cluster has lost its route, so restart the gateway with it as --bootstrap-server and without --target";
        Ok(Some(self.loss().unwrap_or_else(|| accepted.to_owned())))
    }

    /// Returns true if this cluster shows a loss, or one was accepted there.
    pub(crate) fn has_had_loss(&self) -> bool {
        self.loss().is_some() || self.store.age(ACCEPTED).is_some()
    }

    /// Lets gateways serve with the records that are left, and with the rules that the other cluster has. Returns the cluster concerned.
    pub async fn accept_loss<'a>(&'a self, target: Option<&'a Self>) -> anyhow::Result<&'a Self> {
        for link in [self].into_iter().chain(target) {
            link.prepare().await?;
        }
        let (here, there) = match target {
            Some(target) if self.has_yielded_to(target)? => (target, Some(self)),
            _ => (self, target),
        };
        let route = here.route()?;
        ensure!(
            route.stage != Stage::Left,
            "the clients of {} have moved to {}; name that cluster",
            here.address(),
            route.attempt.address
        );
        let mut rules = match there {
            Some(there) => match there.standby_of(here.id().await?) {
                copy if copy.is_empty() && there.route()?.stage == Stage::Left => there.rules(),
                copy => copy,
            },
            None => Default::default(),
        };
        // Without a loss, a missing rule is one that was removed.
        let is_damaged = here.loss().is_some() || here.store.content().is_blank();
        rules.retain(|key, _| is_damaged && here.store.age(key).is_none());
        let marks = [entry(ACCEPTED.to_owned(), &here.store.content().start), (LOST.to_owned(), None)];
        here.store
            .write(&Vec::from_iter(rules.into_iter().map(|(key, value)| (key, Some(value))).chain(marks)))
            .await?;
        Ok(here)
    }

    /// Returns true if the clients use the other cluster, as far as the records of both tell.
    fn has_yielded_to(&self, other: &Self) -> anyhow::Result<bool> {
        let ours = self.route()?;
        let theirs = other.route()?;
        let is_blank = self.store.content().is_blank();
        let is_later = theirs.era > ours.era
            && theirs.stage != Stage::Left
            && !ours.has_abandoned(theirs.arrival.as_ref());
        Ok(ours.stage == Stage::Left || is_later || is_blank && other.has_had_loss())
    }
}
