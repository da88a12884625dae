//! A simulated host: its view of the cluster, its data folder, and the requests and steps that it has in progress.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use uuid::Uuid;
use verbatim_fakes::Random;
use verbatim_metadata::Image;

use super::controller::Controller;
use crate::catalogue::topic_config::TopicConfig;
use crate::catalogue::values::Values;
use crate::catalogue::{PartitionId, State, Topic};
use crate::cluster::replicas::is_running;
use crate::cluster::{CopyRecord, Epochs, Records, configs};
use crate::errors::Failures;
use crate::partition::Assignment;
use crate::reconciler::action::{Action, Resource, Step};
use crate::reconciler::facts::{Ends, Facts, HostIntent, LeaderState, Replica, Stored};
use crate::reconciler::plan::plan;
use crate::reconciler::schedule::{Batch, Schedule, still_due};

/// The parts of the world that a host can reach.
pub(super) struct Shared {
    pub(super) random: Random,
    pub(super) controller: Controller,
    pub(super) records: Arc<Records>,
    /// The length of each log.
    pub(super) logs: BTreeMap<(PartitionId, i32), i64>,
    /// The brokers whose processes run and answer.
    pub(super) alive: BTreeSet<i32>,
    /// The copies whose creation has succeeded, with their numbers of stock replicas.
    pub(super) confirmed: BTreeMap<Uuid, usize>,
    pub(super) may_delete: bool,
    /// Whether requests are sometimes refused.
    pub(super) is_flaky: bool,
    /// A topic whose partitions the controller never changes on request.
    pub(super) refused: Option<String>,
    /// The names of the steps that have been performed.
    pub(super) performed: BTreeSet<&'static str>,
}

impl Shared {
    /// Writes a record, as the topic `__verbatim` sums it up.
    pub(super) fn store(&mut self, id: Uuid, mut record: CopyRecord) {
        if let Some(known) = self.records.get(&id) {
            record.catch_up(known);
        }
        Arc::make_mut(&mut self.records).insert(id, Arc::new(record));
    }
}

/// The content of a data folder, apart from the logs.
#[derive(Debug, Default)]
pub(super) struct Folder {
    pub(super) topics: BTreeMap<Uuid, Arc<Topic>>,
    pub(super) incomplete: BTreeSet<PartitionId>,
    pub(super) damaged: BTreeSet<PartitionId>,
    pub(super) reduced: BTreeMap<PartitionId, usize>,
    pub(super) is_full: bool,
}

/// A creation of a copy in progress.
pub(super) struct Creation {
    pub(super) name: String,
    pub(super) id: Uuid,
    pub(super) partitions: u32,
    pub(super) replicas: usize,
    pub(super) steps: u8,
}

/// A batch in progress, with the actions whose requests are on their way and the facts for them.
type Running = (Batch, Option<(Facts, Vec<Action>)>);

pub(super) struct Host {
    pub(super) node: i32,
    pub(super) folder: Folder,
    epoch: i64,
    pub(super) image: Arc<Image>,
    as_of: Instant,
    pub(super) records: Arc<Records>,
    pub(super) led: BTreeMap<PartitionId, Assignment>,
    pub(super) ends: Ends,
    pub(super) epochs: Epochs,
    pub(super) creations: Vec<Creation>,
    schedule: Schedule,
    running: Vec<Running>,
}

impl Host {
    /// Starts a host whose previous session has ended.
    pub(super) fn start(node: i32, folder: Folder, shared: &mut Shared) -> Self {
        let epoch = shared.controller.register(node, true);
        let now = shared.controller.now;
        let led = Default::default();
        let ends = Default::default();
        let epochs = Default::default();
        let creations = Default::default();
        let running = Default::default();
        let image = Arc::clone(&shared.controller.image);
        let records = Arc::clone(&shared.records);
        let schedule = Schedule::new(now);
        Self {
            node,
            folder,
            epoch,
            image,
            as_of: now,
            records,
            led,
            ends,
            epochs,
            creations,
            schedule,
            running,
        }
    }

    pub(super) fn read_metadata(&mut self, shared: &Shared) {
        self.image = Arc::clone(&shared.controller.image);
        self.as_of = shared.controller.now;
    }

    pub(super) fn facts(&mut self, shared: &Shared) -> Facts {
        self.ends.retain_valid(&self.image);
        let replica = |id: PartitionId| Replica {
            end: shared.logs.get(&(id, self.node)).copied().filter(|_| !self.folder.damaged.contains(&id)),
            has_failed: false,
            is_incomplete: self.folder.incomplete.contains(&id),
            led: self.led.get(&id).map(|assignment| {
                let stopped =
                    assignment.replicas.iter().copied().filter(|node| !is_running(&self.image, *node));
                LeaderState {
                    assignment: assignment.clone(),
                    truncates: false,
                    unverified: stopped.collect(),
                }
            }),
        };
        let stored = self.folder.topics.values().map(|topic| {
            let replicas = (0..topic.partitions).map(|index| replica(PartitionId { topic: topic.id, index }));
            (topic.id, Stored { topic: Arc::clone(topic), replicas: replicas.collect() })
        });
        Facts {
            node: self.node,
            image: Arc::clone(&self.image),
            as_of: self.as_of,
            is_registered: self.image.brokers[&self.node].epoch == self.epoch,
            is_current: shared.controller.now - self.as_of < Duration::from_secs(2),
            standing: HostIntent::Serving,
            is_disk_full: self.folder.is_full,
            failed_modules: BTreeSet::new(),
            min_insync: 1,
            records: Arc::clone(&self.records),
            stored: stored.collect(),
            changing: self.creations.iter().map(|creation| creation.name.clone()).collect(),
            unprotected: BTreeSet::new(),
            reduced: self.folder.reduced.clone(),
            epochs: self.epochs.clone(),
            ends: self.ends.clone(),
        }
    }

    /// Returns the actions that are due, without reports.
    pub(super) fn due(&mut self, shared: &Shared) -> Vec<Action> {
        let mut actions = plan(&self.facts(shared));
        actions.retain(|action| !matches!(action.step, Step::Report(_) | Step::Wait(_)));
        actions
    }

    /// Lets each task of the host advance, or not.
    pub(super) fn tick(&mut self, shared: &mut Shared) {
        if shared.random.one_in(2) {
            self.read_metadata(shared);
        }
        if shared.random.one_in(2) {
            self.records = Arc::clone(&shared.records);
        }
        for mut creation in std::mem::take(&mut self.creations) {
            if shared.random.one_in(2) || self.create(&mut creation, shared).is_some() {
                self.creations.push(creation);
            }
        }
        for running in std::mem::take(&mut self.running) {
            let running = if shared.random.one_in(3) { Some(running) } else { self.advance(running, shared) };
            self.running.extend(running);
        }
        let due = self.due(shared);
        self.running
            .extend(self.schedule.start(due, shared.controller.now).into_iter().map(|batch| (batch, None)));
    }

    /// Plans a batch again, or lets its requests arrive. Returns it unless it has ended.
    fn advance(&mut self, (batch, sent): Running, shared: &mut Shared) -> Option<Running> {
        let (facts, actions) = match sent {
            Some(sent) => sent,
            None => {
                if batch.kind.needs_proof {
                    self.records = Arc::clone(&shared.records);
                    self.read_metadata(shared);
                }
                let facts = self.facts(shared);
                let actions = still_due(&batch, plan(&facts));
                if ![Resource::Roles, Resource::Lock].contains(&batch.kind.resource) {
                    return Some((batch, Some((facts, actions))));
                }
                (facts, actions)
            }
        };
        for action in &actions {
            shared.performed.insert(batch.kind.name);
            self.perform(&facts, action, shared);
        }
        self.schedule.finish(&batch, Failures::new(), shared.controller.now);
        None
    }

    /// Performs the next step of a creation. Returns `None` if it has ended.
    fn create(&mut self, creation: &mut Creation, shared: &mut Shared) -> Option<()> {
        let Creation { name, id, partitions, replicas, steps } = creation;
        *steps += 1;
        (!shared.is_flaky || !shared.random.one_in(15)).then_some(())?;
        match steps {
            1 => {
                let is_stored = self.folder.topics.values().any(|topic| topic.name == *name);
                (shared.controller.image.topic(name).is_none() && !is_stored).then_some(())?;
                shared.controller.create(name, *id, vec![vec![self.node]; *partitions as usize])?;
                for (setting, value) in configs::of_copy(&Values::new()) {
                    shared.controller.edit().set_topic_setting(name, setting, Some(value));
                }
            }
            2 => self.read_metadata(shared),
            3 => {
                self.epochs.untouched.insert(*id);
                shared.store(*id, CopyRecord::new(name.clone(), Values::new(), *replicas));
            }
            4 => self.records = Arc::clone(&shared.records),
            _ => {
                self.put(name, *id, *partitions, shared);
                shared.confirmed.extend(shared.controller.image.topic_by_id(*id).map(|_| (*id, *replicas)));
                return None;
            }
        }
        Some(())
    }

    /// Stores a topic, and creates the logs that it lacks. Returns their partitions.
    pub(super) fn put(
        &mut self,
        name: &str,
        id: Uuid,
        partitions: u32,
        shared: &mut Shared,
    ) -> Vec<PartitionId> {
        let name = name.to_owned();
        let values = Values::new();
        let inactive_keys = BTreeSet::new();
        let config = TopicConfig::read(&values).unwrap();
        let state = State::Live;
        let topic = Topic { name, id, partitions, values, config, inactive_keys, generation: 0, state };
        assert!(self.folder.topics.values().all(|other| other.id == id || other.name != topic.name));
        let present = self.folder.topics.insert(id, Arc::new(topic)).map_or(0, |before| before.partitions);
        let added: Vec<_> = (present..partitions).map(|index| PartitionId { topic: id, index }).collect();
        shared.logs.extend(added.iter().map(|id| ((*id, self.node), 0)));
        added
    }
}
