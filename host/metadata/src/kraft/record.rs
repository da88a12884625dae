//! The records of the metadata log that a broker needs.
//!
//! Their definitions are part of Kafka (`metadata/src/main/resources/common/metadata`). A record of an unknown type or
//! version is an error: the host must not guess what it changes. The controller writes such records only after an
//! upgrade of `metadata.version`, which it refuses while a broker is registered that does not support the new level.

use std::sync::Arc;

use uuid::Uuid;

use super::features::HOST;
use super::fields::{Fields, Malformed, Read};
use super::security;
use crate::image::{Broker, Eligible, Levels, Listener, Partition};

/// A change of the cluster's metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Record {
    Broker {
        node: i32,
        broker: Arc<Broker>,
        supported: Arc<Levels>,
    },
    BrokerRemoved {
        node: i32,
    },
    BrokerChanged {
        node: i32,
        change: BrokerChange,
    },
    Topic {
        name: String,
        id: Uuid,
    },
    TopicRemoved {
        id: Uuid,
    },
    Partition {
        topic: Uuid,
        index: i32,
        partition: Arc<Partition>,
        eligible: Eligible,
    },
    PartitionChanged {
        topic: Uuid,
        index: i32,
        change: Change,
    },
    /// The eligible leader replicas of a topic are cleared, or those of all topics if the name is empty.
    ElrCleared {
        topic: String,
    },
    Setting {
        kind: i8,
        resource: String,
        name: String,
        value: Option<String>,
    },
    Feature {
        name: String,
        level: i16,
    },
    Security(security::Change),
    TransactionBegun,
    TransactionEnded,
    TransactionAborted,
    /// A record about something that does not concern a broker, such as controllers.
    Other,
}

/// The changed fields of a broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct BrokerChange {
    pub(super) fenced: Option<bool>,
    pub(super) shutting_down: Option<bool>,
    pub(super) directories: Option<Vec<Uuid>>,
    pub(super) cordoned: Option<Vec<Uuid>>,
}

/// The changed fields of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Change {
    pub(super) isr: Option<Vec<i32>>,
    pub(super) leader: Option<i32>,
    pub(super) replicas: Option<Vec<i32>>,
    pub(super) removing: Option<Vec<i32>>,
    pub(super) adding: Option<Vec<i32>>,
    pub(super) elr: Option<Vec<i32>>,
    pub(super) last_known_elr: Option<Vec<i32>>,
}

/// The reason why a record cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum RecordError {
    /// The type or version is unknown.
    #[error("record type {kind} version {version} is unknown; use a newer version of Verbatim")]
    Unknown { kind: u32, version: u32 },
    /// The contents do not match the type.
    #[error("record type {kind} version {version} is malformed")]
    Malformed { kind: u32, version: u32 },
    /// The record has no valid type.
    #[error("a record has no type")]
    Untyped,
}

/// The known record types with their highest known versions. Types that a broker can ignore have no variant of
/// [`Record`].
const KNOWN: &[(u32, u32)] = &[
    (REGISTER_BROKER, 4),
    (UNREGISTER_BROKER, 0),
    (TOPIC, 0),
    (PARTITION, 2),
    (CONFIG, 0),
    (PARTITION_CHANGE, 2),
    (FENCE_BROKER, 0),
    (UNFENCE_BROKER, 0),
    (REMOVE_TOPIC, 0),
    (security::TOKEN, 0),
    (security::CREDENTIAL, 0),
    (FEATURE_LEVEL, 0),
    (security::QUOTA, 0),
    // Producer ids.
    (15, 0),
    (BROKER_CHANGE, 3),
    (security::ACL, 0),
    (security::ACL_REMOVED, 0),
    // No operation, migration state.
    (20, 0),
    (21, 0),
    (security::CREDENTIAL_REMOVED, 0),
    (BEGIN_TRANSACTION, 0),
    (END_TRANSACTION, 0),
    (ABORT_TRANSACTION, 0),
    (security::TOKEN_REMOVED, 0),
    (CLEAR_ELR, 0),
    // Controller, removed controller.
    (27, 0),
    (29, 0),
];

const REGISTER_BROKER: u32 = 0;
const UNREGISTER_BROKER: u32 = 1;
const TOPIC: u32 = 2;
const PARTITION: u32 = 3;
const CONFIG: u32 = 4;
const PARTITION_CHANGE: u32 = 5;
const FENCE_BROKER: u32 = 7;
const UNFENCE_BROKER: u32 = 8;
const REMOVE_TOPIC: u32 = 9;
const FEATURE_LEVEL: u32 = 12;
const BROKER_CHANGE: u32 = 17;
const BEGIN_TRANSACTION: u32 = 23;
const END_TRANSACTION: u32 = 24;
const ABORT_TRANSACTION: u32 = 25;
const CLEAR_ELR: u32 = 28;

/// The leader in a change of a partition that has no election.
const NO_LEADER_CHANGE: i32 = -2;

impl Record {
    /// Reads the value of a record in the metadata log.
    pub(super) fn read(value: &[u8]) -> Result<Self, RecordError> {
        let mut fields = Fields::new(value);
        // The format of the type and version, which has always been 1.
        let head = fields.varint().and_then(|format| Ok((format, fields.varint()?, fields.varint()?)));
        let Ok((1, kind, version)) = head else { return Err(RecordError::Untyped) };
        if !KNOWN.iter().any(|(known, highest)| *known == kind && version <= *highest) {
            return Err(RecordError::Unknown { kind, version });
        }
        read(kind, version, fields).map_err(|Malformed| RecordError::Malformed { kind, version })
    }
}

fn read(kind: u32, version: u32, mut fields: Fields<'_>) -> Read<Record> {
    Ok(match kind {
        REGISTER_BROKER => broker(version, fields)?,
        UNREGISTER_BROKER => Record::BrokerRemoved { node: fields.i32()? },
        TOPIC => Record::Topic { name: fields.string()?, id: fields.uuid()? },
        PARTITION => partition(version, fields)?,
        CONFIG => Record::Setting {
            kind: fields.i8()?,
            resource: fields.string()?,
            name: fields.string()?,
            value: fields.nullable_string()?,
        },
        PARTITION_CHANGE => partition_change(fields)?,
        FENCE_BROKER | UNFENCE_BROKER => {
            let change = BrokerChange { fenced: Some(kind == FENCE_BROKER), ..BrokerChange::default() };
            Record::BrokerChanged { node: fields.i32()?, change }
        }
        REMOVE_TOPIC => Record::TopicRemoved { id: fields.uuid()? },
        FEATURE_LEVEL => Record::Feature { name: fields.string()?, level: fields.i16()? },
        BROKER_CHANGE => broker_change(fields)?,
        CLEAR_ELR => Record::ElrCleared { topic: fields.string()? },
        BEGIN_TRANSACTION => Record::TransactionBegun,
        END_TRANSACTION => Record::TransactionEnded,
        ABORT_TRANSACTION => Record::TransactionAborted,
        _ => security::read(kind, fields)?.map_or(Record::Other, Record::Security),
    })
}

fn broker(version: u32, mut fields: Fields<'_>) -> Read<Record> {
    let node = fields.i32()?;
    if version >= 2 {
        let _is_migrating = fields.bool()?;
    }
    let incarnation = fields.uuid()?;
    let epoch = fields.i64()?;
    let listeners = fields.array(|fields| {
        let name = fields.string()?;
        let host = fields.string()?;
        let port = fields.u16()?;
        let protocol = fields.i16()?;
        fields.tags()?;
        Ok(Listener { name, host, port, protocol })
    })?;
    let features = fields.array(|fields| {
        let feature = (fields.string()?, (fields.i16()?, fields.i16()?));
        fields.tags()?;
        Ok(feature)
    })?;
    let supported: Levels = features.into_iter().collect();
    let is_host = supported.contains_key(HOST);
    let rack = fields.nullable_string()?;
    let fenced = fields.bool()?;
    let shutting_down = version >= 1 && fields.bool()?;
    let mut broker =
        Broker { epoch, incarnation, listeners, is_host, rack, fenced, shutting_down, ..Broker::default() };
    for (tag, mut field) in fields.tags()? {
        match tag {
            0 => broker.directories = field.array(Fields::uuid)?,
            1 => broker.cordoned = field.array(Fields::uuid)?,
            _ => {}
        }
    }
    Ok(Record::Broker { node, broker: Arc::new(broker), supported: Arc::new(supported) })
}

/// Reads a change of a broker's state. A value of 1 sets a state, -1 ends it, and 0 does not change it.
fn broker_change(mut fields: Fields<'_>) -> Read<Record> {
    let node = fields.i32()?;
    let _epoch = fields.i64()?;
    let mut change = BrokerChange::default();
    for (tag, mut field) in fields.tags()? {
        match tag {
            0 => change.fenced = state(field.i8()?)?,
            1 => change.shutting_down = state(field.i8()?)?,
            2 => change.directories = Some(field.array(Fields::uuid)?).filter(|all| !all.is_empty()),
            3 => change.cordoned = Some(field.array(Fields::uuid)?),
            _ => {}
        }
    }
    Ok(Record::BrokerChanged { node, change })
}

fn state(value: i8) -> Read<Option<bool>> {
    match value {
        0 => Ok(None),
        1 => Ok(Some(true)),
        -1 => Ok(Some(false)),
        _ => Err(Malformed),
    }
}

fn partition(version: u32, mut fields: Fields<'_>) -> Read<Record> {
    let index = fields.i32()?;
    let topic = fields.uuid()?;
    let mut nodes = || fields.array(Fields::i32);
    let replicas = nodes()?;
    let isr = nodes()?;
    let removing = nodes()?;
    let adding = nodes()?;
    let leader = fields.i32()?;
    let leader_epoch = fields.i32()?;
    let partition_epoch = fields.i32()?;
    let partition = Partition { replicas, isr, adding, removing, leader, leader_epoch, partition_epoch };
    if version >= 1 {
        let _directories = fields.array(Fields::uuid)?;
    }
    let mut eligible = Eligible::default();
    for (tag, mut field) in fields.tags()? {
        match tag {
            1 => eligible.elr = field.array(Fields::i32)?,
            2 => eligible.last_known = field.array(Fields::i32)?,
            _ => {}
        }
    }
    Ok(Record::Partition { topic, index, partition: Arc::new(partition), eligible })
}

fn partition_change(mut fields: Fields<'_>) -> Read<Record> {
    let index = fields.i32()?;
    let topic = fields.uuid()?;
    let mut change = Change::default();
    for (tag, mut field) in fields.tags()? {
        match tag {
            0 => change.isr = Some(field.array(Fields::i32)?),
            1 => change.leader = Some(field.i32()?).filter(|leader| *leader != NO_LEADER_CHANGE),
            2 => change.replicas = Some(field.array(Fields::i32)?),
            3 => change.removing = Some(field.array(Fields::i32)?),
            4 => change.adding = Some(field.array(Fields::i32)?),
            6 => change.elr = Some(field.array(Fields::i32)?),
            7 => change.last_known_elr = Some(field.array(Fields::i32)?),
            // Recovery after an unclean election and log directories are the controller's and the stock brokers' business.
            5 | 8 => {}
            _ => return Err(Malformed),
        }
    }
    Ok(Record::PartitionChanged { topic, index, change })
}
