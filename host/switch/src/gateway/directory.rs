//! The topics of both clusters between two waves. Gives each its placeholder, and knows the ids of both.
//!
//! It also tells whether a cluster is *silent*: it has not answered the last request for its topics.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anyhow::Context;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use verbatim_client::cluster::{ClusterError, TopicInfo, Topics};

use crate::cluster::link::ClusterLink;
use crate::cluster::placeholders::{Failures, Listing};
use crate::gateway::eras::Eras;
use crate::ignored::Ignored as _;
use crate::records::moving_set::Location;

const LIST_MAX: Duration = Duration::from_secs(6);

#[derive(Debug, Default)]
pub struct Directory {
    /// The topics of the cluster with the route, and those of the other cluster.
    listings: Mutex<[Arc<Listing>; 2]>,
    is_silent: [AtomicBool; 2],
    /// True from a renewal until the first listing after it.
    expects_new_ids: AtomicBool,
    /// Locked while the topics are listed. Has the time at which that last began.
    listed: tokio::sync::Mutex<Option<Instant>>,
}

impl Directory {
    /// Returns true if no broker of a cluster has answered the last time.
    pub fn is_silent(&self, location: Location) -> bool {
        let [home, away] = &self.is_silent;
        if location == Location::Away { away } else { home }.load(Relaxed)
    }

    /// Returns the name for an id of either cluster, or one that clients know.
    pub fn name_of(&self, eras: &Eras, id: u128) -> Option<String> {
        let mut ids = [id].into_iter().chain(eras.all().filter_map(|era| era.topic_ids.get(&id).copied()));
        ids.find_map(|id| self.listings.lock().iter().find_map(|listing| listing.names.get(&id).cloned()))
    }

    pub fn id_of(&self, topic: &str, location: Location) -> Option<u128> {
        let [home, away] = &*self.listings.lock();
        let listing = if location == Location::Away { away } else { home };
        Some(listing.topics.get(topic)?.id.as_u128())
    }

    pub(crate) fn expect_new_ids(&self) {
        self.expects_new_ids.store(true, Relaxed);
    }

    /// Learns the ids of the placeholders whose renewal has just ended.
    pub async fn follow_renewals(&self, eras: &Eras) {
        if self.expects_new_ids.load(Relaxed)
            && !self.is_silent(Location::Away)
            && eras.rest.link.renewals().is_empty()
        {
            // The status page reports a cluster that does not answer.
            self.refresh(eras).await.ignored("the ids of renewed placeholders are still unknown");
        }
    }

    /// Lists the topics again. Callers that arrive meanwhile share the next request.
    pub async fn refresh(&self, eras: &Eras) -> anyhow::Result<()> {
        let asked = Instant::now();
        let mut last = self.listed.lock().await;
        let Some(away) = eras.away.as_ref().filter(|_| last.is_none_or(|begun| begun <= asked)) else {
            return Ok(());
        };
        let begun = Instant::now();
        let [at_home, at_away] = &self.is_silent;
        let are_ids_final = eras.rest.link.renewals().is_empty();
        let (ours, theirs) = tokio::join!(list(&eras.rest.link, at_home), list(away, at_away));
        *self.listings.lock() = [ours?, theirs?];
        *last = Some(begun);
        self.expects_new_ids.store(!are_ids_final, Relaxed);
        Ok(())
    }

    /// Creates and grows the placeholders of the migration's topics, and of the `needed` ones.
    pub async fn complete(&self, eras: &Eras, needed: &[&str]) -> anyhow::Result<Failures> {
        let (home, Some(away), Some(division)) = (&eras.rest.link, &eras.away, &eras.placement.division)
        else {
            return Ok(Failures::new());
        };
        self.refresh(eras).await?;
        let [ours, theirs] = self.listings.lock().clone();
        // Read the claims after the listings: a topic is claimed before it is created, so no listed topic lacks its
        // claim.
        home.read_claims().await?;
        let is_away = |topic: &&TopicInfo| eras.is_away(eras.of_topic(&topic.name));
        let moved = theirs.beyond(&ours).filter(is_away).collect();
        let mut others = Vec::from_iter(ours.beyond(&theirs).filter(|topic| !is_away(topic)));
        if !others.is_empty() {
            let selected = division
                .template
                .selection()
                .select(others.iter().map(|one| (one.name.as_str(), false)))
                .topics;
            others.retain(|TopicInfo { name, .. }| {
                selected.contains(name) || needed.contains(&name.as_str()) || theirs.topics.contains_key(name)
            });
        }
        let mut failures = home.provide_placeholders((away, moved), &ours, None).await?;
        failures.extend(away.provide_placeholders((home, others), &theirs, Some(&division.template)).await?);
        for topic in
            ours.topics.values().filter(|topic| !theirs.topics.contains_key(&topic.name)).filter(is_away)
        {
            let at = home.address();
            let owner = away.address();
            failures.insert(topic.name.clone(), format!("it belongs to {owner}, which lacks it, so no client sees the one at {at}; create it through a gateway, or delete it there"));
        }
        Ok(failures)
    }
}

async fn list(link: &ClusterLink, is_silent: &AtomicBool) -> anyhow::Result<Arc<Listing>> {
    let listed = timeout(LIST_MAX, link.cluster.topics(Topics::All)).await;
    // A cluster that denies the gateway's own user is not silent: the logins of clients may still work.
    is_silent.store(
        !listed.as_ref().is_ok_and(|listed| listed.as_ref().err().is_none_or(ClusterError::is_denied)),
        Relaxed,
    );
    Ok(Arc::new(Listing::new(
        link.with_address(listed.with_context(|| format!("{} does not answer", link.address()))?)?,
    )))
}
