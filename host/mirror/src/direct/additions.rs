//! Remembers the ACLs and quotas that a migration creates, because Kafka does not record who has created one.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{Acl, ClusterError, Quota};

use super::Copies;
use super::records::{Claim, Record};

/// The number of entries in one record.
const ENTRIES_MAX: usize = 500;

/// ACLs and quotas that a cluster did not have.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Additions {
    /// The ACLs.
    pub acls: BTreeSet<Acl>,
    /// The quotas.
    pub quotas: BTreeSet<Quota>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Entry {
    /// The fields of an [`Acl`] in the order of their declaration.
    Acl(i8, String, bool, String, String, i8, bool),
    Quota(String, BTreeMap<String, Option<String>>),
}

#[derive(Debug, Serialize, Deserialize)]
struct Entries(Vec<Entry>);

impl Record for Entries {
    const KIND: &'static str = "additions";
}

impl Copies {
    /// Adds to the additions of the migration with this name. Creates the state topic if there are any.
    ///
    /// # Errors
    /// The state topic cannot be created or written.
    pub fn record_additions<'a>(
        &'a self,
        name: &'a str,
        more: Additions,
    ) -> BoxFuture<'a, Result<(), ClusterError>> {
        Box::pin(async move {
            let acls = more.acls.into_iter().map(|acl| {
                Entry::Acl(
                    acl.resource,
                    acl.name,
                    acl.is_prefix,
                    acl.principal,
                    acl.host,
                    acl.operation,
                    acl.allows,
                )
            });
            let mut entries = acls
                .chain(more.quotas.into_iter().map(|quota| Entry::Quota(quota.key, quota.entity)))
                .peekable();
            if entries.peek().is_none() {
                return Ok(());
            }
            let store = &self.claims.store;
            let owner = owner(name);
            let prepared = self.claims.prepare_state_topic(false).await;
            prepared.map_err(|denied| ClusterError::Contradictory(denied.to_string()))?;
            store.sync().await?;
            let mut number = store.all::<Entries>(&owner)?.into_keys().max().unwrap_or(0);
            while entries.peek().is_some() {
                number = number.saturating_add(1);
                store
                    .put(&owner, Some(number), Some(&Entries(entries.by_ref().take(ENTRIES_MAX).collect())))
                    .await?;
            }
            Ok(())
        })
    }

    /// Returns the additions of the migration with this name.
    ///
    /// # Errors
    /// The state topic cannot be read.
    pub fn additions<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Additions, ClusterError>> {
        Box::pin(async move {
            let store = &self.claims.store;
            let mut all = Additions::default();
            if self.claims.has_state_topic().await? {
                store.sync().await?;
            }
            for entry in store.all::<Entries>(&owner(name))?.into_values().flat_map(|entries| entries.0) {
                match entry {
                    Entry::Acl(resource, name, is_prefix, principal, host, operation, allows) => {
                        all.acls.insert(Acl { resource, name, is_prefix, principal, host, operation, allows })
                    }
                    Entry::Quota(key, entity) => all.quotas.insert(Quota { key, entity }),
                };
            }
            Ok(all)
        })
    }

    /// Removes the record of the additions that [`Self::additions`] has returned.
    ///
    /// # Errors
    /// The state topic cannot be written.
    pub fn forget_additions<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), ClusterError>> {
        Box::pin(async move { self.claims.store.forget(&owner(name)).await })
    }
}

fn owner(name: &str) -> Claim {
    Claim::owner(format!("{name}:migration"))
}
