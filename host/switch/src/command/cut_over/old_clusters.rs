//! Leaves the transactional producers out of a switch from or to a cluster that cannot describe transactions.

use anyhow::ensure;

use super::CutOver;
use crate::records::route::Route;
use crate::records::usage::Resource;
use crate::{listed, lock};

impl CutOver {
    /// Fails if a cluster is too old for any switch. Returns a note if it is too old for transactions.
    pub(super) async fn check_versions(&self) -> anyhow::Result<Option<String>> {
        let found: [_; 2] = tokio::try_join!(self.source.shortcoming(), self.target.shortcoming())?.into();
        let worst = found.into_iter().flatten().max_by_key(|one| one.prevents_switch);
        lock(&self.adoption).impossible = worst.as_ref().map(|one| one.text.clone());
        let Some(worst) = worst else { return Ok(None) };
        ensure!(!worst.prevents_switch, worst.text);
        Ok(Some(match listed(self.used(Resource::TransactionalId, 0)) {
            Some(ids) => {
                format!("warning: {}; stop those of {ids}, and start them again afterwards", worst.text)
            }
            None => format!("{}; the gateways have seen none", worst.text),
        }))
    }

    /// Returns the transactional ids that the switch hands over.
    pub(super) fn moving_ids(&self) -> Vec<String> {
        if lock(&self.adoption).impossible.is_some() {
            return Vec::new();
        }
        Vec::from_iter(self.used(Resource::TransactionalId, 0))
    }

    /// Names the producers that have not stopped, although they cannot move.
    pub(super) fn immovable_producers(&self, route: &Route) -> Option<String> {
        let reason = lock(&self.adoption).impossible.clone()?;
        Some(format!("{reason}; stop those of {}", listed(self.active_ids(route))?))
    }
}
