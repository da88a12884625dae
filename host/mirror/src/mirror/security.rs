//! Copies ACLs and quotas, and reports users that the destination lacks.
//!
//! Each round compares both clusters. Kafka does not record the creator of an entry, so a mirror remembers its own
//! entries while it runs. It changes and deletes only those, and reports other differences.

mod acls;
mod quotas;
mod report;
mod users;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use verbatim_wire::error::ErrorCode;

pub use report::{SecurityAction, SecurityChange};

use super::MirrorError;
use super::config::MirrorConfig;
use super::links::{Links, Topic};
use super::target::{EXACT, SOURCE_TOPIC_ID};
use super::trouble::Side;
use crate::cluster::{Acl, Cluster, ClusterError, Quota, id_text};

/// The maximum number of changes in one request.
const CHANGES_MAX: usize = 500;

/// The names of copies, by the names of their topics at the source.
pub(super) type Names = BTreeMap<String, String>;

/// The clusters and options of one round.
struct Round<'a> {
    config: &'a MirrorConfig,
    source: &'a Cluster,
    target: &'a Cluster,
    /// True to change nothing.
    only_check: bool,
}

/// The memory of a running mirror about security settings.
#[derive(Default)]
pub(super) struct Security {
    /// The ACLs that this mirror created.
    acls: BTreeSet<Acl>,
    /// The quotas that this mirror set, with their values.
    quotas: BTreeMap<Quota, f64>,
    /// The copies that received all their ACLs in the last round.
    protected: BTreeSet<String>,
}

/// Returns the changes that a new mirror would make for these topics.
pub(super) async fn plan(
    config: &MirrorConfig,
    (source, target): (&Cluster, &Cluster),
    topics: &Names,
) -> Result<Vec<SecurityChange>, MirrorError> {
    let (round, mut changes) = (Round { config, source, target, only_check: true }, Vec::new());
    if config.acls {
        acls::copy(&round, topics, &mut BTreeSet::new(), &mut changes).await?;
    }
    if config.quotas {
        quotas::copy(&round, &mut BTreeMap::new(), &mut changes).await?;
    }
    if config.users {
        users::compare(&round, &mut changes).await?;
    }
    Ok(changes)
}

impl Security {
    /// Returns true if a copy has all its ACLs.
    pub(super) fn protects(&self, topic: &Topic) -> bool {
        self.protected.contains(&topic.copy)
    }

    /// Copies the settings once and reports the results. A failure of one kind does not affect the others.
    pub(super) async fn copy(&mut self, links: &Links, topics: &[Arc<Topic>]) -> Result<(), MirrorError> {
        let Links { config, source, target, board, .. } = links;
        let round = Round { config, source, target, only_check: false };
        let (mut results, mut changes) = (Vec::new(), Vec::new());
        if config.acls {
            let result = self.copy_acls(&round, topics, &mut changes).await;
            results.push(report::publish(board, acls::KIND, &mut changes, result));
        }
        if config.quotas {
            let result = quotas::copy(&round, &mut self.quotas, &mut changes).await;
            results.push(report::publish(board, quotas::KIND, &mut changes, result));
        }
        if config.users {
            let result = users::compare(&round, &mut changes).await;
            results.push(report::publish(board, users::KIND, &mut changes, result));
        }
        results.into_iter().collect()
    }

    async fn copy_acls(
        &mut self,
        round: &Round<'_>,
        topics: &[Arc<Topic>],
        changes: &mut Vec<SecurityChange>,
    ) -> Result<(), MirrorError> {
        self.protected.clear();
        let names = still_copies(round.target, topics).await.map_err(MirrorError::Target)?;
        let refused = acls::copy(round, &names, &mut self.acls, changes).await?;
        self.protected =
            names.into_values().filter(|copy| !refused.contains_key(&(Acl::TOPIC, copy.clone()))).collect();
        match refused.into_values().next() {
            Some(reason) => Err(MirrorError::Security { option: acls::OPTION, reason }),
            None => Ok(()),
        }
    }
}

/// Omits the topics whose copies were promoted, deleted or replaced. The source no longer decides about their ACLs.
async fn still_copies(target: &Cluster, topics: &[Arc<Topic>]) -> Result<Names, ClusterError> {
    let (exact, ids) = (target.property(EXACT).await?, target.property(SOURCE_TOPIC_ID).await?);
    let unknown = id_text(uuid::Uuid::nil());
    let copies = topics.iter().filter(|topic| {
        let is_same = |id: &String| topic.id.is_nil() || *id == unknown || *id == id_text(topic.id);
        exact.get(&topic.copy).is_some_and(|value| value == "true")
            && ids.get(&topic.copy).is_some_and(is_same)
    });
    Ok(copies.map(|topic| (topic.name.clone(), topic.copy.clone())).collect())
}

/// Returns a function that explains the failure of a request, which needs this operation on the cluster.
fn failed(option: &'static str, side: Side, operation: &'static str) -> impl Fn(ClusterError) -> MirrorError {
    let (side, enable) = match side {
        Side::Source => ("source", ""),
        Side::Target => ("destination", "start the host with --authorizer, or "),
    };
    move |error| {
        let reason = match &error {
            ClusterError::Refused { code, .. } if *code == ErrorCode::SecurityDisabled.number() => {
                format!("the {side} has no authorizer; remedy: {enable}omit {option}")
            }
            ClusterError::Refused { what, code }
                if *code == ErrorCode::ClusterAuthorizationFailed.number() =>
            {
                format!(
                    "the {side} does not permit {what}; remedy: grant the mirror's user {operation} on the cluster there"
                )
            }
            ClusterError::Unsupported(_) => format!("{side}: {error}; remedy: upgrade it, or omit {option}"),
            _ => format!("{side}: {}", error.explained()),
        };
        MirrorError::Security { option, reason }
    }
}
