//! Removes the protection of copies.
//!
//! A later migration may fence the topic with the same denial. Denials and markers are therefore deleted by separate requests:
//! one that arrives late leaves half a fence, which shows what to restore.

use std::collections::BTreeSet;
use std::sync::Arc;

use verbatim_client::cluster::{Acl, ClusterError};

use super::{Protection, owner, put, recorded};
use crate::denials::{CHANGES_MAX, EVERYONE, change, denial, lacks_authorizer, probe};
use crate::direct::claims::Claims;
use crate::direct::mandate::StatePermit;
use crate::direct::records::{CopyState, Stage};
use crate::{concurrently, fence};

/// Deletes the ACLs that mirrors have added to topics while they have these states, and then their records. A topic that is
/// being promoted also loses its fence.
pub(crate) async fn remove(claims: &Claims, states: &[Arc<CopyState>]) -> Result<(), ClusterError> {
    if states.is_empty() {
        return Ok(());
    }
    let fenced = fenced(claims).await?;
    let mut denials = Vec::new();
    let mut markers = Vec::new();
    let mut removals = Vec::new();
    for state in states {
        let topic = &state.claim.topic;
        let mut denied = BTreeSet::new();
        for (number, addition) in claims.store.all::<Protection>(&owner(topic))? {
            denied.extend(addition.denied);
            removals.push(put(claims, topic, number, None));
        }
        let is_promoting = matches!(state.stage, Stage::Promoted { is_complete: false, .. });
        if fenced.contains(topic) && (is_promoting || denied.contains(EVERYONE)) {
            denied.insert(EVERYONE.to_owned());
            markers.push(fence::marker(topic));
        }
        denials.extend(denied.iter().map(|principal| denial(topic, principal)));
    }
    for _ in 0..2 {
        for acls in [&denials, &markers] {
            let deleted = delete(claims, states, acls).await;
            mend_fences(claims, acls).await?;
            deleted?;
        }
        let has_spread =
            probe::await_change(&claims.cluster, &[&denials[..], &markers].concat(), false).await;
        // A paused abort may have restored a fence between both requests, and its denial now lacks the marker.
        let remains = |found: BTreeSet<Acl>| markers.iter().any(|marker| fence::denies(&found, &marker.name));
        if has_spread || markers.is_empty() || !claims.cluster.acls().await.is_ok_and(remains) {
            break;
        }
    }
    concurrently(CHANGES_MAX, removals).await.into_iter().collect()
}

/// Returns true if it is certain that these topics have neither a fence nor a record of added ACLs.
pub(crate) async fn is_absent(claims: &Claims, topics: &[&str]) -> bool {
    let is_unrecorded = |topic| claims.store.all::<Protection>(&owner(topic)).is_ok_and(|all| all.is_empty());
    topics.iter().copied().all(is_unrecorded)
        && fenced(claims).await.is_ok_and(|fenced| topics.iter().all(|topic| !fenced.contains(*topic)))
}

async fn fenced(claims: &Claims) -> Result<BTreeSet<String>, ClusterError> {
    match fence::fenced(&claims.cluster).await {
        Err(error) if !error.is_temporary() => Ok(BTreeSet::new()),
        fenced => fenced,
    }
}

/// Returns true if one of these topics has a denial of a mirror or a fence. Those of operators stay.
pub(crate) async fn is_left(claims: &Claims, topics: &[&str]) -> Result<bool, ClusterError> {
    // Read the records before the ACLs: a record is deleted only after its denial, so no denial is missed.
    claims.store.sync().await?;
    let found = match claims.cluster.acls().await {
        Err(error) if lacks_authorizer(&error) => return Ok(false),
        found => found?,
    };
    topics.iter().try_fold(false, |is_left, topic| {
        let mut denied = recorded(claims, topic)?.denied;
        denied.extend(found.contains(&fence::marker(topic)).then(|| EVERYONE.to_owned()));
        Ok(is_left || denied.iter().any(|principal| found.contains(&denial(topic, principal))))
    })
}

async fn delete(claims: &Claims, states: &[Arc<CopyState>], acls: &[Acl]) -> Result<(), ClusterError> {
    let permit = StatePermit(claims.store.clone(), states.to_vec());
    let Err(error) = change(&claims.cluster.with_permit(permit), false, acls).await else { return Ok(()) };
    // An operator may have deleted the ACLs, or removed the authorizer.
    match claims.cluster.acls().await {
        Ok(found) if !acls.iter().any(|acl| found.contains(acl)) => Ok(()),
        Err(error) if lacks_authorizer(&error) => Ok(()),
        _ => Err(error),
    }
}

/// Deletes denials that may have been created too late, unless they belong to a fence.
pub(super) async fn take_back(claims: &Claims, mut created: Vec<Acl>) -> Result<(), ClusterError> {
    if created.is_empty() {
        return Ok(());
    }
    let fenced = fence::fenced(&claims.cluster).await?;
    created.retain(|acl| acl.principal != EVERYONE || !fenced.contains(&acl.name));
    change(&claims.cluster.without_permit(), false, &created).await
}

/// Restores those of these deleted ACLs that belonged to the fence of an ordinary topic, as its denial or its marker.
pub(super) async fn mend_fences(claims: &Claims, deleted: &[Acl]) -> Result<(), ClusterError> {
    let mut halves = deleted.to_vec();
    halves.retain(|acl| [EVERYONE, fence::MARKER].contains(&acl.principal.as_str()));
    if !halves.is_empty() {
        claims.store.sync().await?;
    }
    halves.retain(|acl| claims.store.state(&acl.name).is_ok_and(|state| state.stage.is_complete()));
    if halves.is_empty() {
        return Ok(());
    }
    let found = claims.cluster.acls().await?;
    halves.retain(|acl| {
        !found.contains(acl)
            && [fence::marker, fence::denial].iter().any(|half| found.contains(&half(&acl.name)))
    });
    change(&claims.cluster.without_permit(), true, &halves).await
}
