//! A Kafka cluster in memory. All brokers share one state, and each request takes effect at one instant.

pub(crate) mod acls;
pub(crate) mod clients;
pub(crate) mod configs;
mod fetch;
mod groups;
pub(crate) mod log;
mod membership;
mod metadata;
mod offsets;
mod produce;
mod replicas;
pub(crate) mod restrictions;
mod storage;
mod topics;
pub(crate) mod transactions;
pub(crate) mod wire;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Index, IndexMut};

use uuid::Uuid;
use verbatim_protocol::ErrorCode;
use verbatim_protocol::protocol::StrBytes;

use crate::system::Ms;
use acls::{Acl, Operation};
use clients::{Effect, Role, Share};
use log::{Log, Record};
use membership::Group;
use restrictions::Restriction;
use transactions::Transactor;

/// The port of broker 0; the others follow.
pub(crate) const FIRST_PORT: i32 = 9092;

pub(crate) type Configs = BTreeMap<String, String>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Side {
    Old,
    New,
}

/// One value for each cluster.
#[derive(Debug, Default)]
pub(crate) struct Both<T>(pub(crate) [T; 2]);

/// The properties of a cluster that never change.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Setup {
    pub(crate) brokers: i32,
    /// False for the versions of Kafka 2.8, with an older protocol between its brokers.
    pub(crate) has_topic_ids: bool,
    pub(crate) allows_markers: bool,
    pub(crate) has_authorizer: bool,
    /// True if ACLs do not apply to the migration.
    pub(crate) is_super_user: bool,
    /// The time that a request or a response travels.
    pub(crate) latency: Ms,
}

pub(crate) struct Cluster {
    pub(crate) side: Side,
    pub(crate) setup: Setup,
    pub(crate) restrictions: Vec<Restriction>,
    throttled_until: Ms,
    shortage: replicas::Shortage,
    pub(crate) topics: BTreeMap<String, Topic>,
    pub(crate) groups: BTreeMap<String, Group>,
    pub(crate) acls: BTreeSet<Acl>,
    /// The broker that coordinates all groups and transactions.
    pub(crate) coordinator: i32,
    /// True if the present request meets too few replicas.
    pub(crate) refuses_writes: bool,
    /// The number of requests for a transactional producer that come before the next block of producer ids.
    pub(crate) refused_ids: u64,
    /// The changes by Verbatim that are not judged yet.
    pub(crate) changes: Vec<Change>,
    transactors: BTreeMap<String, Transactor>,
    last_id: i64,
}

pub(crate) struct Topic {
    pub(crate) id: Uuid,
    pub(crate) configs: Configs,
    pub(crate) logs: Vec<Log>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Partition {
    pub(crate) topic: String,
    pub(crate) index: i32,
}

pub(crate) enum Change {
    Records {
        partition: Partition,
        records: Vec<Record>,
    },
    Marker {
        partition: Partition,
        offset: i64,
    },
    Start {
        partition: Partition,
        offset: i64,
    },
    Commit {
        partition: Partition,
        offset: i64,
    },
    Deletion {
        name: String,
        topic: Topic,
    },
    Client(Role, Effect),
    /// A gateway has given a group these members.
    Rebuilt(Vec<Share>),
    /// A change of which only the final result is judged.
    Other(String),
}

/// The circumstances of a request.
#[derive(Clone, Copy)]
struct Context {
    node: i32,
    version: i16,
    /// The client for which a gateway has forwarded it.
    role: Option<Role>,
    /// The time for which its response has been delayed, unless this is the first attempt.
    waited: Option<Ms>,
}

impl Side {
    pub(crate) const ALL: [Self; 2] = [Self::Old, Self::New];

    pub(crate) const fn other(self) -> Self {
        match self {
            Self::Old => Self::New,
            Self::New => Self::Old,
        }
    }

    pub(crate) const fn host(self) -> &'static str {
        match self {
            Self::Old => "old",
            Self::New => "new",
        }
    }
}

impl<T> Index<Side> for Both<T> {
    type Output = T;

    fn index(&self, side: Side) -> &T {
        &self.0[side as usize]
    }
}

impl<T> IndexMut<Side> for Both<T> {
    fn index_mut(&mut self, side: Side) -> &mut T {
        &mut self.0[side as usize]
    }
}

impl Partition {
    pub(crate) fn new(topic: &str, index: i32) -> Self {
        Self { topic: topic.to_owned(), index }
    }
}

impl std::fmt::Display for Partition {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "{}-{}", self.topic, self.index)
    }
}

impl Topic {
    pub(crate) fn partitions(&self) -> i32 {
        self.logs.len().try_into().unwrap()
    }

    pub(crate) fn has_foreign_records(&self) -> bool {
        self.logs.iter().flat_map(|log| &log.batches).any(|batch| batch.author == log::Author::Application)
    }
}

impl Cluster {
    pub(crate) fn new(side: Side, setup: Setup) -> Self {
        let topics = Default::default();
        let groups = Default::default();
        let acls = Default::default();
        let changes = Default::default();
        let transactors = Default::default();
        let restrictions = Default::default();
        let throttled_until = Default::default();
        Self {
            side,
            setup,
            restrictions,
            throttled_until,
            shortage: replicas::Shortage::default(),
            topics,
            groups,
            acls,
            changes,
            transactors,
            coordinator: 0,
            refuses_writes: false,
            refused_ids: 0,
            last_id: 0,
        }
    }

    /// Ends the sessions and transactions whose time is up, and runs the periodic tasks.
    pub(crate) fn expire(&mut self) {
        self.groups.values_mut().for_each(Group::expire);
        self.expire_transactions();
        self.keep_house();
    }

    pub(crate) fn log(&mut self, topic: &str, index: i32) -> Result<&mut Log, ErrorCode> {
        let log =
            self.topics.get_mut(topic).and_then(|topic| topic.logs.get_mut(usize::try_from(index).ok()?));
        log.ok_or(ErrorCode::UnknownTopicOrPartition)
    }

    fn permitted_log(
        &mut self,
        operation: Operation,
        topic: &str,
        index: i32,
    ) -> Result<&mut Log, ErrorCode> {
        self.authorize(operation, topic)?;
        self.log(topic, index)
    }

    /// Returns the topic that a request means by its name or its id.
    fn resolve(&self, name: &str, id: Uuid) -> Result<String, ErrorCode> {
        if !name.is_empty() {
            return Ok(name.to_owned());
        }
        let found = self.topics.iter().find(|(_, topic)| topic.id == id && !id.is_nil());
        found.map(|(name, _)| name.clone()).ok_or(ErrorCode::UnknownTopicId)
    }

    fn check_coordinator(&self, context: Context) -> Result<(), ErrorCode> {
        require(context.node == self.coordinator, ErrorCode::NotCoordinator)
    }

    fn note_effect(&mut self, context: Context, effect: Effect) {
        self.changes.extend(context.role.map(|role| Change::Client(role, effect)));
    }

    pub(crate) fn new_id(&mut self) -> i64 {
        self.last_id += 1;
        self.last_id
    }
}

fn require(condition: bool, otherwise: ErrorCode) -> Result<(), ErrorCode> {
    if condition { Ok(()) } else { Err(otherwise) }
}

fn code<T>(result: &Result<T, ErrorCode>) -> i16 {
    result.as_ref().err().map_or(0, |error| error.number())
}

pub(crate) fn text<T: From<StrBytes>>(text: &str) -> T {
    StrBytes::from_string(text.to_owned()).into()
}

/// Builds a message, whose other fields have their defaults.
macro_rules! message {
    ($kind:path { $($field:ident: $value:expr),* $(,)? }) => {{
        let mut message = <$kind>::default();
        $(message.$field = $value;)*
        message
    }};
}
pub(crate) use message;
