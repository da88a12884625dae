//! Finds the topics, groups and transactional ids in messages. Makes no request.

use verbatim_protocol::shape::fields::{Fields, Item, Value};
use verbatim_switch::{KeyType, Resource};

use super::field;

/// The types of resources with configs.
pub(crate) const TOPIC: i8 = 2;
pub(crate) const BROKER: i8 = 4;
const BROKER_LOGGER: i8 = 8;
const GROUP: i8 = 32;

/// What a message lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Items {
    Topics,
    Groups,
    TransactionalIds,
    /// Groups or transactional ids, by the type of the request.
    Keys,
    /// Resources with configs, each with its type.
    Configs,
    /// A single one, without an array.
    Brokers,
}

/// What an item is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Named<'a> {
    Name(Resource, &'a str),
    TopicId(u128),
    Broker(i32),
    Cluster,
}

impl Items {
    /// Returns the field names under which requests and responses list these items.
    pub(crate) const fn array(self) -> &'static [&'static str] {
        match self {
            Self::Topics => &[
                field::TOPICS,
                field::TOPIC_NAMES,
                field::TOPIC_PARTITIONS,
                field::RESPONSES,
                field::RESULTS,
                field::REPLICA_ELECTION_RESULTS,
            ],
            Self::Groups => &[field::GROUPS, field::GROUP_IDS, field::GROUPS_NAMES, field::RESULTS],
            Self::TransactionalIds => &[field::TRANSACTIONAL_IDS, field::TRANSACTION_STATES],
            Self::Keys => &[field::COORDINATOR_KEYS, field::COORDINATORS],
            Self::Configs => &[field::RESOURCES, field::RESULTS, field::RESPONSES],
            Self::Brokers => &[],
        }
    }

    /// Returns the items of a message in their order. Some versions have a single one instead of an array.
    pub(crate) fn of(self, message: &Fields) -> Vec<Named<'_>> {
        let is_of_transactions =
            self == Self::Keys && message.number(field::KEY_TYPE) == Some(KeyType::Transaction as i8);
        let keyed = if is_of_transactions { Resource::TransactionalId } else { Resource::Group };
        let Some(items) = message.items(self.array()) else {
            if self == Self::Brokers {
                return Vec::from_iter(message.number(field::BROKER_ID).map(Named::Broker));
            }
            return message
                .all(&[field::KEY, field::GROUP_ID])
                .map(|name| Named::Name(keyed, name.text()))
                .collect();
        };
        let each = items.into_iter().map(|item| match self {
            Self::Topics => topic(item),
            Self::Groups | Self::Keys => Named::Name(keyed, item.text(&[field::GROUP_ID, field::KEY])),
            Self::TransactionalIds => {
                Named::Name(Resource::TransactionalId, item.text(&[field::TRANSACTIONAL_ID]))
            }
            Self::Configs => configured(item),
            Self::Brokers => Named::Cluster,
        });
        each.collect()
    }

    pub(crate) fn filtered(self, message: &Fields, is_kept: impl Fn(Named<'_>) -> bool) -> Fields {
        let mut each = self.of(message).into_iter();
        message.filtered(self.array(), |_| each.next().is_some_and(&is_kept))
    }
}

pub(crate) fn uuid(value: Value<'_>) -> u128 {
    value.bytes.try_into().map_or(0, u128::from_be_bytes)
}

fn topic(item: Item<'_>) -> Named<'_> {
    match item.text(&[field::NAME, field::TOPIC]) {
        "" => Named::TopicId(item.field(&[field::TOPIC_ID]).map_or(0, uuid)),
        name => Named::Name(Resource::Topic, name),
    }
}

fn configured(item: Item<'_>) -> Named<'_> {
    let name = item.text(&[field::RESOURCE_NAME]);
    match item.field(&[field::RESOURCE_TYPE]).and_then(|kind| kind.number().try_into().ok()) {
        Some(TOPIC) => Named::Name(Resource::Topic, name),
        Some(GROUP) => Named::Name(Resource::Group, name),
        Some(BROKER | BROKER_LOGGER) => name.parse().map_or(Named::Cluster, Named::Broker),
        _ => Named::Cluster,
    }
}
