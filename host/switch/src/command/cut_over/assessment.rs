//! Gives the command the verdicts about the moving applications. `assessing` collects the facts, and `verdicts` decides.

use std::collections::BTreeMap;

use verbatim_client::BoxFuture;

use super::CutOver;
use crate::ignored::Ignored as _;
use crate::verdicts::{Assessment, Clusters};

impl CutOver {
    /// Reads the applications' needs, and what both clusters accept. Changes nothing.
    pub fn learn_limits(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            // The other steps report an outage.
            self.home.store.sync().await.ignored("the needs of the applications may be outdated");
            let clusters = self.home.compare(&self.source, &self.target).await;
            *self.clusters.lock() = clusters;
        })
    }

    /// Compares the needs with the limits, as both were read last. Makes no request, so that it delays no hold.
    ///
    /// `chosen` are the configs that the operator has chosen for the copies.
    pub fn assess(&self, chosen: BTreeMap<String, String>) -> Vec<Assessment> {
        let clusters = Clusters { chosen, ..self.clusters.lock().clone() };
        self.home.assess(&self.moving_set, &clusters)
    }
}
