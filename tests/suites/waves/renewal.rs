//! Placeholders age between waves. The command renews them, and no group, deleted key or replica suffers.

use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use verbatim_protocol::messages::CreateTopicsRequest;
use verbatim_protocol::messages::create_topics_request::CreatableTopic;
use verbatim_tests::client::Client;
use verbatim_tests::gateway::Timings;
use verbatim_tests::kafka::Kafka;
use verbatim_tests::kafka::operator::Operator;
use verbatim_tests::migration::live::Plain;
use verbatim_tests::migration::{Ended, Migrating, PATIENCE};
use verbatim_tests::run::{self, Killed};
use verbatim_tests::tools::{self, Tool};
use verbatim_tests::{BesideLog as _, bench, programs, wait_for};

use super::call_as;
use super::mirror::Mirror;
use crate::gateway::wire::name;

const COMPACTED: &str =
    "cleanup.policy=compact segment.ms=100 min.cleanable.dirty.ratio=0.01 delete.retention.ms=100";

struct Scene {
    site: Plain,
    /// Uses the gateway.
    client: Operator,
    kcat: Tool,
}

#[test]
fn aged_placeholders_are_renewed() -> anyhow::Result<()> {
    let Some(mut scene) = Scene::start()? else { return Ok(()) };
    let mut run = || {
        scene.move_readers_beside_an_aged_copy()?;
        scene.commits_survive_a_killed_renewal()?;
        scene.a_return_leaves_keys_deleted()?;
        scene.a_restarted_mirror_resumes_what_has_returned()?;
        scene.a_deleted_topic_stays_deleted()
    };
    run().beside("the gateway", || scene.site.gateway.log())
}

#[test]
#[ignore = "long: brokers that join and stop between waves, and a third cluster"]
fn placeholders_get_their_replicas_and_foreign_copies_stay() -> anyhow::Result<()> {
    let Some(mut scene) = Scene::start()? else { return Ok(()) };
    let mut run = || {
        scene.an_abort_keeps_the_copy_of_another_source()?;
        scene.a_topic_returns_with_its_replicas()?;
        scene.a_topic_moves_with_its_replicas()
    };
    run().beside("the gateway", || scene.site.gateway.log())
}

impl Scene {
    fn start() -> anyhow::Result<Option<Self>> {
        let Some(kcat) = tools::find("kcat")? else { return Ok(None) };
        let settings = ["log.cleaner.backoff.ms=100", "group.initial.rebalance.delay.ms=0"];
        let Some(site) = Plain::start_timed(Timings::Short, 1, [Duration::ZERO; 2], &settings)? else {
            return Ok(None);
        };
        let client = Operator::start(&site.gateway.bootstrap())?;
        Ok(Some(Self { site, client, kcat }))
    }

    fn migrate(&self, options: &str, code: i32) -> anyhow::Result<Ended> {
        self.site.migrate(&format!("--groups .* --yes {options}"))?.end(code)
    }

    fn await_copy(&self, mirror: &Mirror, topic: &str) -> anyhow::Result<()> {
        let [old, new] = &self.site.clusters;
        // Only the leader answers. Asking for it would create the topic.
        let end = |cluster: &Kafka| {
            let mut brokers = cluster.addresses().into_iter();
            brokers.find_map(|broker| Some(Client::connect(broker).ok()?.latest((topic, 0)).ok()?.0))
        };
        let wanted = end(old).context("no leader")?;
        wait_for(topic, PATIENCE, || Ok(end(new).filter(|end| *end == wanted).map(drop)))
            .with_context(|| mirror.log())
    }

    /// Deletes a key, and waits until its tombstone has expired.
    fn erase(&mut self, topic: &str, key: &str) -> anyhow::Result<()> {
        self.client.run(&format!("put {topic} {key}"))?;
        wait_for("cleaned key", PATIENCE, || {
            Ok((!self.client.run(&format!("put {topic} tick 1\n keys {topic}"))?.contains(key)).then_some(()))
        })
    }

    fn has_only_kept_keys(&mut self, topic: &str) -> anyhow::Result<()> {
        let keys = self.client.run(&format!("keys {topic}"))?;
        ensure!(keys.contains("kept") && !keys.contains("erased"), "{topic} has {keys}");
        Ok(())
    }

    fn has_commits(&mut self, topic: &str, groups: &[&str]) -> anyhow::Result<()> {
        for group in groups {
            let offset = self.client.number(&format!("offset {group} {topic} 0"))?;
            ensure!(offset == 1, "{group} is at {offset} of {topic}");
        }
        Ok(())
    }

    /// Starts a member that never commits. Kafka refuses the commits of others for its group.
    fn join(&self, group: &str, topic: &str) -> anyhow::Result<Killed> {
        let log = tempfile::NamedTempFile::new()?;
        let line = format!(
            "-b {} -X enable.auto.offset.store=false -G {group} {topic}",
            self.site.gateway.bootstrap()
        );
        let mut command = Command::new(self.kcat.program());
        let member =
            Killed(command.args(line.split(' ')).stdout(Stdio::null()).stderr(log.reopen()?).spawn()?);
        wait_for("assignment", PATIENCE, || {
            Ok(std::fs::read_to_string(&log)?.contains("assigned").then_some(()))
        })?;
        Ok(member)
    }

    fn move_readers_beside_an_aged_copy(&mut self) -> anyhow::Result<()> {
        for topic in ["prices", "customers"] {
            self.client.run(&format!(
                "create {topic} 1 1 {COMPACTED}\n put {topic} kept 1\n put {topic} erased 1"
            ))?;
        }
        self.client.run("create events 1 1\n write events 0 5\n create early 1 1\n write early 0 5")?;
        self.client.run("commit idle prices 0 1\n commit busy prices 0 1\n commit staying prices 0 1")?;
        self.client
            .run("commit staying customers 0 1\n commit reading customers 0 1\n commit modern prices 0 0")?;
        let mirror = Mirror::between(&self.site, ".*")?;
        ["prices", "early"].iter().try_for_each(|topic| self.await_copy(&mirror, topic))?;
        drop(mirror);
        self.client.run("delete early")?;
        self.erase("prices", "erased")?;
        self.migrate("--wave group:idle,group:busy,group:modern,topic:customers,topic:events", 0).map(drop)
    }

    fn commits_survive_a_killed_renewal(&mut self) -> anyhow::Result<()> {
        let _member = self.join("busy", "prices")?;
        let planned = self.migrate("--wave topic:prices --dry-run --strict", 0)?;
        let renewed = planned
            .says(&["renew prices", "tombstones"])?
            .last("migration-plan")?
            .pointer("/renewals/0/topic");
        ensure!(renewed.is_some_and(|topic| topic == "prices"), "{planned}");
        for step in ["renewal-saved", "renewal-deleted"] {
            drop(Migrating::start_until(self.site.command("--groups .* --yes --wave topic:prices")?, step)?);
            if step == "renewal-deleted" {
                self.a_new_member_finds_its_commit()?;
            }
            // The gateway lets these requests wait until it has restored the commits.
            self.has_commits("prices", &["idle", "busy", "staying"]).context(step)?;
        }
        self.migrate("--wave topic:prices", 0)?;
        self.has_commits("prices", &["idle", "busy", "staying"])?;
        self.has_only_kept_keys("prices")
    }

    /// Uses the protocol with which Java names topics by their ids, because the placeholder gets another one.
    fn a_new_member_finds_its_commit(&self) -> anyhow::Result<()> {
        let line = format!(
            "--bootstrap-server {} --topic prices --group modern --consumer-property group.protocol=consumer \
             --property print.key=true --max-messages 1 --timeout-ms 60000",
            self.site.gateway.bootstrap()
        );
        let consumer = tools::find("kafka-console-consumer")?.context("no Kafka")?;
        let read = consumer.succeed(&Vec::from_iter(line.split_whitespace()))?;
        ensure!(read.contains("kept"), "the member has read {read}");
        Ok(())
    }

    fn a_return_leaves_keys_deleted(&mut self) -> anyhow::Result<()> {
        let _member = self.join("reading", "customers")?;
        self.erase("customers", "erased")?;
        self.client.run("write events 0 10\n trim events 0 10")?;
        let back = "--back --wave topic:customers,topic:events";
        self.migrate(back, 1)?
            .says(&["--on-data-lost skip", "renew customers"])?
            .never_says(&["elete the copy"])?;
        self.migrate(&format!("{back} --on-data-lost skip"), 0)?.says(&["customers is copied to"])?;
        self.has_commits("customers", &["staying", "reading"])?;
        self.has_only_kept_keys("customers")
    }

    fn a_restarted_mirror_resumes_what_has_returned(&mut self) -> anyhow::Result<()> {
        self.client.run("write events 0 5\n put customers later 1")?;
        let mirror = Mirror::between(&self.site, ".*")?;
        ["events", "customers"].iter().try_for_each(|topic| self.await_copy(&mirror, topic))
    }

    fn a_deleted_topic_stays_deleted(&mut self) -> anyhow::Result<()> {
        self.migrate("--strict --dry-run", 1)?.says(&["clients would see it again", "--replace early"])?;
        self.migrate("--replace early", 0)?.never_says(&["see it again"])?;
        ensure!(bench::client(&self.site.clusters[1])?.latest(("early", 0)).is_err(), "the topic is back");
        self.has_commits("customers", &["staying", "reading"])?;
        self.has_only_kept_keys("customers")
    }

    fn an_abort_keeps_the_copy_of_another_source(&self) -> anyhow::Result<()> {
        let third = Kafka::start_with(1, &["cluster.id=dGhlLXRoaXJkLWNsdXN0ZQ"])?.context("no Kafka")?;
        Operator::start(&third.bootstrap())?.run("create theirs 1 1\n write theirs 0 5")?;
        let [old, new] = &self.site.clusters;
        let run = |verb: &str, source: &Kafka| {
            let line = format!(
                "{verb} --direct --source {} --target {} --topics theirs",
                source.bootstrap(),
                new.bootstrap()
            );
            run::run(Command::new(programs::verbatim()?).args(line.split(' ')), b"")?.success()
        };
        run("mirror --once", &third)?;
        ensure!(run("migrate --abort", old).is_err(), "the abort has succeeded");
        ensure!(bench::client(new)?.latest(("theirs", 0))?.0 == 5);
        run("migrate --abort", &third).map(drop)
    }

    fn has_replicas(&mut self, topic: &str) -> anyhow::Result<()> {
        let found = [format!("replicas {topic}"), format!("setting {topic} min.insync.replicas")];
        for question in found {
            ensure!(self.client.number(&question)? == 2, "{question}");
        }
        Ok(())
    }

    fn a_topic_returns_with_its_replicas(&mut self) -> anyhow::Result<()> {
        self.client.run("create first 1 1\n commit reader first 0 0")?;
        self.migrate("--wave application:tools,group:reader", 0)?;
        self.site.clusters[1].add_broker()?;
        let topic = CreatableTopic::default()
            .with_name(name("young"))
            .with_num_partitions(1)
            .with_replication_factor(2);
        let request = CreateTopicsRequest::default().with_timeout_ms(30_000).with_topics(vec![topic]);
        wait_for("topic", PATIENCE, || {
            Ok(call_as(&self.site.gateway, "tools", 7, &request)?
                .topics
                .pop()
                .filter(|one| one.error_code == 0))
        })?;
        self.client.run("set young min.insync.replicas 2\n write young 0 3\n commit staying young 0 1")?;
        self.site.clusters[0].add_broker()?;
        self.client.run("create control 1 2")?;
        self.migrate("--back --wave topic:young", 0)?.says(&["only 1 of 2 replicas"])?;
        self.has_replicas("young")?;
        self.has_commits("young", &["staying"])
    }

    fn a_topic_moves_with_its_replicas(&mut self) -> anyhow::Result<()> {
        self.site.clusters[1].stop(2)?;
        self.client.run("create weak 1 2 min.insync.replicas=2\n write weak 0 3\n commit reader weak 0 1")?;
        let mirror = Mirror::between(&self.site, "weak")?;
        self.await_copy(&mirror, "weak")?;
        self.migrate("--wave topic:weak --strict --dry-run", 1)?
            .says(&["fewer replicas", "is not running"])?;
        self.site.clusters[1].start_again(2)?;
        self.migrate("--wave topic:weak", 0)
            .with_context(|| mirror.log())?
            .says(&["only 1 of 2 replicas"])?;
        self.has_replicas("weak")?;
        self.has_commits("weak", &["reader"])
    }
}
