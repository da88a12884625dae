//! The host is killed and paused while a mirror writes to a copy and a consumer group reads it.

use super::load::{LIVE, Member, Writer};
use super::{NODE, PATIENCE, Trial};
use anyhow::{Context, ensure};
use regex::Regex;
use rustix::process::Signal;
use std::process::Command;
use tokio::runtime::Runtime;
use verbatim_client::cluster::ClusterConfig;
use verbatim_mirror::mirror::{Mirror, MirrorConfig};
use verbatim_tests::client::Client;
use verbatim_tests::exact::batch;
use verbatim_tests::host::{Home, Host};
use verbatim_tests::responses::leader;
use verbatim_tests::{programs, run, segments, tools};

/// The topic that a mirror copies completely.
const FINISHED: &str = "finished";
/// The error code of a batch that is larger than `max.message.bytes`.
const MESSAGE_TOO_LARGE: i16 = 10;

impl Trial {
    pub(super) fn stock_brokers_take_over(&mut self) -> anyhow::Result<()> {
        let home = Home::new()?;
        let source = home.start()?;
        // The records have old timestamps.
        source.create_topic(LIVE, 1, &["retention.ms=-1"])?;
        let writer = Writer::start(source.address());
        let runtime = Runtime::new()?;
        let target = ClusterConfig::new([self.host.bootstrap()]);
        let mut config = MirrorConfig::new(ClusterConfig::new([source.bootstrap()]), target);
        config.topics.push(Regex::new(LIVE)?);
        let mirror = runtime.block_on(async { Mirror::start(config) });
        self.more_is_copied(&mirror)?;
        let Some(member) = tools::for_part("the takeover", || Member::start(&self.kafka.bootstrap(), LIVE))?
        else {
            return Ok(());
        };

        self.copies_are_led_by(true)?;
        self.host.signal(Signal::KILL)?;
        self.copies_are_led_by(false)?;
        self.clients_write_to_a_copy()?;
        self.host = self.home.start()?;
        self.copies_are_identical()?;
        self.more_is_copied(&mirror)?;

        self.copies_are_led_by(true)?;
        self.host.signal(Signal::STOP)?;
        self.copies_are_led_by(false)?;
        self.host.signal(Signal::CONT)?;
        self.copies_are_led_by(true)?;
        self.more_is_copied(&mirror)?;

        writer.stop()?;
        let log = segments::log_bytes(&home.data(), LIVE, 0)?;
        self.is_replicated((LIVE, 0), 0, &log).with_context(|| format!("{:#?}", mirror.snapshot()))?;
        runtime.block_on(mirror.stop());
        let end = segments::headers(&log)?.last().and_then(verbatim_batch::Header::next_offset);
        member.has_read_everything(end.context("the source is empty")?)?;
        self.a_finished_mirror_is_replicated(&source)?;
        let Some(groups) = tools::for_part("describing the group", || tools::find("kafka-consumer-groups"))?
        else {
            return Ok(());
        };
        let described = ["--bootstrap-server", &self.host.bootstrap(), "--describe", "--group", "readers"];
        let described = groups.succeed(&described)?;
        ensure!(described.contains(LIVE), "{described}");
        Ok(())
    }

    /// Checks that `mirror --once` does not end before all replicas are in sync.
    fn a_finished_mirror_is_replicated(&self, source: &Host) -> anyhow::Result<()> {
        source.create_topic(FINISHED, 3, &["retention.ms=-1"])?;
        Client::connect(source.address())?.produce((FINISHED, 0), None, &batch(0, -1, &["a", "b"])?)?;
        let mut mirror = Command::new(programs::verbatim()?);
        mirror.args(["mirror", "--once", "--topics", FINISHED]);
        mirror.args(["--source", &source.bootstrap(), "--target", &self.host.bootstrap()]);
        let ended = run::run(&mut mirror, b"")?;
        // Brokers learn of a change one after another, and the mirror may have asked any of them.
        let brokers = self.kafka.addresses().into_iter().chain([self.host.address()]);
        let views = brokers.map(|broker| super::partitions(&Client::connect(broker)?, FINISHED));
        let views = views.collect::<anyhow::Result<Vec<_>>>()?;
        let is_replicated = views.iter().any(|view| view.iter().map(|one| one.isr_nodes.len()).eq([4; 3]));
        ensure!(ended.status.success() && is_replicated, "{ended} {views:#?}");
        Ok(())
    }

    fn more_is_copied(&self, mirror: &Mirror) -> anyhow::Result<()> {
        let end = || mirror.snapshot().partitions.first().map_or(0, |partition| partition.end);
        let before = end();
        let grown = verbatim_tests::wait_for("growth of the copy", PATIENCE, || {
            Ok((end() > before.saturating_add(100)).then_some(()))
        });
        grown.with_context(|| format!("{:#?}", mirror.snapshot()))
    }

    /// Waits until the host leads its copies and all stock brokers are in sync, or until stock brokers lead them.
    fn copies_are_led_by(&self, host: bool) -> anyhow::Result<()> {
        verbatim_tests::wait_for("such leaders", PATIENCE, || {
            let live = self.partitions(LIVE)?;
            let other = self.partitions("orders")?;
            let settled = live.iter().chain(&other).all(|partition| match partition.leader_id.0 {
                NODE => host && partition.isr_nodes.len() == 4,
                leader => !host && leader >= 0,
            });
            Ok(settled.then_some(()))
        })
    }

    /// Writes to a copy that a stock broker leads, which accepts only tiny batches.
    fn clients_write_to_a_copy(&self) -> anyhow::Result<()> {
        let name = ("orders", 0);
        let client = Client::connect(leader(&self.kafka.addresses(), name)?.0)?;
        let tiny = batch(0, -1, &["x"])?;
        // The new leader may not know about its election yet.
        verbatim_tests::wait_for("write to a copy", PATIENCE, || {
            Ok((client.produce(name, None, &tiny)?.error_code == 0).then_some(()))
        })?;
        let refused = client.produce(name, None, &batch(0, -1, &["an ordinary value"])?)?;
        ensure!(refused.error_code == MESSAGE_TOO_LARGE, "{refused:?}");
        Ok(())
    }
}
