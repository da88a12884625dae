//! The users, access rules and quotas of a cluster.
//!
//! Types, operations and mechanisms have Kafka's numbers, so that values of newer versions are kept.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

/// Everything that determines what clients may do.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Security {
    /// The access rules by id.
    pub acls: BTreeMap<Uuid, Acl>,
    /// The keys that verify passwords, by user and SCRAM mechanism.
    pub credentials: BTreeMap<(String, i8), Credential>,
    /// The quotas in whole units per second, by entity and key.
    pub quotas: BTreeMap<(Entity, String), u64>,
    /// The ids of all delegation tokens.
    pub tokens: BTreeSet<String>,
}

/// The types and names of an entity with a quota. A name of `None` stands for the default.
pub type Entity = Vec<(String, Option<String>)>;

/// An access rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acl {
    /// The type of resource.
    pub resource: i8,
    /// The resource's name.
    pub name: String,
    /// The type of pattern that the name is.
    pub pattern: i8,
    /// The principal, such as `User:alice`.
    pub principal: String,
    /// The client's address, or `*`.
    pub host: String,
    /// The operation.
    pub operation: i8,
    /// Whether the operation is allowed or denied.
    pub permission: i8,
}

/// The keys that verify a user's password by SCRAM.
#[derive(Clone, PartialEq, Eq)]
pub struct Credential {
    /// The salt of the password's hash.
    pub salt: Vec<u8>,
    /// The key that verifies the client.
    pub stored_key: Vec<u8>,
    /// The key with which the server proves that it knows the user.
    pub server_key: Vec<u8>,
    /// The number of iterations of the hash function.
    pub iterations: u32,
}

impl std::fmt::Debug for Credential {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Credential").field("iterations", &self.iterations).finish_non_exhaustive()
    }
}
