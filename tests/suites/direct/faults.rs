//! Random faults while the source grows. A partition may have to stop, but must never be wrong while it is reported as caught up.
//!
//! Each fault hits two jobs that copy the same logs, one with markers and one with transactions as its means for gaps.

mod cause;

use super::Scene;
use super::compare::{COMMITTED, Range, UNCOMMITTED, read, same_records};
use super::logs::{Kind, Logs};
use super::mirror::{Mirror, Status, status};
use anyhow::{Context, ensure};
use cause::Fault;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;
use verbatim_fakes::Random;
use verbatim_mirror::mirror::state::State;
use verbatim_tests::announce;
use verbatim_tests::kafka::maker::Maker;
use verbatim_tests::kafka::target::User;

/// The number of faults in which each kind occurs once.
pub(super) const KINDS: usize = Fault::ALL.len();

const USERS: [User; 2] = [User::Admin, User::Limited];
/// The number of faults after which new topics are copied, so that faults also hit the beginning of copies.
const FAULTS_PER_JOB: usize = KINDS;

/// A partition of a user's copy: the user, the source's topic, and the index.
type Copied = (User, String, i32);

/// The source and the mirrors of the current topics.
struct Jobs {
    logs: Logs,
    mirrors: Vec<Mirror>,
    /// The highest end at which each partition was reported as caught up.
    promised: BTreeMap<Copied, i64>,
    /// The partitions that have got a foreign record.
    spoiled: BTreeSet<Copied>,
    faults: usize,
}

pub(super) fn run(scene: &mut Scene, count: usize, seed: u64) -> anyhow::Result<()> {
    let mut random = Random::new(seed);
    let mut maker =
        Maker::start(&scene.target.kafka.bootstrap(), 0)?.context("no program to move leaders")?;
    let mut jobs = Jobs::start(scene, 0, random.number())?;
    // The first copies create the topics of the coordinators.
    ensure!(jobs.check(scene)?.is_empty(), "partitions have stopped without a fault\n{}", jobs.log());
    let mut report = BTreeMap::<Fault, (usize, [usize; 2])>::new();
    for (number, fault) in (1..).zip(Fault::sequence(count, &mut random)) {
        let began = Instant::now();
        let mut own = Random::new(random.number());
        let stopped = fault.cause(scene, &mut jobs, &mut maker, &mut own).and_then(|()| jobs.check(scene));
        let stopped = stopped.with_context(|| format!("fault {number}, {fault:?}"))?;
        announce(&format!("direct: fault {number}, {fault:?}, took {} s", began.elapsed().as_secs()));
        let (times, stops) = report.entry(fault).or_default();
        *times += 1;
        for (copied, (kind, status)) in &stopped {
            announce(&format!(
                "direct: {copied:?} has stopped: {}",
                status.reason.as_deref().unwrap_or_default()
            ));
            let is_allowed = jobs.spoiled.contains(copied) || fault.may_stop(*kind);
            ensure!(
                is_allowed && status.is(State::Diverged),
                "fault {number}, {fault:?}: {status:?}\n{}",
                jobs.log()
            );
            stops.iter_mut().zip(USERS).for_each(|(stops, user)| *stops += usize::from(user == copied.0));
        }
        jobs.faults += 1;
        if number < count && (!stopped.is_empty() || jobs.faults == FAULTS_PER_JOB) {
            jobs.end(scene)?;
            jobs = Jobs::start(scene, number, own.number())?;
        }
    }
    let rows = report.iter().map(|(fault, (times, [markers, transactions]))| {
        format!("\n{:<20} {times:>6} {markers:>8} {transactions:>13}", format!("{fault:?}"))
    });
    let title = "direct: partitions that had to stop, of 6 for each means and fault";
    announce(&format!(
        "{title}\nfault                 times  markers  transactions{}",
        rows.collect::<String>()
    ));
    jobs.end(scene)
}

impl Jobs {
    fn start(scene: &Scene, number: usize, seed: u64) -> anyhow::Result<Self> {
        let logs = Logs::start(&format!("faults-{number}"), seed)?;
        let mut jobs = Self {
            logs,
            mirrors: Vec::new(),
            promised: BTreeMap::new(),
            spoiled: BTreeSet::new(),
            faults: 0,
        };
        jobs.mirrors = jobs.more_mirrors(scene)?;
        // Faults need the copies, but not their records.
        let target = scene.target.kafka.addresses();
        for (_, copy) in jobs.copies() {
            Range::of(&target, copy.name(), COMMITTED).with_context(|| jobs.log())?;
        }
        Ok(jobs)
    }

    /// Starts one mirror for each job.
    fn more_mirrors(&self, scene: &Scene) -> anyhow::Result<Vec<Mirror>> {
        USERS.iter().map(|user| scene.start(*user, &self.logs.host.bootstrap(), &self.logs.topics)).collect()
    }

    /// Returns each partition of the target with the offsets that it should have.
    fn copies(&self) -> Vec<(Copied, Range)> {
        let of = |(_, range): (Kind, Range)| {
            USERS.map(|user| ((user, range.topic.clone(), range.index), range.in_copy(user)))
        };
        self.logs.ranges().into_iter().flat_map(of).collect()
    }

    /// Notes what the mirrors have reported so far.
    fn note_promises(&mut self) {
        for mirror in &self.mirrors {
            for status in mirror.history().into_iter().filter(|status| status.is(State::CaughtUp)) {
                let end = self.promised.entry((mirror.user, status.topic, status.partition)).or_default();
                *end = status.end.max(*end);
            }
        }
    }

    /// Waits until each mirror reports each partition as stopped, or as caught up while it has the offsets of its source.
    /// Returns the stopped ones.
    fn settle(&self, scene: &Scene) -> anyhow::Result<BTreeMap<Copied, (Kind, Status)>> {
        let target = scene.target.kafka.addresses();
        let mut stopped = BTreeMap::new();
        for mirror in &self.mirrors {
            let mut left = self.logs.ranges();
            let mut wrong = None;
            let settled = mirror.until("end or stop of all partitions", |all| {
                left.retain(|(kind, range)| {
                    let copied = (mirror.user, range.topic.clone(), range.index);
                    let Some(status) = status(all, range.name()) else { return true };
                    if status.is_stopped() {
                        stopped.insert(copied, (*kind, status.clone()));
                        return false;
                    }
                    if !status.is_caught_up_at(range.end) || self.spoiled.contains(&copied) {
                        return true;
                    }
                    range.in_copy(mirror.user).check_in(&target).map_err(|error| wrong = Some(error)).is_err()
                });
                Ok(left.is_empty())
            });
            let spoiled = &self.spoiled;
            settled.with_context(|| {
                format!("left: {left:?}; with foreign records: {spoiled:?}; wrong: {wrong:?}")
            })?;
        }
        Ok(stopped)
    }

    /// Lets the jobs settle, and compares all records that were ever reported as caught up. Returns the stopped partitions.
    fn check(&mut self, scene: &Scene) -> anyhow::Result<BTreeMap<Copied, (Kind, Status)>> {
        let stopped = self.settle(scene)?;
        self.note_promises();
        let java = &scene.consumers.java;
        let source = [self.logs.host.address()];
        let ranges: Vec<Range> = self.logs.ranges().into_iter().map(|(_, range)| range).collect();
        let committed = read(java, &source, COMMITTED, &ranges)?;
        let mut copies = Vec::new();
        let mut expected = Vec::new();
        for (range, records) in ranges.iter().zip(&committed) {
            for user in USERS {
                let Some(&end) = self.promised.get(&(user, range.topic.clone(), range.index)) else {
                    continue;
                };
                copies.push(Range { end, ..range.in_copy(user) });
                expected.push(records.split_at(records.partition_point(|record| record.offset < end)).0);
            }
        }
        // Aborted records are not copied, so this isolation level must show the same records.
        let found = read(java, &scene.target.kafka.addresses(), UNCOMMITTED, &copies)?;
        for (copy, (expected, found)) in copies.iter().zip(expected.iter().zip(&found)) {
            same_records(copy, expected, found)
                .with_context(|| format!("wrong while caught up\n{}", self.log()))?;
        }
        // One mirror of each job remains.
        self.mirrors.drain(..self.mirrors.len() - USERS.len()).try_for_each(Mirror::stop)?;
        Ok(stopped)
    }

    fn end(mut self, scene: &Scene) -> anyhow::Result<()> {
        self.mirrors.drain(..).try_for_each(Mirror::stop)?;
        let topics: BTreeSet<String> = self.copies().into_iter().map(|(_, copy)| copy.topic).collect();
        topics.iter().try_for_each(|topic| scene.target.run(&format!("delete {topic}")).map(drop))
    }

    fn log(&self) -> String {
        self.mirrors.iter().map(Mirror::log).collect()
    }
}
