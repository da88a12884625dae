//! Denies Write on a copy to everyone but the mirror, until the promotion.
//!
//! A denial beats every permission, except those of super users. A mirror that runs as a super user denies Write to
//! `User:*`. Any other denies it to each user whom an ACL allows to write, except its own. A topic without ACLs gets
//! none, because the first one would close it for readers too where `allow.everyone.if.no.acl.found` is set.

mod removal;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use uuid::Uuid;
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{Acl, ClusterError};

use super::claims::Claims;
use super::mandate::StatePermit;
use super::records::{Claim, Record, Stage};
use crate::denials::enforcement::Enforcement;
use crate::denials::{ALL, ANY, CHANGES_MAX, EVERYONE, change, denial, lacks_authorizer, probe};
use crate::{concurrently, fence};
pub(crate) use removal::{is_absent, is_left, remove};
use removal::{mend_fences, take_back};

/// An addition to the protection of a topic. Each has a random number in its key, so that mirrors do not overwrite each other.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Protection {
    /// The principals whose denial a mirror has created, or was about to.
    denied: BTreeSet<String>,
    /// The principals whose denial would apply to a mirror.
    spared: BTreeSet<String>,
}

impl Record for Protection {
    const KIND: &'static str = "protection";
}

/// A copy with its protection and the ACLs that apply to it.
struct ProtectedCopy<'a> {
    topic: &'a str,
    recorded: Protection,
    acls: Vec<&'a Acl>,
}

/// Protects copies that are not being promoted. Returns those to which others can still write, with the reason.
pub(crate) async fn protect(claims: &Claims, copies: &[Claim]) -> BTreeMap<String, String> {
    let copies: Vec<&Claim> = copies.iter().filter(|copy| !is_closed(claims, copy)).collect();
    if copies.is_empty() {
        return BTreeMap::new();
    }
    adjust(claims, &copies).await.unwrap_or_else(|error| {
        let reason = match error {
            _ if lacks_authorizer(&error) => "the target has no authorizer".to_owned(),
            _ if error.is_unauthorized() => {
                "the mirror's user lacks Describe or Alter on the cluster, which ACLs need".to_owned()
            }
            error => format!("its ACLs cannot be changed: {}", error.cause()),
        };
        copies.iter().map(|copy| (copy.topic.clone(), reason.clone())).collect()
    })
}

fn adjust<'a>(
    claims: &'a Claims,
    copies: &'a [&'a Claim],
) -> BoxFuture<'a, Result<BTreeMap<String, String>, ClusterError>> {
    Box::pin(async move {
        let states = copies.iter().map(|copy| claims.store.state(&copy.topic)).collect::<Result<_, _>>()?;
        let cluster = &claims.cluster.without_permit();
        let permit = StatePermit(claims.store.clone(), states);
        let permitted = &cluster.with_permit(permit);
        let found = cluster.acls().await?;
        change(cluster, false, &probe::abandoned(&found)).await?;
        adopt_fences(claims, copies, &found).await?;
        let mut all = guarded(claims, copies, &found)?;
        let closed = all.iter().filter(|one| one.present().next().is_some()).map(|one| one.topic);
        let unwritable = probe::unwritable(cluster, closed.collect()).await?;
        let candidates: Vec<_> =
            all.iter().map(|one| one.candidates(unwritable.contains(one.topic))).collect();
        let own = probe::own(cluster, candidates.iter().flatten().cloned().collect()).await?;
        let mut additions = Vec::new();
        let mut created = Vec::new();
        let mut lifted = Vec::new();
        for (one, candidates) in all.iter_mut().zip(candidates) {
            let (denied, addition) = one.extend(candidates, &own);
            created.extend(denied.iter().map(|principal| denial(one.topic, principal)));
            let spared = one.present().filter(|acl| one.recorded.spared.contains(&acl.principal));
            lifted.extend(spared.cloned());
            additions.extend((addition != Protection::default()).then_some((one.topic, addition)));
        }
        let writes =
            additions.iter().map(|(topic, addition)| put(claims, topic, new_number(), Some(addition)));
        concurrently(CHANGES_MAX, writes.collect()).await.into_iter().collect::<Result<(), _>>()?;
        let _change = claims.changes.begin().await;
        let made = async {
            change(permitted, true, &created).await?;
            change(permitted, false, &lifted).await
        };
        let made = made.await;
        if !created.is_empty() {
            // A promotion that has begun meanwhile may have missed these ACLs.
            claims.store.sync().await?;
            created.retain(|acl| copies.iter().any(|copy| copy.topic == acl.name && is_closed(claims, copy)));
            take_back(claims, created).await?;
        }
        mend_fences(claims, &lifted).await?;
        made?;
        let may_be_open = all.iter().any(|one| one.acls.is_empty()) && probe::may_be_open(cluster).await?;
        // A denial that has applied to this mirror is proof enough.
        let is_proven = all.iter().any(|one| !one.recorded.spared.is_empty());
        let doubt = if is_proven { None } else { doubt(Enforcement::with(cluster, &found).await?) };
        let gaps = all.iter().filter_map(|one| Some((one.topic, doubt.or(one.gap(may_be_open))?)));
        Ok(gaps.map(|(topic, reason)| (topic.to_owned(), reason.to_owned())).collect())
    })
}

/// Returns the reason why denials may stop nobody.
const fn doubt(enforcement: Enforcement) -> Option<&'static str> {
    match enforcement {
        Enforcement::Enforced => None,
        Enforcement::Absent | Enforcement::Ignored => {
            Some("the target stores ACLs, but does not enforce them")
        }
        Enforcement::Unknown => Some(
            "they are stopped only if the target enforces its ACLs, which it does not show to a user who may do everything",
        ),
    }
}

/// Makes a fence a part of the protection. This mirror can then write despite it, and the promotion removes it.
async fn adopt_fences(claims: &Claims, copies: &[&Claim], found: &BTreeSet<Acl>) -> Result<(), ClusterError> {
    let addition = Protection { denied: [EVERYONE.to_owned()].into(), ..Protection::default() };
    let mut writes = Vec::new();
    for Claim { topic, .. } in copies.iter().filter(|copy| found.contains(&fence::marker(&copy.topic))) {
        if !recorded(claims, topic)?.denied.contains(EVERYONE) {
            writes.push(put(claims, topic, new_number(), Some(&addition)));
        }
    }
    concurrently(CHANGES_MAX, writes).await.into_iter().collect()
}

fn guarded<'a>(
    claims: &Claims,
    copies: &[&'a Claim],
    found: &'a BTreeSet<Acl>,
) -> Result<Vec<ProtectedCopy<'a>>, ClusterError> {
    let mut by_pattern: BTreeMap<(bool, &str), Vec<&Acl>> = BTreeMap::new();
    for acl in found.iter().filter(|acl| acl.resource == Acl::TOPIC) {
        by_pattern.entry((acl.is_prefix, &acl.name)).or_default().push(acl);
    }
    let guarded = copies.iter().map(|copy| {
        let topic = copy.topic.as_str();
        let prefixes = (0..=topic.len()).filter_map(|length| Some((true, topic.get(..length)?)));
        let patterns = prefixes.chain([(false, topic), (false, ANY)]);
        let acls = patterns.filter_map(|pattern| by_pattern.get(&pattern)).flatten().copied().collect();
        Ok(ProtectedCopy { topic, recorded: recorded(claims, topic)?, acls })
    });
    guarded.collect()
}

impl ProtectedCopy<'_> {
    /// Returns the principals of the ACLs that allow or deny Write. A denial counts only if it applies to all addresses.
    fn writers(&self, allows: bool) -> impl Iterator<Item = &str> {
        let acls = self.acls.iter().filter(move |acl| acl.allows == allows && (allows || acl.host == ANY));
        acls.filter(|acl| [Acl::WRITE, ALL].contains(&acl.operation)).map(|acl| acl.principal.as_str())
    }

    /// Returns the recorded denials that exist.
    fn present(&self) -> impl Iterator<Item = &Acl> {
        let recorded = self.acls.iter().copied().filter(|acl| self.recorded.denied.contains(&acl.principal));
        recorded.filter(|acl| **acl == denial(self.topic, &acl.principal))
    }

    /// Returns the principals of which it must be known whether they include the mirror. A mirror that cannot write may have
    /// been denied by one with another user.
    fn candidates(&self, is_unwritable: bool) -> BTreeSet<String> {
        let denied: BTreeSet<&str> = self.writers(false).collect();
        let is_closed = self.acls.is_empty() || denied.contains(EVERYONE) && !is_unwritable;
        let open = self.writers(true).chain([EVERYONE]).filter(|one| !is_closed && !denied.contains(one));
        let suspects = self.present().filter(|_| is_unwritable).map(|acl| acl.principal.as_str());
        open.chain(suspects).filter(|one| !self.recorded.spared.contains(*one)).map(str::to_owned).collect()
    }

    /// Decides about the candidates. Returns those to deny, and what must be recorded before.
    fn extend(
        &mut self,
        candidates: BTreeSet<String>,
        own: &BTreeSet<String>,
    ) -> (BTreeSet<String>, Protection) {
        let (spared, mut denied): (BTreeSet<_>, BTreeSet<_>) =
            candidates.into_iter().partition(|one| own.contains(one));
        if denied.contains(EVERYONE) {
            denied.retain(|one| one == EVERYONE);
        }
        let addition = Protection { denied: &denied - &self.recorded.denied, spared };
        self.recorded.add(addition.clone());
        (denied, addition)
    }

    /// Returns the reason why others can write.
    fn gap(&self, may_be_open: bool) -> Option<&'static str> {
        if self.acls.is_empty() {
            return may_be_open.then_some(
                "no ACL applies to it, and the first one would lock out readers if the target has allow.everyone.if.no.acl.found",
            );
        }
        (self.recorded.spared.contains(EVERYONE) && self.writers(true).any(|one| one == EVERYONE)).then_some(
            "an ACL allows User:* to write, and a denial for User:* would also apply to the mirror",
        )
    }
}

impl Protection {
    fn add(&mut self, more: Self) {
        self.denied.extend(more.denied);
        self.spared.extend(more.spared);
    }
}

/// Returns the ACLs that mirrors have added to a topic, as of the last synchronization of the state topic.
pub(crate) fn added(claims: &Claims, topic: &str) -> Result<Vec<Acl>, ClusterError> {
    Ok(recorded(claims, topic)?.denied.iter().map(|principal| denial(topic, principal)).collect())
}

/// Leaves an added ACL to the operator, so that the promotion no longer removes it.
pub(crate) async fn disown(claims: &Claims, acl: &Acl) -> Result<(), ClusterError> {
    for (number, mut addition) in claims.store.all::<Protection>(&owner(&acl.name))? {
        if addition.denied.remove(&acl.principal) {
            put(claims, &acl.name, number, Some(&addition)).await?;
        }
    }
    Ok(())
}

fn recorded(claims: &Claims, topic: &str) -> Result<Protection, ClusterError> {
    let mut all = Protection::default();
    claims.store.all(&owner(topic))?.into_values().for_each(|addition| all.add(addition));
    Ok(all)
}

fn put<'a>(
    claims: &'a Claims,
    topic: &'a str,
    number: i32,
    addition: Option<&'a Protection>,
) -> BoxFuture<'a, Result<(), ClusterError>> {
    Box::pin(async move { claims.store.put(&owner(topic), Some(number), addition).await })
}

/// Returns the owner of a topic's records. ACLs outlive a deleted topic, so they belong to its name and not to one copy.
fn owner(topic: &str) -> Claim {
    Claim::owner(format!("{topic}:acls"))
}

fn new_number() -> i32 {
    Uuid::new_v4().as_fields().0.cast_signed() & i32::MAX
}

/// Returns true unless mirrors may write to the copy.
fn is_closed(claims: &Claims, copy: &Claim) -> bool {
    !matches!(claims.store.stage(copy), Ok(Stage::Copy))
}
