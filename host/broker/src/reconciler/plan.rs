//! Decides what is due. This is a pure function of the facts.
//!
//! The actions of a topic are in the order of their urgency. Each must be right on its own, because an earlier one may fail.

mod epochs;
mod foreign_partitions;
mod leaders;
mod recovery;
mod replicas;
mod storage;

use uuid::Uuid;
use verbatim_metadata::image::{Partition, Topic};

pub(super) use self::recovery::ALONE_AFTER;
use super::action::{Action, Step};
use super::facts::{Facts, HostIntent, Replica};
use super::problem::Problem;
use crate::cluster::configs::{CLEAN_ELECTIONS, describe_configs};
use crate::cluster::replicas::{is_host, is_running, is_spare, min_insync, spare_of};
use crate::cluster::{CopyRecord, Stage, TOPIC, has_configs_of_copies};
use crate::topics::promotion::plan::{Next, Promoted};

/// The first level of `metadata.version` at which brokers can be cordoned.
const CORDONS_FROM: i16 = 30;

/// Returns the actions that bring this host and the cluster closer to their goal.
pub(super) fn plan(facts: &Facts) -> Vec<Action> {
    let mut actions = Vec::new();
    if !facts.is_registered {
        return actions;
    }
    let watched = foreign_partitions::watched(facts);
    for topic in facts.image.topics() {
        let copy = facts.records.get(&topic.id).filter(|copy| copy.stage() != Some(Stage::Done));
        let replicas = facts.stored.get(&topic.id).map_or(&[][..], |stored| &stored.replicas);
        let mut planner = Planner { facts, topic, replicas, actions: &mut actions, needs_proof: false };
        planner.assign_roles();
        if facts.changing.contains(&topic.name) {
            continue;
        }
        planner.store(copy.map(AsRef::as_ref));
        match copy {
            _ if !facts.is_current => {}
            Some(copy) => planner.maintain(copy),
            None => planner.evict(&watched),
        }
    }
    storage::remove_deleted(facts, &mut actions);
    epochs::extend_few_raises(facts, &mut actions);
    epochs::postpone_raises(facts, &mut actions);
    let of_cluster = cluster_steps(facts).into_iter();
    actions.extend(of_cluster.map(|step| Action { topic: Uuid::nil(), index: 0, step, needs_proof: false }));
    actions
}

/// Plans the actions of one topic in the metadata.
struct Planner<'a> {
    facts: &'a Facts,
    topic: &'a Topic,
    /// This host's replicas of its partitions.
    replicas: &'a [Replica],
    actions: &'a mut Vec<Action>,
    /// Applies to the following actions.
    needs_proof: bool,
}

impl<'a> Planner<'a> {
    fn push(&mut self, index: usize, step: Step) {
        self.actions.push(Action { topic: self.topic.id, index, step, needs_proof: self.needs_proof });
    }

    fn report(&mut self, index: usize, problem: Problem) {
        self.push(index, Step::Report(problem));
    }

    fn partitions(&self) -> impl Iterator<Item = (usize, &'a Partition)> + use<'a> {
        self.topic.partitions.iter().map(AsRef::as_ref).enumerate()
    }

    /// Returns true if this host leads a partition, and its append thread knows the current leader epoch.
    fn leads(&self, index: usize, partition: &Partition) -> bool {
        let led = self.replicas.get(index).and_then(|replica| replica.led.as_ref());
        partition.leader == self.facts.node
            && led.is_some_and(|led| led.assignment.leader_epoch == partition.leader_epoch)
    }

    /// Returns the value of `min.insync.replicas`.
    fn min_insync(&self) -> usize {
        min_insync(&self.facts.image, &self.topic.name, self.facts.node, self.facts.min_insync)
    }

    /// Plans the requests about a copy.
    fn maintain(&mut self, copy: &CopyRecord) {
        self.protect(copy);
        if self.facts.standing == HostIntent::Leaving {
            return;
        }
        self.drop_spares();
        if self.facts.standing == HostIntent::Serving {
            self.recover(copy);
        }
        self.promote(copy);
        if copy.is_for_hosts() {
            self.choose_leader(copy);
            self.raise_epochs(copy);
            self.add_replicas(copy);
            self.stand_by(copy);
            self.raise_ahead(copy);
        }
    }

    fn protect(&mut self, copy: &CopyRecord) {
        let image = &self.facts.image;
        let name = &self.topic.name;
        if self.replicas.is_empty() || !copy.is_for_hosts() {
            return;
        }
        if lacks_protection(self.facts, name) {
            self.push(0, Step::Protect);
        }
        // Restoring the configs could undo a promotion that another host has recorded a moment ago.
        let leads = self.topic.partitions.first().is_some_and(|first| first.leader == self.facts.node);
        if leads && copy.promotion.is_none() && !has_configs_of_copies(image, name) {
            self.report(0, Problem::Unprotected(describe_configs(&copy.properties)));
        }
    }

    fn promote(&mut self, copy: &CopyRecord) {
        let node = self.facts.node;
        let image = &*self.facts.image;
        let topic = self.topic;
        let is_stored = !self.replicas.is_empty();
        match (Promoted { node, image, topic, copy, min_insync: self.min_insync(), is_stored }).next() {
            None => {}
            Some(Next::Wait(reason, moves)) => {
                self.push(0, Step::Wait(reason));
                moves.into_iter().for_each(|(index, to)| self.push(index, Step::HandOver(to)));
            }
            Some(Next::Release) => self.push(0, Step::Release),
            Some(Next::Restore) => self.push(0, Step::Restore),
            Some(Next::End) => self.push(0, Step::End),
        }
    }
}

/// Returns true if the ACLs of a topic are wrong, or if the cluster's default decides about its unclean elections.
fn lacks_protection(facts: &Facts, topic: &str) -> bool {
    facts.unprotected.contains(topic) || facts.image.topic_setting(topic, CLEAN_ELECTIONS.0).is_none()
}

/// Returns the steps that concern no single topic.
fn cluster_steps(facts: &Facts) -> Vec<Step> {
    let image = &*facts.image;
    let mut steps = Vec::new();
    let has_failed = facts.stored.iter().any(|(id, stored)| {
        let partitions = image.topic_by_id(*id).into_iter().flat_map(|topic| &topic.partitions);
        let mut led = partitions.zip(&stored.replicas).filter(|(one, _)| one.leader == facts.node);
        led.any(|(partition, replica)| replica.has_failed && partition.replicas.len() > 1)
    });
    steps.extend((has_failed && facts.standing == HostIntent::Serving).then_some(Step::ReportFailure));
    steps.extend(facts.is_disk_full.then_some(Step::Report(Problem::DiskFull)));
    if !facts.is_current {
        return steps;
    }
    let has_cordons = image.features.get("metadata.version").is_some_and(|level| *level >= CORDONS_FROM);
    for (&node, broker) in image.brokers.iter().filter(|(_, broker)| broker.is_host && broker.fenced) {
        if is_spare(image, node) && (spare_of(node) == facts.node || !is_running(image, spare_of(node))) {
            steps.push(Step::RemoveSpare(node));
        }
        if has_cordons && node != facts.node && is_host(image, node) && broker.cordoned.is_empty() {
            steps.push(Step::Cordon(node));
        }
    }
    steps.extend((image.topic(TOPIC).is_some() && lacks_protection(facts, TOPIC)).then_some(Step::Protect));
    steps
}
