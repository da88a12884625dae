//! The producers, consumers and administrators of the topics. They change the clusters directly, without requests.

use verbatim_admin::migration::Phase;
use verbatim_batch::{BatchBuilder, NewRecord};

use crate::kafka::acls::{Acl, MIGRATION, Operation};
use crate::kafka::log::{Author, Marker};
use crate::kafka::{Both, Configs, Partition, Side};
use crate::ledger::{Ledger, Property};
use crate::scenario::{Weather, pick, within};
use crate::sockets;
use crate::system::{Ms, START, now};
use crate::world::World;

pub(crate) const TOPICS: [&str; 3] = ["orders", "payments", "refunds"];
pub(crate) const GROUP: &str = "billing";
pub(crate) const APPLICATION: &str = "User:application";
/// The age of the first records, which is above `producer.id.expiration.ms`.
const AGE: Ms = 2 * 86_400_000;

#[derive(Default)]
pub(crate) struct Applications {
    /// The time at which the operator stops them at the source.
    pub(crate) busy_until: Ms,
    /// The number of changes that may still reach the source after that.
    pub(crate) stragglers: u64,
    /// True once a command has said that they can start at the target.
    pub(crate) may_move: bool,
    /// The number of changes that they still make there.
    pub(crate) errands: u64,
    /// The last time at which a transaction was open.
    pub(crate) in_transaction: Both<Option<Ms>>,
}

#[derive(Debug, Clone, Copy)]
enum Activity {
    Write,
    Commit,
    Configure,
    Authorize,
    Revoke,
    DeleteStart,
    Grow,
}

pub(crate) fn reader(topic: &str) -> Acl {
    Acl::allow("User:reader", Operation::Read, topic)
}

impl World {
    pub(crate) fn populate(&mut self) {
        for cluster in self.clusters.0.iter_mut().filter(|cluster| cluster.setup.has_authorizer) {
            cluster.acls.insert(Acl::allow(MIGRATION, Operation::All, "*"));
            if !self.scenario.copies_acls {
                cluster.acls.insert(Acl::allow(APPLICATION, Operation::Write, "*"));
            }
        }
        for name in &TOPICS[..pick(&mut self.random, if self.scenario.has_waves { &[3] } else { &[1, 1, 2] })]
        {
            self.create(name);
            for activity in [Activity::Write, Activity::Write, Activity::Commit, Activity::Write] {
                self.act(name, activity);
                self.end_transactions(1);
            }
            (0..4).for_each(|_| self.act_at_random(name));
        }
    }

    fn create(&mut self, name: &str) {
        let rarity =
            if self.scenario.weather == Weather::Restricted || self.scenario.has_waves { 2 } else { 6 };
        let cluster = &mut self.clusters[self.source];
        let is_compacted = self.random.one_in(rarity);
        self.journal.note(format_args!("app creates {name}"));
        let (key, value) =
            if is_compacted { ("cleanup.policy", "compact") } else { ("retention.ms", "900000000") };
        cluster.add_topic(
            name,
            pick(&mut self.random, &[1, 1, 2]),
            [(key.to_owned(), value.to_owned())].into(),
        );
        if is_compacted {
            // The cleaner has left a gap.
            cluster.log(name, 0).unwrap().end = 2;
        } else if self.scenario.has_runs {
            cluster
                .topics
                .get_mut(name)
                .unwrap()
                .configs
                .insert("max.message.bytes".to_owned(), "100".to_owned());
        }
        cluster
            .acls
            .extend(self.scenario.copies_acls.then(|| Acl::allow(APPLICATION, Operation::Write, name)));
        self.ledgers.insert(name.to_owned(), Ledger::new(self.source));
        self.record(name, Property::Partitions);
        self.record(name, Property::Config("max.message.bytes".to_owned()));
        self.record(name, Property::Config(key.to_owned()));
        self.write(self.source, &Partition::new(name, 0), false);
    }

    pub(crate) fn run_applications(&mut self) {
        let source = self.source;
        let is_busy = now() < self.applications.busy_until;
        self.clusters[source]
            .groups
            .get_mut(GROUP)
            .into_iter()
            .for_each(|group| group.has_consumer = is_busy);
        self.end_transactions(4);
        let name = self.any_topic();
        let ledger = self.ledgers.get_mut(name).unwrap();
        if ledger.used_at != source {
            if self.applications.errands > 0 && self.random.one_in(6) {
                self.applications.errands -= 1;
                self.act_at_random(name);
            }
        } else if self.applications.may_move && ledger.is_complete_at(source.other()) && self.random.one_in(8)
        {
            ledger.used_at = ledger.home;
        } else if is_busy && self.scenario.weather == Weather::Steady {
            self.act(name, Activity::Write);
        } else if is_busy && self.random.one_in(5) {
            self.act_at_random(name);
        }
    }

    /// Sometimes changes the source just before a request of this process, and then returns true.
    pub(crate) fn interject(&mut self, process: usize) -> bool {
        let name = self.any_topic();
        let phase = self.processes[process].phase;
        let rarity = if phase == Phase::Promoting { 60 } else { 300 };
        if self.ledgers[name].used_at != self.source {
            return false;
        } else if self.scenario.weather == Weather::Steady
            && now() < self.applications.busy_until
            && self.random.one_in(10)
        {
            self.act(name, Activity::Write);
        } else if self.applications.stragglers > 0
            && phase >= Phase::CuttingOver
            && self.random.one_in(rarity)
        {
            self.applications.stragglers -= 1;
            self.journal.count(format!("late changes in: {phase:?}"));
            self.act_at_random(name);
        } else {
            return false;
        }
        true
    }

    /// Gives each moved topic something that a stale writer could destroy.
    pub(crate) fn use_target(&mut self) {
        for name in TOPICS {
            if let Some(ledger) =
                self.ledgers.get_mut(name).filter(|ledger| ledger.is_complete_at(self.source.other()))
            {
                ledger.used_at = ledger.home;
                [Activity::Write, Activity::Commit, Activity::Configure, Activity::Revoke]
                    .into_iter()
                    .for_each(|activity| self.act(name, activity));
            }
        }
    }

    /// Writes to a copy as a super user, perhaps after replacing it by an unrelated topic.
    pub(crate) fn intrude(&mut self) {
        let name = self.any_topic();
        let side = self.source.other();
        let replaces = self.random.one_in(2);
        if self.ledgers[name].home == side || !self.clusters[side].topics.contains_key(name) {
            return;
        } else if replaces {
            self.clusters[side].remove_topic(name);
            self.clusters[side].add_topic(name, 1, Configs::new());
        }
        let what = if replaces { "ReusedName" } else { "ForeignRecord" };
        self.journal.note(format_args!("app FAULT {what} of {name}"));
        self.journal.count(format!("faults: {what}"));
        self.write(side, &Partition::new(name, 0), false);
    }

    pub(crate) fn any_topic(&mut self) -> &'static str {
        pick(&mut self.random, &TOPICS[..self.ledgers.len()])
    }

    fn act_at_random(&mut self, name: &str) {
        use Activity::{Authorize, Commit, Configure, DeleteStart, Grow, Write};
        let activity = pick(
            &mut self.random,
            &[Write, Write, Write, Commit, Commit, Configure, Configure, Authorize, DeleteStart, Grow],
        );
        self.act(name, activity);
    }

    fn act(&mut self, name: &str, activity: Activity) {
        let ledger = &self.ledgers[name];
        // Clients may be forgotten at the source, but no one administers a topic that has left.
        let side = ledger.used_at;
        let has_left = ledger.is_complete_at(ledger.used_at.other());
        let cluster = &mut self.clusters[side];
        let Some(topic) = cluster.topics.get_mut(name).filter(|_| !sockets::is_down(side)) else { return };
        let count = topic.partitions();
        let index = self.random.index(topic.logs.len());
        let partition = Partition::new(name, index.try_into().unwrap());
        let stable = topic.logs[index].stable();
        match activity {
            Activity::Write => {
                if !cluster.allows(APPLICATION, Operation::Write, name) {
                    return;
                }
                let topic = cluster.topics.get_mut(name).unwrap();
                if now() == 0 && index == 0 && topic.configs.contains_key("cleanup.policy") {
                    topic.logs[0].end += within(&mut self.random, 0..3);
                }
                if self.scenario.has_chains && self.scenario.weather != Weather::Steady {
                    let count = self.random.below(12);
                    self.transact(side, &partition, count);
                }
                let is_transactional = self.scenario.has_transactions && self.random.one_in(2);
                let batches = if self.scenario.has_runs { within(&mut self.random, 1..7) } else { 1 };
                (0..batches).for_each(|_| self.write(side, &partition, is_transactional));
            }
            Activity::Commit => {
                cluster.consume(GROUP, &partition, stable);
                self.record(name, Property::Offset(partition.index));
            }
            _ if has_left => return,
            Activity::Configure => {
                let key = pick(&mut self.random, &["retention.ms", "retention.ms", "flush.messages"]);
                topic.configs.insert(key.to_owned(), (1_000_000_000 + now()).to_string());
                self.record(name, Property::Config(key.to_owned()));
            }
            Activity::Authorize if self.scenario.copies_acls => {
                cluster.acls.insert(reader(name));
                self.record(name, Property::Reader);
            }
            // The way back would not delete it in the old cluster.
            Activity::Revoke if !self.scenario.returns => {
                cluster.acls.remove(&reader(name));
                self.record(name, Property::Reader);
            }
            Activity::DeleteStart if side == self.source && !topic.configs.contains_key("cleanup.policy") => {
                self.delete_start(side, &partition)
            }
            Activity::Grow if self.scenario.grows && side == self.source => {
                match TOPICS.get(self.ledgers.len()) {
                    Some(new) if self.random.one_in(2) => self.create(new),
                    _ => {
                        cluster.grow(name, 3.min(count + 1));
                        self.record(name, Property::Partitions);
                    }
                }
            }
            _ => return,
        }
        if side == self.source {
            self.ledgers.get_mut(name).unwrap().changed = now();
        }
    }

    /// Spares the last record that the other cluster has, and all later ones: without them, a refusal would be right.
    fn delete_start(&mut self, side: Side, partition: &Partition) {
        let logs =
            self.clusters.0.iter_mut().flat_map(|cluster| cluster.log(&partition.topic, partition.index));
        let limit = logs
            .map(|log| log.records().last().map_or(0, |last| last.offset).min(log.stable()))
            .min()
            .unwrap();
        let log = self.clusters[side].log(&partition.topic, partition.index).unwrap();
        log.start = (log.start + within(&mut self.random, 1..4)).min(limit).max(log.start);
        self.journal.note(format_args!("app {} starts {partition} at {}", side.host(), log.start));
    }

    pub(crate) fn record(&mut self, name: &str, property: Property) {
        // A group and its topic can then be in different clusters.
        if self.scenario.has_waves && matches!(property, Property::Offset(_)) {
            return;
        }
        let ledger = self.ledgers.get_mut(name).unwrap();
        let value = property.read(&self.clusters[ledger.used_at], name);
        self.journal
            .note(format_args!("app {} sets {property:?} of {name} to {value:?}", ledger.used_at.host()));
        ledger.edit(property, value);
    }

    pub(crate) fn write(&mut self, side: Side, partition: &Partition, is_transactional: bool) {
        let id = self.clusters[side].new_id();
        let mut batch = BatchBuilder::new(0);
        let values =
            Vec::from_iter((0..=self.random.below(2)).map(|number| format!("{}.{id}.{number}", side.host())));
        for (delta, value) in (0..).zip(&values) {
            let timestamp = START + if now() == 0 { -AGE } else { now() };
            batch =
                batch.record(NewRecord::new(delta, timestamp).key(value.as_bytes()).value(value.as_bytes()));
        }
        if is_transactional {
            batch = batch.producer(id, 0, 0).transactional();
            self.applications.in_transaction[side] = Some(now());
        }
        let log = self.clusters[side].log(&partition.topic, partition.index).unwrap();
        let offset = log.append(batch.build().unwrap(), Author::Application).unwrap();
        self.journal.note(format_args!("app {} writes {partition} {offset}..{}", side.host(), log.end));
    }

    pub(crate) fn end_transactions(&mut self, rarity: u64) {
        for cluster in self.clusters.0.iter_mut().filter(|cluster| !sockets::is_down(cluster.side)) {
            for log in cluster.topics.values_mut().flat_map(|topic| &mut topic.logs) {
                if log.open.is_empty() || !self.random.one_in(rarity) {
                    continue;
                }
                self.applications.in_transaction[cluster.side] = Some(now());
                for producer in log.open.clone().into_keys() {
                    let marker =
                        Marker { producer, epoch: 0, coordinator_epoch: 0, commits: !self.random.one_in(3) };
                    let offset = log.mark(marker, Author::Application).unwrap();
                    let verb = if marker.commits { "commits" } else { "aborts" };
                    self.journal
                        .note(format_args!("app {} {verb} a transaction at {offset}", cluster.side.host()));
                }
            }
        }
    }
}
