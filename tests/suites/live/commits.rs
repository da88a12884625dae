//! A member with `group.protocol=consumer` repeats an early commit after its last one, as librdkafka does after an error.

use super::raw;
use super::runbooks::wait_for_status;
use crate::gateway::wire::{Wire, name};
use anyhow::ensure;
use std::thread;
use std::time::{Duration, Instant};
use verbatim_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use verbatim_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use verbatim_protocol::messages::{
    ConsumerGroupHeartbeatRequest, GroupId, OffsetCommitRequest, OffsetFetchRequest,
};
use verbatim_tests::gateway::Gateway;
use verbatim_tests::migration::PATIENCE;
use verbatim_tests::migration::live::{EVERYTHING, INPUT, Site};
use verbatim_tests::wait_for;

const GROUP: &str = "limited-retried";
const LEASE: Duration = Duration::from_secs(30);
const REBALANCE_IN_PROGRESS: i16 = 27;

struct Member(ConsumerGroupHeartbeatRequest);

pub(super) fn a_late_retry_does_not_undo_the_last_commit(site: &mut Site) -> anyhow::Result<()> {
    let first = &mut raw::connect(&site.gateways[0])?;
    let second = &mut raw::connect(&site.gateways[1])?;
    let mut member = Member::new();
    member.wait_for_topics(first, 1)?;
    member.commit(first, [4, 4], [0, 0])?;
    let command = site.migrate(&format!("{EVERYTHING} --yes"))?;
    member.wait_for_topics(first, 0)?;
    // The application has gone back before the switch, which must be possible.
    member.commit(first, [2, 2], [0, 0])?;
    wait_for_status(site, "switches", &(site.switches + 1).into())?;
    // A commit waits only briefly for the news of other gateways.
    wait_for_read(&site.gateways[1])?;
    member.commit(second, [1, 3], [REBALANCE_IN_PROGRESS, 0])?;
    first.call(1, &member.0.clone().with_member_epoch(-1))?;
    site.count_switch(&command.end(0)?)?;
    let request = OffsetFetchRequest::default().with_group_id(GroupId(GROUP.into())).with_topics(None);
    let found = first.call(7, &request)?.topics.into_iter().flat_map(|topic| topic.partitions);
    let mut found = Vec::from_iter(found.map(|one| (one.partition_index, one.committed_offset)));
    found.sort_unstable();
    ensure!(found == [(0, 2), (1, 3)], "the group continues at {found:?}");
    // No migration would return to a cluster where the group is ahead.
    Member(member.0.with_member_id("".into()).with_member_epoch(-1)).commit(first, [4, 4], [0, 0])
}

/// Waits until a gateway has read all that is in its topic now. Its lease counts from the beginning of its last read.
fn wait_for_read(gateway: &Gateway) -> anyhow::Result<()> {
    let began = Instant::now();
    wait_for("new lease", PATIENCE, || {
        let end = began.elapsed() + Duration::from_secs(gateway.metric("verbatim_gateway_lease_seconds")?);
        Ok((end > LEASE).then_some(()))
    })
}

impl Member {
    fn new() -> Self {
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId(GROUP.into()))
            .with_member_id("retrying".into())
            .with_rebalance_timeout_ms(60_000)
            .with_subscribed_topic_names(Some(vec![name(INPUT)]))
            .with_topic_partitions(Some(Vec::new()));
        Self(request)
    }

    /// Sends heartbeats until it is assigned this number of topics. The next one confirms them.
    fn wait_for_topics(&mut self, wire: &mut Wire, count: usize) -> anyhow::Result<()> {
        wait_for("assignment", 3 * PATIENCE, || {
            thread::sleep(Duration::from_millis(200));
            let response = wire.call(1, &self.0)?;
            ensure!(response.error_code == 0, "{response:?}");
            self.0.member_epoch = response.member_epoch;
            let Some(assigned) = response.assignment else { return Ok(None) };
            let owned = assigned.topic_partitions.into_iter().map(|topic| {
                TopicPartitions::default().with_topic_id(topic.topic_id).with_partitions(topic.partitions)
            });
            Ok((self.0.topic_partitions.insert(owned.collect()).len() == count).then_some(()))
        })
    }

    fn commit(&self, wire: &mut Wire, offsets: [i64; 2], codes: [i16; 2]) -> anyhow::Result<()> {
        let partitions = (0..).zip(offsets).map(|(index, offset)| {
            OffsetCommitRequestPartition::default().with_partition_index(index).with_committed_offset(offset)
        });
        let topic =
            OffsetCommitRequestTopic::default().with_name(name(INPUT)).with_partitions(partitions.collect());
        let request = OffsetCommitRequest::default()
            .with_group_id(self.0.group_id.clone())
            .with_member_id(self.0.member_id.clone())
            .with_generation_id_or_member_epoch(self.0.member_epoch)
            .with_topics(vec![topic]);
        let results = wire.call(9, &request)?.topics.into_iter().flat_map(|topic| topic.partitions);
        let mut results = Vec::from_iter(results.map(|one| (one.partition_index, one.error_code)));
        results.sort_unstable();
        ensure!(results == Vec::from_iter((0..).zip(codes)), "the commit of {offsets:?}: {results:?}");
        Ok(())
    }
}
