//! The only member of a group with `group.protocol=consumer`. Like librdkafka, it commits only in partitions that have had a record.

use super::client::{Client, Seen, To};
use super::steps::{Generation, PARTITIONS};
use super::topics::{COMMITTED, EARLIEST, FED, LATEST, commit, committed};
use crate::gateway::wire::name;
use anyhow::{Context as _, ensure};
use verbatim_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use verbatim_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use verbatim_protocol::messages::{ConsumerGroupHeartbeatRequest, GroupId, OffsetFetchRequest};
use verbatim_tests::migration::PATIENCE;
use verbatim_tests::wait_for;

pub(super) const GROUP: &str = "consumer";
const FENCED_MEMBER_EPOCH: i16 = 110;

pub(super) struct Member {
    /// Its next heartbeat, with its epoch and partitions.
    heartbeat: ConsumerGroupHeartbeatRequest,
    reset: i64,
    positions: [Option<i64>; PARTITIONS],
}

impl Member {
    pub(super) fn new(client: &Client, from_latest: bool) -> Self {
        let heartbeat = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId(client.name(GROUP).into()))
            .with_member_id(client.name("member").into())
            .with_rebalance_timeout_ms(900_000)
            .with_subscribed_topic_names(Some(vec![name(&client.name(FED))]))
            .with_topic_partitions(Some(Vec::new()));
        Self { heartbeat, reset: if from_latest { LATEST } else { EARLIEST }, positions: Default::default() }
    }

    /// Sends heartbeats until it keeps all partitions. It looks for its positions whenever it gets them.
    pub(super) fn follow_coordinator(&mut self, client: &mut Client) -> anyhow::Result<()> {
        wait_for("assignment", PATIENCE, || {
            let had_all = self.owned() == PARTITIONS;
            let response =
                client.call(&self.coordinator(), (1, &self.heartbeat), |response| response.error_code)?;
            ensure!([0, FENCED_MEMBER_EPOCH].contains(&response.error_code), "{response:?}");
            ensure!(response.error_code == 0 || self.owned() == 0, "it has lost its partitions");
            self.heartbeat.member_epoch = if response.error_code == 0 { response.member_epoch } else { 0 };
            if let Some(assigned) = response.assignment {
                let owned = assigned.topic_partitions.into_iter().map(|topic| {
                    TopicPartitions::default().with_topic_id(topic.topic_id).with_partitions(topic.partitions)
                });
                self.heartbeat.topic_partitions = Some(owned.collect());
            }
            if self.owned() == 0 {
                self.positions = Default::default();
            }
            Ok((had_all && self.owned() == PARTITIONS).then_some(()))
        })?;
        for partition in 0..PARTITIONS {
            if self.positions[partition].is_none() {
                let committed = self.committed(client, partition)?;
                self.positions[partition] = Some(self.in_range(client, partition, committed)?);
            }
        }
        Ok(())
    }

    pub(super) fn poll(&mut self, client: &mut Client) -> anyhow::Result<Vec<Seen>> {
        self.follow_coordinator(client)?;
        let topic = client.name(FED);
        let mut seen = Vec::new();
        for partition in 0..PARTITIONS {
            let position =
                self.in_range(client, partition, self.positions[partition].context("no position")?)?;
            let (records, end) = client.read(&topic, partition, position)?;
            self.positions[partition] = Some(end);
            seen.extend(
                (!records.is_empty())
                    .then(|| self.commit_at(client, (&topic, partition), end, 0))
                    .transpose()?,
            );
            seen.push(Seen::new(0, records));
        }
        Ok(seen)
    }

    pub(super) fn commit(&self, client: &mut Client, epoch: Generation, offset: i64) -> anyhow::Result<Seen> {
        // Brokers differ in the earlier epochs that they accept (KIP-1251).
        self.commit_at(client, (&client.name(COMMITTED), 0), offset, (epoch == Generation::Wrong).into())
    }

    pub(super) fn leave(self, client: &mut Client) -> anyhow::Result<Seen> {
        let to = self.coordinator();
        let request = self.heartbeat.with_member_epoch(-1);
        let response = client.call(&to, (1, &request), |response| response.error_code)?;
        Ok(Seen::new(response.error_code, response.member_epoch))
    }

    /// Resets a position that the log does not have.
    fn in_range(&self, client: &mut Client, partition: usize, position: i64) -> anyhow::Result<i64> {
        let topic = client.name(FED);
        let is_lost = position < 0 || position < client.offset(&topic, partition, EARLIEST)?;
        if is_lost { client.offset(&topic, partition, self.reset) } else { Ok(position) }
    }

    fn committed(&self, client: &mut Client, partition: usize) -> anyhow::Result<i64> {
        let asked = OffsetFetchRequestTopic::default().with_name(name(&client.name(FED)));
        let request = OffsetFetchRequest::default()
            .with_group_id(self.heartbeat.group_id.clone())
            .with_topics(Some(vec![asked.with_partition_indexes(vec![partition.try_into()?])]));
        let response = client.call(&self.coordinator(), (7, &request), |response| response.error_code)?;
        let found = response.topics.iter().flat_map(|topic| &topic.partitions).next();
        Ok(found.context("no partition")?.committed_offset)
    }

    fn commit_at(
        &self,
        client: &mut Client,
        (topic, partition): (&str, usize),
        offset: i64,
        ahead: i32,
    ) -> anyhow::Result<Seen> {
        let request = commit(&self.heartbeat.group_id, topic, partition, offset)?
            .with_member_id(self.heartbeat.member_id.clone())
            .with_generation_id_or_member_epoch(self.heartbeat.member_epoch + ahead);
        Ok(Seen::new(committed(&client.call(&self.coordinator(), (9, &request), committed)?), ()))
    }

    fn owned(&self) -> usize {
        self.heartbeat.topic_partitions.iter().flatten().map(|topic| topic.partitions.len()).sum()
    }

    fn coordinator(&self) -> To {
        To::Group(self.heartbeat.group_id.to_string())
    }
}
