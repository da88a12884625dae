//! Collects the facts for the verdicts about applications: their needs, and what both clusters accept. `verdicts` judges them.

use std::collections::BTreeSet;

use crate::cluster::link::ClusterLink;
use crate::records::demands::Need;
use crate::records::moving_set::MovingSet;
use crate::records::usage::Resource;
use crate::verdicts::{self, Assessment, Clusters};

impl ClusterLink {
    /// Asks both clusters what they accept from the clients that this cluster's gateways have seen.
    pub(crate) async fn compare(&self, source: &Self, target: &Self) -> Clusters {
        let (source_limits, mut limits) = tokio::join!(source.limits(), target.limits());
        if limits.session_range().is_none() {
            let sessions =
                BTreeSet::from_iter(self.needs().iter().filter_map(|seen| match seen.demand.need {
                    Need::SessionMs(ms) => Some(ms),
                    _ => None,
                }));
            // The user may join any group that moves.
            if let Some(group) = self.used_since(Resource::Group, 0).first().filter(|_| !sessions.is_empty())
            {
                limits.sessions = target.try_sessions(group, &sessions).await;
            }
        }
        Clusters { source: source_limits, target: limits, ..Clusters::default() }
    }

    /// Assesses the moving applications that this cluster's gateways have seen.
    pub(crate) fn assess(&self, moving_set: &MovingSet, clusters: &Clusters) -> Vec<Assessment> {
        let mut applications = self.applications();
        applications.retain(|name| moving_set.has(name));
        let mut needs = self.needs();
        needs.retain(|seen| moving_set.has(&seen.demand.application));
        verdicts::assess(&applications, &needs, clusters)
    }
}
