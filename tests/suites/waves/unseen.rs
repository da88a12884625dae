//! A moved application meets what no gateway has seen: a group that runs rarely, and a partition that was added at the old cluster.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use verbatim_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use verbatim_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use verbatim_protocol::messages::{
    CreatePartitionsRequest, FindCoordinatorRequest, GroupId, OffsetCommitRequest,
};
use verbatim_tests::migration::PATIENCE;
use verbatim_tests::migration::live::Plain;
use verbatim_tests::{bench, tools, wait_for};

use super::call_as;
use crate::gateway::wire::name;
use crate::runbooks::page::run_shell;

const GROUP: &str = "weekly";

#[test]
fn a_moved_application_keeps_its_commits() -> anyhow::Result<()> {
    let Some(_) = tools::find("kcat")? else { return Ok(()) };
    let Some(site) = Plain::start(1, [Duration::ZERO; 2])? else { return Ok(()) };
    let gateway = site.gateway.bootstrap();
    for (writer, topic) in [("shop", "orders"), ("clerk", "notes")] {
        run_shell(&format!("seq 3 | kcat -P -b {gateway} -X client.id={writer} -t {topic}"))?.success()?;
        wait_for("writer", PATIENCE, || {
            Ok(site.gateway.get("/status.json")?.1.contains(topic).then_some(()))
        })?;
    }
    site.move_wave("--wave clerk")?;
    a_rare_job_continues(&site)?;
    the_first_commit_for_a_new_partition_is_stored(&site)
}

fn a_rare_job_continues(site: &Plain) -> anyhow::Result<()> {
    let gateway = site.gateway.bootstrap();
    let old = site.clusters[0].bootstrap();
    let job = "-X client.id=clerk -X auto.offset.reset=earliest -c 1 -q -G monthly orders";
    let earlier = run_shell(&format!("kcat -b {old} {job}"))?.success()?;
    let later = run_shell(&format!("kcat -b {gateway} {job}"))?.success()?;
    ensure!([earlier.trim(), later.trim()] == ["1", "2"], "the job has read {earlier} and then {later}");
    Ok(())
}

/// Checks that the gateway hides that the placeholder lacks the partition, because some clients do not repeat a commit.
fn the_first_commit_for_a_new_partition_is_stored(site: &Plain) -> anyhow::Result<()> {
    let find = FindCoordinatorRequest::default().with_key(GROUP.into());
    wait_for("coordinator", PATIENCE, || {
        call_as(&site.gateway, "clerk", 3, &find)?;
        Ok((commit(site, 0)? == 0).then_some(()))
    })?;
    let old = bench::client(&site.clusters[0])?;
    let topic =
        CreatePartitionsTopic::default().with_name(name("orders")).with_count(2).with_assignments(None);
    old.call(&CreatePartitionsRequest::default().with_topics(vec![topic]).with_timeout_ms(60_000))?;
    wait_for("partition", PATIENCE, || Ok(old.latest(("orders", 1)).ok()))?;
    let code = commit(site, 1)?;
    ensure!(code == 0, "the commit has failed with the error {code}");
    Ok(())
}

/// Returns the error code.
fn commit(site: &Plain, index: i32) -> anyhow::Result<i16> {
    let partition = OffsetCommitRequestPartition::default().with_partition_index(index);
    let topic =
        OffsetCommitRequestTopic::default().with_name(name("orders")).with_partitions(vec![partition]);
    let request =
        OffsetCommitRequest::default().with_group_id(GroupId(GROUP.into())).with_topics(vec![topic]);
    let topics = call_as(&site.gateway, "clerk", 8, &request)?.topics;
    Ok(topics.iter().flat_map(|one| &one.partitions).next().context("no result")?.error_code)
}
