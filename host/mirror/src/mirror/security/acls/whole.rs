//! Copies ACLs unchanged, also those for `*` and for names that do not exist yet, if a whole cluster moves to one that no one else uses.

use std::collections::BTreeSet;

use verbatim_client::cluster::{Acl, ClusterError, Topics};
use verbatim_protocol::names::{GATEWAYS_TOPIC, HOSTS_TOPIC};

use super::{Round, Scope, resource};
use crate::authorizer::{CREATE, DESCRIBE, DESCRIBE_CONFIGS, IDEMPOTENT_WRITE, Pattern};
use crate::denials::{ALL, probe};
use crate::selection::Patterns;

/// A topic that only an ACL for `*` covers.
const ANY_TOPIC: &str = "-0.any";
/// What applications do with the cluster. The other operations make a user its administrator.
const OF_APPLICATIONS: [i8; 4] = [CREATE, DESCRIBE, DESCRIBE_CONFIGS, IDEMPOTENT_WRITE];

/// Returns these ACLs. Once the target has one, it stays there.
pub(super) async fn acls(
    round: &Round<'_>,
    scope: &Scope,
    source: &BTreeSet<Acl>,
    found: &BTreeSet<Acl>,
) -> Result<BTreeSet<Acl>, ClusterError> {
    if !round.config.rename.is_empty() || !Patterns::new(&round.config.topics).is_for_everything() {
        return Ok(BTreeSet::new());
    }
    let mut all = BTreeSet::from_iter(source.iter().flat_map(|acl| selected(round, acl)));
    let is_shared = found.difference(source).any(|acl| is_of_others(acl, scope));
    if !all.is_subset(found) && (is_shared || !is_reserved(round, scope).await?) {
        all.retain(|acl| found.contains(acl));
    }
    Ok(all)
}

fn selected(round: &Round<'_>, acl: &Acl) -> Vec<Acl> {
    let is_selected = match acl.resource {
        Acl::CLUSTER => {
            let operations = OF_APPLICATIONS.into_iter().filter(|one| [ALL, *one].contains(&acl.operation));
            return operations.map(|operation| Acl { operation, ..acl.clone() }).collect();
        }
        // Each cluster has its own users for Verbatim.
        _ if acl.name.starts_with(HOSTS_TOPIC) => {
            !acl.allows && (acl.is_prefix || acl.name == GATEWAYS_TOPIC)
        }
        Acl::TOPIC => !acl.allows || Pattern::of(acl).is_prefix || round.selection.may_select(&acl.name),
        Acl::GROUP => round.groups.is_for_everything(),
        resource => resource == Acl::TRANSACTIONAL_ID,
    };
    Vec::from_iter(is_selected.then(|| acl.clone()))
}

/// Returns true if an ACL that only the target has shows that others have topics or groups there, or will. A denial may hide them.
fn is_of_others(acl: &Acl, scope: &Scope) -> bool {
    let is_for_copies = !acl.is_prefix && scope.contains_key(&resource(acl));
    let is_general = acl.allows && Pattern::of(acl).name.is_empty();
    [Acl::TOPIC, Acl::GROUP].contains(&acl.resource)
        && !is_for_copies
        && !is_general
        && !acl.name.starts_with(HOSTS_TOPIC)
}

/// Returns true if the target is known to have nothing but copies. At an open one, the first ACL for `*` would lock out everyone else.
async fn is_reserved(round: &Round<'_>, scope: &Scope) -> Result<bool, ClusterError> {
    let target = round.target;
    let is_own = |kind, name: String| name.starts_with(HOSTS_TOPIC) || scope.contains_key(&(kind, name));
    let topics = target.topics(Topics::All).await?;
    if !topics.into_iter().all(|topic| topic.internal || is_own(Acl::TOPIC, topic.name))
        || probe::may_be_open(target).await?
    {
        return Ok(false);
    }
    let sees_all = probe::operations(target, vec![ANY_TOPIC]).await?.values().all(|allowed| *allowed != 0);
    Ok(sees_all && target.groups().await?.into_iter().all(|(group, _)| is_own(Acl::GROUP, group)))
}
