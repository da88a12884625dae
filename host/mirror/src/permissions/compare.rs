//! Finds every request that two authorizers answer differently. Makes no request.
//!
//! Names, users and addresses that no ACL tells apart get the same answers. So one question for each pattern, principal and host in the ACLs
//! covers all of them, also those that do not exist yet.

use std::collections::{BTreeMap, BTreeSet};

use verbatim_client::cluster::Acl;
use verbatim_protocol::names::{GATEWAYS_TOPIC, HOSTS_TOPIC};

use super::difference::PermissionDifference;
use super::implied::User;
use super::repair::Repair;
use super::rules::{Answer, Rules};
use crate::authorizer::{CLUSTER, Index, Pattern, has_operation, has_principal, operations};
use crate::denials::enforcement::Enforcement;
use crate::denials::{ANY, EVERYONE};
use crate::verify::Both;

/// What a migration moves.
#[derive(Debug, Default)]
pub struct Scope<'a> {
    pub topics: BTreeSet<&'a str>,
    pub groups: BTreeSet<&'a str>,
    /// The topics of either cluster that stay where they are.
    pub other_topics: BTreeSet<&'a str>,
    pub has_gateways: bool,
}

/// Whose permissions on some resources a migration affects.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Audience {
    All,
    /// Those who may use something that moves.
    Moving,
    /// Those whom no ACL names.
    Strangers,
}

impl<'a> Scope<'a> {
    pub(super) fn moved(&self) -> impl Iterator<Item = Pattern<'a>> {
        let topics = self.topics.iter().map(|name| Pattern::literal(Acl::TOPIC, name));
        topics.chain(self.groups.iter().map(|name| Pattern::literal(Acl::GROUP, name)))
    }

    /// Returns a pattern for each set of resources with the same ACLs.
    fn cases(&self, rules: Both<&Rules>, acls: &Both<Index<'a>>) -> BTreeMap<Pattern<'a>, Audience> {
        let is_whole = self.other_topics.iter().all(|name| name.starts_with("__"));
        let usual = if is_whole { Audience::All } else { Audience::Moving };
        let stays = |one: &Pattern<'_>| {
            one.name.starts_with(HOSTS_TOPIC)
                || *one == Pattern::literal(Acl::TOPIC, one.name) && self.other_topics.contains(one.name)
        };
        let named = acls
            .source
            .0
            .keys()
            .chain(acls.target.0.keys())
            .copied()
            .filter(|one| one.resource != Acl::CLUSTER && !stays(one));
        let rest = [Acl::TOPIC, Acl::GROUP, Acl::TRANSACTIONAL_ID].map(|resource| Pattern {
            resource,
            is_prefix: true,
            name: "",
        });
        let mut all = BTreeMap::from_iter(
            named.chain(rest).chain([Pattern::literal(Acl::CLUSTER, CLUSTER)]).map(|one| (one, usual)),
        );
        for one in self.moved() {
            // The operator should see the name of each topic that becomes public.
            let is_exposed = rules.target.may_be_open && acls.target.covering(one).is_empty();
            let case = one.and_wider().find(|wider| is_exposed || all.contains_key(wider));
            all.extend(case.map(|case| (case, Audience::All)));
        }
        all.extend(
            self.has_gateways.then_some((Pattern::literal(Acl::TOPIC, GATEWAYS_TOPIC), Audience::Strangers)),
        );
        all
    }
}

pub(super) fn compare(rules: Both<&Rules>, scope: &Scope<'_>) -> (Vec<PermissionDifference>, Repair) {
    let acls = Both { source: Index::new(&rules.source.acls), target: Index::new(&rules.target.acls) };
    let permissions = scope.moved().flat_map(|one| acls.source.covering(one)).filter(|acl| acl.allows);
    let moving = BTreeSet::from_iter(permissions.map(|acl| acl.principal.as_str()));
    let moves_anyone = moving.contains(EVERYONE)
        || scope
            .moved()
            .any(|one| rules.source.answer(!acls.source.covering(one).is_empty(), &[]) > Answer::No);
    let with_moved = BTreeSet::from_iter(scope.moved().flat_map(Pattern::and_wider));
    let mut found = BTreeMap::<_, Vec<_>>::new();
    let mut repair = Repair::default();
    for (pattern, audience) in scope.cases(rules, &acls) {
        let covering = Both { source: acls.source.covering(pattern), target: acls.target.covering(pattern) };
        let all = || covering.source.iter().chain(&covering.target);
        let mut principals = BTreeSet::from_iter(all().map(|acl| acl.principal.as_str()).chain([EVERYONE]));
        principals.retain(|one| match audience {
            Audience::All => true,
            Audience::Moving => *one == EVERYONE || moves_anyone || moving.contains(one),
            Audience::Strangers => *one == EVERYONE,
        });
        // Names that only the target's ACLs single out belong to others, whose permissions no command may change.
        let is_of_others = pattern.resource != Acl::CLUSTER
            && !pattern.name.is_empty()
            && !acls.source.0.contains_key(&pattern)
            && !with_moved.contains(&pattern);
        let repair = if is_of_others { &mut Repair::default() } else { &mut repair };
        for principal in principals {
            let case = Case { rules, acls: &acls, pattern, covering: &covering, principal };
            let hosts = all().filter(|acl| has_principal(acl, principal)).map(|acl| acl.host.as_str());
            for host in BTreeSet::from_iter(hosts.chain([ANY])) {
                case.differences(host, repair)
                    .into_iter()
                    .for_each(|one| found.entry(one).or_default().push(pattern));
            }
        }
    }
    let merged = found.into_iter().map(|(one, patterns)| {
        let [names, prefixes] = [false, true].map(|kind| {
            patterns.iter().filter(|one| one.is_prefix == kind).map(|one| one.name.to_owned()).collect()
        });
        PermissionDifference { names, prefixes, ..one }
    });
    let repair = if rules.target.enforcement.may_refuse() {
        repair.completed(&rules.source.acls, rules.target)
    } else {
        Repair::default()
    };
    (merged.collect(), repair)
}

/// A user, and resources with the same ACLs.
struct Case<'a> {
    rules: Both<&'a Rules>,
    acls: &'a Both<Index<'a>>,
    pattern: Pattern<'a>,
    covering: &'a Both<Vec<&'a Acl>>,
    principal: &'a str,
}

impl Case<'_> {
    /// Returns the differences without their resources.
    fn differences(&self, host: &str, repair: &mut Repair) -> Vec<PermissionDifference> {
        let Self { rules, acls, pattern, covering, principal } = *self;
        let own =
            [(rules.source, &covering.source), (rules.target, &covering.target)].map(|(rules, acls)| {
                Vec::from_iter(acls.iter().copied().filter(|acl| rules.applies(acl, principal, host)))
            });
        let users = [(rules.source, &acls.source), (rules.target, &acls.target)].map(|(rules, acls)| User {
            rules,
            acls,
            principal,
            host,
        });
        let mut by_answers = BTreeMap::<_, Vec<_>>::new();
        for operation in operations(pattern.resource) {
            let [source, target] = own.each_ref().map(|acls| {
                Vec::from_iter(acls.iter().copied().filter(|acl| has_operation(acl, *operation)))
            });
            let before = rules.source.answer(!covering.source.is_empty(), &source);
            let after = rules.target.answer(!covering.target.is_empty(), &target);
            let is_able = |(user, answer): (&User<'_>, Answer)| {
                answer == Answer::Yes || user.can_do_without(pattern, *operation)
            };
            let is_named = pattern.resource != Acl::CLUSTER && !pattern.is_prefix;
            match (before, after) {
                // Both have the setting, but its values may differ.
                (Answer::IfOpen, Answer::IfOpen) if is_named => {}
                _ if before == after || users.iter().zip([before, after]).all(is_able) => continue,
                (Answer::Yes, _) => repair.restore(pattern, &source, &target),
                (Answer::No, Answer::IfOpen) => repair.close(pattern, &covering.source),
                (Answer::No, _) => repair.withdraw(&source, &target),
                // No command should rest on a guess.
                (Answer::IfOpen, _) => {}
            }
            by_answers.entry((before, after)).or_default().push(Acl::operation_name(*operation));
        }
        let described = by_answers.into_iter().map(|((before, after), operations)| PermissionDifference {
            is_gained: after > before,
            principal: principal.to_owned(),
            host: host.to_owned(),
            operations,
            resource: Acl::resource_name(pattern.resource),
            condition: condition(rules, before, after),
            ..PermissionDifference::default()
        });
        described.collect()
    }
}

fn condition(rules: Both<&Rules>, before: Answer, after: Answer) -> Option<String> {
    let (side, refusing) = if after > before { ("source", rules.source) } else { ("target", rules.target) };
    if refusing.enforcement == Enforcement::Unknown {
        return Some(format!("if the {side} enforces its ACLs"));
    }
    let (cluster, other) = match (before, after) {
        (Answer::IfOpen, Answer::IfOpen) => {
            return Some("if only the source has allow.everyone.if.no.acl.found=true".to_owned());
        }
        (Answer::IfOpen, other) => ("source", other),
        (other, Answer::IfOpen) => ("target", other),
        _ => return None,
    };
    Some(format!("if the {cluster} has allow.everyone.if.no.acl.found={}", other == Answer::No))
}
