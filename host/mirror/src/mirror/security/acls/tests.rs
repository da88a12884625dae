//! Tests of the decisions about ACLs.

use super::*;

/// Returns an ACL for writes to a topic. A name that ends with `+` is a prefix.
fn acl(allows: bool, user: &str, name: &str) -> Acl {
    Acl {
        resource: Acl::TOPIC,
        name: name.trim_end_matches('+').to_owned(),
        is_prefix: name.ends_with('+'),
        principal: format!("User:{user}"),
        host: ALL.to_owned(),
        operation: Acl::WRITE,
        allows,
    }
}

fn renamed() -> Scope {
    let topics = [("orders", "copy"), ("other", HOSTS_TOPIC)];
    scope(&topics.map(|(name, copy)| (name.to_owned(), copy.to_owned())).into(), vec![ALL.to_owned()])
}

#[test]
fn only_acls_that_cover_the_source_apply_to_the_copy() {
    let source = [
        acl(true, "a", "*"),
        acl(false, "b", "o+"),
        acl(false, "c", "orders+"),
        acl(true, "d", "copy"),
        acl(true, "e", "order"),
        acl(true, "f", "*+"),
        Acl { resource: Acl::GROUP, ..acl(true, "g", "*") },
    ];
    let expected = [acl(true, "a", "copy"), acl(false, "b", "copy"), acl(false, "c", "copy")];
    assert_eq!(translate(&source.into(), &renamed()).ok(), Some(expected.into()));
}

#[test]
fn restrictions_are_applied_first() {
    let [deny, revoke, allow, lift] = [(false, "a"), (true, "b"), (true, "c"), (false, "d")]
        .map(|(allows, user)| acl(allows, user, "copy"));
    let own = [revoke.clone(), lift.clone()].into();
    let ordered = steps(&renamed(), &[allow.clone(), deny.clone()].into(), &own, &own).ordered;
    assert_eq!(
        ordered,
        [(true, vec![deny]), (false, vec![revoke]), (true, vec![allow]), (false, vec![lift])]
    );
}

#[test]
fn foreign_acls_protections_and_needed_denials_are_not_deleted() {
    for (own, foreign, reported) in [
        (vec![acl(false, "*", "copy"), acl(true, "a", "promoted")], vec![], 1),
        (vec![acl(false, "a", "copy")], vec![acl(true, "*", "copy")], 2),
        (vec![], vec![acl(false, "*", "copy"), acl(false, "a", HOSTS_TOPIC)], 0),
    ] {
        let found = own.iter().cloned().chain(foreign).collect();
        let steps = steps(&renamed(), &BTreeSet::new(), &found, &own.into_iter().collect());
        assert!(steps.ordered.iter().all(|(_, acls)| acls.is_empty()), "{steps:?}");
        assert_eq!(steps.kept.len(), reported, "{steps:?}");
    }
}

#[test]
fn a_prefix_remains_unless_it_would_cover_another_copy() {
    let names = |topics: &[(&str, &str)]| {
        scope(
            &topics.iter().map(|(name, copy)| ((*name).to_owned(), (*copy).to_owned())).collect(),
            Vec::new(),
        )
    };
    let source = [acl(true, "a", "ord+"), acl(true, "b", "_+")].into();
    let plain = names(&[("orders", "orders"), ("_schemas", "_schemas")]);
    assert_eq!(
        translate(&source, &plain).ok(),
        Some([acl(true, "a", "ord+"), acl(true, "b", "_schemas")].into())
    );
    let renamed = names(&[("orders", "orders"), ("salaries", "ordinary")]);
    assert_eq!(translate(&source, &renamed).ok(), Some([acl(true, "a", "orders")].into()));
}

#[test]
fn transactional_ids_are_copied_for_the_users_of_mirrored_topics() {
    let id = |user| Acl { resource: Acl::TRANSACTIONAL_ID, ..acl(true, user, "tx-+") };
    let source = [id("a"), id("b")].into();
    let mut findings = Findings::default();
    let mut wanted = [acl(true, "a", "copy")].into();
    add_transactional_ids(&source, &renamed(), &mut wanted, &mut findings);
    assert_eq!((wanted, findings.excluded.len()), ([acl(true, "a", "copy"), id("a")].into(), 1));
    let mut open = BTreeSet::new();
    add_transactional_ids(&source, &renamed(), &mut open, &mut findings);
    assert_eq!(open, source);
}
