//! The seeds with so many transactions that they are written in chains, and the story of a chain that comes late.

use verbatim_admin::migration::Phase;
use verbatim_fakes::Random;

use crate::applications::TOPICS;
use crate::faults::{Fault, Signal, Strike};
use crate::kafka::restrictions::Restriction;
use crate::kafka::{Partition, Side};
use crate::ledger::Property;
use crate::operator::PATIENCE;
use crate::oracle::Violation;
use crate::process::{Action, Command};
use crate::scenario::{CHAINS_FROM, LIVE_FROM, Scenario, Weather, within};
use crate::system::{Ms, now};
use crate::world::World;

pub(crate) const MIN_INSYNC: &str = "min.insync.replicas";
/// The name under which a journal counts the chains.
pub(crate) const CHAINS: &str = "chains: announced";
/// The transactions that outlast the preparation of chains, and the time for which faults wait for the first one.
const BACKLOG: u64 = 250;
const FIRST_WITHIN: Ms = 15_000;
/// The time for which applications remain busy beyond the usual.
pub(crate) const BUSY: Ms = 8_000;

impl Scenario {
    /// Returns the choices of an ordinary seed, or of one with gateways, for three brokers that allow chains.
    pub(crate) fn with_chains(seed: u64, random: &mut Random) -> Self {
        let number = seed - CHAINS_FROM;
        let mut scenario = Self::draw(if number % 8 == 7 { LIVE_FROM + number / 8 } else { number }, random);
        for setup in &mut scenario.setups.0 {
            setup.brokers = 3;
            setup.allows_markers = true;
            setup.latency = 5;
        }
        scenario.weather = match number % 8 {
            0 => Weather::LateChain,
            1..=3 => Weather::Failures,
            _ => scenario.weather,
        };
        Self { has_chains: true, has_transactions: true, has_runs: false, ..scenario }
    }
}

impl World {
    /// Gives the topics a backlog, and most of them a config that chains must lower.
    pub(crate) fn prepare_chains(&mut self) {
        if self.scenario.weather != Weather::LateChain && self.random.one_in(10) {
            self.clusters[Side::New].restrictions.push(Restriction::KeptConnections);
        }
        for name in Vec::from_iter(self.ledgers.keys().cloned()) {
            let topic = self.clusters[Side::Old].topics.get_mut(&name).unwrap();
            let partitions = topic.partitions();
            if !self.random.one_in(5) {
                topic.configs.insert(MIN_INSYNC.to_owned(), "2".to_owned());
                self.record(&name, Property::Config(MIN_INSYNC.to_owned()));
            }
            for index in 0..partitions {
                self.transact(Side::Old, &Partition::new(&name, index), BACKLOG);
            }
        }
    }

    /// Writes and ends this number of transactions.
    pub(crate) fn transact(&mut self, side: Side, partition: &Partition, count: u64) {
        for _ in 0..count {
            self.write(side, partition, true);
            self.end_transactions(1);
        }
    }

    /// Returns true while faults are saved for the chains.
    pub(crate) fn awaits_chain(&self) -> bool {
        self.scenario.has_chains && !self.journal.counts.contains_key(CHAINS) && now() < FIRST_WITHIN
    }

    /// Suspends a command just before a chain, whose transactions another command then copies and promotes.
    pub(crate) fn play_late_chain(&mut self) {
        let partition = Partition::new(TOPICS[0], 0);
        self.end_transactions(1);
        let late = self.start(Command { action: Action::Run, source: Side::Old, timeout: None, wave: None });
        self.run_until(PATIENCE, |world| world.processes[late].phase == Phase::Waiting);
        self.processes[late].strike =
            Some(Strike::at(Phase::Copying, "Link", Fault::Before(Signal::Suspend)));
        // The broker recognizes only the last five batches as repetitions.
        for _ in 0..100 {
            if self.processes[late].strike.is_some() {
                let count = within(&mut self.random, 4..6).unsigned_abs();
                self.transact(Side::Old, &partition, count);
                self.run_until(1_000, |world| world.processes[late].strike.is_none());
            }
        }
        if self.processes[late].strike.is_some() {
            return self.journal.report(Violation::MissedTrap, format!("p{late} has written no chain"));
        }
        let id = self.launch(Action::Run, None);
        self.await_success(id);
        self.use_target();
        self.wake(late);
        self.await_all();
        self.judge_rest();
    }
}
