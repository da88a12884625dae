//! The topics that only the former cluster has. A second topic with such a name would split their records.
//!
//! This is only the list. `host/gateway/src/connection/forwarding/withholding.rs` keeps clients from creating them.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use verbatim_client::cluster::Topics;

use crate::cluster::link::{ClusterLink, of_applications};
use crate::records::route::{Route, Stage};

#[derive(Debug)]
pub struct Stayed(Mutex<Names>);

#[derive(Debug)]
struct Names {
    at_former: BTreeSet<String>,
    /// Those that this cluster has had since the switch. Clients may delete and create them as they like.
    arrived: BTreeSet<String>,
}

impl Stayed {
    pub(crate) fn new(at_former: BTreeSet<String>) -> Self {
        Self(Mutex::new(Names { at_former, arrived: BTreeSet::new() }))
    }

    pub fn any(&self, is_meant: impl Fn(&str) -> bool) -> bool {
        let names = self.0.lock();
        names.at_former.difference(&names.arrived).any(|name| is_meant(name))
    }

    pub fn contains(&self, topic: &str) -> bool {
        let names = self.0.lock();
        names.at_former.contains(topic) && !names.arrived.contains(topic)
    }

    pub fn note_arrival(&self, topic: &str) {
        self.0.lock().arrived.insert(topic.to_owned());
    }

    /// Follows the topics that are created and deleted at the former cluster, and those that are moved later.
    pub(crate) async fn refresh(&self, here: &ClusterLink, former: &ClusterLink) -> anyhow::Result<()> {
        let listed = of_applications(&former.with_address(former.cluster.topics(Topics::All).await)?);
        let present = of_applications(&here.with_address(here.cluster.topics(Topics::All).await)?);
        let unlisted = Vec::from_iter(&self.0.lock().at_former - &listed);
        // A topic that this user may not see makes the request fail.
        let are_gone = !unlisted.is_empty()
            && former.cluster.topics(Topics::Named(&unlisted)).await.is_ok_and(|found| found.is_empty());
        // Nothing stays at a cluster that was given up, also if it returns.
        let is_given_up =
            |route: &Route| route.attempt.arrival.as_ref().is_some_and(|arrival| arrival.is_forced);
        let route =
            former.read_route().await.ok().filter(|route| route.stage == Stage::Left && !is_given_up(route));
        let mut names = self.0.lock();
        names.at_former.retain(|name| !are_gone || listed.contains(name));
        names.at_former.extend(route.map(|route| &listed - &route.attempt.topics).unwrap_or_default());
        let arrived = &names.at_former & &present;
        names.arrived.extend(arrived);
        Ok(())
    }
}
