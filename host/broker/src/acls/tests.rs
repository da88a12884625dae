use proptest::prelude::*;

use super::filter::{Asked, Filter};
use super::*;

const HERE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);
const ALICE: Client<'_> = Client { principal: "User:alice", alias: None, address: HERE };

/// Creates an ACL for all users from all addresses.
fn acl(
    permission: Permission,
    operation: Operation,
    (resource, pattern, name): (Resource, Pattern, &str),
) -> Acl {
    let entry = Entry { principal: EVERYONE.to_owned(), host: ALL.to_owned(), operation, permission };
    Acl { resource, pattern, name: name.to_owned(), entry }
}

fn may(acls: &[Acl], operation: Operation, name: &str) -> bool {
    let acls: Acls = acls.iter().cloned().collect();
    acls.permit(ALICE, operation, Resource::Topic, name, false)
}

use Operation::*;
use Pattern::*;
use Permission::*;

#[test]
fn names_prefixes_and_the_wildcard_select_resources() {
    let read = |pattern, name| acl(Allow, Read, (Resource::Topic, pattern, name));
    for (pattern, name, expected) in [
        (Literal, "orders", [true, false, false]),
        (Prefixed, "orders", [true, true, false]),
        (Literal, "*", [true, true, true]),
        (Prefixed, "*", [false, false, false]),
    ] {
        let acls = [read(pattern, name)];
        let found = ["orders", "orders.eu", "order"].map(|topic| may(&acls, Read, topic));
        assert_eq!(found, expected, "{pattern:?} {name}");
    }
    let group = acl(Allow, Read, (Resource::Group, Literal, "orders"));
    assert!(!may(&[group], Read, "orders"), "the type of resource differs");
}

#[test]
fn a_denial_precedes_every_permission() {
    let allow = acl(Allow, All, (Resource::Topic, Literal, "orders"));
    for denied in [(Literal, "*"), (Prefixed, "or"), (Literal, "orders")] {
        let deny = acl(Deny, Write, (Resource::Topic, denied.0, denied.1));
        assert!(!may(&[allow.clone(), deny.clone()], Write, "orders"), "{denied:?}");
        assert!(may(&[allow.clone(), deny], Read, "orders"), "{denied:?}");
    }
}

#[test]
fn permissions_include_weaker_operations_and_denials_do_not() {
    let on_topic = |permission, operation| acl(permission, operation, (Resource::Topic, Literal, "orders"));
    for (operation, describes) in
        [(Read, true), (Write, true), (Delete, true), (Alter, true), (Create, false), (AlterConfigs, false)]
    {
        assert_eq!(may(&[on_topic(Allow, operation)], Describe, "orders"), describes, "{operation:?}");
        let acls = [on_topic(Allow, Describe), on_topic(Deny, operation)];
        assert!(may(&acls, Describe, "orders"), "{operation:?}");
    }
    assert!(may(&[on_topic(Allow, AlterConfigs)], DescribeConfigs, "orders"));
    assert!(!may(&[on_topic(Allow, DescribeConfigs)], AlterConfigs, "orders"));
    assert!(!may(&[on_topic(Allow, Describe)], Read, "orders"));
    assert!(!may(&[on_topic(Allow, All), on_topic(Deny, All)], Describe, "orders"));
}

#[test]
fn principal_and_address_must_match() {
    let granted = |principal: &str, host: &str| {
        let mut acl = acl(Allow, Read, (Resource::Topic, Literal, "orders"));
        acl.entry.principal = principal.to_owned();
        acl.entry.host = host.to_owned();
        may(&[acl], Read, "orders")
    };
    assert!(granted("User:alice", "*") && granted("User:*", "127.0.0.1"));
    assert!(!granted("User:bob", "*") && !granted("User:alice", "127.0.0.2"));
    assert!(!granted("User:alice", "localhost"), "names of hosts are not resolved, as in Kafka");
    let long = Client { address: IpAddr::V6(std::net::Ipv6Addr::LOCALHOST), ..ALICE };
    let mut own = acl(Allow, Read, (Resource::Topic, Literal, "orders"));
    // Java's notation of the address.
    own.entry.host = "0:0:0:0:0:0:0:1".to_owned();
    assert!(Acls::from_iter([own]).permit(long, Read, Resource::Topic, "orders", false));
}

#[test]
fn the_default_applies_only_to_resources_without_any_acl() {
    let other =
        Entry { principal: "User:bob".to_owned(), ..acl(Allow, Read, (Resource::Topic, Literal, "a")).entry };
    let acls = Acls::from_iter([Acl {
        resource: Resource::Topic,
        pattern: Literal,
        name: "a".to_owned(),
        entry: other,
    }]);
    assert!(!acls.permit(ALICE, Read, Resource::Topic, "a", true));
    assert!(acls.permit(ALICE, Read, Resource::Topic, "b", true));
    assert!(acls.permit(ALICE, Read, Resource::Group, "a", true));
}

#[test]
fn a_permission_for_any_resource_needs_one_that_is_not_denied() {
    let topic = |permission, pattern, name| acl(permission, Write, (Resource::Topic, pattern, name));
    let any =
        |acls: &[Acl]| Acls::from_iter(acls.iter().cloned()).permit_any(ALICE, Write, Resource::Topic, false);
    assert!(!any(&[]) && !any(&[acl(Allow, Read, (Resource::Topic, Literal, "a"))]));
    assert!(any(&[topic(Allow, Literal, "a")]) && any(&[topic(Allow, Prefixed, "a")]));
    assert!(!any(&[topic(Allow, Literal, "a"), topic(Deny, Literal, "a")]));
    assert!(!any(&[topic(Allow, Literal, "ab"), topic(Deny, Prefixed, "a")]));
    assert!(!any(&[topic(Allow, Prefixed, "ab"), topic(Deny, Prefixed, "ab")]));
    assert!(any(&[topic(Allow, Prefixed, "ab"), topic(Deny, Prefixed, "abc")]));
    assert!(any(&[topic(Allow, Prefixed, "a"), topic(Deny, Literal, "a")]));
    assert!(!any(&[topic(Allow, Prefixed, "a"), topic(Deny, Literal, "*")]));
    assert!(any(&[topic(Allow, Literal, "*"), topic(Deny, Prefixed, "a")]));
}

#[test]
fn filters_select_by_every_field() {
    let acl = acl(Allow, Read, (Resource::Topic, Prefixed, "or"));
    let all = Asked {
        resource: 1,
        name: None,
        pattern: 1,
        principal: None,
        host: None,
        operation: 1,
        permission: 1,
    };
    let selects = |asked: Asked<'_>| Filter::read(asked).map(|filter| filter.selects(&acl));
    let exactly = Asked {
        resource: 2,
        name: Some("or"),
        pattern: 4,
        principal: Some("User:*"),
        host: Some("*"),
        operation: 3,
        permission: 3,
    };
    // Pattern type 2 selects ACLs that apply to the name.
    let applying = Asked { name: Some("orders"), pattern: 2, ..all };
    for asked in [all, exactly, applying, Asked { name: Some("or"), ..all }] {
        assert_eq!(selects(asked), Ok(true), "{asked:?}");
    }
    for asked in [
        Asked { resource: 3, ..all },
        Asked { pattern: 3, ..all },
        Asked { name: Some("orders"), ..all },
        Asked { name: Some("o"), pattern: 2, ..all },
        Asked { principal: Some("User:alice"), ..all },
        Asked { host: Some("127.0.0.1"), ..all },
        Asked { operation: 8, ..all },
        Asked { permission: 2, ..all },
    ] {
        assert_eq!(selects(asked), Ok(false), "{asked:?}");
    }
    assert_eq!(selects(Asked { operation: 0, ..all }), Err(("operation", 0)));
    assert_eq!(selects(Asked { pattern: 9, ..all }), Err(("pattern_type_filter", 9)));
}

proptest! {
    /// Only some ACLs are visited. The result must be the same as if all of them were.
    #[test]
    fn no_applicable_acl_is_missed(
        names in prop::collection::vec(("[aä*]{1,4}", any::<bool>(), any::<bool>()), 0..12),
        name in "[aä*]{1,4}",
    ) {
        let acls: Vec<Acl> = names.iter().map(|(name, is_prefix, is_denied)| {
            let pattern = if *is_prefix { Prefixed } else { Literal };
            let permission = if *is_denied { Deny } else { Allow };
            acl(permission, Read, (Resource::Topic, pattern, name))
        }).collect();
        let applies = |acl: &&Acl| match acl.pattern {
            Literal => acl.name == name || acl.name == ALL,
            Prefixed => name.starts_with(&acl.name),
        };
        let applying: Vec<Permission> = acls.iter().filter(applies).map(|acl| acl.entry.permission).collect();
        let expected = !applying.is_empty() && !applying.contains(&Deny);
        prop_assert_eq!(may(&acls, Read, &name), expected);
        let all: Acls = acls.iter().cloned().collect();
        prop_assert_eq!(all.permit(ALICE, Write, Resource::Topic, &name, true), applying.is_empty());
        prop_assert_eq!(Acls::from_iter(all.iter()), all);
    }
}

#[test]
fn a_host_can_be_a_range_of_addresses() {
    for (host, applies) in [("127.0.0.0/8", true), ("127.0.0.2/31", false), ("::/0", false)] {
        let mut allowed = acl(Allow, Read, (Resource::Topic, Literal, "orders"));
        allowed.entry.host = host.to_owned();
        assert_eq!(may(&[allowed], Read, "orders"), applies, "{host}");
    }
}

#[test]
fn only_the_named_denial_is_ignored() {
    let denial = |pattern| acl(Deny, Write, (Resource::Topic, pattern, "orders"));
    let mut acls = Acls::from_iter([denial(Literal), acl(Allow, All, (Resource::Topic, Literal, "*"))]);
    assert!(acls.permit_without(ALICE, &denial(Literal), false));
    acls.add(denial(Prefixed));
    assert!(!acls.permit_without(ALICE, &denial(Literal), false));
}
