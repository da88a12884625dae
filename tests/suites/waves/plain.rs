//! The same pipeline without logins, with a transaction that must wait, a deleted group and a lost cluster between two waves.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tempfile::TempDir;
use verbatim_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use verbatim_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use verbatim_protocol::messages::describe_configs_request::DescribeConfigsResource;
use verbatim_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use verbatim_protocol::messages::{
    CreateTopicsRequest, DeleteGroupsRequest, DeleteRecordsRequest, DeleteTopicsRequest,
    DescribeConfigsRequest, FindCoordinatorRequest, GroupId, MetadataRequest, OffsetCommitRequest,
    OffsetFetchRequest,
};
use verbatim_protocol::names::GATEWAYS_TOPIC;
use verbatim_protocol::protocol::Request;
use verbatim_tests::gateway::Timings;
use verbatim_tests::kafka::PROMPT_RETENTION;
use verbatim_tests::migration::live::{Pipeline, Plain};
use verbatim_tests::migration::{Ended, Migrating, PATIENCE};
use verbatim_tests::prometheus::Prometheus;
use verbatim_tests::run::Output;
use verbatim_tests::tools::{self, Tool};
use verbatim_tests::{BesideLog as _, bench, programs, wait_for, workspace};

use super::mirror::Mirror;
use super::{call_as, each};
use crate::gateway::wire::{Wire, name};
use crate::runbooks::page::run_shell;

const RECORD: &[u8] = b"{\"id\":\"a\"}\n";
const RETENTION_MS: &str = "31536000000";

struct Test {
    site: Plain,
    kcat: Tool,
}

#[test]
fn each_name_has_one_owner() -> anyhow::Result<()> {
    let (Some(kcat), Some(_)) = (tools::find("kcat")?, tools::find("streams-count")?) else { return Ok(()) };
    let Some(site) = Plain::start_timed(Timings::Short, 2, [Duration::ZERO; 2], &[PROMPT_RETENTION])? else {
        return Ok(());
    };
    let mut test = Test { site, kcat };
    let lost = test.run().and_then(|()| test.lose_the_new_cluster());
    lost.and_then(|()| test.plan_the_next_attempt()).beside("the gateway", || test.site.gateway.log())
}

impl Test {
    fn run(&self) -> anyhow::Result<()> {
        let folder = TempDir::new()?;
        let Plain { gateway, clusters: [old, new], .. } = &self.site;
        let mut pipeline = Pipeline::start(old, &gateway.bootstrap(), &[], folder.path())?;
        for topic in ["notes", "letters", "reports", "refunds"] {
            bench::client(old)?.create_topic(topic, 1, &[])?;
        }
        self.write("clerk", "notes", RECORD)?.success()?;
        self.write("post", "letters", RECORD)?.success()?;
        pipeline.wait_for_progress()?;
        self.bad_choices_are_refused()?;

        let time = self.write_transactions("reports")?;
        self.commit("accounts", "letters", 0)?;
        let first =
            self.migrate("--wave lake,clerk,application:monthly,topic:reports,group:accounts --yes", 0)?;
        first.says(&["create empty placeholders", "no gateway has seen monthly"])?;
        pipeline.wait_for_progress()?;
        self.writes_reach_their_owners()?;
        self.a_gateway_without_the_target_is_warned("waves of")?;
        let searched =
            self.kcat.succeed(&["-Q", "-b", &gateway.bootstrap(), "-t", &format!("reports:0:{time}")])?;
        ensure!(searched.trim().ends_with("offset 4"), searched);
        let mirror = Mirror::between(&self.site, ".* --refresh-ms 2000")?;
        self.delete_group("accounts")?;
        self.a_transaction_waits_for_its_topic()?;
        self.rules_apply_on_both_sides()?;
        self.the_mirror_follows_a_topic_that_is_created_again().with_context(|| mirror.log())?;
        self.migrate("--abort", 1)?.says(&["return them first"])?;
        ensure!(self.committed("accounts")?.is_empty() && !mirror.log().contains("born-new"), mirror.log());
        self.commit("rewound", "letters", 2)?;
        self.migrate("--yes", 0).with_context(|| mirror.log())?.says(&["Stop the mirror"])?;
        self.a_gateway_without_the_target_is_warned("the clients of")?;
        self.commit("rewound", "letters", 1)?;
        self.write("post", "born-late", RECORD)?.success()?;
        // The route returns with the last wave.
        self.migrate("--back --yes", 0).with_context(|| mirror.log())?;
        ensure!(gateway.metric("verbatim_gateway_moved_waves")? == 2 && self.committed("rewound")? == [1]);
        self.delete_topic("born-late")?;
        self.commit("accounts", "letters", 2)?;
        pipeline.wait_for_progress().with_context(|| mirror.log())?;
        pipeline.compare(new, folder.path()).map(drop)
    }

    /// Stops it while it has the first wave, but not the route.
    fn lose_the_new_cluster(&mut self) -> anyhow::Result<()> {
        wait_for("saved commit", PATIENCE, || {
            let stored = self.kcat.succeed(&[
                "-C",
                "-e",
                "-b",
                &self.site.clusters[0].bootstrap(),
                "-t",
                GATEWAYS_TOPIC,
            ])?;
            Ok(stored.contains(r#"{"letters":{"0":2}}"#).then_some(()))
        })?;
        let [old, new] = &mut self.site.clusters;
        let line = format!(
            "gateway --bootstrap-server {} --target {1} --fail-over-from {1}",
            old.bootstrap(),
            new.bootstrap()
        );
        // A killed broker could not register again before the end of its session.
        [2, 1].into_iter().try_for_each(|id| new.stop(id))?;
        // As if retention had passed the saved commit.
        let purged = DeleteRecordsTopic::default()
            .with_name(name("letters"))
            .with_partitions(vec![DeleteRecordsPartition::default().with_offset(3)]);
        let request = DeleteRecordsRequest::default().with_timeout_ms(60_000).with_topics(vec![purged]);
        for broker in old.bootstrap().split(',') {
            Wire::connect(broker.parse()?)?.call(1, &request)?;
        }
        self.write("post", "letters", RECORD)?.success()?;
        let listed =
            self.kcat.succeed(&["-L", "-m", "60", "-b", &self.site.gateway.bootstrap(), "-t", "notes"])?;
        ensure!(listed.contains("partition 0, leader -1"), listed);
        let mut command = Command::new(programs::verbatim()?);
        command.args(line.split(' '));
        let ended = Migrating::start(command)?.end(0)?;
        let result = ended.last("failed-over")?;
        let lost = each(result, "/result/offsets").filter_map(|one| one.get("topic"));
        ensure!(
            lost.eq(["born-new", "notes", "refunds", "reports"])
                && each(result, "/result/empty_topics").eq(["born-new"]),
            "{result}"
        );
        ensure!(each(result, "/result/outdated_groups").eq(["accounts", "limited-lake"]), "{result}");
        ensure!(self.committed("accounts")? == [3] && self.records("born-new")[0] == Some(0));
        self.write("clerk", "born-new", RECORD)?.success()?;
        ensure!(self.retention_at_the_old_cluster("born-new")? == RETENTION_MS);
        for client_id in ["clerk", "stranger"] {
            self.write(client_id, "notes", RECORD)?.success()?;
        }
        ensure!(self.site.gateway.metric("verbatim_gateway_moved_waves")? == 0);
        let page = self.site.gateway.get("/status.json")?.1;
        ensure!(page.contains(r#""outcome":"failed-over""#), page);
        Ok(())
    }

    fn retention_at_the_old_cluster(&self, topic: &'static str) -> anyhow::Result<String> {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(2)
            .with_resource_name(topic.into())
            .with_configuration_keys(Some(vec!["retention.ms".into()]));
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let results = bench::client(&self.site.clusters[0])?.call(&request)?.results;
        let value = results.into_iter().flat_map(|result| result.configs).find_map(|config| config.value);
        Ok(value.context("no retention")?.to_string())
    }

    /// Starts the cluster that was given up, which has topics that look as if they had moved there.
    fn plan_the_next_attempt(&mut self) -> anyhow::Result<()> {
        (1..=2).try_for_each(|id| self.site.clusters[1].start_again(id))?;
        let refused = self.migrate("--wave topic:notes --dry-run", 1)?;
        refused.says(&["a fail-over has given"])?.never_says(&["restart the applications"]).map(drop)
    }

    fn migrate(&self, options: &str, code: i32) -> anyhow::Result<Ended> {
        self.site
            .migrate(&format!("--groups .* {options}"))?
            .end(code)
            .with_context(|| format!("with `{options}`"))
    }

    fn a_gateway_without_the_target_is_warned(&self, moved: &str) -> anyhow::Result<()> {
        let old = self.site.clusters[0].bootstrap();
        let printed =
            run_shell(&format!("verbatim gateway --bootstrap-server {old} --dry-run"))?.success()?;
        ensure!(printed.contains(&format!("would not start, because {moved}")), printed);
        Ok(())
    }

    fn write(&self, client_id: &str, topic: &str, record: &[u8]) -> anyhow::Result<Output> {
        let line = format!("-b {} -X client.id={client_id} -P -t {topic}", self.site.gateway.bootstrap());
        self.kcat.output(&Vec::from_iter(line.split(' ')), record)
    }

    /// Returns the number of records that each cluster has in a topic, unless it lacks the topic.
    fn records(&self, topic: &str) -> [Option<usize>; 2] {
        self.site.clusters.each_ref().map(|cluster| {
            let client = bench::client(cluster).ok()?;
            let topics = client.call(&MetadataRequest::default().with_topics(None)).ok()?.topics;
            topics.iter().find(|one| one.name == Some(name(topic)))?;
            Some(
                self.kcat
                    .succeed(&["-C", "-e", "-b", &cluster.bootstrap(), "-t", topic])
                    .ok()?
                    .lines()
                    .count(),
            )
        })
    }

    fn bad_choices_are_refused(&self) -> anyhow::Result<()> {
        for (wave, reason) in [
            ("topic:limited-answers", "tie this wave to application:risk,group:limited-risk"),
            ("lakr", "no gateway has seen the application lakr"),
            ("9", "the plan has no wave 9"),
            ("group:acounts", "--wave names the group acounts"),
            ("topic:reports --exclude reports", "this wave needs reports"),
            ("lake --exclude limited-audit", "this wave needs limited-audit"),
        ] {
            self.migrate(&format!("--wave {wave} --yes"), 1)?.says(&[reason])?;
        }
        ensure!(self.site.gateway.metric("verbatim_gateway_switches")? == 0);
        Ok(())
    }

    /// Returns a time just before the third one.
    fn write_transactions(&self, topic: &str) -> anyhow::Result<i64> {
        let address = self.site.clusters[0].bootstrap();
        let mut time = 0;
        for count in 1..=3 {
            time = verbatim_protocol::clock::now_ms() + 1;
            self.kcat
                .succeed_with(&["-P", "-b", &address, "-X", "transactional.id=early", "-t", topic], RECORD)?;
            wait_for("marker", PATIENCE, || Ok((self.records(topic)[0] == Some(count)).then_some(())))?;
        }
        Ok(time)
    }

    /// Repeats a request until the group's coordinator has accepted it.
    fn at_coordinator<R: Request>(
        &self,
        group: &str,
        version: i16,
        request: &R,
        is_accepted: impl Fn(&R::Response) -> bool,
    ) -> anyhow::Result<R::Response> {
        wait_for(group, PATIENCE, || {
            let found = call_as(
                &self.site.gateway,
                "tools",
                3,
                &FindCoordinatorRequest::default().with_key(group.to_owned().into()),
            )?;
            let Ok(address) = format!("{}:{}", found.host, found.port).parse() else { return Ok(None) };
            Ok(Some(Wire::connect(address)?.call(version, request)?).filter(&is_accepted))
        })
    }

    fn commit(&self, group: &'static str, topic: &str, offset: i64) -> anyhow::Result<()> {
        let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
        let topic =
            OffsetCommitRequestTopic::default().with_name(name(topic)).with_partitions(vec![partition]);
        let request =
            OffsetCommitRequest::default().with_group_id(GroupId(group.into())).with_topics(vec![topic]);
        self.at_coordinator(group, 8, &request, |all| {
            all.topics.iter().flat_map(|one| &one.partitions).all(|one| one.error_code == 0)
        })
        .map(drop)
    }

    fn committed(&self, group: &'static str) -> anyhow::Result<Vec<i64>> {
        let request = OffsetFetchRequest::default().with_group_id(GroupId(group.into())).with_topics(None);
        let topics = self.at_coordinator(group, 7, &request, |response| response.error_code == 0)?.topics;
        Ok(topics.iter().flat_map(|one| &one.partitions).map(|one| one.committed_offset).collect())
    }

    fn delete_group(&self, group: &'static str) -> anyhow::Result<()> {
        let request = DeleteGroupsRequest::default().with_groups_names(vec![GroupId(group.into())]);
        self.at_coordinator(group, 2, &request, |all| all.results.iter().all(|one| one.error_code == 0))
            .map(drop)
    }

    fn writes_reach_their_owners(&self) -> anyhow::Result<()> {
        let retention = CreatableTopicConfig::default()
            .with_name("retention.ms".into())
            .with_value(Some(RETENTION_MS.into()));
        let new = CreatableTopic::default()
            .with_name(name("born-new"))
            .with_num_partitions(1)
            .with_replication_factor(1)
            .with_configs(vec![retention]);
        call_as(&self.site.gateway, "clerk", 7, &CreateTopicsRequest::default().with_topics(vec![new]))?;
        for (client_id, topic, records) in [
            ("stranger", "notes", [1, 2]),
            ("clerk", "letters", [2, 0]),
            ("monthly", "reports", [3, 4]),
            ("post", "born-new", [0, 1]),
            ("post", "born-old", [1, 0]),
        ] {
            self.write(client_id, topic, RECORD)?.success()?;
            wait_for(topic, PATIENCE, || Ok((self.records(topic) == records.map(Some)).then_some(())))?;
        }
        Ok(())
    }

    /// Waits until both clusters lack it.
    fn delete_topic(&self, topic: &str) -> anyhow::Result<()> {
        let request =
            DeleteTopicsRequest::default().with_topic_names(vec![name(topic)]).with_timeout_ms(60_000);
        call_as(&self.site.gateway, "tools", 5, &request)?;
        wait_for("deletion", PATIENCE, || Ok((self.records(topic) == [None; 2]).then_some(())))
    }

    fn the_mirror_follows_a_topic_that_is_created_again(&self) -> anyhow::Result<()> {
        let await_records =
            |count| wait_for("copy", PATIENCE, || Ok((self.records("born-old") == [count; 2]).then_some(())));
        await_records(Some(1))?;
        self.delete_topic("born-old")?;
        self.write("post", "born-old", &RECORD.repeat(2))?.success()?;
        await_records(Some(2))
    }

    /// Runs the command of the alert as it is printed.
    fn a_transaction_waits_for_its_topic(&self) -> anyhow::Result<()> {
        let prometheus = Prometheus::watch(&[self.site.gateway.metrics_address()?])?;
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| {
                self.write(
                    "monthly",
                    "refunds -m 120 -X transactional.id=refund -X transaction.timeout.ms=120000",
                    RECORD,
                )
            });
            let command = wait_for("alert", PATIENCE, || {
                let page = self.site.gateway.get("/status.json")?.1;
                Ok(page.split('`').find(|part| part.starts_with("verbatim migrate")).map(str::to_owned))
            })?;
            prometheus.fires("ApplicationAtWrongCluster")?;
            run_shell(&format!("{command} --yes"))?.success()?;
            writer.join().ok().context("a panic")??.success()
        })?;
        wait_for("commit", PATIENCE, || Ok((self.records("refunds") == [Some(0), Some(1)]).then_some(())))?;
        self.migrate("--back --yes", 1)?.says(&["tie this wave to application:monthly"]).map(drop)
    }

    fn rules_apply_on_both_sides(&self) -> anyhow::Result<()> {
        let rule = workspace().join("tests/modules/kept/has-id.wasm");
        let deployment = ["deploy", &rule.to_string_lossy(), "--topics", "born-new,letters"];
        self.site.gateway.module(&deployment)?.success()?;
        for (client_id, topic) in [("clerk", "born-new"), ("post", "letters")] {
            ensure!(self.write(client_id, topic, b"{}\n")?.success().is_err(), "{topic}");
            self.write(client_id, topic, RECORD)?.success()?;
        }
        Ok(())
    }
}
