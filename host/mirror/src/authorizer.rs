//! The rules by which Kafka's authorizer applies ACLs. Makes no request.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;
use verbatim_client::cluster::Acl;

pub(crate) const EVERYONE: &str = "User:*";
/// The name of all resources, and the address of all clients.
pub(crate) const ANY: &str = "*";
/// The operation that includes all others.
pub(crate) const ALL: i8 = 2;
pub(crate) const READ: i8 = 3;
pub(crate) const WRITE: i8 = Acl::WRITE;
pub(crate) const CREATE: i8 = 5;
pub(crate) const DELETE: i8 = 6;
pub(crate) const ALTER: i8 = 7;
pub(crate) const DESCRIBE: i8 = 8;
pub(crate) const CLUSTER_ACTION: i8 = 9;
pub(crate) const DESCRIBE_CONFIGS: i8 = 10;
pub(crate) const ALTER_CONFIGS: i8 = 11;
pub(crate) const IDEMPOTENT_WRITE: i8 = 12;
/// The name of the only resource of its type.
pub(crate) const CLUSTER: &str = "kafka-cluster";

/// Returns the operations that brokers check on a type of resource.
pub(crate) const fn operations(resource: i8) -> &'static [i8] {
    match resource {
        Acl::TOPIC => &[READ, WRITE, CREATE, DELETE, ALTER, DESCRIBE, DESCRIBE_CONFIGS, ALTER_CONFIGS],
        Acl::GROUP => &[READ, DELETE, DESCRIBE, DESCRIBE_CONFIGS, ALTER_CONFIGS],
        Acl::CLUSTER => {
            &[CREATE, ALTER, DESCRIBE, CLUSTER_ACTION, DESCRIBE_CONFIGS, ALTER_CONFIGS, IDEMPOTENT_WRITE]
        }
        Acl::TRANSACTIONAL_ID => &[WRITE, DESCRIBE],
        _ => &[],
    }
}

/// The resources that an ACL names. `*` is the empty prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Pattern<'a> {
    pub(crate) resource: i8,
    pub(crate) is_prefix: bool,
    pub(crate) name: &'a str,
}

impl<'a> Pattern<'a> {
    pub(crate) fn of(acl: &'a Acl) -> Self {
        let is_wildcard = !acl.is_prefix && acl.name == ANY;
        Self {
            resource: acl.resource,
            is_prefix: acl.is_prefix || is_wildcard,
            name: if is_wildcard { "" } else { &acl.name },
        }
    }

    pub(crate) const fn literal(resource: i8, name: &'a str) -> Self {
        Self { resource, is_prefix: false, name }
    }

    /// Returns the patterns that include all of this one, the narrowest first.
    pub(crate) fn and_wider(self) -> impl Iterator<Item = Self> {
        let prefixes = (0..=self.name.len()).rev().filter_map(move |length| self.name.get(..length));
        (!self.is_prefix).then_some(self).into_iter().chain(prefixes.map(move |name| Self {
            is_prefix: true,
            name,
            ..self
        }))
    }

    pub(crate) fn includes(self, other: Pattern<'_>) -> bool {
        self == other
            || self.resource == other.resource && self.is_prefix && other.name.starts_with(self.name)
    }

    pub(crate) fn overlaps(self, other: Pattern<'_>) -> bool {
        self.includes(other) || other.includes(self)
    }
}

/// ACLs by their patterns.
pub(crate) struct Index<'a>(pub(crate) BTreeMap<Pattern<'a>, Vec<&'a Acl>>);

impl<'a> Index<'a> {
    pub(crate) fn new(acls: impl IntoIterator<Item = &'a Acl>) -> Self {
        let mut all = BTreeMap::<_, Vec<_>>::new();
        acls.into_iter().for_each(|acl| all.entry(Pattern::of(acl)).or_default().push(acl));
        Self(all)
    }

    /// Returns those that apply to all resources of a pattern.
    pub(crate) fn covering(&self, pattern: Pattern<'_>) -> Vec<&'a Acl> {
        pattern.and_wider().filter_map(|wider| self.0.get(&wider)).flatten().copied().collect()
    }
}

pub(crate) fn has_principal(acl: &Acl, principal: &str) -> bool {
    acl.principal == EVERYONE || acl.principal == principal
}

/// Returns true for a role, a group or a pattern, as other authorizers than Kafka's have them.
pub(crate) fn is_for_several(principal: &str) -> bool {
    principal != EVERYONE && (!principal.starts_with("User:") || principal.contains(['*', '?']))
}

pub(crate) fn is_for_network(acl: &Acl) -> bool {
    acl.host.contains('/')
}

/// Returns true if an ACL applies to an address, or to a whole network.
pub(crate) fn has_host(acl: &Acl, host: &str) -> bool {
    let is_within = |network: IpNet| {
        host.parse().is_ok_and(|one: IpAddr| network.contains(&one))
            || host.parse().is_ok_and(|part: IpNet| network.contains(&part))
    };
    acl.host == ANY || acl.host == host || acl.host.parse().is_ok_and(is_within)
}

/// Returns true if an ACL applies to an operation. A permission includes weaker operations, and a denial does not.
pub(crate) fn has_operation(acl: &Acl, operation: i8) -> bool {
    let is_implied = matches!(
        (acl.operation, operation),
        (READ | WRITE | DELETE | ALTER, DESCRIBE) | (ALTER_CONFIGS, DESCRIBE_CONFIGS)
    );
    acl.operation == ALL || acl.operation == operation || acl.allows && is_implied
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acl(change: impl FnOnce(&mut Acl)) -> Acl {
        let mut acl = crate::fence::denial("orders");
        change(&mut acl);
        acl
    }

    #[test]
    fn each_type_of_resource_has_the_operations_of_kafka() {
        // The bits are those of the field `authorized_operations` for a user who may do everything.
        let cases = [
            (Acl::TOPIC, 3576),
            (Acl::GROUP, 3400),
            (Acl::CLUSTER, 8096),
            (Acl::TRANSACTIONAL_ID, 272),
            (0, 0),
        ];
        for (resource, bits) in cases {
            assert_eq!(
                operations(resource).iter().map(|operation| 1 << operation).sum::<i32>(),
                bits,
                "{resource}"
            );
        }
    }

    #[test]
    fn a_permission_includes_weaker_operations_and_a_denial_does_not() {
        // The operation of the ACL, the one that is checked, and the results for a permission and a denial.
        let cases = [
            (ALL, ALTER, [true, true]),
            (READ, READ, [true, true]),
            (READ, WRITE, [false, false]),
            (READ, DESCRIBE, [true, false]),
            (WRITE, DESCRIBE, [true, false]),
            (DELETE, DESCRIBE, [true, false]),
            (ALTER, DESCRIBE, [true, false]),
            (CREATE, DESCRIBE, [false, false]),
            (ALTER_CONFIGS, DESCRIBE_CONFIGS, [true, false]),
            (ALTER_CONFIGS, DESCRIBE, [false, false]),
            (DESCRIBE, READ, [false, false]),
        ];
        for (own, checked, expected) in cases {
            let applies = |allows| {
                has_operation(
                    &acl(|acl| {
                        acl.operation = own;
                        acl.allows = allows;
                    }),
                    checked,
                )
            };
            assert_eq!([true, false].map(applies), expected, "{own} for {checked}");
        }
    }

    #[test]
    fn an_acl_applies_to_its_principal_and_its_addresses() {
        let of = |principal: &str| acl(|acl| principal.clone_into(&mut acl.principal));
        assert_eq!(
            ["User:*", "User:a", "User:b"].map(|own| has_principal(&of(own), "User:a")),
            [true, true, false]
        );
        assert_eq!(
            ["User:*", "User:a", "User:a*", "Group:a"].map(is_for_several),
            [false, false, true, true]
        );
        let from = |host: &str| acl(|acl| host.clone_into(&mut acl.host));
        let cases = [
            ("*", "10.0.0.1", true),
            ("10.0.0.1", "10.0.0.1", true),
            ("10.0.0.1", "10.0.0.2", false),
            ("10.0.0.0/8", "10.0.0.2", true),
            ("10.0.0.0/8", "10.1.0.0/16", true),
            ("10.1.0.0/16", "10.0.0.0/8", false),
            ("10.0.0.0/8", "*", false),
        ];
        for (own, host, expected) in cases {
            assert_eq!(has_host(&from(own), host), expected, "{own} for {host}");
        }
        assert_eq!(["10.0.0.0/8", "10.0.0.1"].map(|host| is_for_network(&from(host))), [true, false]);
    }

    #[test]
    fn a_pattern_includes_the_names_that_begin_with_its_prefix() {
        let literal = |name| Pattern::literal(Acl::TOPIC, name);
        let prefix = |name| Pattern { is_prefix: true, ..literal(name) };
        let cases = [
            (literal("ab"), literal("ab"), true),
            (literal("a"), literal("ab"), false),
            (literal("a"), prefix("a"), false),
            (prefix("a"), literal("ab"), true),
            (prefix("a"), prefix("ab"), true),
            (prefix("a"), literal("b"), false),
            (prefix("a"), Pattern::literal(Acl::GROUP, "ab"), false),
        ];
        for (wide, narrow, expected) in cases {
            assert_eq!(wide.includes(narrow), expected, "{wide:?} and {narrow:?}");
            assert_eq!(narrow.and_wider().any(|wider| wider == wide), expected, "{wide:?} above {narrow:?}");
            assert_eq!(
                narrow.overlaps(wide),
                expected || narrow.includes(wide),
                "{wide:?} beside {narrow:?}"
            );
        }
        let acls = ["*", "orders", "notes"].map(|name| acl(|acl| name.clone_into(&mut acl.name)));
        let covering = Index::new(&acls).covering(literal("orders"));
        assert_eq!(Vec::from_iter(covering.iter().map(|acl| acl.name.as_str())), ["orders", "*"]);
    }
}
