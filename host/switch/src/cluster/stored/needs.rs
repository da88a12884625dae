//! Reads what the clients of each application ask of a cluster.
//!
//! It decides whether each need counts as current, and whether as recent.

use serde::Deserialize;
use verbatim_protocol::clock::now_ms;

use crate::cluster::link::ClusterLink;
use crate::records::demands::{Demand, Need, Seen};
use crate::records::usage::{MINUTE_MS, Resource};

const RECENT_MS: i64 = 25 * 60 * MINUTE_MS;

impl ClusterLink {
    /// Returns the demands that are remembered. One that a later release has added counts as a further need.
    pub(crate) fn needs(&self) -> Vec<Seen> {
        #[derive(Deserialize)]
        struct Owned {
            application: String,
        }
        // A killed gateway cannot end its needs, but it no longer renews them.
        let renewed_ms = now_ms().saturating_sub(2 * Resource::Need.refreshed_ms());
        let all = self.used(Resource::Need).into_iter().filter_map(|(name, used)| {
            let demand = serde_json::from_str(&name).ok().or_else(|| {
                let Owned { application } = serde_json::from_str(&name).ok()?;
                Some(Demand { application, library: None, need: Need::Further })
            })?;
            let is_current = !used.has_ended && used.at_ms > renewed_ms;
            let is_recent = now_ms().saturating_sub(used.at_ms) < RECENT_MS;
            Some(Seen {
                demand,
                client_id: used.client_id.unwrap_or_default(),
                at_ms: used.at_ms,
                is_current,
                is_recent,
            })
        });
        all.collect()
    }
}
