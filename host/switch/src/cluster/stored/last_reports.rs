//! Reads and deletes the last reports of gateways that have lost their cluster.

use std::collections::BTreeSet;

use crate::cluster::link::ClusterLink;
use crate::cluster::store::{Entry, LAST_REPORTS};
use crate::records::last_report::LastReport;

/// Returns the beginning of the keys with the reports about a cluster.
pub(crate) fn prefix(cluster: &str) -> String {
    format!("{LAST_REPORTS}{cluster}/")
}

impl ClusterLink {
    /// Returns the reports that are completely stored here.
    pub(crate) fn last_reports(&self) -> Vec<LastReport> {
        let keys = self.store.under(LAST_REPORTS).into_keys();
        let each = BTreeSet::from_iter(keys.filter_map(|key| Some(format!("{}/", key.rsplit_once('/')?.0))));
        each.iter().filter_map(|prefix| self.store.whole(prefix).ok()).collect()
    }

    /// Returns the records that delete the reports about a cluster.
    pub(crate) fn without_last_reports(&self, cluster: &str) -> Vec<Entry> {
        self.store.removal(&prefix(cluster))
    }
}
