//! An immutable description of a cluster: brokers, topics, partitions and settings.

mod alone;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use uuid::Uuid;

pub use self::alone::Alone;
use self::alone::Shrunk;
use crate::security::Security;

/// The content of a cluster's metadata at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Image {
    /// All registered brokers by node id.
    pub brokers: BTreeMap<i32, Arc<Broker>>,
    /// The finalized level of each feature, such as `metadata.version`.
    pub features: BTreeMap<String, i16>,
    /// The users, access rules and quotas.
    pub security: Arc<Security>,
    pub(crate) topics: BTreeMap<String, Arc<Topic>>,
    pub(crate) names: HashMap<Uuid, String>,
    pub(crate) settings: BTreeMap<Resource, Arc<BTreeMap<String, String>>>,
    pub(crate) shrunk: Arc<BTreeMap<(Uuid, usize), Shrunk>>,
    /// Only partitions with a replica in one of the two lists have an entry.
    pub(crate) eligible: Arc<BTreeMap<(Uuid, usize), Eligible>>,
    /// The features that each broker supports.
    pub(crate) supported: BTreeMap<i32, Arc<Levels>>,
    pub(crate) quorum: Arc<Quorum>,
}

/// The lowest and the highest level of each feature.
pub(crate) type Levels = BTreeMap<String, (i16, i16)>;

/// The controllers as the control records of the metadata log describe them. Only a dynamic quorum has such records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Quorum {
    /// The level of `kraft.version`.
    pub(crate) version: i16,
    /// The names and addresses of each voter's listeners.
    pub(crate) voters: Vec<Vec<(String, String)>>,
}

/// The replicas of a partition that are not in sync, but can be elected (KIP-966).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Eligible {
    /// The eligible leader replicas.
    pub(crate) elr: Vec<i32>,
    /// The last known ones, which may have lost data.
    pub(crate) last_known: Vec<i32>,
}

/// A resource with settings.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Resource {
    /// Kafka's number of the type: 2 for topics, 4 for brokers.
    pub(crate) kind: i8,
    /// The resource's name. The default of all brokers has an empty name.
    pub(crate) name: String,
}

/// The resource type of topics.
pub(crate) const TOPIC: i8 = 2;
/// The resource type of brokers.
pub(crate) const BROKER: i8 = 4;

/// A registered broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Broker {
    /// The number of its registration. It increases with every start.
    pub epoch: i64,
    /// The id that the broker chose at its start.
    pub incarnation: Uuid,
    /// Its listeners.
    pub listeners: Vec<Listener>,
    /// Whether it is a Verbatim host.
    pub is_host: bool,
    /// Its rack.
    pub rack: Option<String>,
    /// Whether it cannot lead partitions, because it is starting or has lost its session.
    pub fenced: bool,
    /// Whether it is shutting down in order.
    pub shutting_down: bool,
    /// The ids of its working log directories.
    pub directories: Vec<Uuid>,
    /// The log directories that accept no new partitions.
    pub cordoned: Vec<Uuid>,
}

impl Broker {
    /// Returns true if the controller accepts the broker as a leader or in-sync replica.
    #[must_use]
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.shutting_down
    }

    /// Returns true for a stock broker that is not cordoned.
    #[must_use]
    pub fn accepts_replicas(&self) -> bool {
        let is_open = |directory| !self.cordoned.contains(directory);
        !self.is_host && (self.directories.is_empty() || self.directories.iter().any(is_open))
    }
}

/// A listener of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// The listener's name.
    pub name: String,
    /// The advertised host name.
    pub host: String,
    /// The advertised port.
    pub port: u16,
    /// Kafka's number of the security protocol: 0 PLAINTEXT, 1 SSL, 2 `SASL_PLAINTEXT`, 3 `SASL_SSL`.
    pub protocol: i16,
}

/// A topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    /// Its name.
    pub name: String,
    /// Its id.
    pub id: Uuid,
    /// Its partitions in order.
    pub partitions: Vec<Arc<Partition>>,
}

/// The state of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// All replicas. The first one is the preferred leader.
    pub replicas: Vec<i32>,
    /// The in-sync replicas.
    pub isr: Vec<i32>,
    /// Replicas that are being added.
    pub adding: Vec<i32>,
    /// Replicas that are being removed.
    pub removing: Vec<i32>,
    /// The leader, or -1 if there is none.
    pub leader: i32,
    /// The number of elections.
    pub leader_epoch: i32,
    /// The number of changes.
    pub partition_epoch: i32,
}

impl Default for Partition {
    /// Returns a partition without replicas and leader.
    fn default() -> Self {
        let none = Vec::new;
        let replicas = none();
        let isr = none();
        let adding = none();
        let removing = none();
        Self { replicas, isr, adding, removing, leader: -1, leader_epoch: -1, partition_epoch: -1 }
    }
}

impl Image {
    /// Returns a topic by its name.
    #[must_use]
    pub fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.get(name)
    }

    /// Returns a topic by its id.
    #[must_use]
    pub fn topic_by_id(&self, id: Uuid) -> Option<&Arc<Topic>> {
        self.topics.get(self.names.get(&id)?)
    }

    /// Returns all topics by name.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.topics.values()
    }

    /// Returns the value that a topic has for a setting, without defaults.
    #[must_use]
    pub fn topic_setting(&self, topic: &str, name: &str) -> Option<&str> {
        self.setting(TOPIC, topic, name)
    }

    /// Returns the dynamic value of a setting that applies to a broker, without static values and defaults.
    #[must_use]
    pub fn broker_setting(&self, node: i32, name: &str) -> Option<&str> {
        self.setting(BROKER, &node.to_string(), name).or_else(|| self.setting(BROKER, "", name))
    }

    /// Returns the listener of a broker with this name.
    #[must_use]
    pub fn listener(&self, node: i32, name: &str) -> Option<&Listener> {
        self.brokers.get(&node)?.listeners.iter().find(|listener| listener.name == name)
    }

    /// Returns the partitions with a replica on this node.
    pub fn partitions_of(&self, node: i32) -> impl Iterator<Item = (&Arc<Topic>, usize, &Arc<Partition>)> {
        let all = self.topics.values().flat_map(|topic| {
            topic.partitions.iter().enumerate().map(move |(index, partition)| (topic, index, partition))
        });
        all.filter(move |(_, _, partition)| partition.replicas.contains(&node))
    }

    /// Adds a topic, or replaces the one with its id.
    pub fn set_topic(&mut self, topic: Topic) {
        self.names.insert(topic.id, topic.name.clone());
        self.topics.insert(topic.name.clone(), Arc::new(topic));
    }

    /// Removes a topic with its settings.
    pub fn remove_topic(&mut self, id: Uuid) {
        let Some(name) = self.names.remove(&id) else { return };
        let partitions = self.topics.remove(&name).map_or(0, |topic| topic.partitions.len());
        for index in 0..partitions {
            self.forget_changes(id, index);
            self.set_eligible((id, index), Eligible::default());
        }
        self.settings.remove(&Resource { kind: TOPIC, name });
    }

    /// Sets the value that a topic has for a setting. `None` restores the default.
    pub fn set_topic_setting(&mut self, topic: &str, name: &str, value: Option<&str>) {
        let settings = self.settings.entry(Resource { kind: TOPIC, name: topic.to_owned() }).or_default();
        match value {
            Some(value) => Arc::make_mut(settings).insert(name.to_owned(), value.to_owned()),
            None => Arc::make_mut(settings).remove(name),
        };
    }

    pub(crate) fn set_eligible(&mut self, place: (Uuid, usize), eligible: Eligible) {
        if eligible != Eligible::default() {
            Arc::make_mut(&mut self.eligible).insert(place, eligible);
        } else if self.eligible.contains_key(&place) {
            Arc::make_mut(&mut self.eligible).remove(&place);
        }
    }

    fn setting(&self, kind: i8, resource: &str, name: &str) -> Option<&str> {
        let key = Resource { kind, name: resource.to_owned() };
        self.settings.get(&key)?.get(name).map(String::as_str)
    }
}
