//! The kinds of faults, and how each is caused and ended.

use super::super::logs::{Kind, Logs};
use super::super::{PATIENCE, Scene, wait_until_in_sync};
use super::Jobs;
use anyhow::{Context, anyhow, ensure};
use rustix::process::Signal;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;
use verbatim_fakes::Random;
use verbatim_tests::exact::batch;
use verbatim_tests::kafka::maker::Maker;
use verbatim_tests::kafka::target::{OWN, Target, at_leader};
use verbatim_tests::proxy::Faults;
use verbatim_tests::{soak, wait_for};

/// The topics whose leaders coordinate groups and transactions, and the one with the state of the copies.
const COORDINATORS: [&str; 3] = ["__consumer_offsets", "__transaction_state", OWN];
/// An age at which brokers forget the producer of a record.
const TWO_DAYS_MS: i64 = 2 * 24 * 3_600_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fault {
    KillMirror,
    SecondMirror,
    FreezeMirror,
    LoseResponses,
    /// Also loses responses, because only a repeated write depends on the state of its producer.
    ExpireProducers,
    MoveLeaders,
    MoveCoordinators,
    FreezeLeader,
    KillCoordinator,
    ForeignRecord,
    KillLeader,
    FreezeCoordinator,
}

impl Fault {
    pub(super) const ALL: [Self; 12] = [
        Self::KillMirror,
        Self::SecondMirror,
        Self::FreezeMirror,
        Self::LoseResponses,
        Self::ExpireProducers,
        Self::MoveLeaders,
        Self::MoveCoordinators,
        Self::FreezeLeader,
        Self::KillCoordinator,
        Self::ForeignRecord,
        Self::KillLeader,
        Self::FreezeCoordinator,
    ];

    /// Returns the kinds equally often, in random order. A foreign record comes last, because it ends its job.
    pub(super) fn sequence(count: usize, random: &mut Random) -> Vec<Self> {
        let mut faults: Vec<Self> = Self::ALL.into_iter().cycle().take(count).collect();
        faults.sort_by_cached_key(|_| random.number());
        if let Some(at) = faults.iter().position(|fault| *fault == Self::ForeignRecord) {
            faults.swap(at, count - 1);
        }
        faults
    }

    /// Returns true if a partition without a foreign record may stop. Markers are not idempotent, and neither are records
    /// once their producer has expired.
    pub(super) fn may_stop(self, kind: Kind) -> bool {
        match self {
            Self::KillMirror | Self::SecondMirror | Self::ForeignRecord => false,
            Self::ExpireProducers => true,
            _ => kind != Kind::Plain,
        }
    }

    /// Causes the fault while the source grows, and ends it.
    pub(super) fn cause(
        self,
        scene: &mut Scene,
        jobs: &mut Jobs,
        maker: &mut Maker,
        random: &mut Random,
    ) -> anyhow::Result<()> {
        jobs.logs.set_age(if self == Self::ExpireProducers { TWO_DAYS_MS } else { 0 });
        // Long pauses outlast the sessions of mirrors and brokers.
        let pause = if soak() && random.below(2) == 0 {
            random.millis(8_000, 8_000)
        } else {
            random.millis(300, 1_500)
        };
        let victim = if random.below(2) == 0 { 2 } else { 3 };
        let delay = random.millis(50, 300);
        let leaders: Vec<(String, i32)> =
            jobs.copies().into_iter().map(|(_, copy)| (copy.topic, copy.index)).collect();
        let led: Vec<(String, i32)> = match self {
            Self::MoveCoordinators | Self::FreezeCoordinator | Self::KillCoordinator => {
                COORDINATORS.map(|topic| (topic.to_owned(), 0)).into()
            }
            _ => leaders.into_iter().filter(|_| random.below(2) == 0).collect(),
        };
        let mut lead = |broker: usize| {
            let replicas = [0, 1, 2].map(|more| ((broker + more - 1) % 3 + 1).to_string()).join(",");
            led.iter().try_for_each(|(topic, index)| maker.run(&format!("lead {topic} {index} {replicas}")))
        };
        match self {
            Self::KillMirror | Self::SecondMirror | Self::FreezeMirror => {
                self.hit_mirrors(scene, jobs, delay, pause)
            }
            Self::LoseResponses | Self::ExpireProducers => {
                growing(&mut jobs.logs, delay, || lose_responses(&scene.target))
            }
            Self::MoveLeaders => growing(&mut jobs.logs, delay, || lead(victim)),
            // One of the two brokers may be the coordinator already.
            Self::MoveCoordinators => growing(&mut jobs.logs, delay, || lead(victim).and_then(|()| lead(1))),
            Self::FreezeLeader | Self::FreezeCoordinator => {
                lead(victim)?;
                growing(&mut jobs.logs, delay, || scene.target.kafka.freeze(victim, true))?;
                thread::sleep(pause);
                scene.target.kafka.freeze(victim, false)?;
                wait_until_in_sync(&scene.target)
            }
            Self::KillLeader | Self::KillCoordinator => {
                lead(victim)?;
                growing(&mut jobs.logs, delay, || scene.target.kafka.kill(victim))?;
                scene.target.kafka.start_again(victim)?;
                wait_until_in_sync(&scene.target)
            }
            Self::ForeignRecord => write_foreign_records(scene, jobs, random),
        }
    }

    fn hit_mirrors(
        self,
        scene: &Scene,
        jobs: &mut Jobs,
        delay: Duration,
        pause: Duration,
    ) -> anyhow::Result<()> {
        let Jobs { logs, mirrors, .. } = jobs;
        let signal = |signal| mirrors.iter().try_for_each(|mirror| mirror.signal(signal));
        match self {
            Self::KillMirror => {
                growing(logs, delay, || signal(Signal::KILL))?;
                jobs.note_promises();
                jobs.mirrors = jobs.more_mirrors(scene)?;
            }
            Self::FreezeMirror => {
                growing(logs, delay, || signal(Signal::STOP))?;
                // These take over if the pause is long.
                let others = jobs.more_mirrors(scene)?;
                thread::sleep(pause);
                jobs.mirrors.iter().try_for_each(|mirror| mirror.signal(Signal::CONT))?;
                jobs.mirrors.extend(others);
                growing(&mut jobs.logs, delay, || Ok(()))?;
            }
            _ => {
                let others = jobs.more_mirrors(scene)?;
                let has_copied = |all: &[super::Status]| Ok(all.iter().any(|status| status.records > 0));
                for mirror in &others {
                    mirror.until("copied records", |all| jobs.logs.grow().and_then(|()| has_copied(all)))?;
                }
                jobs.mirrors.extend(others);
            }
        }
        Ok(())
    }
}

/// Lets the logs grow before and during an action, and a little after it. The growth is limited, because transactions fill gaps slowly.
fn growing(
    logs: &mut Logs,
    delay: Duration,
    action: impl FnOnce() -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for _ in (0..50).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                logs.grow()?;
                thread::sleep(Duration::from_millis(40));
            }
            logs.grow()
        });
        thread::sleep(delay);
        let result = action();
        is_done.store(true, Ordering::Relaxed);
        result.and(writer.join().map_err(|_| anyhow!("the writer panicked"))?)
    })
}

/// Lets the proxies lose responses, delay frames and close connections.
fn lose_responses(target: &Target) -> anyhow::Result<()> {
    let done = || target.proxies.iter().flat_map(|proxy| proxy.done().into_values()).sum::<u32>();
    let before = done();
    target.proxies.iter().for_each(|proxy| proxy.set_faults(Faults { count: 12, one_in: 8 }));
    let lost = wait_for("faults of the proxies", PATIENCE, || Ok((done() >= before + 18).then_some(())));
    target.proxies.iter().for_each(|proxy| proxy.set_faults(Faults::NONE));
    lost
}

/// Writes a record to a partition that is being copied, and one to another partition, whose source then stays idle.
fn write_foreign_records(scene: &Scene, jobs: &mut Jobs, random: &mut Random) -> anyhow::Result<()> {
    let target = scene.target.kafka.addresses();
    let mut copies = jobs.copies();
    copies.sort_by_cached_key(|_| random.number());
    for is_idle in [false, true] {
        // A record among the fillers before the log start would be deleted with them.
        jobs.settle(scene)?;
        let (copied, copy) = copies.pop().context("no partition")?;
        let write = || {
            at_leader(&target, copy.name(), |leader| {
                let response = leader.produce(copy.name(), None, &batch(0, 0, &["foreign"])?)?;
                ensure!(response.error_code == 0, "{response:?}");
                Ok(())
            })
        };
        if is_idle { write() } else { growing(&mut jobs.logs, random.millis(50, 300), write) }?;
        jobs.spoiled.insert(copied);
    }
    Ok(())
}
