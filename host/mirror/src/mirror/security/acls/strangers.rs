//! Keeps a permission with a prefix from opening the target's other topics and groups. An equal name at the source does not
//! show that one is a copy.

use std::collections::BTreeSet;

use verbatim_client::cluster::{Acl, Cluster, ClusterError, Topics};

use super::{ALL, Failure, Findings, OPTION, Resource, Round, Scope, Side, covers, failed, resource};

const NARROWED: &str = "its prefix covers other topics or groups of the target, so it is copied for each mirrored one; to \
    open the others too, create it there with kafka-acls.sh";

/// Replaces such permissions in `wanted` by literal ones, unless the target has them already.
pub(super) async fn keep_out(
    round: &Round<'_>,
    scope: &Scope,
    found: &BTreeSet<Acl>,
    wanted: &mut BTreeSet<Acl>,
    findings: &mut Findings,
) -> Result<(), Failure> {
    let new: Vec<Acl> = wanted.difference(found).filter(|acl| acl.is_prefix && acl.allows).cloned().collect();
    let mut others = covered(round.target, &new).await.map_err(failed(OPTION, Side::Target, "Describe"))?;
    others.retain(|one| !scope.contains_key(one));
    for acl in new {
        let is_covered = |(kind, name): &&Resource| covers(&acl, *kind, name);
        if others.range(resource(&acl)..).next().filter(is_covered).is_some() {
            let mirrored = scope.range(resource(&acl)..).map(|(one, _)| one).take_while(is_covered);
            wanted.extend(mirrored.map(|(_, name)| Acl {
                name: name.clone(),
                is_prefix: false,
                ..acl.clone()
            }));
            wanted.remove(&acl);
            findings.narrowed.push((acl.to_string(), NARROWED));
        }
    }
    Ok(())
}

/// Adds the names of those of these ACLs that apply to nothing at the target. Revoking them cannot hurt a promoted topic.
pub(super) async fn with_unused(
    round: &Round<'_>,
    mut scope: Scope,
    revoked: BTreeSet<Acl>,
) -> Result<Scope, Failure> {
    let revoked = Vec::from_iter(
        revoked.into_iter().filter(|acl| [Acl::TOPIC, Acl::GROUP].contains(&acl.resource) && acl.name != ALL),
    );
    let used = covered(round.target, &revoked).await.map_err(failed(OPTION, Side::Target, "Describe"))?;
    let is_unused =
        |acl: &&Acl| used.range(resource(acl)..).next().is_none_or(|(kind, name)| !covers(acl, *kind, name));
    scope.extend(revoked.iter().filter(is_unused).map(|acl| (resource(acl), acl.name.clone())));
    Ok(scope)
}

/// Lists the topics and groups of a cluster to which one of these ACLs applies.
async fn covered(cluster: &Cluster, acls: &[Acl]) -> Result<BTreeSet<Resource>, ClusterError> {
    let mut all = BTreeSet::new();
    if acls.iter().any(|acl| acl.resource == Acl::TOPIC) {
        all.extend(cluster.topics(Topics::All).await?.into_iter().map(|topic| (Acl::TOPIC, topic.name)));
    }
    if acls.iter().any(|acl| acl.resource == Acl::GROUP) {
        all.extend(cluster.groups().await?.into_iter().map(|(group, _)| (Acl::GROUP, group)));
    }
    let of = |acl| all.range(resource(acl)..).take_while(move |(kind, name)| covers(acl, *kind, name));
    Ok(acls.iter().flat_map(of).cloned().collect())
}
