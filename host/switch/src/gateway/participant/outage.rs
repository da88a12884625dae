//! Prepares for the loss of the cluster in use, and keeps one that was given up from being served again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anyhow::Context as _;
use tokio::time::sleep;
use uuid::Uuid;

use super::arrival::have_arrived;
use super::{Participant, WATCH_INTERVAL};
use crate::cluster::link::ClusterLink;
use crate::cluster::stored::last_reports;
use crate::gateway::era::Era;
use crate::gateway::eras::Eras;
use crate::ignored::Ignored as _;
use crate::records::encoding::pieces;
use crate::records::last_report::{LastReport, TopicEnds};
use crate::records::moving_set::Location;
use crate::records::placement::Placement;
use crate::records::route::{Attempt, Route, Stage};
use crate::records::usage::Resource;
use crate::timings::timings;

/// The longest duration of a read. A read that ends this long after a report has begun after it.
const READ_MAX: Duration = Duration::from_secs(6);
const OUTDATED_REMAIN: &str = "the reports of an outage that has ended are not deleted yet";
const UNSTORED: &str = "the offsets that clients know are not stored at the other cluster yet";

impl Participant {
    pub(super) async fn keep_guarding(&self, here: &ClusterLink, there: Option<&ClusterLink>) -> ! {
        let Some(there) = there else { std::future::pending().await };
        let mut stored = None;
        loop {
            sleep(WATCH_INTERVAL).await;
            let Some(read_ago) = here.read_ago() else { continue };
            // The status page reports both clusters' errors, and the next round tries again.
            let due = match self.gate.has_lease() {
                true => self.report_of_waves(there).map(|report| (here, report)),
                false => self.due_report(here, there, read_ago),
            };
            if due.is_none() && self.gate.has_lease() {
                stored = None;
                remove_outdated(here, there, read_ago).await.ignored(OUTDATED_REMAIN);
                if let Some(read_ago) = there.read_ago().filter(|_| self.gate.eras().away.is_some()) {
                    remove_outdated(there, here, read_ago).await.ignored(OUTDATED_REMAIN);
                }
                close_former(here, there).await.ignored("a cluster that was given up does not know that yet");
            } else if let Some((link, report)) = due {
                // A gateway that reached the cluster for longer may have deleted it.
                let is_stored =
                    stored.as_ref() == Some(&report) && !link.store.removal(&own_prefix(&report)).is_empty();
                if !is_stored && store(link, &report, stored.is_none()).await.ignored(UNSTORED).is_some() {
                    stored = Some(report);
                }
            }
        }
    }

    /// Returns the report of a gateway without a lease, and the cluster that is to get it.
    fn due_report<'a>(
        &self,
        here: &'a ClusterLink,
        there: &'a ClusterLink,
        read_ago: Duration,
    ) -> Option<(&'a ClusterLink, LastReport)> {
        if read_ago > timings().provisional_lease {
            return Some((there, self.last_report(there).ok()?));
        }
        // The gateway has never arrived at the cluster that is in use now.
        let left = here.route().ok().filter(|route| route.stage == Stage::Left && !there.answers())?.attempt;
        Some((
            here,
            LastReport {
                cluster: left.target,
                era: left.era,
                revision: 0,
                rules: None,
                surviving_waves: None,
                ..self.last_report(here).ok()?
            },
        ))
    }

    /// Returns the last report about the cluster of the waves, if it is silent while the cluster with the route
    /// answers.
    fn report_of_waves(&self, there: &ClusterLink) -> Option<LastReport> {
        let eras = self.gate.eras();
        // A gateway that has never reached that cluster cannot tell which offsets clients saw before its start.
        let division =
            eras.placement.division.as_ref().filter(|_| !there.answers() && eras.unread.is_empty())?;
        Some(LastReport {
            gateway: self.id.simple().to_string(),
            cluster: division.cluster.clone(),
            bootstrap: there.cluster.config().bootstrap.clone(),
            era: eras.latest(),
            peers: eras.rest.link.latest_gateways(eras.rest.number).ok()?,
            topics: known_ends(&eras, eras.any_away()?),
            used_topics: eras.used(Resource::Topic, Location::Away),
            groups: eras.used(Resource::Group, Location::Away),
            ..LastReport::default()
        })
    }

    /// Stores what the clients know at the other cluster, because the gateway ends without a response from the one in use.
    pub async fn leave_last_report(&self) -> anyhow::Result<()> {
        let other = if self.is_second(&self.gate.era()) { Some(&self.first) } else { self.second.as_ref() };
        match other {
            Some(there) => store(there, &self.last_report(there)?, true).await,
            None => Ok(()),
        }
    }

    fn last_report(&self, there: &ClusterLink) -> anyhow::Result<LastReport> {
        let eras = self.gate.eras();
        let era = &eras.rest;
        let cluster = era.link.id.get().filter(|_| self.has_served.load(Relaxed));
        let cluster = cluster.context("the gateway has served no cluster")?;
        let revision = era.link.store.content().revision;
        let rules = Some(era.link.rules())
            .filter(|rules| *rules != there.standby_of(cluster) && era.link.loss().is_none());
        Ok(LastReport {
            gateway: self.id.simple().to_string(),
            cluster: cluster.clone(),
            revision,
            rules: rules.map(|rules| rules.into_iter().map(|(key, value)| (key, value.into())).collect()),
            bootstrap: era.link.cluster.config().bootstrap.clone(),
            era: eras.latest(),
            peers: era.link.latest_gateways(era.number)?,
            topics: known_ends(&eras, era).into_iter().chain(surviving_ids(&eras)).collect(),
            used_topics: eras.used(Resource::Topic, Location::Home),
            groups: eras.used(Resource::Group, Location::Home),
            surviving_waves: surviving_waves(&eras),
        })
    }
}

impl ClusterLink {
    /// Returns true if it was read within the last seconds.
    pub(super) fn answers(&self) -> bool {
        self.read_ago().is_some_and(|age| age < READ_MAX)
    }

    fn read_ago(&self) -> Option<Duration> {
        self.store.content().read_at.map(|at| at.elapsed())
    }
}

/// Returns the ends of the topics that an era's cluster owns, with the ids that clients know.
fn known_ends(eras: &Eras, era: &Era) -> BTreeMap<String, TopicEnds> {
    let own =
        era.ends.all().into_iter().filter(|(name, _)| Arc::ptr_eq(&eras.of_topic(name).link, &era.link));
    own.map(|(name, found)| (name, TopicEnds { id: eras.known_topic_id(found.id), ..found })).collect()
}

/// Returns the ids of the surviving cluster's topics, without their end offsets, which would keep changing the report.
fn surviving_ids(eras: &Eras) -> impl Iterator<Item = (String, TopicEnds)> {
    let all = eras.any_away().into_iter().flat_map(|era| known_ends(eras, era));
    all.map(|(name, found)| (name, TopicEnds { id: found.id, ..TopicEnds::default() }))
}

/// Returns the placement that holds once the other cluster owns everything.
fn surviving_waves(eras: &Eras) -> Option<Placement> {
    let mut last = eras.away.as_ref().map(|_| eras.placement.clone())?;
    eras.rest.link.add_claims(&mut last);
    let others = last.all_away().cloned().collect();
    Some(Placement { others, epoch_floor: last.epoch_floor, ..Placement::default() })
}

fn own_prefix(report: &LastReport) -> String {
    format!("{}{}/", last_reports::prefix(&report.cluster), report.gateway)
}

async fn store(link: &ClusterLink, report: &LastReport, is_first: bool) -> anyhow::Result<()> {
    let own = own_prefix(report);
    let new = pieces(&format!("{own}{}/", Uuid::new_v4().simple()), report)?;
    link.store.write(&[new, link.store.removal(&own)].concat()).await?;
    if is_first {
        tracing::warn!(
            other_cluster = link.address(),
            "the cluster in use does not answer, so the gateway has stored the offsets that its clients know at the other one; if the one in use is lost, give its address to `verbatim gateway --fail-over-from`"
        );
    }
    Ok(())
}

/// Deletes the last reports about a cluster that has answered since.
async fn remove_outdated(here: &ClusterLink, there: &ClusterLink, read_ago: Duration) -> anyhow::Result<()> {
    let mut outdated = there.without_last_reports(here.id.get().context("the cluster has no id")?);
    outdated.retain(|(key, _)| there.store.age(key) > Some(read_ago + READ_MAX));
    there.store.write(&outdated).await
}

/// Tells a cluster that returns after a fail-over that its clients have left. Otherwise a gateway that reaches only that one would serve it.
async fn close_former(here: &ClusterLink, former: &ClusterLink) -> anyhow::Result<()> {
    let ours = here.route()?;
    let theirs = former.route()?;
    let is_forced = ours.arrival.as_ref().is_some_and(|arrival| arrival.is_forced);
    let is_due = (is_forced || ours.has_abandoned(theirs.arrival.as_ref()))
        && former.answers()
        && theirs.stage != Stage::Left
        && have_arrived(former, here);
    if is_due {
        let target = here.id().await?.clone();
        let address = here.address();
        let attempt = Attempt { target, address, era: ours.era, arrival: ours.arrival, ..Attempt::default() };
        former.propose(&Route { attempt, ..theirs.then(Stage::Left) }).await?;
    }
    Ok(())
}
