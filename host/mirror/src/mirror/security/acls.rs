//! Copies the ACLs of topics and groups.
//!
//! Every ACL that covers a mirrored topic or group at the source becomes a literal ACL for its name at the
//! destination. A prefix or wildcard would also cover other resources there, and could miss a renamed copy.

use std::collections::{BTreeMap, BTreeSet};

use super::{CHANGES_MAX, Names, Round, SecurityAction, SecurityChange, failed};
use crate::HOSTS_TOPIC;
use crate::cluster::Acl;
use crate::mirror::MirrorError;
use crate::mirror::config::Patterns;
use crate::mirror::target::EXACT;
use crate::mirror::trouble::Side;

#[cfg(test)]
mod tests;

pub(super) const KIND: &str = "ACL";
pub(super) const OPTION: &str = "--acls";
/// The name of all resources, and the address of all clients.
const ALL: &str = "*";
const EVERYONE: &str = "User:*";
/// The maximum number of ACLs for all copies and groups together.
const WANTED_MAX: usize = 200_000;

/// The type of a resource and its name at the destination.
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

/// Creates missing ACLs, and deletes those in `own` that the source no longer has. Returns the resources for which
/// the destination refused a change, with the reason. Their later steps are omitted.
pub(super) async fn copy(
    round: &Round<'_>,
    topics: &Names,
    own: &mut BTreeSet<Acl>,
    changes: &mut Vec<SecurityChange>,
) -> Result<BTreeMap<Resource, String>, MirrorError> {
    let source = read_source(round, topics).await?;
    let found = round.target.acls().await.map_err(failed(OPTION, Side::Target, "Alter"))?;
    if round.only_check {
        round.target.check_may_change_acls().await.map_err(failed(OPTION, Side::Target, "Alter"))?;
    }
    let scope = scope(topics, groups(round, source.iter().chain(own.iter()).collect()).await?);
    let wanted = translate(&source, &scope)?;
    own.retain(|acl| found.contains(acl) || wanted.contains(acl));
    let Steps { ordered, kept } = steps(&scope, &wanted, &found, own);
    changes.extend(kept);
    let mut refused = BTreeMap::new();
    for (creates, mut acls) in ordered {
        acls.retain(|acl| !refused.contains_key(&resource(acl)));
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
                    _ => _ = refused.insert(resource(acl), change.text(false)),
                }
                changes.push(change);
            }
        }
    }
    Ok(refused)
}

/// Returns the source's ACLs, except for those with which its hosts protect their own copies.
async fn read_source(round: &Round<'_>, topics: &Names) -> Result<BTreeSet<Acl>, MirrorError> {
    let mut acls = round.source.acls().await.map_err(failed(OPTION, Side::Source, "Describe"))?;
    let protected = acls.iter().filter(|acl| is_protection(acl) && topics.contains_key(&acl.name));
    let protected: Vec<&str> = protected.map(|acl| acl.name.as_str()).collect();
    let copies = round.source.enabled_at_any_broker(&protected, EXACT).await.map_err(MirrorError::Source)?;
    acls.retain(|acl| !(is_protection(acl) && copies.contains(&acl.name)));
    Ok(acls)
}

/// Returns the selected groups that exist at the source, or that one of these ACLs names.
async fn groups(round: &Round<'_>, acls: Vec<&Acl>) -> Result<Vec<String>, MirrorError> {
    if round.config.groups.is_empty() {
        return Ok(Vec::new());
    }
    let listed = round.source.groups().await.map_err(MirrorError::Source)?;
    let named = acls.into_iter().filter(|acl| acl.resource == Acl::GROUP && !acl.is_prefix);
    let all = listed.into_iter().map(|(group, _)| group).chain(named.map(|acl| acl.name.clone()));
    let patterns = Patterns::new(&round.config.groups);
    Ok(all.filter(|group| patterns.matches(group)).collect())
}

fn scope(topics: &Names, groups: Vec<String>) -> Scope {
    let topics = topics.iter().filter(|(_, copy)| *copy != HOSTS_TOPIC);
    let topics = topics.map(|(name, copy)| ((Acl::TOPIC, copy.clone()), name.clone()));
    // Clients can choose these ids, but no ACL can refer to such a group alone.
    let groups = groups.into_iter().filter(|group| group != ALL && !group.is_empty());
    topics.chain(groups.map(|group| ((Acl::GROUP, group.clone()), group))).collect()
}

/// Returns the literal ACLs that give each resource the same rules as at the source.
fn translate(source: &BTreeSet<Acl>, scope: &Scope) -> Result<BTreeSet<Acl>, MirrorError> {
    let mut by_pattern: BTreeMap<(i8, bool, &str), Vec<&Acl>> = BTreeMap::new();
    for acl in source {
        by_pattern.entry((acl.resource, acl.is_prefix, &acl.name)).or_default().push(acl);
    }
    let mut wanted = BTreeSet::new();
    for ((kind, copy), name) in scope {
        let prefixes = (0..=name.len()).filter_map(|length| Some((*kind, true, name.get(..length)?)));
        let patterns = prefixes.chain([(*kind, false, name.as_str()), (*kind, false, ALL)]);
        let covering = patterns.filter_map(|pattern| by_pattern.get(&pattern)).flatten();
        wanted.extend(covering.map(|acl| Acl { name: copy.clone(), is_prefix: false, ..(*acl).clone() }));
        if wanted.len() > WANTED_MAX {
            let reason = format!(
                "the topics and groups need more than the maximum of {WANTED_MAX} ACLs; remedy: select fewer, or \
                 omit {OPTION} and create ACLs with prefixes"
            );
            return Err(MirrorError::Security { option: OPTION, reason });
        }
    }
    Ok(wanted)
}

fn steps(scope: &Scope, wanted: &BTreeSet<Acl>, found: &BTreeSet<Acl>, own: &BTreeSet<Acl>) -> Steps {
    let (allow, deny) = wanted.difference(found).cloned().partition(|acl| acl.allows);
    let extra = found.difference(wanted).filter(|acl| !acl.is_prefix && scope.contains_key(&resource(acl)));
    // An earlier run may have created these permissions, and the source may have removed them together with a denial.
    let mut allowed: BTreeMap<Resource, BTreeSet<&str>> = BTreeMap::new();
    for acl in extra.clone().filter(|acl| acl.allows && !own.contains(*acl)) {
        allowed.entry(resource(acl)).or_default().insert(&acl.principal);
    }
    let restricts = |denial: &Acl| {
        let user = denial.principal.as_str();
        let users = allowed.get(&resource(denial));
        users.is_some_and(|users| user == EVERYONE || users.contains(EVERYONE) || users.contains(user))
    };
    let (mut revoke, mut lift, mut kept) = (Vec::new(), Vec::new(), Vec::new());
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
