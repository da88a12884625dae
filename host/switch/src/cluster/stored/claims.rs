//! Gives an owner to each name that is first used between two waves. The first claim wins, and precedes the first use.

use std::collections::BTreeSet;

use crate::cluster::link::ClusterLink;
use crate::records::accesses::Operation;
use crate::records::encoding::proposal;
use crate::records::moving_set::{MovingSet, Owner};
use crate::records::placement::Placement;
use crate::records::usage::{CLAIMS, Resource};

fn name_in(key: &str) -> Option<(Resource, String)> {
    let mut parts = key.strip_prefix(CLAIMS)?.split('/');
    let word = parts.next()?;
    let name = parts.next()?;
    let resource = Resource::OWNED.into_iter().find(|resource| resource.word() == word)?;
    Some((resource, name.replace("%00", "\0").replace("%2F", "/").replace("%25", "%")))
}

impl ClusterLink {
    pub(crate) fn claim_of(&self, resource: Resource, name: &str) -> Option<u16> {
        Some(self.store.current(&resource.claim_register(name)).ok()??.value)
    }

    /// Proposes an era for each of these names, and reads the results.
    pub async fn claim(&self, names: &[(Resource, &str, u16)]) -> anyhow::Result<()> {
        let each = names.iter().map(|(resource, name, era)| proposal(&resource.claim_register(name), 1, era));
        self.store.write_combined(each.collect()).await?;
        for &(resource, name, _) in names {
            let era = self.claim_of(resource, name);
            tracing::debug!(kind = resource.word(), name, era, "a new name has an owner");
        }
        Ok(())
    }

    /// Returns true if a group may have commits here, or a transactional id an open transaction, although no gateway remembers it.
    pub async fn has_state_of(&self, resource: Resource, name: &str) -> anyhow::Result<bool> {
        if resource != Resource::Group {
            return Ok(self.is_ongoing(name).await);
        }
        match async { self.cluster.group_offsets(self.cluster.coordinator(name).await?, name).await }.await {
            Err(error) if error.is_unauthorized() => Ok(true),
            offsets => Ok(!self.with_address(offsets)?.is_empty()),
        }
    }

    /// Reads the claims of the other gateways.
    pub async fn read_claims(&self) -> anyhow::Result<()> {
        self.store.sync().await
    }

    pub(crate) fn add_claims(&self, placement: &mut Placement) {
        if placement.division.is_none() {
            return;
        }
        for (resource, name) in self.store.under(CLAIMS).keys().filter_map(|key| name_in(key)) {
            if let Some(era) = self.claim_of(resource, &name) {
                placement.list(era, resource, &name);
            }
        }
    }

    /// Returns true if a moving set takes a name with this owner.
    pub(crate) fn is_taken(
        &self,
        moving_set: &MovingSet,
        (resource, name): (Resource, &str),
        owner: Owner,
    ) -> bool {
        moving_set.takes((resource, name), owner, |application| {
            self.has_accessed(application, Operation::Transaction, name)
        })
    }

    /// Returns the topics, groups or transactional ids of a moving set whose latest usage record is at or after this
    /// offset.
    pub(crate) fn used_by(
        &self,
        moving_set: &MovingSet,
        placement: &Placement,
        resource: Resource,
        offset: i64,
    ) -> BTreeSet<String> {
        let mut used = self.used_since(resource, offset);
        used.retain(|name| {
            self.is_taken(moving_set, (resource, name), self.owner(placement, resource, name))
        });
        used
    }

    /// Returns the owner of a name, even if it was claimed after the placement was read.
    pub(crate) fn owner(&self, placement: &Placement, resource: Resource, name: &str) -> Owner {
        let listed = placement.owner(resource, name);
        let is_open = listed.era.is_none() && placement.division.is_some();
        let claim = is_open.then(|| self.claim_of(resource, name)).flatten();
        claim.map_or(listed, |era| placement.owner_in(era))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_name_has_a_register_of_its_own() {
        for name in ["a/1", "a%2F1", "a\0", "%25"] {
            let own = Resource::Group.claim_register(name);
            assert_eq!(name_in(&format!("{own}1/try")), Some((Resource::Group, name.to_owned())));
            assert!(!own.starts_with(&Resource::Group.claim_register("a")));
        }
    }
}
