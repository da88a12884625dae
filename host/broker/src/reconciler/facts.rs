//! Everything that a plan is based on, read at one moment.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use uuid::Uuid;
use verbatim_metadata::Image;

use super::Reconciler;
use super::action::Step;
use crate::catalogue::{PartitionId, Snapshot, Topic};
use crate::cluster::{Epochs, Records, TOPIC};
use crate::partition::Assignment;

/// The state of this host and its cluster.
#[derive(Clone, Debug)]
pub(super) struct Facts {
    pub(super) node: i32,
    /// The metadata. It is not older than the other facts.
    pub(super) image: Arc<Image>,
    /// A moment for which the metadata is complete.
    pub(super) as_of: Instant,
    /// Whether the metadata contains this start of the host. Before, it may still count its replicas as in sync.
    pub(super) is_registered: bool,
    /// Whether the metadata is recent. The controller does not check whether a request is based on the present state.
    pub(super) is_current: bool,
    pub(super) standing: HostIntent,
    pub(super) is_disk_full: bool,
    /// The deployed modules that this host cannot load.
    pub(super) failed_modules: BTreeSet<String>,
    /// The cluster's default for `min.insync.replicas`.
    pub(super) min_insync: usize,
    pub(super) records: Arc<Records>,
    /// The topics in the catalogue.
    pub(super) stored: BTreeMap<Uuid, Stored>,
    /// The names of the topics that a request is changing. Their other facts may not fit together.
    pub(super) changing: BTreeSet<String>,
    /// The topics whose protective ACLs are wrong.
    pub(super) unprotected: BTreeSet<String>,
    /// See [`Snapshot::reduced`].
    pub(super) reduced: BTreeMap<PartitionId, usize>,
    pub(super) epochs: Epochs,
    pub(super) ends: Ends,
}

/// The intention of this host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HostIntent {
    Serving,
    /// It shuts down, or its disk has failed.
    Stopping,
    /// It moves all partitions to other brokers.
    Leaving,
}

/// A topic in the catalogue.
#[derive(Clone, Debug)]
pub(super) struct Stored {
    pub(super) topic: Arc<Topic>,
    /// Its partitions, if it is visible.
    pub(super) replicas: Vec<Replica>,
}

/// This host's replica of a partition.
#[derive(Clone, Debug, Default)]
pub(super) struct Replica {
    /// The end of its log, or `None` if that cannot be opened.
    pub(super) end: Option<i64>,
    /// Whether its log has failed since it was opened.
    pub(super) has_failed: bool,
    /// Whether it may lack data that other replicas have.
    pub(super) is_incomplete: bool,
    pub(super) led: Option<LeaderState>,
}

/// The state of a partition that the append thread leads.
#[derive(Clone, Debug)]
pub(super) struct LeaderState {
    pub(super) assignment: Assignment,
    /// Whether a truncation waits for the next leader epoch.
    pub(super) truncates: bool,
    /// The replicas that have not fetched in this leader epoch.
    pub(super) unverified: Vec<i32>,
}

/// The log ends that other replicas have reported while no leader served them.
#[derive(Clone, Debug, Default)]
pub(super) struct Ends(BTreeMap<(PartitionId, i32), (Epoch, i64)>);

/// The leader epoch of a partition and the epoch of a broker. A log can only change with one of them.
type Epoch = (i32, i64);

impl Ends {
    fn epoch(image: &Image, id: PartitionId, node: i32) -> Option<Epoch> {
        let partition = image.topic_by_id(id.topic)?.partitions.get(usize::try_from(id.index).ok()?)?;
        let broker = image.brokers.get(&node).filter(|broker| !broker.fenced)?;
        Some((partition.leader_epoch, broker.epoch))
    }

    /// Notes the response to a question that was asked with this metadata.
    pub(super) fn insert(&mut self, image: &Image, id: PartitionId, node: i32, end: i64) {
        self.0.extend(Self::epoch(image, id, node).map(|epoch| ((id, node), (epoch, end))));
    }

    /// Removes the ends that may have changed according to this metadata.
    pub(super) fn retain_valid(&mut self, image: &Image) {
        self.0.retain(|(id, node), (epoch, _)| Self::epoch(image, *id, *node) == Some(*epoch));
    }

    pub(super) fn get(&self, id: PartitionId, node: i32) -> Option<i64> {
        self.0.get(&(id, node)).map(|(_, end)| *end)
    }
}

impl Replica {
    /// Returns true if this host may lead the partition.
    pub(super) fn is_usable(&self) -> bool {
        self.end.is_some() && !self.has_failed && !self.is_incomplete
    }
}

impl Facts {
    /// Returns the active brokers, each with whether it accepts replicas.
    pub(super) fn brokers(&self) -> Vec<(i32, bool)> {
        let active = self.image.brokers.iter().filter(|(_, broker)| broker.is_active());
        active.map(|(node, broker)| (*node, broker.accepts_replicas())).collect()
    }

    /// Returns the replication factor of a partition if this step may leave it with fewer replicas. The host that performs the step
    /// restores the factor, because its request may arrive after another host has finished with the partition.
    pub(super) fn reduced_by(&self, topic: Uuid, step: &Step) -> Option<usize> {
        let (count, factor) = match step {
            Step::Evict { to: Some(to), factor } => (to.len(), *factor),
            Step::HandOver(to) => (to.as_ref().map_or(0, Vec::len), self.records.get(&topic)?.replicas),
            _ => return None,
        };
        (count < factor).then_some(factor)
    }

    /// Returns the name of a topic, which may have been deleted. It is empty for the cluster.
    pub(super) fn name_of(&self, id: Uuid) -> String {
        let name = self.image.topic_by_id(id).map(|topic| &topic.name);
        let name = name.or_else(|| Some(&self.stored.get(&id)?.topic.name));
        name.or_else(|| Some(&self.records.get(&id)?.name)).cloned().unwrap_or_default()
    }
}

impl Reconciler {
    /// Reads the facts. No change of a topic begins or ends meanwhile, and the metadata is read last: a topic that is stored but not
    /// in the metadata has therefore been deleted.
    pub(super) fn facts(&self) -> Facts {
        let cluster = &self.cluster;
        let member = &self.cluster.member;
        let is_current = member.is_current();
        let (changing, catalogue, stored, records, as_of, image) = self.topics.locks.frozen(|changing| {
            let catalogue = self.catalogue.snapshot();
            let stored = catalogue.topics.values().map(|topic| (topic.id, self.stored(&catalogue, topic)));
            let stored: BTreeMap<_, _> = stored.collect();
            (changing, catalogue, stored, cluster.records(), member.as_of(), member.image())
        });
        let names = catalogue.topics.keys().map(String::as_str).chain([TOPIC]);
        let unprotected = names.filter(|name| !cluster.wrong_acls(name, &catalogue.acls).is_empty());
        let session = member.session();
        let mut ends = self.ends();
        ends.retain_valid(&image);
        Facts {
            node: member.node(),
            as_of,
            is_registered: image.brokers.get(&member.node()).is_some_and(|own| own.epoch == session.epoch),
            is_current,
            standing: match (cluster.is_leaving(), session.is_leaving()) {
                (true, _) => HostIntent::Leaving,
                (false, true) => HostIntent::Stopping,
                (false, false) => HostIntent::Serving,
            },
            is_disk_full: self.partitions.is_disk_full(),
            failed_modules: cluster.failed_modules(),
            min_insync: cluster.min_insync,
            unprotected: unprotected.map(str::to_owned).collect(),
            reduced: catalogue.reduced.clone(),
            epochs: cluster.epochs().clone(),
            ends: ends.clone(),
            image,
            records,
            stored,
            changing,
        }
    }

    fn stored(&self, catalogue: &Snapshot, topic: &Arc<Topic>) -> Stored {
        let replica = |index| {
            let is_incomplete = catalogue.incomplete.contains(&PartitionId { topic: topic.id, index });
            let Ok(reader) = self.partitions.opened(topic, index) else {
                return Replica { is_incomplete, ..Replica::default() };
            };
            let led = reader.leadership().map(|leadership| LeaderState {
                assignment: leadership.assignment(),
                truncates: leadership.truncation().is_some(),
                unverified: leadership.unverified(),
            });
            let view = reader.view();
            Replica { end: Some(view.end), has_failed: view.offline.is_some(), is_incomplete, led }
        };
        let partitions = if topic.is_visible() { topic.partitions } else { 0 };
        Stored { topic: Arc::clone(topic), replicas: (0..partitions).map(replica).collect() }
    }
}
