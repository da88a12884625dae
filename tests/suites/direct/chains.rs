//! Faults in the middle of the chains of several partitions, whose copy needs all three replicas.

use super::compare::{COMMITTED, Range};
use super::mirror::{Mirror, Status, status};
use super::{PATIENCE, Scene, wait_until_in_sync};
use anyhow::{Context as _, ensure};
use rustix::process::Signal;
use std::thread;
use std::time::Instant;
use tokio::runtime::Runtime;
use verbatim_batch::{Header, frames};
use verbatim_client::cluster::{Cluster, ClusterConfig, Quota};
use verbatim_fakes::Random;
use verbatim_mirror::mirror::state::State;
use verbatim_tests::client::Client;
use verbatim_tests::host::{Home, Host};
use verbatim_tests::kafka::maker::Maker;
use verbatim_tests::kafka::target::{User, at_leader};
use verbatim_tests::script::Script;
use verbatim_tests::{announce, run, soak, wait_for};

const TOPIC: &str = "chains";
const PARTITIONS: i32 = 6;
const MIN_INSYNC: &str = "min.insync.replicas";
/// The transactions of each partition that a fault interrupts.
const BACKLOG: usize = 250;

#[derive(Debug, Clone, Copy)]
enum Fault {
    MoveLeaders,
    /// It leads some partitions, and follows the others.
    FreezeBroker,
    KillBroker,
    CutConnections,
    KillMirror,
    Quota,
}

const FAULTS: [Fault; 6] = {
    use Fault::{CutConnections, FreezeBroker, KillBroker, KillMirror, MoveLeaders, Quota};
    [MoveLeaders, FreezeBroker, KillBroker, CutConnections, KillMirror, Quota]
};

struct Job<'a> {
    scene: &'a mut Scene,
    host: Host,
    scripts: Vec<Script>,
    mirror: Mirror,
    random: Random,
}

pub(super) fn keep_offsets_and_replicas(scene: &mut Scene, seed: u64) -> anyhow::Result<()> {
    let home = Home::new()?;
    let host = home.start()?;
    let scripts = Script::create(&Client::connect(host.address())?, (TOPIC, PARTITIONS), 0, &[])?;
    let mirror = start(scene, &host)?;
    let mut job = Job { scene, host, scripts, mirror, random: Random::new(seed) };
    wait_for("a lowered config", PATIENCE, || {
        job.grow(10)?;
        job.catch_up()?;
        Ok((job.min_insync()? == "1").then_some(()))
    })?;
    for fault in FAULTS.into_iter().cycle().take(FAULTS.len() * if soak() { 5 } else { 1 }) {
        let began = Instant::now();
        job.cause(fault).and_then(|()| job.catch_up()).with_context(|| format!("{fault:?}"))?;
        announce(&format!("direct: {fault:?} in chains took {} s", began.elapsed().as_secs()));
    }
    job.end()
}

fn start(scene: &Scene, host: &Host) -> anyhow::Result<Mirror> {
    scene.start(User::Admin, &host.bootstrap(), &format!("{TOPIC} --target-config {MIN_INSYNC}=3"))
}

impl Job<'_> {
    fn cause(&mut self, fault: Fault) -> anyhow::Result<()> {
        let broker = 2 + self.random.index(2);
        match fault {
            Fault::MoveLeaders => {
                let mut maker =
                    Maker::start(&self.scene.target.kafka.bootstrap(), 0)?.context("no program")?;
                self.begin_backlog()?;
                let orders = ["1,2,3", "2,3,1", "3,1,2"].into_iter().cycle().skip(broker);
                (0..PARTITIONS)
                    .zip(orders)
                    .try_for_each(|(index, order)| maker.run(&format!("lead {TOPIC} {index} {order}")))
            }
            Fault::FreezeBroker => {
                self.begin_backlog()?;
                self.scene.target.kafka.freeze(broker, true)?;
                // A long pause outlasts the broker's session.
                thread::sleep(self.random.millis(500, if soak() { 12_000 } else { 1_500 }));
                self.scene.target.kafka.freeze(broker, false)?;
                wait_until_in_sync(&self.scene.target)
            }
            Fault::KillBroker => {
                self.begin_backlog()?;
                self.scene.target.kafka.kill(broker)?;
                let waited = self.await_shortage();
                self.scene.target.kafka.start_again(broker)?;
                waited.and_then(|()| wait_until_in_sync(&self.scene.target))
            }
            Fault::CutConnections => {
                self.begin_backlog()?;
                self.scene.target.proxies.iter().for_each(|proxy| proxy.cut_all());
                Ok(())
            }
            Fault::KillMirror => {
                self.begin_backlog()?;
                self.mirror.signal(Signal::KILL)?;
                self.mirror = start(self.scene, &self.host)?;
                Ok(())
            }
            Fault::Quota => {
                self.limit(Some(15_000.0))?;
                let copied = self.grow(BACKLOG).and_then(|()| self.catch_up());
                self.limit(None).and(copied)
            }
        }
    }

    /// Adds this number of transactions to each partition. Some are aborted, and some overlap.
    fn grow(&mut self, transactions: usize) -> anyhow::Result<()> {
        let client = Client::connect(self.host.address())?;
        for script in &mut self.scripts {
            for _ in 0..transactions {
                script.add(i32::try_from(1 + self.random.below(3))?, 1, Some(1))?;
                if self.random.one_in(8) {
                    script.add(1, 1, Some(2))?;
                    script.end(2, self.random.one_in(2))?;
                }
                script.end(1, !self.random.one_in(8))?;
            }
            script.send(&client)?;
        }
        Ok(())
    }

    /// Adds a backlog, and waits until the copy of its last partition has begun.
    fn begin_backlog(&mut self) -> anyhow::Result<()> {
        let name = (TOPIC, PARTITIONS - 1);
        let before = Range::of(&self.scene.target.kafka.addresses(), name, COMMITTED)?.end;
        self.grow(BACKLOG)?;
        at_leader(&self.scene.target.kafka.addresses(), name, |leader| {
            ensure!(leader.latest(name)?.0 > before + 10, "the copy has not begun");
            Ok(())
        })
    }

    /// Checks that no partition catches up with new records while a replica is missing, although the leaders accept them.
    fn await_shortage(&mut self) -> anyhow::Result<()> {
        self.grow(5)?;
        let waits =
            |one: &Status| one.reason.as_ref().is_some_and(|why| why.contains("2 of the 3 in-sync replicas"));
        self.mirror.until("the wait for a replica", |all| {
            for script in &self.scripts {
                let found = status(all, (TOPIC, script.index));
                ensure!(!found.is_some_and(|one| one.is_caught_up_at(script.range().1)), "{found:?}");
            }
            Ok(!all.is_empty() && all.iter().all(waits))
        })?;
        Ok(())
    }

    fn catch_up(&self) -> anyhow::Result<()> {
        self.scripts
            .iter()
            .try_for_each(|script| self.mirror.until_end((TOPIC, script.index), script.range().1).map(drop))
    }

    fn limit(&self, bytes_per_second: Option<f64>) -> anyhow::Result<()> {
        let entity = [("user".to_owned(), Some(User::Admin.name().to_owned()))].into();
        let change = [(Quota { key: "producer_byte_rate".to_owned(), entity }, bytes_per_second)];
        let config = ClusterConfig::new(self.scene.target.kafka.addresses());
        let outcomes =
            Runtime::new()?.block_on(async { Cluster::new(config).alter_quotas(&change, false).await })?;
        ensure!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
        Ok(())
    }

    fn min_insync(&self) -> anyhow::Result<String> {
        self.scene.target.run(&format!("setting {TOPIC} {MIN_INSYNC}"))
    }

    /// Compares the records, and promotes the copy.
    fn end(self) -> anyhow::Result<()> {
        ensure!(!self.mirror.history().iter().any(|one| one.is(State::Diverged)), "{}", self.mirror.log());
        let names = Vec::from_iter((0..PARTITIONS).map(|index| (TOPIC, index)));
        self.scene.compare(&[self.host.address()], User::Admin, &names)?;
        let target = &self.scene.target;
        let log = at_leader(&target.kafka.addresses(), (TOPIC, 0), |leader| leader.fetch_all((TOPIC, 0), 0))?;
        let headers = Vec::from_iter(frames(&log).filter_map(|batch| Header::read(log.get(batch.range())?)));
        // Only the markers of chains have the producer of the records.
        let (markers, batches): (Vec<&Header>, Vec<_>) =
            headers.iter().partition(|one| one.attributes.is_control());
        let producer = batches.first().context("no records")?.producer_id;
        let chained = markers.iter().filter(|one| one.producer_id == producer).count();
        ensure!(chained > markers.len() / 2, "only {chained} of {} markers are in chains", markers.len());
        self.mirror.stop()?;
        let restored = format!("setting {TOPIC} {MIN_INSYNC}");
        let output =
            run::run_within(&mut target.verbatim(User::Admin, &format!("promote {TOPIC}"))?, b"", PATIENCE)?;
        ensure!(output.status.success(), "{output}");
        wait_for("the final config", PATIENCE, || Ok((target.run(&restored)? == "3").then_some(())))
    }
}
