//! The APIs that a gateway offers, and where it sends each. Any other could carry records past the rules, or the address of a broker to
//! a client.

use std::ops::RangeInclusive;

use verbatim_protocol::shape::fields::{Fields, Shapes};
use verbatim_switch::Effect::{self, Changes, Locates, Reads};
use verbatim_switch::Resource;

use self::Destination::{
    Both, Broker, Coordinator, Disks, Home, ImmovableGroup, Leaders, Listing, Owners, Shares,
};
use super::field;
use super::items::Items::{self, Brokers, Configs, Groups, Keys, Topics, TransactionalIds};
use super::items::Named;

#[derive(Debug)]
pub(crate) struct Api {
    pub(crate) key: i16,
    pub(crate) versions: RangeInclusive<i16>,
    /// The highest version at a gateway that can switch, which needs topic names and must know the layout of each
    /// message that it routes.
    pub(crate) translated_max: i16,
    pub(crate) effect: Effect,
    pub(crate) destination: Destination,
}

/// Where a request goes between two waves. With one cluster in use, it goes to the broker that its client has chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Destination {
    /// The leader of each partition, in the cluster that owns its topic.
    Leaders,
    /// The coordinator of its group or transactional id. The gateway awaits the response, and may ask again or answer in its place.
    Coordinator,
    /// The cluster that owns each item, or both if it asks for all. Their responses are joined.
    Owners(Items),
    /// Both clusters, which must have the same users, permissions and quotas.
    Both,
    /// The cluster with the route.
    Home,
    /// The cluster with the route. Such a group cannot move, and blocks the last wave while it has members.
    ImmovableGroup,
    /// The broker that the client has chosen.
    Broker,
    /// The broker that the client has chosen, but never a substitute, which would answer about its own disks.
    Disks,
    /// Like `Disks`. Items that the broker's cluster does not own are removed from the response.
    Listing(Items),
    /// The chosen broker, if its cluster has the share groups.
    Shares,
}

macro_rules! apis {
    ($($name:ident = $key:literal, $versions:expr, $translated_max:literal, $effect:ident, $destination:expr;)*) => {
        $(pub(crate) const $name: i16 = $key;)*

        pub(crate) const ALL: &[Api] = &[$(Api {
            key: $name,
            versions: $versions,
            translated_max: $translated_max,
            effect: $effect,
            destination: $destination,
        },)*];
    };
}

// The APIs of a broker in Apache Kafka 4.4, by key. Where version 0 is left out, its response had other fields. Produce
// is refused below version 3, but librdkafka only compresses if version 0 is listed.
apis! {
    // Version 13 has no topic names, by which rules are selected.
    PRODUCE = 0, 0..=12, 12, Changes, Leaders;
    // A response of version 16 can end with broker addresses, so it could not be streamed.
    FETCH = 1, 0..=15, 12, Reads, Leaders;
    LIST_OFFSETS = 2, 0..=11, 11, Reads, Leaders;
    METADATA = 3, 0..=13, 13, Locates, Owners(Topics);
    OFFSET_COMMIT = 8, 0..=10, 9, Changes, Coordinator;
    // Counts as a change: a client relies on the offsets, so no response of the former cluster may arrive after a
    // switch.
    OFFSET_FETCH = 9, 0..=10, 9, Changes, Coordinator;
    FIND_COORDINATOR = 10, 0..=6, 6, Locates, Owners(Keys);
    JOIN_GROUP = 11, 0..=9, 9, Changes, Coordinator;
    HEARTBEAT = 12, 0..=4, 4, Changes, Coordinator;
    LEAVE_GROUP = 13, 0..=5, 5, Changes, Coordinator;
    SYNC_GROUP = 14, 0..=5, 5, Changes, Coordinator;
    DESCRIBE_GROUPS = 15, 0..=6, 6, Reads, Owners(Groups);
    LIST_GROUPS = 16, 0..=5, 5, Reads, Listing(Groups);
    SASL_HANDSHAKE = 17, 0..=1, 1, Changes, Broker;
    // Version 5 names a node, which the gateway does not check.
    API_VERSIONS = 18, 0..=4, 4, Changes, Broker;
    CREATE_TOPICS = 19, 0..=7, 7, Changes, Owners(Topics);
    DELETE_TOPICS = 20, 0..=6, 6, Changes, Owners(Topics);
    DELETE_RECORDS = 21, 0..=2, 2, Changes, Owners(Topics);
    INIT_PRODUCER_ID = 22, 0..=6, 5, Changes, Coordinator;
    OFFSET_FOR_LEADER_EPOCH = 23, 0..=4, 4, Reads, Owners(Topics);
    ADD_PARTITIONS_TO_TXN = 24, 0..=5, 3, Changes, Coordinator;
    ADD_OFFSETS_TO_TXN = 25, 0..=4, 4, Changes, Coordinator;
    END_TXN = 26, 0..=5, 5, Changes, Coordinator;
    WRITE_TXN_MARKERS = 27, 0..=2, 2, Changes, Broker;
    TXN_OFFSET_COMMIT = 28, 0..=6, 5, Changes, Coordinator;
    DESCRIBE_ACLS = 29, 0..=3, 3, Reads, Home;
    CREATE_ACLS = 30, 0..=3, 3, Changes, Both;
    DELETE_ACLS = 31, 0..=3, 3, Changes, Both;
    DESCRIBE_CONFIGS = 32, 1..=4, 4, Reads, Owners(Configs);
    ALTER_CONFIGS = 33, 0..=2, 2, Changes, Owners(Configs);
    ALTER_REPLICA_LOG_DIRS = 34, 0..=2, 2, Changes, Disks;
    DESCRIBE_LOG_DIRS = 35, 0..=5, 5, Reads, Disks;
    SASL_AUTHENTICATE = 36, 0..=2, 2, Changes, Broker;
    CREATE_PARTITIONS = 37, 0..=3, 3, Changes, Owners(Topics);
    CREATE_DELEGATION_TOKEN = 38, 0..=3, 3, Changes, Home;
    RENEW_DELEGATION_TOKEN = 39, 0..=2, 2, Changes, Home;
    EXPIRE_DELEGATION_TOKEN = 40, 0..=2, 2, Changes, Home;
    DESCRIBE_DELEGATION_TOKEN = 41, 0..=3, 3, Reads, Home;
    DELETE_GROUPS = 42, 0..=3, 2, Changes, Owners(Groups);
    ELECT_LEADERS = 43, 0..=2, 2, Changes, Owners(Topics);
    INCREMENTAL_ALTER_CONFIGS = 44, 0..=1, 1, Changes, Owners(Configs);
    ALTER_PARTITION_REASSIGNMENTS = 45, 0..=1, 1, Changes, Owners(Topics);
    LIST_PARTITION_REASSIGNMENTS = 46, 0..=0, 0, Reads, Owners(Topics);
    OFFSET_DELETE = 47, 0..=0, 0, Changes, Owners(Groups);
    DESCRIBE_CLIENT_QUOTAS = 48, 0..=1, 1, Reads, Home;
    ALTER_CLIENT_QUOTAS = 49, 0..=1, 1, Changes, Both;
    DESCRIBE_USER_SCRAM_CREDENTIALS = 50, 0..=0, 0, Reads, Home;
    ALTER_USER_SCRAM_CREDENTIALS = 51, 0..=0, 0, Changes, Both;
    DESCRIBE_QUORUM = 55, 0..=2, 2, Reads, Home;
    UPDATE_FEATURES = 57, 0..=2, 2, Changes, Home;
    DESCRIBE_CLUSTER = 60, 0..=2, 2, Locates, Owners(Topics);
    DESCRIBE_PRODUCERS = 61, 0..=0, 0, Reads, Owners(Topics);
    UNREGISTER_BROKER = 64, 0..=0, 0, Changes, Owners(Brokers);
    DESCRIBE_TRANSACTIONS = 65, 0..=0, 0, Reads, Owners(TransactionalIds);
    LIST_TRANSACTIONS = 66, 0..=2, 2, Reads, Listing(TransactionalIds);
    CONSUMER_GROUP_HEARTBEAT = 68, 0..=1, 1, Changes, Coordinator;
    CONSUMER_GROUP_DESCRIBE = 69, 0..=1, 1, Reads, Owners(Groups);
    GET_TELEMETRY_SUBSCRIPTIONS = 71, 0..=0, 0, Locates, Broker;
    PUSH_TELEMETRY = 72, 0..=0, 0, Locates, Broker;
    LIST_CONFIG_RESOURCES = 74, 0..=1, 1, Reads, Home;
    DESCRIBE_TOPIC_PARTITIONS = 75, 0..=0, 0, Locates, Owners(Topics);
    SHARE_GROUP_HEARTBEAT = 76, 0..=1, 1, Changes, ImmovableGroup;
    SHARE_GROUP_DESCRIBE = 77, 0..=1, 1, Reads, Home;
    SHARE_FETCH = 78, 1..=2, 2, Changes, Shares;
    SHARE_ACKNOWLEDGE = 79, 1..=2, 2, Changes, Shares;
    ADD_RAFT_VOTER = 80, 0..=1, 1, Changes, Home;
    REMOVE_RAFT_VOTER = 81, 0..=0, 0, Changes, Home;
    INITIALIZE_SHARE_GROUP_STATE = 83, 0..=0, 0, Changes, Home;
    READ_SHARE_GROUP_STATE = 84, 0..=0, 0, Changes, Home;
    WRITE_SHARE_GROUP_STATE = 85, 0..=1, 1, Changes, Home;
    DELETE_SHARE_GROUP_STATE = 86, 0..=0, 0, Changes, Home;
    READ_SHARE_GROUP_STATE_SUMMARY = 87, 0..=1, 1, Changes, Home;
    STREAMS_GROUP_HEARTBEAT = 88, 0..=1, 1, Changes, ImmovableGroup;
    STREAMS_GROUP_DESCRIBE = 89, 0..=1, 1, Reads, Home;
    DESCRIBE_SHARE_GROUP_OFFSETS = 90, 0..=1, 1, Reads, Home;
    ALTER_SHARE_GROUP_OFFSETS = 91, 0..=0, 0, Changes, Home;
    DELETE_SHARE_GROUP_OFFSETS = 92, 0..=0, 0, Changes, Home;
    STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE = 93, 0..=0, 0, Changes, Home;
    UNREGISTER_CONTROLLER = 94, 0..=0, 0, Changes, Home;
}

impl Api {
    pub(crate) fn of(key: i16) -> Option<&'static Self> {
        ALL.get(ALL.binary_search_by_key(&key, |api| api.key).ok()?)
    }

    /// Returns the shapes of its messages, if a gateway that can switch looks into them.
    pub(crate) fn shapes(&self) -> Option<Shapes> {
        Shapes::of(self.key)
            .filter(|_| matches!(self.destination, Leaders | Coordinator | Owners(_) | Both | Listing(_)))
    }

    /// Returns true if no switch waits for its response. A consumer may not read its connection for minutes.
    pub(crate) fn only_reads(&self) -> bool {
        self.effect != Changes
    }
}

/// Returns all that decides where a request goes. A transactional id comes first.
pub(crate) fn named<'a>(api: &Api, request: &'a Fields) -> Vec<Named<'a>> {
    match api.destination {
        Leaders => Topics.of(request),
        Owners(items) => items.of(request),
        Coordinator => {
            let mut all =
                Vec::from_iter(request.all(&[field::TRANSACTIONAL_ID, field::GROUP_ID]).filter_map(|one| {
                    match one.name {
                        field::GROUP_ID => Some(Named::Name(Resource::Group, one.text())),
                        _ => (!one.text().is_empty())
                            .then(|| Named::Name(Resource::TransactionalId, one.text())),
                    }
                }));
            // The marker of a transaction is a write to each of its partitions.
            if api.key == ADD_PARTITIONS_TO_TXN {
                all.extend(Topics.of(request));
            }
            all
        }
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use verbatim_protocol::ApiKey;

    use super::*;

    #[test]
    fn the_table_is_sorted_and_has_the_shape_of_each_routed_version() {
        assert!(ALL.is_sorted_by(|one, next| one.key < next.key));
        for api in ALL
            .iter()
            .filter(|api| !matches!(api.destination, Home | ImmovableGroup | Broker | Disks | Shares))
        {
            let is_known = ApiKey::from_number(api.key).is_none_or(|key| api.translated_max <= key.api().max);
            assert!(api.shapes().is_some() && is_known, "{api:?}");
        }
    }
}
