//! The same pipeline without logins, with all that the gateway must refuse or report between two waves.

use super::mirror::Mirror;
use super::{call_as, each};
use crate::gateway::wire::{Wire, greeting, name};
use anyhow::{Context as _, ensure};
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;
use verbatim_protocol::messages::{
    DeleteGroupsRequest, DeleteTopicsRequest, GroupId, JoinGroupRequest, MetadataRequest,
};
use verbatim_tests::migration::live::{Pipeline, Plain};
use verbatim_tests::migration::{Ended, Migrating, PATIENCE};
use verbatim_tests::run::Output;
use verbatim_tests::tools::{self, Tool};
use verbatim_tests::{BesideLog as _, bench, programs, wait_for, workspace};

const COORDINATOR_NOT_AVAILABLE: i16 = 15;
const POLICY_VIOLATION: i16 = 44;
const RECORD: &[u8] = b"{\"id\":\"a\"}\n";

struct Test {
    site: Plain,
    kcat: Tool,
}

#[test]
fn each_topic_is_writable_in_one_cluster() -> anyhow::Result<()> {
    let (Some(kcat), Some(_)) = (tools::find("kcat")?, tools::find("streams-count")?) else { return Ok(()) };
    let Some(site) = Plain::start(2, [Duration::ZERO; 2])? else { return Ok(()) };
    let mut test = Test { site, kcat };
    test.run().and_then(|()| test.lose_the_new_cluster()).beside("the gateway", || test.site.gateway.log())
}

impl Test {
    fn run(&self) -> anyhow::Result<()> {
        let (folder, Plain { gateway, clusters: [old, new], .. }) = (TempDir::new()?, &self.site);
        let mut pipeline = Pipeline::start(old, &gateway.bootstrap(), false, folder.path())?;
        for topic in ["notes", "letters", "reports"] {
            bench::client(old)?.create_topic(topic, 1, &[])?;
        }
        self.write("clerk", "notes", RECORD)?.success()?;
        self.write("post", "letters", RECORD)?.success()?;
        pipeline.wait_for_progress()?;
        self.bad_choices_are_refused()?;

        let mut mirror = Mirror::between(&self.site, ".* --exclude .*-repartition")?;
        self.until_planned("--wave lake")?;
        let first = self.migrate("--wave lake,clerk,application:monthly,topic:reports --yes", 0)?;
        first.says(&["only while `verbatim mirror --direct` runs", "no gateway has seen monthly"])?;
        first.says(&["readers can miss records"])?;
        pipeline.wait_for_progress().with_context(|| mirror.log())?;
        self.the_wrong_side_is_refused()?;
        self.new_topics_stay_with_their_writers()?;
        self.rules_apply_on_both_sides()?;
        self.migrate("--abort", 1)?.says(&["return them first"])?;

        drop(mirror);
        self.until_problem("no mirror copies")?;
        ensure!(gateway.metric("verbatim_gateway_mirror_missing")? == 1);
        mirror = Mirror::between(&self.site, ".* --exclude .*-repartition,born-new")?;
        self.until_planned("")?;
        self.migrate("--yes", 0).with_context(|| mirror.log())?.says(&["Stop the mirror"])?;
        // The route returns with the last wave, and the first one reads copies again.
        self.migrate("--back --wave 2 --yes", 0).with_context(|| mirror.log())?;
        ensure!(gateway.metric("verbatim_gateway_moved_waves")? == 1);
        self.migrate("--back --wave 2 --exclude limited-audit --yes", 1)?.says(&["needs limited-audit"])?;
        pipeline.wait_for_progress().with_context(|| mirror.log())?;
        pipeline.compare(new, folder.path()).map(drop)
    }

    /// Kills it while it has the first wave, but not the route.
    fn lose_the_new_cluster(&mut self) -> anyhow::Result<()> {
        let [old, new] = &mut self.site.clusters;
        let line = format!(
            "gateway --bootstrap-server {} --target {1} --fail-over-from {1}",
            old.bootstrap(),
            new.bootstrap()
        );
        (1..=2).try_for_each(|id| new.kill(id))?;
        self.write("post", "letters", RECORD)?.success()?;
        // The old cluster's broker with the same id must not hide the outage from a moved application.
        wait_for("report of the outage", PATIENCE, || {
            let response = call_as(&self.site.gateway, "clerk", 3, &greeting("kgo", "v1.22.3"))?;
            Ok((response.error_code == COORDINATOR_NOT_AVAILABLE).then_some(()))
        })?;
        let mut command = Command::new(programs::verbatim()?);
        command.args(line.split(' '));
        let ended = Migrating::start(command)?.end(0)?;
        let result = ended.last("failed-over")?;
        let lost = each(result, "/result/offsets").filter_map(|one| one.get("topic"));
        ensure!(lost.eq(["reports"]) && each(result, "/result/missing_topics").eq(["born-new"]), "{result}");
        for client_id in ["clerk", "stranger"] {
            self.write(client_id, "notes", RECORD)?.success()?;
        }
        ensure!(self.site.gateway.metric("verbatim_gateway_moved_waves")? == 0);
        Ok(())
    }

    fn migrate(&self, options: &str, code: i32) -> anyhow::Result<Ended> {
        self.site
            .migrate(&format!("--groups .* {options}"))?
            .end(code)
            .with_context(|| format!("with `{options}`"))
    }

    fn until_planned(&self, options: &str) -> anyhow::Result<()> {
        let mut problems = Vec::new();
        let planned = wait_for("plan", PATIENCE, || {
            let ended =
                self.site.migrate(&format!("--groups .* --dry-run {options}"))?.end_with_any(&[0, 1])?;
            problems = Vec::from_iter(each(ended.last("migration-plan")?, "/problems").cloned());
            Ok(problems.is_empty().then_some(()))
        });
        planned.with_context(|| format!("{problems:?}"))
    }

    fn until_problem(&self, part: &str) -> anyhow::Result<()> {
        wait_for(part, PATIENCE, || Ok(self.site.gateway.get("/status.json")?.1.contains(part).then_some(())))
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
            ("risk", "must move first, or in the same wave: check, count, lake, mail"),
            ("lakr", "no gateway has seen the application lakr"),
            ("9", "the plan has no wave 9"),
            ("4", "must move before wave 4"),
            ("topic:reports --exclude reports", "this wave needs reports"),
            ("lake --exclude limited-audit", "this wave needs limited-audit"),
            ("lake", "has no direct copy of limited-answers"),
        ] {
            self.migrate(&format!("--wave {wave} --yes"), 1)?.says(&[reason])?;
        }
        ensure!(self.site.gateway.metric("verbatim_gateway_switches")? == 0);
        Ok(())
    }

    fn the_wrong_side_is_refused(&self) -> anyhow::Result<()> {
        let gateway = &self.site.gateway;
        for (client_id, topic) in [("stranger", "notes"), ("clerk", "letters")] {
            let refused = self.write(client_id, topic, RECORD)?;
            ensure!(
                refused.to_string().contains("Policy violation") && self.records(topic) == [Some(1); 2],
                "{refused}"
            );
            self.until_problem(&format!("cannot write to the topic {topic}"))?;
        }
        self.write("monthly", "reports", RECORD)?.success()?;
        ensure!(self.records("reports") == [Some(0), Some(1)]);
        let deletion =
            DeleteTopicsRequest::default().with_topic_names(vec![name("letters")]).with_timeout_ms(60_000);
        let results = call_as(gateway, "clerk", 4, &deletion)?.responses;
        ensure!(results.iter().map(|one| one.error_code).eq([POLICY_VIOLATION]), "{results:?}");
        let join = JoinGroupRequest::default().with_group_id(GroupId("limited-lake".into()));
        ensure!(Wire::connect(gateway.broker(1)?)?.call(4, &join).is_err());
        self.until_problem("cannot use the group limited-lake")?;
        let deletion = DeleteGroupsRequest::default().with_groups_names(vec![join.group_id]);
        ensure!(Wire::connect(gateway.broker(1)?)?.call(1, &deletion).is_err());
        ensure!(gateway.metric("verbatim_gateway_misplaced_requests_total")? >= 5);
        Ok(())
    }

    fn new_topics_stay_with_their_writers(&self) -> anyhow::Result<()> {
        self.write("clerk", "born-new", RECORD)?.success()?;
        self.write("post", "born-old", RECORD)?.success()?;
        let timely = "born-new -X topic.metadata.propagation.max.ms=1000 -X message.timeout.ms=3000";
        ensure!(self.write("post", timely, RECORD)?.success().is_err());
        ensure!(self.write("clerk", &timely.replace("new", "old"), RECORD)?.success().is_err());
        ensure!(self.records("born-new") == [None, Some(1)] && self.records("born-old")[0] == Some(1));
        Ok(())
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
