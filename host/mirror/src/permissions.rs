//! Compares what users may do before and after a migration, and finds what the migration's own user lacks.

mod commands;
mod compare;
mod difference;
mod own;
mod repair;

use std::collections::BTreeSet;

use verbatim_client::BoxFuture;
use verbatim_client::cluster::{Acl, Cluster, ClusterError};
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::topic_properties::EXACT;

use self::compare::Rules;
pub use self::compare::Scope;
pub use self::difference::PermissionDifference;
pub use self::own::{Needs, Operation};
use crate::denials::{EVERYONE, denial, probe};
use crate::direct::claims::Claims;
use crate::direct::protection;
use crate::fence;
use crate::verify::Both;

#[derive(Debug, Default)]
pub struct Comparison {
    pub differences: Vec<PermissionDifference>,
    /// The commands that remove them at the target.
    pub commands: Vec<String>,
    /// True if both clusters have `allow.everyone.if.no.acl.found`, whose value Kafka hides.
    pub may_both_be_open: bool,
}

/// Compares the source with the target as it will be with the `planned` ACLs.
///
/// # Errors
/// A cluster does not show its ACLs. The error comes with its address.
pub fn compare<'a>(
    (source, target): (&'a Cluster, &'a Cluster),
    scope: &'a Scope<'a>,
    planned: &'a BTreeSet<Acl>,
) -> BoxFuture<'a, Result<Comparison, (String, ClusterError)>> {
    Box::pin(async move {
        let address = |cluster: &Cluster| cluster.config().bootstrap.join(",");
        let before = read(source, scope).await.map_err(|error| (address(source), error))?;
        let mut after = read(target, scope).await.map_err(|error| (address(target), error))?;
        after.acls.extend(planned.iter().cloned());
        let (differences, repair) = compare::compare(Both { source: &before, target: &after }, scope);
        Ok(Comparison {
            differences,
            commands: repair.commands(&address(target)),
            may_both_be_open: before.may_be_open && after.may_be_open,
        })
    })
}

/// Reads the rules of a cluster, without the denials that last only for a migration.
async fn read(cluster: &Cluster, scope: &Scope<'_>) -> Result<Rules, ClusterError> {
    let mut acls = match cluster.acls().await {
        Err(ClusterError::Refused { code, .. }) if code == ErrorCode::SecurityDisabled.number() => {
            return Ok(Rules::default());
        }
        acls => acls?,
    };
    fence::hide(&mut acls);
    let denials = acls.iter().filter(|acl| **acl == denial(&acl.name, &acl.principal));
    let denied = Vec::from_iter(BTreeSet::from_iter(
        denials.filter_map(|acl| scope.topics.get(acl.name.as_str()).copied()),
    ));
    let claims = Claims::new(cluster.config());
    // A user who may not read the state of copies has protected none.
    if !denied.is_empty() && claims.store.sync().await.is_ok() {
        for topic in &denied {
            protection::added(&claims, topic)?.iter().for_each(|acl| _ = acls.remove(acl));
        }
    }
    for copy in cluster.enabled_at_any_broker(&denied, EXACT).await.unwrap_or_default() {
        acls.remove(&denial(&copy, EVERYONE));
    }
    Ok(Rules { has_authorizer: true, acls, may_be_open: probe::may_be_open(cluster).await? })
}
