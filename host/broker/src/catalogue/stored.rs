//! The format of the catalogue's file.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::Path;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use verbatim_log::Io;

use super::patterns::Pattern;
use super::topic_config::TopicConfig;
use super::values::{Values, text};
use super::{
    CatalogueError, FORMAT, Membership, PartitionId, Snapshot, State, Topic, check_name, duplicated,
    module_keys, properties,
};
use crate::acls::{Acl, Acls};
use crate::quotas::rates::{Rates, StoredRate};
use crate::users::{StoredUser, Users};

#[derive(Serialize, Deserialize)]
struct Stored {
    cluster_id: String,
    /// Missing on a standalone host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    membership: Option<Membership>,
    producer_id_prefix: u32,
    producer_id_next: u32,
    topics: Vec<StoredTopic>,
    /// Missing in version 1.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    patterns: Vec<Pattern>,
    /// Missing in files of versions without quotas.
    #[serde(default)]
    client_quotas: Vec<StoredRate>,
    /// Missing on a host without ACLs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    acls: Vec<Acl>,
    /// Missing on a host without users.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    users: Vec<StoredUser>,
    /// Missing if all partitions are complete.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    incomplete: BTreeSet<(String, u32)>,
    /// Topic id, partition and replication factor. Missing if no ordinary partition is being moved to fewer brokers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    reduced: Vec<(String, u32, usize)>,
    /// Missing only in files of the first release, whose module keys may be inactive.
    deleted_special: Option<BTreeSet<String>>,
}

#[derive(Serialize, Deserialize)]
struct StoredTopic {
    name: String,
    id: String,
    partitions: u32,
    state: State,
    generation: u64,
    properties: Values,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    inactive_keys: BTreeSet<String>,
}

pub(super) fn store(io: &dyn Io, path: &Path, snapshot: &Snapshot) -> Result<(), CatalogueError> {
    // Earlier releases can open the file, unless they would ignore its patterns.
    let format = if snapshot.patterns.is_empty() { (FORMAT.0, 1) } else { FORMAT };
    Ok(duplicated::replace(io, path, format, &encode(path, snapshot)?)?)
}

pub(super) fn encode(path: &Path, snapshot: &Snapshot) -> Result<Vec<u8>, CatalogueError> {
    // A member reads these from its cluster.
    let own = Some(snapshot).filter(|snapshot| snapshot.membership.is_none());
    let stored = Stored {
        cluster_id: snapshot.cluster_id.clone(),
        membership: snapshot.membership.clone(),
        producer_id_prefix: snapshot.producer_prefix,
        producer_id_next: snapshot.producer_next,
        topics: snapshot.topics.values().map(|topic| stored_topic(topic)).collect(),
        patterns: snapshot.patterns.iter().cloned().collect(),
        client_quotas: own.map(|own| own.quotas.to_stored()).unwrap_or_default(),
        acls: own.map(|own| own.acls.iter().collect()).unwrap_or_default(),
        users: own.map(|own| own.users.to_stored()).unwrap_or_default(),
        incomplete: snapshot
            .incomplete
            .iter()
            .map(|id| (crate::topic_id::format(id.topic), id.index))
            .collect(),
        reduced: snapshot
            .reduced
            .iter()
            .map(|(id, replicas)| (crate::topic_id::format(id.topic), id.index, *replicas))
            .collect(),
        deleted_special: Some(snapshot.deleted_special.clone()),
    };
    serde_json::to_vec_pretty(&stored)
        .map_err(|error| CatalogueError::Content { path: path.to_owned(), problem: error.to_string() })
}

fn stored_topic(topic: &Topic) -> StoredTopic {
    StoredTopic {
        name: topic.name.clone(),
        id: crate::topic_id::format(topic.id),
        partitions: topic.partitions,
        state: topic.state,
        generation: topic.generation,
        properties: topic.values.clone(),
        inactive_keys: topic.inactive_keys.clone(),
    }
}

pub(super) fn decode(path: &Path, bytes: &[u8]) -> Result<Snapshot, CatalogueError> {
    let damaged = |problem: String| CatalogueError::Content { path: path.to_owned(), problem };
    let stored: Stored = serde_json::from_slice(bytes).map_err(|error| damaged(error.to_string()))?;
    let prefix = stored.producer_id_prefix;
    if prefix == 0 || prefix > 0x7fff_ffff {
        return Err(damaged(format!("producer_id_prefix must be 1 to 2147483647, value=`{prefix}`")));
    }
    let users = Users::from_stored(stored.users);
    let users = users.map_err(|name| damaged(format!("user `{name}` has an invalid password")))?;
    let partition = |field: &str, id: &str, index| {
        let topic =
            crate::topic_id::parse(id).ok_or_else(|| damaged(format!("{field}=`{id}` is not a topic id")))?;
        Ok(PartitionId { topic, index })
    };
    let incomplete = stored.incomplete.iter().map(|(id, index)| partition("incomplete", id, *index));
    let incomplete = incomplete.collect::<Result<_, CatalogueError>>()?;
    let reduced =
        stored.reduced.iter().map(|(id, index, count)| Ok((partition("reduced", id, *index)?, *count)));
    let reduced = reduced.collect::<Result<_, CatalogueError>>()?;
    let is_of_first_release = stored.deleted_special.is_none();
    let mut snapshot = Snapshot {
        cluster_id: stored.cluster_id,
        membership: stored.membership,
        producer_prefix: prefix,
        producer_next: stored.producer_id_next,
        topics: BTreeMap::new(),
        ids: HashMap::new(),
        patterns: stored.patterns.into_iter().collect(),
        quotas: Rates::from_stored(stored.client_quotas),
        acls: Arc::new(Acls::from_iter(stored.acls)),
        users: Arc::new(users),
        incomplete,
        reduced,
        deleted_special: stored.deleted_special.unwrap_or_default(),
    };
    for mut topic in stored.topics {
        if is_of_first_release {
            topic.inactive_keys = candidates(&topic.properties);
        }
        let name = topic.name.clone();
        snapshot.put(read_topic(topic).map_err(|problem| damaged(format!("topic `{name}`: {problem}")))?);
    }
    Ok(snapshot)
}

fn read_topic(stored: StoredTopic) -> Result<Topic, String> {
    check_name(&stored.name).map_err(|error| error.text)?;
    let id =
        crate::topic_id::parse(&stored.id).ok_or_else(|| format!("id=`{}` is not a topic id", stored.id))?;
    let config = TopicConfig::read(&stored.properties).map_err(|error| error.text)?;
    Ok(Topic {
        name: stored.name,
        id,
        partitions: stored.partitions,
        values: stored.properties,
        config,
        inactive_keys: stored.inactive_keys,
        generation: stored.generation,
        state: stored.state,
    })
}

/// Returns the keys that may be inactive in a topic of the first release. Those that begin with the name of its module
/// are meant for it, whichever module has this name today.
pub(super) fn candidates(values: &Values) -> BTreeSet<String> {
    let module = text(values, properties::MODULE);
    let keys = module_keys::of(values).map(|(key, _)| key);
    keys.filter(|key| !module_keys::is_under(module, key)).cloned().collect()
}
