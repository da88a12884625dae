//! Access control lists (ACLs) with the rules of Kafka's `StandardAuthorizer`.
//!
//! An ACL allows or denies a principal one operation on the resources with a name, with a prefix, or on all of a type
//! (the name `*`). If any matching ACL denies an operation, it is denied, regardless of others. Without a matching one,
//! it is denied too, unless the host allows everything on resources without any ACL.

pub(crate) mod filter;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Bound;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// The only resource of the type [`Resource::Cluster`].
pub(crate) const CLUSTER: &str = "kafka-cluster";
/// The name that stands for all resources, and the host that stands for all addresses.
pub(crate) const ALL: &str = "*";
/// The principal that stands for all users.
const EVERYONE: &str = "User:*";

macro_rules! numbered {
    ($(#[$doc:meta])* $name:ident { $($(#[$each:meta])* $variant:ident = $number:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub(crate) enum $name { $($(#[$each])* $variant,)* }

        impl $name {
            /// Returns the number in the protocol.
            pub(crate) const fn number(self) -> i8 {
                match self { $(Self::$variant => $number,)* }
            }

            /// Returns the value with this number.
            pub(crate) const fn from_number(number: i8) -> Option<Self> {
                match number { $($number => Some(Self::$variant),)* _ => None }
            }
        }
    };
}

numbered! {
    /// A type of resource.
    Resource {
        Topic = 2,
        Group = 3,
        Cluster = 4,
        TransactionalId = 5,
        DelegationToken = 6,
        User = 7,
    }
}

numbered! {
    /// The meaning of a resource's name in an ACL.
    Pattern {
        /// The name of a resource, or `*` for all.
        Literal = 3,
        /// The beginning of the names of resources.
        Prefixed = 4,
    }
}

numbered! {
    /// An operation on a resource.
    Operation {
        /// Stands for all operations in an ACL.
        All = 2,
        Read = 3,
        Write = 4,
        Create = 5,
        Delete = 6,
        Alter = 7,
        Describe = 8,
        ClusterAction = 9,
        DescribeConfigs = 10,
        AlterConfigs = 11,
        IdempotentWrite = 12,
        CreateTokens = 13,
        DescribeTokens = 14,
        TwoPhaseCommit = 15,
    }
}

numbered! {
    /// The effect of an ACL.
    Permission {
        Deny = 2,
        Allow = 3,
    }
}

/// An ACL.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Acl {
    pub(crate) resource: Resource,
    pub(crate) pattern: Pattern,
    pub(crate) name: String,
    #[serde(flatten)]
    pub(crate) entry: Entry,
}

/// The part of an ACL that does not name the resource.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) principal: String,
    pub(crate) host: String,
    pub(crate) operation: Operation,
    pub(crate) permission: Permission,
}

/// The client that an operation is allowed or denied.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Client<'a> {
    pub(crate) principal: &'a str,
    /// Another spelling of the principal, for permissions and denials alike.
    pub(crate) alias: Option<&'a str>,
    pub(crate) address: IpAddr,
}

impl Entry {
    /// Returns the entry that denies an operation to all clients.
    pub(crate) fn denial(operation: Operation) -> Self {
        Self { principal: EVERYONE.to_owned(), host: ALL.to_owned(), operation, permission: Permission::Deny }
    }

    fn is_about(&self, client: Client<'_>) -> bool {
        [Some(EVERYONE), Some(client.principal), client.alias].contains(&Some(self.principal.as_str()))
            && (self.host == ALL
                || self.host.parse() == Ok(client.address)
                || self.host.parse().is_ok_and(|range: IpNet| range.contains(&client.address)))
    }

    /// Returns true if the entry applies to this operation. A permission includes weaker operations, and a denial does
    /// not.
    fn covers(&self, operation: Operation) -> bool {
        let including: &[Operation] = match operation {
            Operation::Describe => &[Operation::Read, Operation::Write, Operation::Delete, Operation::Alter],
            Operation::DescribeConfigs => &[Operation::AlterConfigs],
            _ => &[],
        };
        self.names(operation) || self.permission == Permission::Allow && including.contains(&self.operation)
    }

    fn names(&self, operation: Operation) -> bool {
        self.operation == Operation::All || self.operation == operation
    }
}

type Entries = BTreeSet<Entry>;

/// The ACLs of a host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Acls(BTreeMap<(Resource, Pattern), BTreeMap<String, Entries>>);

impl Acls {
    /// Adds an ACL. Adding it again has no effect.
    pub(crate) fn add(&mut self, acl: Acl) {
        let named = self.0.entry((acl.resource, acl.pattern)).or_default();
        named.entry(acl.name).or_default().insert(acl.entry);
    }

    /// Removes an ACL.
    pub(crate) fn remove(&mut self, acl: &Acl) {
        let key = (acl.resource, acl.pattern);
        let Some(named) = self.0.get_mut(&key) else { return };
        if let Some(entries) = named.get_mut(&acl.name) {
            entries.remove(&acl.entry);
            if entries.is_empty() {
                named.remove(&acl.name);
            }
        }
        if named.is_empty() {
            self.0.remove(&key);
        }
    }

    /// Returns the number of ACLs.
    pub(crate) fn count(&self) -> usize {
        self.0.values().flat_map(BTreeMap::values).map(BTreeSet::len).fold(0, usize::saturating_add)
    }

    /// Returns all ACLs. Those of a resource are adjacent.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Acl> {
        self.0.iter().flat_map(|((resource, pattern), named)| {
            named.iter().flat_map(|(name, entries)| {
                entries.iter().map(|entry| Acl {
                    resource: *resource,
                    pattern: *pattern,
                    name: name.clone(),
                    entry: entry.clone(),
                })
            })
        })
    }

    /// Returns true if the client may perform the operation on the resource. `otherwise` is the result for a resource
    /// without any ACL.
    pub(crate) fn permit(
        &self,
        client: Client<'_>,
        operation: Operation,
        resource: Resource,
        name: &str,
        otherwise: bool,
    ) -> bool {
        decide(self.of(resource, name).flatten(), client, operation, otherwise)
    }

    /// Does the same as [`Self::permit`] for the resource and operation of an ACL, as if this ACL did not exist.
    pub(crate) fn permit_without(&self, client: Client<'_>, acl: &Acl, otherwise: bool) -> bool {
        decide(self.others(acl), client, acl.entry.operation, otherwise)
    }

    /// Returns true if this ACL exists.
    pub(crate) fn contains(&self, acl: &Acl) -> bool {
        self.stored(acl).is_some()
    }

    /// Returns true if other ACLs apply to the resource of this one.
    pub(crate) fn has_others(&self, acl: &Acl) -> bool {
        self.others(acl).next().is_some()
    }

    fn stored(&self, acl: &Acl) -> Option<&Entry> {
        self.0.get(&(acl.resource, acl.pattern))?.get(&acl.name)?.get(&acl.entry)
    }

    fn others<'a>(&'a self, acl: &'a Acl) -> impl Iterator<Item = &'a Entry> {
        // An equal entry for a prefix is another ACL.
        let own = self.stored(acl);
        self.of(acl.resource, &acl.name)
            .flatten()
            .filter(move |entry| own.is_none_or(|own| !std::ptr::eq(own, *entry)))
    }

    /// Returns true if the client may perform the operation on at least one resource of the type, which need not exist.
    pub(crate) fn permit_any(
        &self,
        client: Client<'_>,
        operation: Operation,
        resource: Resource,
        otherwise: bool,
    ) -> bool {
        // Kafka uses this name for the question whether an arbitrary resource is allowed.
        if self.permit(client, operation, resource, "hardcode", otherwise) {
            return true;
        }
        let named = |pattern, permission| -> BTreeSet<&str> {
            let applies = |entry: &Entry| {
                entry.permission == permission && entry.is_about(client) && entry.names(operation)
            };
            let named = self.0.get(&(resource, pattern)).into_iter().flatten();
            named.filter(|(_, entries)| entries.iter().any(applies)).map(|(name, _)| name.as_str()).collect()
        };
        let denied = named(Pattern::Literal, Permission::Deny);
        let allowed = named(Pattern::Literal, Permission::Allow);
        if denied.contains(ALL) || allowed.contains(ALL) {
            return !denied.contains(ALL);
        }
        let denied_prefixes = named(Pattern::Prefixed, Permission::Deny);
        let is_free = |name: &&str| !denied_prefixes.iter().any(|prefix| name.starts_with(prefix));
        allowed.difference(&denied).any(is_free)
            || named(Pattern::Prefixed, Permission::Allow).iter().any(is_free)
    }

    /// Returns the entries of all ACLs that apply to a resource.
    fn of<'a>(&'a self, resource: Resource, name: &'a str) -> impl Iterator<Item = &'a Entries> {
        let literal = self.0.get(&(resource, Pattern::Literal)).into_iter();
        let literal = literal.flat_map(move |named| {
            let all = named.get(ALL).filter(|_| name != ALL);
            named.get(name).into_iter().chain(all)
        });
        let prefixed = self.0.get(&(resource, Pattern::Prefixed)).into_iter();
        literal.chain(prefixed.flat_map(move |named| beginnings(named, name)))
    }
}

impl FromIterator<Acl> for Acls {
    fn from_iter<I: IntoIterator<Item = Acl>>(acls: I) -> Self {
        let mut all = Self::default();
        acls.into_iter().for_each(|acl| all.add(acl));
        all
    }
}

/// Returns the entries for all beginnings of a name. There may be many other names, so only those are visited that
/// share a longer beginning with it than the next result.
fn beginnings<'a>(named: &'a BTreeMap<String, Entries>, name: &'a str) -> impl Iterator<Item = &'a Entries> {
    let mut end = Bound::Included(name);
    std::iter::from_fn(move || {
        loop {
            let (found, entries) = named.range::<str, _>((Bound::Unbounded, end)).next_back()?;
            if name.starts_with(found.as_str()) {
                end = Bound::Excluded(found.as_str());
                return Some(entries);
            }
            let common = name.bytes().zip(found.bytes()).take_while(|(one, other)| one == other).count();
            end = Bound::Included(name.get(..name.floor_char_boundary(common)).unwrap_or_default());
        }
    })
}

/// Returns true if the entries of a resource permit an operation.
fn decide<'a>(
    entries: impl Iterator<Item = &'a Entry>,
    client: Client<'_>,
    operation: Operation,
    otherwise: bool,
) -> bool {
    let mut is_listed = false;
    let mut is_allowed = false;
    for entry in entries {
        is_listed = true;
        if entry.is_about(client) && entry.covers(operation) {
            match entry.permission {
                Permission::Deny => return false,
                Permission::Allow => is_allowed = true,
            }
        }
    }
    if is_listed { is_allowed } else { otherwise }
}
