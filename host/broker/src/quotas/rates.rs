//! Quotas by user and client id, as stored in the catalogue.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use verbatim_net::server::RequestContext;

/// The direction that a quota limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Direction {
    /// Produce: `producer_byte_rate`.
    Write,
    /// Fetch: `consumer_byte_rate`.
    Read,
}

impl Direction {
    /// Both directions.
    pub(crate) const ALL: [Self; 2] = [Self::Write, Self::Read];

    /// Returns Kafka's name of the quota.
    pub(crate) const fn key(self) -> &'static str {
        match self {
            Self::Write => "producer_byte_rate",
            Self::Read => "consumer_byte_rate",
        }
    }
}

/// The name of a user or client id, or `None` for all without a quota of their own.
pub(crate) type Name = Option<String>;

/// The clients that share a quota: those of a user, those with a client id, or those with both.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Entity {
    pub(crate) user: Option<Name>,
    pub(crate) client: Option<Name>,
}

/// The user and the client id of a client. The parts that a quota does not distinguish are empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Identity<'a> {
    pub(crate) user: &'a str,
    pub(crate) client: &'a str,
}

impl<'a> Identity<'a> {
    /// Returns the identity of the client that sent a request.
    pub(crate) fn of(context: &'a RequestContext) -> Self {
        Self { user: context.principal.name(), client: context.head.client_id.as_deref().unwrap_or_default() }
    }
}

/// All quotas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Rates(BTreeMap<Entity, Rate>);

/// Bytes per second for each direction, at least 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Rate {
    write: Option<u64>,
    read: Option<u64>,
}

impl Rates {
    /// Returns the quota for a client in Kafka's order of precedence: users before client ids, and names before defaults. Also
    /// returns the identity of all clients that share it.
    pub(crate) fn of<'a>(&self, direction: Direction, asked: Identity<'a>) -> Option<(u64, Identity<'a>)> {
        if self.0.is_empty() {
            return None;
        }
        let user = Some(Some(asked.user.to_owned()));
        let client = Some(Some(asked.client.to_owned()));
        let default = Some(None);
        let none = None;
        [
            (&user, &client),
            (&user, &default),
            (&user, &none),
            (&default, &client),
            (&default, &default),
            (&default, &none),
            (&none, &client),
            (&none, &default),
        ]
        .into_iter()
        .find_map(|(user, client)| {
            let rate = self.get(&Entity { user: user.clone(), client: client.clone() }, direction)?;
            let shared = Identity {
                user: if user.is_some() { asked.user } else { "" },
                client: if client.is_some() { asked.client } else { "" },
            };
            Some((rate, shared))
        })
    }

    /// Returns the quota of one entity.
    pub(crate) fn get(&self, entity: &Entity, direction: Direction) -> Option<u64> {
        self.0.get(entity).and_then(|rate| match direction {
            Direction::Write => rate.write,
            Direction::Read => rate.read,
        })
    }

    /// Sets or removes the quota of one entity.
    pub(crate) fn set(&mut self, entity: &Entity, direction: Direction, value: Option<u64>) {
        let rate = self.0.entry(entity.clone()).or_default();
        match direction {
            Direction::Write => rate.write = value,
            Direction::Read => rate.read = value,
        }
        if *rate == Rate::default() {
            self.0.remove(entity);
        }
    }

    /// Returns the entities with a quota.
    pub(crate) fn entities(&self) -> impl Iterator<Item = &Entity> {
        self.0.keys()
    }

    /// Returns the number of entities with a quota.
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// Converts the quotas to the stored format.
    pub(crate) fn to_stored(&self) -> Vec<StoredRate> {
        let stored = |(entity, rate): (&Entity, &Rate)| StoredRate {
            client_id: entity.client.clone().flatten(),
            user: entity.user.clone().map(|name| name.into_iter().collect()),
            all_clients: entity.client.is_none(),
            producer_byte_rate: rate.write,
            consumer_byte_rate: rate.read,
        };
        self.0.iter().map(stored).collect()
    }

    /// Creates the quotas from the stored format.
    pub(crate) fn from_stored(stored: Vec<StoredRate>) -> Self {
        let rate = |one: StoredRate| {
            let user = one.user.map(|name| name.into_iter().next());
            let entity = Entity { user, client: (!one.all_clients).then_some(one.client_id) };
            (entity, Rate { write: one.producer_byte_rate, read: one.consumer_byte_rate })
        };
        Self(stored.into_iter().map(rate).collect())
    }
}

/// An entry in the catalogue's file.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct StoredRate {
    /// The client id. Missing for the default.
    client_id: Option<String>,
    /// The user, or an empty list for the default. Missing if the quota does not depend on the user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    user: Option<Vec<String>>,
    /// Whether the quota applies to all client ids together.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    all_clients: bool,
    producer_byte_rate: Option<u64>,
    consumer_byte_rate: Option<u64>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(name: &str) -> Option<Name> {
        Some(Some(name.to_owned()))
    }

    #[test]
    fn the_most_specific_quota_applies() {
        let alice = named("alice");
        let app = named("app");
        // In the order of precedence.
        let levels = [
            (alice.clone(), app.clone(), ("alice", "app")),
            (alice.clone(), Some(None), ("alice", "app")),
            (alice, None, ("alice", "")),
            (Some(None), app.clone(), ("alice", "app")),
            (Some(None), Some(None), ("alice", "app")),
            (Some(None), None, ("alice", "")),
            (None, app, ("", "app")),
            (None, Some(None), ("", "app")),
        ];
        let mut rates = Rates::default();
        let asked = Identity { user: "alice", client: "app" };
        for (rate, (user, client, (shared_user, shared_client))) in (1..).zip(levels.into_iter().rev()) {
            rates.set(&Entity { user, client }, Direction::Write, Some(rate));
            let shared = Identity { user: shared_user, client: shared_client };
            assert_eq!(rates.of(Direction::Write, asked), Some((rate, shared)));
            assert_eq!(rates.of(Direction::Read, asked), None);
            assert_eq!(Rates::from_stored(rates.to_stored()), rates);
        }
        let other = Identity { user: "bob", client: "" };
        assert_eq!(rates.of(Direction::Write, other), Some((4, other)));
    }

    #[test]
    fn an_entity_is_removed_with_its_last_quota() {
        let mut rates = Rates::default();
        let entity = Entity { client: named("a"), ..Entity::default() };
        rates.set(&entity, Direction::Write, Some(5));
        rates.set(&entity, Direction::Read, None);
        assert_eq!(rates.len(), 1);
        rates.set(&entity, Direction::Write, None);
        assert_eq!(rates, Rates::default());
    }
}
