//! The story of a seed without faults: either the checks refuse before anything has changed, or the migration completes.

use std::collections::BTreeSet;
use std::fmt::Debug;

use verbatim_admin::migration::Phase;
use verbatim_protocol::names::is_scratch_topic;

use crate::applications::GROUP;
use crate::kafka::acls::Acl;
use crate::kafka::restrictions::Restriction;
use crate::kafka::{Configs, Partition, Side};
use crate::ledger::Property;
use crate::oracle::Violation;
use crate::process::{Action, Command, Exit};
use crate::scenario::{pick, within};
use crate::world::World;

const CONFIGS: [(&str, &str); 10] = [
    ("cleanup.policy", "compact,delete"),
    ("compression.type", "gzip"),
    ("delete.retention.ms", "172800000"),
    ("max.compaction.lag.ms", "604800000"),
    ("max.message.bytes", "10485760"),
    ("message.timestamp.type", "LogAppendTime"),
    ("min.cleanable.dirty.ratio", "0.1"),
    ("min.compaction.lag.ms", "60000"),
    ("segment.bytes", "1048576"),
    ("segment.ms", "60000"),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Situation {
    Ordinary,
    /// A topic has lost its first records, or all.
    DeletedStart,
    /// An earlier command was stopped.
    Interrupted,
    EarlyConsumer,
    OffsetBeyondEnd,
    /// The target has a topic with the name.
    EmptyTopic,
    ForeignTopic,
    NoAuthorizer,
}

/// The ACLs of a cluster, and its topics with their configs.
type Contents = (BTreeSet<Acl>, Vec<(String, Configs)>);

impl World {
    pub(crate) fn play_restricted(&mut self) {
        use Situation::{
            DeletedStart, EarlyConsumer, EmptyTopic, ForeignTopic, Interrupted, NoAuthorizer,
            OffsetBeyondEnd, Ordinary,
        };
        self.end_transactions(1);
        (0..self.random.below(4)).for_each(|_| self.configure());
        let restrictions =
            Vec::from_iter((0..self.random.below(6)).map(|_| Restriction::new(&mut self.random)));
        let is_usual = !self.random.one_in(4);
        let situation = pick(
            &mut self.random,
            if is_usual {
                &[Ordinary, DeletedStart, Interrupted]
            } else {
                &[EarlyConsumer, OffsetBeyondEnd, EmptyTopic, ForeignTopic, NoAuthorizer]
            },
        );
        self.journal.note(format_args!("{situation:?} with {restrictions:?}"));
        let must_pass = is_usual && restrictions.iter().all(|one| one.is_harmless());
        let kinds = Vec::from_iter(restrictions.iter().map(kind).chain([kind(&situation)]));
        self.clusters[Side::New].restrictions = restrictions;
        self.clusters[Side::New].setup.allows_markers &= self.random.one_in(2);
        self.arrange(situation);
        let has_moved = self.check_and_run(must_pass);
        for kind in kinds {
            self.journal.count(format!("{} with: {kind}", if has_moved { "moved" } else { "refused" }));
        }
        if has_moved && self.scenario.returns {
            self.use_target();
            self.end_transactions(1);
            self.turn_back();
            self.check_and_run(must_pass);
        }
    }

    fn configure(&mut self) {
        let name = self.any_topic();
        let (key, value) = pick(&mut self.random, &CONFIGS);
        self.clusters[Side::Old]
            .topics
            .get_mut(name)
            .unwrap()
            .configs
            .insert(key.to_owned(), value.to_owned());
        self.record(name, Property::Config(key.to_owned()));
    }

    fn arrange(&mut self, situation: Situation) {
        let name = self.any_topic();
        let [old, new] = &mut self.clusters.0;
        let first = Partition::new(name, 0);
        match situation {
            Situation::Ordinary => {}
            Situation::DeletedStart => {
                let log = old.log(name, 0).unwrap();
                log.start = within(&mut self.random, log.start..log.end + 1);
            }
            Situation::Interrupted => {
                let id =
                    self.start(Command { action: Action::Run, source: Side::Old, timeout: None, wave: None });
                let limit = within(&mut self.random, 500..5_000);
                self.run_until(limit, |world| world.processes[id].phase == Phase::Waiting);
                self.processes[id].stop();
                self.await_all();
            }
            Situation::EarlyConsumer => {
                let group = new.groups.entry(GROUP.to_owned()).or_default();
                group.has_consumer = true;
                group.protocol_type = "consumer".into();
            }
            Situation::OffsetBeyondEnd => {
                old.consume(GROUP, &first, 1_000);
                self.record(name, Property::Offset(0));
            }
            Situation::EmptyTopic | Situation::ForeignTopic => {
                new.add_topic(name, pick(&mut self.random, &[1, 2]), Configs::new());
                if situation == Situation::ForeignTopic {
                    self.write(Side::New, &first, false);
                }
            }
            Situation::NoAuthorizer => {
                new.setup.has_authorizer = false;
                new.acls = BTreeSet::new();
            }
        }
    }

    /// Returns true if the topics have moved.
    fn check_and_run(&mut self, must_pass: bool) -> bool {
        let before = self.contents();
        let id = self.launch(Action::Run, None);
        self.await_all();
        let Some(exit) = self.processes[id].exit.clone() else { return false };
        let is_approved = self.processes[id].approval.get().is_some();
        self.journal.count(format!("checks: {}", if is_approved { "passed" } else { "refused" }));
        let has_scratch =
            self.clusters.0.iter().flat_map(|one| one.topics.keys()).any(|name| is_scratch_topic(name));
        let violation = match is_approved {
            true if exit != Exit::Success => Violation::FalseApproval,
            true if has_scratch => Violation::FalseSuccess,
            true => {
                self.judge_rest();
                return self.journal.finding.is_none();
            }
            false if must_pass => Violation::Refusal,
            false if exit == Exit::Success || self.contents() != before => Violation::LateRefusal,
            false => return false,
        };
        self.journal.report(violation, format!("{exit:?}"));
        false
    }

    fn contents(&self) -> [Contents; 2] {
        self.clusters.0.each_ref().map(|cluster| {
            let topics = cluster.topics.iter().map(|(name, topic)| (name.clone(), topic.configs.clone()));
            (cluster.acls.clone(), topics.collect())
        })
    }
}

fn kind(variant: &impl Debug) -> String {
    format!("{variant:?}").split('(').next().unwrap().to_owned()
}
