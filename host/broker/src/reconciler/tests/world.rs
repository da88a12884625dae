//! The clients, administrators and faults of the simulation, and the replication of its data.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use uuid::Uuid;
use verbatim_fakes::Random;
use verbatim_metadata::image::Partition;

use super::controller::{Controller, Elect};
use super::host::{Creation, Folder, Host, Shared};
use crate::catalogue::PartitionId;
use crate::cluster::replicas::{is_active, is_running, is_stock};
use crate::cluster::{CopyRecord, PROMOTION_MARGIN, Stage, added_replicas};

pub(super) const STOCK: [i32; 4] = [1, 2, 3, 4];
pub(super) const HOSTS: [i32; 2] = [100, 101];
const TICK: Duration = Duration::from_millis(200);
const SESSION_TIMEOUT: Duration = Duration::from_secs(3);
/// The number of names that topics have, so that they are reused.
const NAMES: u64 = 8;

pub(super) struct World {
    pub(super) shared: Shared,
    pub(super) hosts: BTreeMap<i32, Host>,
    /// The brokers that have stopped, each with the moment, and with whether it is only paused.
    stopped: BTreeMap<i32, (Instant, bool)>,
    /// The number of records that clients know to be stored.
    pub(super) acknowledged: BTreeMap<PartitionId, i64>,
    /// The replication factors of ordinary topics.
    pub(super) factors: BTreeMap<Uuid, usize>,
    /// The logs that hosts have lost.
    pub(super) lost: BTreeSet<(PartitionId, i32)>,
    pub(super) operator_elections: usize,
    ids: u128,
}

impl World {
    pub(super) fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let controller = Controller::new(random.one_in(2));
        let may_delete = !random.one_in(4);
        let records = Default::default();
        let logs = Default::default();
        let confirmed = Default::default();
        let performed = Default::default();
        let alive = BTreeSet::from_iter(STOCK.into_iter().chain(HOSTS));
        let is_flaky = false;
        let refused = None;
        let mut shared = Shared {
            random,
            controller,
            records,
            logs,
            alive,
            confirmed,
            may_delete,
            is_flaky,
            refused,
            performed,
        };
        for node in STOCK {
            shared.controller.register(node, false);
        }
        let hosts = HOSTS.map(|node| (node, Host::start(node, Folder::default(), &mut shared))).into();
        let stopped = Default::default();
        let acknowledged = Default::default();
        let factors = Default::default();
        let lost = Default::default();
        let mut world =
            Self { shared, hosts, stopped, acknowledged, factors, lost, operator_elections: 0, ids: 0 };
        world.tick();
        world
    }

    pub(super) fn tick(&mut self) {
        let Shared { controller, alive, .. } = &mut self.shared;
        controller.now += TICK;
        // Hosts come last, so that one of them is the last leader after a blackout.
        for node in STOCK.into_iter().chain(HOSTS.into_iter().rev()) {
            let is_expired =
                self.stopped.get(&node).is_some_and(|(since, _)| controller.now > *since + SESSION_TIMEOUT);
            if is_expired || alive.contains(&node) {
                controller.set_fenced(node, is_expired);
            }
        }
        for host in self.hosts.values_mut() {
            if self.shared.alive.contains(&host.node) {
                host.tick(&mut self.shared);
            }
        }
        let image = Arc::clone(&self.shared.controller.image);
        let is_assigned = |id: &PartitionId, node: &i32| {
            image
                .topic_by_id(id.topic)
                .is_some_and(|topic| topic.partitions[id.index as usize].replicas.contains(node))
        };
        self.shared.logs.retain(|(id, node), _| HOSTS.contains(node) || is_assigned(id, node));
        for (id, partition) in self.shared.controller.partitions() {
            for node in partition.replicas.iter().filter(|node| STOCK.contains(node)) {
                self.shared.logs.entry((id, *node)).or_default();
            }
            self.replicate(id, &partition);
        }
    }

    /// Lets clients write to the leader of a partition, and followers fetch from it.
    fn replicate(&mut self, id: PartitionId, partition: &Partition) {
        let leader = partition.leader;
        let host = self.hosts.get(&partition.leader);
        let role = host
            .and_then(|host| host.led.get(&id))
            .filter(|role| role.leader_epoch == partition.leader_epoch);
        if !self.shared.alive.contains(&leader) || host.is_some() && role.is_none() {
            return;
        }
        let acknowledges =
            role.is_none_or(|role| role.isr == partition.isr && role.isr.len() >= role.min_insync);
        let accepts = match host {
            Some(host) => {
                let copy = host.records.get(&id.topic).filter(|copy| copy.promotion.is_none());
                copy.is_some() && partition.leader_epoch > 1 && !host.folder.is_full
            }
            None => {
                self.shared.records.get(&id.topic).is_none_or(|copy| copy.stage() >= Some(Stage::Restored))
            }
        };
        self.check_leader(id, partition);
        let Shared { random, logs, alive, controller, .. } = &mut self.shared;
        let end = logs[&(id, leader)] + i64::from(accepts && random.one_in(3));
        let mut isr = partition.isr.clone();
        for node in partition.replicas.iter().filter(|node| alive.contains(node)) {
            let follows = self.hosts.get(node).is_none_or(|host| {
                let is_stored = logs.contains_key(&(id, *node)) && !host.folder.damaged.contains(&id);
                let knows = host
                    .image
                    .topic_by_id(id.topic)
                    .and_then(|topic| topic.partitions.get(id.index as usize));
                let is_due = host.records.get(&id.topic).is_some_and(|copy| copy.is_for_hosts())
                    && !host.folder.is_full;
                is_stored && is_due && knows.is_some_and(|known| known.leader_epoch == partition.leader_epoch)
            });
            if *node == leader || follows && random.one_in(2) {
                logs.insert((id, *node), end);
                isr.extend(
                    Some(node)
                        .filter(|node| !partition.isr.contains(node) && is_active(&controller.image, **node)),
                );
            } else if !follows && random.one_in(50) {
                isr.retain(|other| other != node);
            }
        }
        if acknowledges {
            let reached = partition.isr.iter().map(|node| logs.get(&(id, *node)).copied().unwrap_or(0)).min();
            let acknowledged = self.acknowledged.entry(id).or_default();
            *acknowledged = reached.unwrap_or(0).max(*acknowledged);
        }
        if isr != partition.isr {
            controller.change(id, Elect::Current, |partition| partition.isr = isr);
        }
    }

    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[usize::try_from(self.shared.random.below(all.len() as u64)).unwrap()]
    }

    /// Returns different brokers, as the controller or an administrator selects them.
    fn brokers(&mut self, count: usize) -> Vec<i32> {
        let mut selected = Vec::new();
        while selected.len() < count {
            let node = self.pick(&[1, 2, 3, 4, 100, 100, 101]);
            selected.extend(Some(node).filter(|node| !selected.contains(node)));
        }
        selected
    }

    fn new_id(&mut self) -> Uuid {
        self.ids += 1;
        Uuid::from_u128(u128::from(self.shared.random.number()) << 64 | self.ids)
    }

    pub(super) fn create_copies(&mut self, host: i32, count: usize) {
        (0..count).for_each(|number| self.create_copy(host, format!("topic-{number}")));
    }

    fn create_copy(&mut self, host: i32, name: String) {
        let id = self.new_id();
        let partitions = self.pick(&[1, 2]);
        let replicas = self.pick(&[1, 2, 3]);
        let creations = &mut self.hosts.get_mut(&host).unwrap().creations;
        if creations.iter().all(|other| other.name != name) {
            creations.push(Creation { name, id, partitions, replicas, steps: 0 });
        }
    }

    /// Lets something happen, now and then.
    pub(super) fn disturb(&mut self) {
        self.shared.is_flaky = true;
        let host = self.pick(&HOSTS);
        let node = self.brokers(1)[0];
        let name = format!("topic-{}", self.shared.random.below(NAMES));
        let topic = self.shared.controller.image.topic(&name).map(|topic| topic.id);
        match (self.shared.random.below(200), topic) {
            (0..12, _) => self.create_copy(host, name),
            (12..20, None) => self.create_ordinary(&name),
            (20..23, Some(id)) if self.shared.may_delete => {
                self.shared.controller.edit().remove_topic(id);
                self.shared.confirmed.remove(&id);
            }
            (23..33, Some(id)) if self.factors.contains_key(&id) => {
                let to = self.brokers(self.factors[&id]);
                self.shared.controller.reassign(PartitionId { topic: id, index: 0 }, Some(to));
            }
            (33..45, Some(id)) if self.shared.alive.contains(&host) => self.change_copy(host, id),
            (45..49, _) if self.shared.alive.contains(&node) => {
                let is_paused = self.shared.random.one_in(3);
                self.stop(node, is_paused);
            }
            (49..60, _) => self.start(node),
            (60, _) => self.wipe(host),
            (61, _) => self.hosts.get_mut(&host).unwrap().folder.is_full ^= true,
            (62..65, Some(id)) => self.damage(host, PartitionId { topic: id, index: 0 }),
            (65, _) if self.shared.random.one_in(4) => self.black_out(),
            _ => {}
        }
    }

    fn create_ordinary(&mut self, name: &str) {
        let id = self.new_id();
        let factor = self.pick(&[1, 2, 3]);
        let assignments = vec![self.brokers(factor), self.brokers(factor)];
        if self.shared.controller.create(name, id, assignments).is_some() {
            self.factors.insert(id, factor);
        }
    }

    /// Lets a host that leads a copy add a partition, see a high epoch of its source, or begin its promotion.
    fn change_copy(&mut self, host: i32, id: Uuid) {
        let choice = self.shared.random.below(3);
        let host = self.hosts.get_mut(&host).unwrap();
        host.records = Arc::clone(&self.shared.records);
        host.read_metadata(&self.shared);
        let image = Arc::clone(&host.image);
        let copy = host.records.get(&id).filter(|copy| copy.promotion.is_none());
        let (Some(copy), Some(stored)) = (copy.cloned(), host.folder.topics.get(&id).cloned()) else {
            return;
        };
        let topic = image.topic_by_id(id).unwrap();
        let leads = |index| host.led.contains_key(&PartitionId { topic: id, index });
        let is_led = topic.partitions.iter().all(|partition| partition.leader == host.node);
        if !is_led
            || !(0..stored.partitions).all(leads)
            || topic.partitions.len() != stored.partitions as usize
        {
            return;
        }
        match choice {
            0 if stored.partitions < 4 => {
                let added = added_replicas(&image, topic, stored.partitions + 1);
                if added.and_then(|added| self.shared.controller.create(&topic.name, id, added)).is_some() {
                    host.read_metadata(&self.shared);
                    host.put(&topic.name, id, stored.partitions + 1, &mut self.shared);
                }
            }
            1 => host.epochs.named.extend([(id, copy.epoch_boundary + 5)]),
            _ => {
                let epoch = copy.epoch_boundary + PROMOTION_MARGIN - 1;
                self.shared.store(id, CopyRecord::clone(&copy).sealed(epoch, BTreeMap::new()));
                host.records = Arc::clone(&self.shared.records);
            }
        }
    }

    pub(super) fn stop(&mut self, node: i32, is_paused: bool) {
        self.shared.alive.remove(&node);
        let (_, was_paused) = self.stopped.entry(node).or_insert((self.shared.controller.now, is_paused));
        *was_paused &= is_paused;
    }

    /// Lets a paused broker continue, or starts one whose session has expired.
    pub(super) fn start(&mut self, node: i32) {
        let Some(&(_, is_paused)) = self.stopped.get(&node) else { return };
        if !is_paused && is_running(&self.shared.controller.image, node) {
            return;
        }
        if !is_paused && is_stock(&self.shared.controller.image, node) {
            self.shared.controller.register(node, false);
        } else if !is_paused {
            let folder = self.hosts.remove(&node).unwrap().folder;
            self.hosts.insert(node, Host::start(node, folder, &mut self.shared));
        }
        self.stopped.remove(&node);
        self.shared.alive.insert(node);
    }

    /// Kills all brokers, and waits until their sessions have expired.
    pub(super) fn black_out(&mut self) {
        STOCK.into_iter().chain(HOSTS).for_each(|node| self.stop(node, false));
        (0..20).for_each(|_| self.tick());
    }

    /// Replaces the data folder of a host that has been killed and fenced.
    pub(super) fn wipe(&mut self, host: i32) {
        if self.is_down(host) {
            let folder = std::mem::take(&mut self.hosts.get_mut(&host).unwrap().folder);
            self.factors.retain(|topic, _| folder.reduced.keys().all(|id| id.topic != *topic));
            self.shared.logs.retain(|(_, node), _| *node != host);
            for (id, _) in self
                .shared
                .controller
                .partitions()
                .into_iter()
                .filter(|(_, one)| one.replicas.contains(&host))
            {
                self.shared.controller.offline.insert((id, host));
                self.lost.insert((id, host));
            }
        }
    }

    fn damage(&mut self, host: i32, id: PartitionId) {
        if self.is_down(host) && self.shared.logs.contains_key(&(id, host)) {
            self.hosts.get_mut(&host).unwrap().folder.damaged.insert(id);
            self.shared.logs.insert((id, host), 0);
            self.lost.insert((id, host));
        }
    }

    fn is_down(&self, host: i32) -> bool {
        self.stopped.get(&host).is_some_and(|(_, is_paused)| !is_paused)
            && !is_running(&self.shared.controller.image, host)
    }
}
