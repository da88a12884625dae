//! Tells a gateway's status page whether the applications would work at the other cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use super::Participant;
use crate::records::moving_set::{MovingSet, Share};
use crate::records::route::Stage;
use crate::verdicts::{Assessment, Clusters};

const INTERVAL: Duration = Duration::from_secs(15);

/// What the clusters have accepted at one time.
#[derive(Debug)]
pub(super) struct Outlook {
    era: u16,
    read: Instant,
    clusters: Clusters,
}

impl Participant {
    /// Asks the clusters again, if that is due and no switch is under way.
    pub async fn renew_outlook(&self) {
        let era = self.gate.era();
        let is_valid = |last: &Outlook| last.era == era.number && last.read.elapsed() < INTERVAL;
        let other = if self.is_second(&era) { Some(&self.first) } else { self.second.as_ref() };
        let is_due =
            self.gate.stage() == Stage::Serving && !self.outlook.lock().as_ref().is_some_and(is_valid);
        let Some(other) = other.filter(|_| is_due) else { return };
        let clusters = era.link.compare(&era.link, other).await;
        *self.outlook.lock() = Some(Outlook { era: era.number, read: Instant::now(), clusters });
    }

    /// Assesses the applications that no wave has moved, unless the other cluster has not answered lately.
    pub fn outlook(&self) -> Option<Vec<Assessment>> {
        let era = self.gate.era();
        let is_usable = |last: &&Outlook| last.era == era.number && last.read.elapsed() < 4 * INTERVAL;
        let clusters = self.outlook.lock().as_ref().filter(is_usable)?.clusters.clone();
        let placement = era.link.placement(&era.link.route().ok()?).ok()?;
        let applications =
            BTreeSet::from_iter(placement.away().iter().flat_map(|moved| moved.applications.clone()));
        Some(era.link.assess(&MovingSet::Rest(Share { applications, ..Share::default() }), &clusters))
    }
}
