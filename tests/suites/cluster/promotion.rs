//! Copies become ordinary topics of the stock brokers, and the host leaves.

mod interrupted;

use super::clients::{each_reads, each_writes};
use super::{NODE, PATIENCE, Trial, verbatim};
use anyhow::{Context, ensure};
use std::collections::BTreeSet;
use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_protocol::messages::{DescribeClusterRequest, InitProducerIdRequest};
use verbatim_tests::client::Client;
use verbatim_tests::exact::{EXACT, batch, order};
use verbatim_tests::kafka::maker::Maker;
use verbatim_tests::kafka::sources::{self, EveryKind};
use verbatim_tests::kafka::{Kafka, LIVELY};
use verbatim_tests::responses::leader;
use verbatim_tests::run::Output;
use verbatim_tests::{BesideLog as _, segments, tools, wait_for};

/// The topics of the source to which a promotion adds nothing.
const UNCHANGED: &str = "codecs|compacted|idempotent|stamped|large|huge|empty|retained|trimmed|emptied";
/// The host must not lose its session on a busy machine, because producers would then reach a copy at a stock broker.
pub(super) const PATIENT: &str = "broker.session.timeout.ms=6000";
/// A producer id of a source that has been running for years.
const HIGH_ID: i64 = 5_000_000;
/// The options for a source that is lost.
pub(super) const FORCED: [&str; 3] = ["--force", "--open-transactions", "abort"];

#[test]
fn copies_become_ordinary_topics() -> anyhow::Result<()> {
    let Some(source) = EveryKind::shared()? else { return Ok(()) };
    // With the cluster's own retention, brokers would delete everything.
    let settings = [LIVELY, &["default.replication.factor=3", "log.retention.ms=1000"], &[PATIENT]].concat();
    let Some(kafka) = Kafka::start_with(3, &settings)? else { return Ok(()) };
    let Some(mut trial) = Trial::start(kafka, &[])? else { return Ok(()) };
    let done = trial
        .every_kind_is_promoted(source)
        .and_then(|()| trial.producer_ids_are_new(source))
        .and_then(|()| trial.producers_continue(source))
        .and_then(|()| trial.stock_brokers_compact())
        .and_then(|()| trial.every_client_continues())
        .and_then(|()| trial.interrupted_promotions_are_completed())
        .and_then(|()| trial.the_host_leaves_no_trace());
    done.beside("Kafka", || trial.kafka.log()).beside("the host", || trial.home.log())
}

impl Trial {
    fn every_kind_is_promoted(&mut self, source: &Kafka) -> anyhow::Result<()> {
        // Each broker now has a block of the producer ids that the source has used.
        self.producer_ids(1)?;
        let all = format!("{UNCHANGED}|transactions|orders");
        let mirror = [
            "mirror",
            "--once",
            "--topics",
            &all,
            "--source",
            &source.bootstrap(),
            "--target",
            &self.host.bootstrap(),
        ];
        verbatim(&mirror)?.success()?;
        for partition in sources::partitions() {
            let topic = partition.topic;
            let index = u32::try_from(partition.index)?;
            let log = segments::log_bytes(&source.data(), topic, index)?;
            let start = segments::log_start(&source.data(), topic, index)?;
            self.is_replicated((topic, index), start, segments::from_offset(&log, start)?)?;
        }
        let removed =
            self.maker.run("alter orders produce.at.offset=false").err().context("a property promotes")?;
        ensure!(
            removed.to_string().contains("Unknown topic config")
                || removed.to_string().contains("`verbatim promote`"),
            "{removed}"
        );
        let refused = self.promote("transactions", &["--force"])?;
        ensure!(!refused.status.success() && refused.stdout.contains("transactions are open"), "{refused}");
        let count = |output: Output, result: &str| {
            let count = output.stdout.lines().filter(|line| line.trim_end().ends_with(result)).count();
            ensure!(output.status.success() && count == sources::partitions().len(), "{output}");
            Ok(())
        };
        count(self.promote(".*", &[&FORCED[..], &["--dry-run"]].concat())?, "can be promoted")?;
        count(self.promote(".*", &FORCED)?, "  promoted")?;
        count(self.promote(".*", &[])?, "already normal")?;
        self.is_verified(source, &["--topics", UNCHANGED], "identical")?;
        let late = verbatim(&mirror)?.success()?;
        ensure!(late.contains(&format!("partitions: {} promoted", sources::partitions().len())), "{late}");
        Ok(())
    }

    /// Waits until `verbatim verify` succeeds with this verdict between the two stock clusters.
    fn is_verified(&self, source: &Kafka, arguments: &[&str], verdict: &str) -> anyhow::Result<()> {
        let ends = ["verify", "--source", &source.bootstrap(), "--target", &self.kafka.bootstrap()];
        wait_for(verdict, PATIENCE, || {
            Ok(verbatim(&[&ends[..], arguments].concat())?.success()?.contains(verdict).then_some(()))
        })
    }

    /// Returns this number of new producer ids from each broker.
    fn producer_ids(&self, count: usize) -> anyhow::Result<BTreeSet<i64>> {
        let mut ids = BTreeSet::new();
        let request = InitProducerIdRequest::default().with_transactional_id(None);
        for address in self.kafka.addresses() {
            let broker = Client::connect(address)?;
            let next = || Ok(Some(broker.call(&request)?.producer_id.0).filter(|id| *id >= 0));
            for _ in 0..count {
                ids.insert(wait_for("producer id", PATIENCE, next)?);
            }
        }
        Ok(ids)
    }

    fn producer_ids_are_new(&self, source: &Kafka) -> anyhow::Result<()> {
        let mut copied = BTreeSet::new();
        for partition in sources::partitions() {
            let log = segments::log_bytes(&source.data(), partition.topic, u32::try_from(partition.index)?)?;
            copied.extend(segments::headers(&log)?.iter().map(|header| header.producer_id));
        }
        let new = self.producer_ids(334)?;
        ensure!(new.len() >= 1_000 && new.first() > copied.last(), "{:?} after {copied:?}", new.first());
        Ok(())
    }

    fn producers_continue(&mut self, source: &Kafka) -> anyhow::Result<()> {
        let find = || anyhow::Ok(tools::find("kcat")?.zip(Maker::start(&self.host.bootstrap(), 2)?));
        let Some((kcat, mut maker)) = tools::for_part("producers after the promotion", find)? else {
            return Ok(());
        };
        let old = Client::connect(*source.addresses().first().context("no source")?)?;
        let end = old.latest(("orders", 1))?.0;
        let server = self.host.bootstrap();
        kcat.succeed_with(
            &["-P", "-b", &server, "-t", "orders", "-p", "1", "-X", "enable.idempotence=true"],
            b"a\n",
        )?;
        maker.run_all(
            "write orders 1 50 1 1 enable.idempotence=false
             write orders 1 50 1 1
             transact orders 1 50 1 commit new
             write transactions 0 50 1 1
             large huge 0 50 2000000",
        )?;
        let read = |(topic, index): (&str, &str), from: i64, count: &str| {
            let place = ["-C", "-b", &server, "-t", topic, "-p", index, "-o", &from.to_string(), "-c", count];
            let offsets = kcat.succeed(
                &[&place[..], &["-q", "-f", "%o\n", "-X", "isolation.level=read_committed"]].concat(),
            )?;
            anyhow::Ok(offsets.lines().map(str::parse).collect::<Result<Vec<i64>, _>>()?)
        };
        ensure!(read(("orders", "1"), end, "4")? == [end, end + 1, end + 2, end + 3]);
        // The marker of the open transaction has the first offset.
        let end = old.latest(("transactions", 0))?.0;
        ensure!(read(("transactions", "0"), end, "1")? == [end + 1]);
        Ok(())
    }

    /// Promotes a topic with old values. Its source never compacts them, because they are in the active segment there.
    fn stock_brokers_compact(&self) -> anyhow::Result<()> {
        let Some(source) = Kafka::shared()? else { return Ok(()) };
        let Some(mut maker) = Maker::start(&source.bootstrap(), 3)? else { return Ok(()) };
        maker.run_all(
            "create promoted-keys 1 1 cleanup.policy=compact min.cleanable.dirty.ratio=0.01
             write promoted-keys 0 2 40 1000 keys=12 enable.idempotence=false",
        )?;
        let ends = [
            "--source",
            &source.bootstrap(),
            "--target",
            &self.host.bootstrap(),
            "--topics",
            "promoted-keys",
        ];
        verbatim(&[&["mirror", "--once", "--target-config", "segment.bytes=1048576"], &ends[..]].concat())?
            .success()?;
        self.promote("promoted-keys", &FORCED)?.success()?;
        self.is_verified(source, &["--topics", "promoted-keys"], "compacted-equal")
    }

    /// Runs every client family before, during and after a promotion, with the host as its only bootstrap server.
    fn every_client_continues(&self) -> anyhow::Result<()> {
        let bootstrap = self.host.bootstrap();
        let place @ (topic, _) = ("busy", 0);
        self.host.create_topic(topic, 1, &[EXACT, "retention.ms=-1"])?;
        self.write(topic, &order((0, -1), (0, 1), 1), &batch(0, 1, &["a"])?)?;
        let before = each_reads(&bootstrap, place, 1)?;
        // Reserving so many ids prolongs the promotion until the clients have started.
        let record = NewRecord::new(0, 0).value(b"b");
        let last = BatchBuilder::new(1).leader_epoch(1).producer(HIGH_ID, 0, 0).record(record).build()?;
        self.write(topic, &order((1, 1), (0, 2), 1), &last)?;
        let host = &self.host;
        let command = ["promote", topic];
        let during = std::thread::scope(|scope| {
            let promotion = scope.spawn(|| host.verbatim(&command, b"")?.success());
            wait_for("promotion", PATIENCE, || {
                Ok(host.log().contains("has begun topic=\"busy\"").then_some(()))
            })?;
            let written = each_writes(&bootstrap, place)?;
            promotion.join().ok().context("the promotion has failed")?.map(|_| written)
        })?;
        let all = [before, vec![(1, b"b".to_vec())], during, each_writes(&bootstrap, place)?].concat();
        ensure!(each_reads(&bootstrap, place, all.len())? == all, "{all:?}");
        ensure!(self.producer_ids(1)?.first() > Some(&HIGH_ID));
        Ok(())
    }

    /// Checks that neither a registration nor the topic of the hosts remains.
    pub(super) fn the_host_leaves_no_trace(&self) -> anyhow::Result<()> {
        let data = self.home.data().display().to_string();
        let checked = verbatim(&["cluster", "leave", "--data", &data, "--dry-run"])?.success()?;
        ensure!(checked.contains("can leave") && !self.partitions("__verbatim")?.is_empty(), "{checked}");
        verbatim(&["cluster", "leave", "--data", &data])?.success()?;
        wait_for("cluster without the host", PATIENCE, || {
            let all = self
                .stock_broker()?
                .call(&DescribeClusterRequest::default().with_include_fenced_brokers(true))?;
            Ok((all.brokers.len() == 3 && self.partitions("__verbatim")?.is_empty()).then_some(()))
        })
    }

    /// Promotes all copies, and checks that a stock broker accepts writes.
    pub(super) fn all_copies_are_promoted(&mut self) -> anyhow::Result<()> {
        self.promote(".*", &FORCED)?.success()?;
        self.maker.run("write orders 0 50 1 5")?;
        ensure!(self.partitions("orders")?.iter().all(|one| !one.replica_nodes.contains(&NODE.into())));
        Ok(())
    }

    /// Connects to the stock broker that leads the first partition of a topic.
    fn leader_of(&self, topic: &str) -> anyhow::Result<Client> {
        Client::connect(leader(&self.kafka.addresses(), (topic, 0))?.0)
    }

    /// Runs `verbatim promote`. On a busy machine, the host may have lost its session for a moment.
    pub(super) fn promote(&self, pattern: &str, options: &[&str]) -> anyhow::Result<Output> {
        wait_for("host that leads its copies", PATIENCE, || {
            let output = self.host.verbatim(&[&["promote", pattern], options].concat(), b"")?;
            Ok(Some(output).filter(|output| !output.stdout.contains("does not lead")))
        })
    }
}
