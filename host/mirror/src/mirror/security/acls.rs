//! Copies the ACLs of topics, groups and transactional ids.
//!
//! A prefix remains a prefix, so that it also covers future topics and groups. It becomes a literal ACL for each copy
//! where it would otherwise miss a renamed copy, or cover one that it does not cover at the source. So does `*`, which
//! would cover everything else at the target, unless the [`whole`] cluster moves.

use std::collections::{BTreeMap, BTreeSet};

use verbatim_client::cluster::{Acl, ClusterError};
use verbatim_protocol::names::HOSTS_TOPIC;
use verbatim_protocol::topic_properties::EXACT;

use super::{CHANGES_MAX, Failure, Findings, Names, Round, SecurityAction, SecurityChange, failed};
use crate::authorizer::{Index, Pattern};
use crate::direct::protection;
use crate::fence;
use crate::groups::receipt_group;
use crate::inventory::State;
use crate::mirror::error::MirrorError;
use crate::mirror::partition_error::Side;

mod strangers;
#[cfg(test)]
mod tests;
mod whole;

const KIND: &str = "ACL";
pub(super) const OPTION: &str = "--acls";
/// The name of all resources, and the address of all clients.
const ALL: &str = "*";
const EVERYONE: &str = "User:*";
/// The maximum number of ACLs for all copies and groups together.
const WANTED_MAX: usize = 200_000;

/// The type of a resource and its name at the target.
type Resource = (i8, String);
/// The mirrored resources, each with its name at the source.
type Scope = BTreeMap<Resource, String>;

/// The changes in the order of their application. Restrictions come first, so that no state in between allows more
/// than the old or the new one.
#[derive(Debug)]
struct Steps {
    /// The ACLs of each step, with true to create and false to delete them.
    ordered: [(bool, Vec<Acl>); 4],
    /// The ACLs that remain although the source does not have them.
    kept: Vec<SecurityChange>,
}

/// Creates missing ACLs, and deletes those in `own` that the source no longer has. Returns the ACLs for which the
/// target refused a change, with the reason. The later steps for their resources are omitted.
pub(super) async fn copy(
    round: &Round<'_>,
    topics: &Names,
    own: &mut BTreeSet<Acl>,
    findings: &mut Findings,
) -> Result<Vec<(Acl, String)>, Failure> {
    let source = read_source(round, topics).await?;
    let mut found = round.target.acls().await.map_err(failed(OPTION, Side::Target, "Alter"))?;
    fence::hide(&mut found);
    if round.only_check {
        round.target.check_may_change_acls().await.map_err(failed(OPTION, Side::Target, "Alter"))?;
    }
    let scope = scope(topics, groups(round, source.iter().chain(own.iter()).collect()).await?);
    let unchanged = whole::acls(round, &scope, &source, &found).await.map_err(failed(
        OPTION,
        Side::Target,
        "Describe",
    ))?;
    let mut wanted = &translate(&(&source - &unchanged), &scope)? | &unchanged;
    wanted.extend(
        source.iter().filter(|acl| is_for_future(acl, round) && may_stay_prefix(acl, &scope)).cloned(),
    );
    strangers::keep_out(round, &scope, &found, &mut wanted, findings).await?;
    // Producers still need the ACLs of their transactional ids after the promotion of their topics.
    wanted.extend(own.intersection(&source).filter(|acl| acl.resource == Acl::TRANSACTIONAL_ID).cloned());
    add_transactional_ids(&source, &scope, &mut wanted, findings);
    hide_protection(round, topics, &wanted, &mut found).await.map_err(failed(
        OPTION,
        Side::Target,
        "Alter",
    ))?;
    own.retain(|acl| found.contains(acl) || wanted.contains(acl));
    findings.same.extend(wanted.intersection(&found).map(ToString::to_string));
    let Steps { ordered, kept } = steps(
        &strangers::with_unused(round, scope, &(&*own - &wanted) - &source).await?,
        &wanted,
        &found,
        own,
    );
    let changes = &mut findings.changes;
    changes.extend(kept);
    let mut refused: Vec<(Acl, String)> = Vec::new();
    for (creates, mut acls) in ordered {
        acls.retain(|acl| !refused.iter().any(|(other, _)| overlap(acl, other)));
        for part in acls.chunks(CHANGES_MAX) {
            let outcomes = match creates {
                _ if round.only_check => Ok(vec![Ok(()); part.len()]),
                true => round.target.create_acls(part).await,
                false => round.target.delete_acls(part).await,
            };
            for (acl, outcome) in part.iter().zip(outcomes.map_err(failed(OPTION, Side::Target, "Alter"))?) {
                let change = change(acl, SecurityAction::of(creates, outcome));
                match change.action {
                    SecurityAction::Copy => _ = own.insert(acl.clone()),
                    SecurityAction::Delete => _ = own.remove(acl),
                    _ => refused.push((acl.clone(), change.text(false))),
                }
                changes.push(change);
            }
        }
    }
    Ok(refused)
}

/// Removes the ACLs that protect direct copies from those found. One that the source has too must outlast the promotion.
async fn hide_protection(
    round: &Round<'_>,
    topics: &Names,
    wanted: &BTreeSet<Acl>,
    found: &mut BTreeSet<Acl>,
) -> Result<(), ClusterError> {
    let Some(claims) = &round.claims else { return Ok(()) };
    claims.store.sync().await?;
    for copy in topics.values() {
        for acl in protection::added(claims, copy)? {
            if !wanted.contains(&acl) {
                found.remove(&acl);
            } else if !round.only_check {
                protection::disown(claims, &acl).await?;
            }
        }
    }
    Ok(())
}

/// Returns the source's ACLs, except for fences and those with which its hosts protect their own copies.
async fn read_source(round: &Round<'_>, topics: &Names) -> Result<BTreeSet<Acl>, Failure> {
    let mut acls = round.source.acls().await.map_err(failed(OPTION, Side::Source, "Describe"))?;
    fence::hide(&mut acls);
    let protected = acls.iter().filter(|acl| is_protection(acl) && topics.contains_key(&acl.name));
    let protected: Vec<&str> = protected.map(|acl| acl.name.as_str()).collect();
    let copies = round.source.enabled_at_any_broker(&protected, EXACT).await.map_err(failed(
        OPTION,
        Side::Source,
        "Describe",
    ))?;
    acls.retain(|acl| !(is_protection(acl) && copies.contains(&acl.name)));
    Ok(acls)
}

/// Returns the selected groups that exist at the source, or that one of these ACLs names.
async fn groups(round: &Round<'_>, acls: Vec<&Acl>) -> Result<Vec<String>, Failure> {
    if round.config.groups.is_empty() {
        return Ok(Vec::new());
    }
    let listed = round.source.groups().await.map_err(failed(OPTION, Side::Source, "Describe"))?;
    let named = acls.into_iter().filter(|acl| acl.resource == Acl::GROUP && !acl.is_prefix);
    let all = listed.into_iter().map(|(group, _)| group).chain(named.map(|acl| acl.name.clone()));
    Ok(all.filter(|group| round.groups.matches(group) && !group.starts_with(HOSTS_TOPIC)).collect())
}

fn scope(topics: &Names, groups: Vec<String>) -> Scope {
    let topics = topics.iter().filter(|(_, copy)| *copy != HOSTS_TOPIC);
    let topics = topics.map(|(name, copy)| ((Acl::TOPIC, copy.clone()), name.clone()));
    // Clients can choose these ids, but no ACL can refer to such a group alone.
    let groups = groups.into_iter().filter(|group| group != ALL && !group.is_empty());
    topics.chain(groups.map(|group| ((Acl::GROUP, group.clone()), group))).collect()
}

/// Returns the ACLs that give each resource the same rules as at the source.
fn translate(source: &BTreeSet<Acl>, scope: &Scope) -> Result<BTreeSet<Acl>, Failure> {
    let index = Index::new(source);
    let mut wanted = BTreeSet::new();
    let mut stays = BTreeMap::new();
    for ((kind, copy), name) in scope {
        for acl in &index.covering(Pattern::literal(*kind, name)) {
            let stays =
                covers(acl, *kind, copy) && *stays.entry(*acl).or_insert_with(|| may_stay_prefix(acl, scope));
            wanted.insert(if stays {
                (*acl).clone()
            } else {
                Acl { name: copy.clone(), is_prefix: false, ..(*acl).clone() }
            });
        }
        if wanted.len() > WANTED_MAX {
            let reason = format!(
                "the topics and groups need more than the maximum of {WANTED_MAX} ACLs; remedy: select fewer, or \
                 omit {OPTION} and create ACLs with prefixes"
            );
            return Err(Failure {
                state: State::Failed,
                error: MirrorError::Security { option: OPTION, reason },
            });
        }
    }
    Ok(wanted)
}

/// Returns true for an ACL with a prefix that covers nothing at the target that it does not cover at the source.
fn may_stay_prefix(acl: &Acl, scope: &Scope) -> bool {
    let covered = scope
        .range((acl.resource, acl.name.clone())..)
        .take_while(|((kind, copy), _)| covers(acl, *kind, copy));
    let covers_own = covers(acl, Acl::TOPIC, HOSTS_TOPIC) || covers(acl, Acl::GROUP, &receipt_group(""));
    acl.is_prefix && !covers_own && covered.into_iter().all(|((kind, _), name)| covers(acl, *kind, name))
}

/// Returns true for an ACL with a prefix whose future topics or groups would be mirrored under their names.
fn is_for_future(acl: &Acl, round: &Round<'_>) -> bool {
    let example = || format!("{}0", acl.name);
    match acl.resource {
        _ if !acl.is_prefix => false,
        Acl::TOPIC => {
            round.selection.may_select(&example()) && round.config.rename.target_name(&example()) == example()
        }
        Acl::GROUP => round.groups.matches(&example()),
        _ => false,
    }
}

/// Adds the ACLs of transactional ids for the users that may have access to a mirrored topic.
fn add_transactional_ids(
    source: &BTreeSet<Acl>,
    scope: &Scope,
    wanted: &mut BTreeSet<Acl>,
    findings: &mut Findings,
) {
    let of_topics = wanted.iter().filter(|acl| acl.resource == Acl::TOPIC);
    let users: BTreeSet<String> =
        of_topics.clone().filter(|acl| acl.allows).map(|acl| acl.principal.clone()).collect();
    let mut topics = scope.keys().filter(|(kind, _)| *kind == Acl::TOPIC).peekable();
    if topics.peek().is_none() {
        return;
    }
    // Without any ACL, a topic may be open to everyone.
    let (prefixes, literal): (Vec<&Acl>, Vec<&Acl>) = of_topics.partition(|acl| Pattern::of(acl).is_prefix);
    let literal: BTreeSet<&String> = literal.into_iter().map(|acl| &acl.name).collect();
    let is_open = users.contains(EVERYONE)
        || topics.any(|(kind, copy)| {
            !literal.contains(copy) && !prefixes.iter().any(|acl| covers(acl, *kind, copy))
        });
    for acl in source.iter().filter(|acl| acl.resource == Acl::TRANSACTIONAL_ID) {
        if is_open || acl.principal == EVERYONE || users.contains(&acl.principal) {
            wanted.insert(acl.clone());
        } else if !wanted.contains(acl) {
            findings.excluded.push((acl.to_string(), "the user has no permission for a mirrored topic"));
        }
    }
}

/// Returns true if an ACL applies to the resource with this type and name.
pub(super) fn covers(acl: &Acl, kind: i8, name: &str) -> bool {
    Pattern::of(acl).includes(Pattern::literal(kind, name))
}

/// Returns true if both ACLs apply to some resource.
fn overlap(one: &Acl, other: &Acl) -> bool {
    Pattern::of(one).overlaps(Pattern::of(other))
}

fn steps(scope: &Scope, wanted: &BTreeSet<Acl>, found: &BTreeSet<Acl>, own: &BTreeSet<Acl>) -> Steps {
    let (allow, deny) = wanted.difference(found).cloned().partition(|acl| acl.allows);
    let covered = |acl: &Acl| {
        scope.range(resource(acl)..).next().is_some_and(|((kind, copy), _)| covers(acl, *kind, copy))
    };
    let is_general =
        |acl: &Acl| matches!(acl.resource, Acl::TRANSACTIONAL_ID | Acl::CLUSTER) || acl.name == ALL;
    let is_own_general = |acl: &Acl| is_general(acl) && own.contains(acl) && !scope.is_empty();
    let extra = found.difference(wanted).filter(|acl| {
        is_own_general(acl) || covered(acl) && (!Pattern::of(acl).is_prefix || own.contains(*acl))
    });
    // An earlier run may have created these permissions, and the source may have removed them together with a denial.
    let allowed: Vec<&Acl> =
        found.difference(wanted).filter(|acl| acl.allows && !own.contains(*acl)).collect();
    let restricts = |denial: &Acl| {
        let is_user = |acl: &Acl| {
            denial.principal == EVERYONE || acl.principal == EVERYONE || acl.principal == denial.principal
        };
        allowed.iter().any(|acl| overlap(acl, denial) && is_user(acl))
    };
    let mut revoke = Vec::new();
    let mut lift = Vec::new();
    let mut kept = Vec::new();
    for acl in extra {
        let mut keep = |why: &str| {
            let reason = format!(
                "the source does not have it, but {why}; remedy: if it is obsolete, remove it with kafka-acls.sh"
            );
            kept.push(change(acl, SecurityAction::Keep(reason)));
        };
        match (own.contains(acl), is_protection(acl)) {
            (false, true) => {}
            (false, false) => keep("this mirror did not create it"),
            (true, true) => keep("hosts in a cluster protect copies with the same ACL"),
            (true, false) if acl.allows => revoke.push(acl.clone()),
            (true, false) if restricts(acl) => keep("it may restrict another ACL that is kept"),
            (true, false) => lift.push(acl.clone()),
        }
    }
    Steps { ordered: [(true, deny), (false, revoke), (true, allow), (false, lift)], kept }
}

/// Returns true if the ACL has the form with which the hosts of a cluster protect a copy.
fn is_protection(acl: &Acl) -> bool {
    let is_for_all = acl.principal == EVERYONE && acl.host == ALL;
    acl.resource == Acl::TOPIC && !acl.is_prefix && !acl.allows && acl.operation == Acl::WRITE && is_for_all
}

fn resource(acl: &Acl) -> Resource {
    (acl.resource, acl.name.clone())
}

fn change(acl: &Acl, action: SecurityAction) -> SecurityChange {
    SecurityChange { kind: KIND, entry: acl.to_string(), action }
}
