//! A member of a classic group, which reads committed records and commits its positions.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use verbatim_batch::Header;
use verbatim_protocol::ErrorCode;
use verbatim_protocol::error::describe;
use verbatim_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use verbatim_protocol::messages::fetch_response::PartitionData;
use verbatim_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use verbatim_protocol::messages::leave_group_request::MemberIdentity;
use verbatim_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use verbatim_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use verbatim_protocol::messages::{
    FetchRequest, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest,
    OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest, SyncGroupRequest,
};
use verbatim_protocol::protocol::StrBytes;

use super::{Client, wait};
use crate::applications::GROUP;
use crate::kafka::clients::Role;
use crate::kafka::{Partition, log, message, text};
use crate::live::board::{Reading, Report, board};
use crate::oracle::Violation;
use crate::scenario::{pick, within};
use crate::system::{Ms, now};

/// The timeout of sessions and of rebalances.
const SESSION: i32 = 45_000;
const HEARTBEAT_INTERVAL: Ms = 1_000;
const READ_COMMITTED: i8 = 1;

struct Consumer {
    client: Client,
    id: StrBytes,
    /// It is -1 until the coordinator has accepted this id.
    generation: i32,
    positions: BTreeMap<Partition, i64>,
}

/// The member must join again.
struct Rebalance;

pub(super) async fn run(client: Client) {
    let mut consumer =
        Consumer { client, id: StrBytes::default(), generation: -1, positions: BTreeMap::new() };
    if consumer.client.role != Role::Visitor {
        return consumer.stay(Ms::MAX).await;
    }
    loop {
        consumer.client.rest(6_000).await;
        if board(|board| board.visits.checked_sub(1).map(|left| board.visits = left)).is_some() {
            let stay = within(&mut consumer.client.random, 0..4_000);
            consumer.stay(now() + stay).await;
            consumer.leave().await;
        }
    }
}

impl Consumer {
    async fn stay(&mut self, until: Ms) {
        loop {
            if self.join().await.is_ok() && self.poll(until).await.is_ok() {
                return;
            }
        }
    }

    async fn poll(&mut self, until: Ms) -> Result<(), Rebalance> {
        self.resume().await;
        let mut heard = now();
        while now() < until {
            self.client.pause(1_000).await;
            if now() - heard > HEARTBEAT_INTERVAL || self.client.random.one_in(4) {
                let request = message!(HeartbeatRequest {
                    group_id: text(GROUP),
                    member_id: self.id.clone(),
                    generation_id: self.generation
                });
                let response = self.client.ask_coordinator(4, &request, |response| response.error_code).await;
                self.check(response.error_code, "Heartbeat").await?;
                heard = now();
            }
            if !self.positions.is_empty() {
                let partition =
                    pick(&mut self.client.random, &Vec::from_iter(self.positions.keys().cloned()));
                self.fetch(&partition).await;
                self.commit(partition).await?;
            }
        }
        Ok(())
    }

    async fn check(&mut self, code: i16, request: &str) -> Result<(), Rebalance> {
        match ErrorCode::from_number(code) {
            Some(ErrorCode::RebalanceInProgress) => Err(Rebalance),
            Some(error @ (ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration)) => {
                if std::mem::replace(&mut self.generation, -1) >= 0 {
                    self.client.report(Report::Expelled(format!("{} for {request}", describe(code))));
                }
                if error == ErrorCode::UnknownMemberId {
                    self.id = StrBytes::default();
                }
                self.client.wait_for_retry().await;
                Err(Rebalance)
            }
            _ => {
                self.client.expect_success(code, request).await;
                Ok(())
            }
        }
    }

    async fn join(&mut self) -> Result<(), Rebalance> {
        // The default of Java. The visitor is a later version of the application.
        let assignors = ["range", "cooperative-sticky"];
        let protocols = assignors[usize::from(self.client.role == Role::Visitor)..].iter().map(|name| {
            message!(JoinGroupRequestProtocol { name: text(name), metadata: self.client.role.name().into() })
        });
        let request = message!(JoinGroupRequest {
            group_id: text(GROUP),
            member_id: self.id.clone(),
            session_timeout_ms: SESSION,
            rebalance_timeout_ms: SESSION,
            protocol_type: text("consumer"),
            protocols: protocols.collect(),
        });
        let partitions = self.client.partitions().await;
        let usual = std::mem::replace(&mut self.client.connections.timeout, Ms::from(SESSION) + 5_000);
        let joined = self.client.ask_coordinator(7, &request, |response| response.error_code).await;
        self.client.connections.timeout = usual;
        if joined.error_code == ErrorCode::MemberIdRequired.number() {
            self.id = joined.member_id;
            return Err(Rebalance);
        }
        self.check(joined.error_code, "JoinGroup").await?;
        self.id = joined.member_id.clone();
        self.generation = joined.generation_id;
        let request = message!(SyncGroupRequest {
            group_id: text(GROUP),
            member_id: self.id.clone(),
            generation_id: self.generation,
            assignments: assign(&joined, &partitions),
        });
        let synced = self.client.ask_coordinator(4, &request, |response| response.error_code).await;
        self.check(synced.error_code, "SyncGroup").await?;
        self.positions =
            partitions.into_iter().filter(|one| has(&synced.assignment, one)).map(|one| (one, 0)).collect();
        self.client.report(Report::Count("clients: assignments"));
        Ok(())
    }

    /// Continues at the committed offsets.
    async fn resume(&mut self) {
        let acknowledged = board(|board| board.commits.clone());
        let request = message!(OffsetFetchRequest { group_id: text(GROUP), topics: None });
        let response = self.client.ask_coordinator(7, &request, |response| response.error_code).await;
        self.client.expect_success(response.error_code, "OffsetFetch").await;
        for (partition, position) in &mut self.positions {
            let topics = response.topics.iter().filter(|topic| **topic.name == *partition.topic);
            let found =
                topics.flat_map(|topic| &topic.partitions).find(|one| one.partition_index == partition.index);
            *position = found.map_or(-1, |found| found.committed_offset);
            let expected = acknowledged[partition]..=board(|board| board.offered[partition]);
            if !expected.contains(position) {
                let text = format!("resumes {partition} at {position} instead of {expected:?}");
                self.client.report(Report::Violation(Violation::WrongOffset, text));
            }
        }
    }

    async fn fetch(&mut self, partition: &Partition) {
        let leader = self.client.leader(partition).await;
        let from = self.positions[partition];
        let asked = message!(FetchPartition {
            partition: partition.index,
            current_leader_epoch: leader.epoch,
            fetch_offset: from,
            partition_max_bytes: 1 << 20,
        });
        let request = message!(FetchRequest {
            max_wait_ms: 300,
            min_bytes: 1,
            isolation_level: READ_COMMITTED,
            topics: vec![message!(FetchTopic { topic: text(&partition.topic), partitions: vec![asked] })],
        });
        let response = self.client.connections.call(leader.port, 12, &request).await;
        match response.as_ref().map(|response| &response.responses[0].partitions[0]) {
            Some(data) if data.error_code == 0 => {
                let (reading, has_filler) = read(partition, from, data);
                if has_filler {
                    self.client.report(Report::Violation(
                        Violation::Filler,
                        format!("gets a filler of {partition}"),
                    ));
                }
                self.positions.insert(partition.clone(), reading.offsets.end);
                if !reading.offsets.is_empty() {
                    self.client.report(Report::Read(reading));
                }
            }
            refused => {
                self.client.has_old_leaders = true;
                if let Some(data) = refused {
                    self.client.back_off(data.error_code).await;
                }
            }
        }
    }

    async fn commit(&mut self, partition: Partition) -> Result<(), Rebalance> {
        let offset = self.positions[&partition];
        let raise = |all: &mut BTreeMap<Partition, i64>| {
            _ = all.insert(partition.clone(), offset.max(all[&partition]))
        };
        let one = message!(OffsetCommitRequestPartition {
            partition_index: partition.index,
            committed_offset: offset
        });
        let request = message!(OffsetCommitRequest {
            group_id: text(GROUP),
            member_id: self.id.clone(),
            generation_id_or_member_epoch: self.generation,
            topics: vec![message!(OffsetCommitRequestTopic {
                name: text(&partition.topic),
                partitions: vec![one]
            })],
        });
        board(|board| raise(&mut board.offered));
        let code = |response: &OffsetCommitResponse| response.topics[0].partitions[0].error_code;
        let response = self.client.ask_coordinator(8, &request, code).await;
        self.check(code(&response), "OffsetCommit").await?;
        board(|board| raise(&mut board.commits));
        Ok(())
    }

    async fn leave(&mut self) {
        let member = message!(MemberIdentity { member_id: std::mem::take(&mut self.id) });
        let request = message!(LeaveGroupRequest { group_id: text(GROUP), members: vec![member] });
        self.client.ask_coordinator(4, &request, |response| response.error_code).await;
        self.generation = -1;
        wait(HEARTBEAT_INTERVAL).await;
    }
}

/// Gives each generation other owners. An assignment is a list of partitions as text.
fn assign(joined: &JoinGroupResponse, partitions: &[Partition]) -> Vec<SyncGroupRequestAssignment> {
    let members = joined.members.len();
    let turn = usize::try_from(joined.generation_id).unwrap();
    let assignments = joined.members.iter().enumerate().map(|(place, member)| {
        let own = partitions.iter().skip((place + turn) % members).step_by(members);
        message!(SyncGroupRequestAssignment {
            member_id: member.member_id.clone(),
            assignment: Vec::from_iter(own.map(Partition::to_string)).join(" ").into(),
        })
    });
    assignments.collect()
}

pub(in crate::live) fn has(assignment: &Bytes, partition: &Partition) -> bool {
    String::from_utf8_lossy(assignment).split(' ').any(|one| one == partition.to_string())
}

/// Leaves out aborted records and fillers. Also returns true if there are fillers.
fn read(partition: &Partition, from: i64, data: &PartitionData) -> (Reading, bool) {
    let mut has_filler = false;
    let mut reading = Reading { partition: partition.clone(), offsets: from..from, records: Vec::new() };
    let mut ahead = data.aborted_transactions.clone().unwrap_or_default();
    let mut aborting = BTreeSet::new();
    let mut rest = data.records.as_deref().unwrap_or_default();
    while let Some(header) = Header::read(rest) {
        let batch = rest.split_off(..header.total_len().unwrap()).unwrap();
        reading.offsets.end = header.next_offset().unwrap();
        let begun = ahead.extract_if(.., |one| one.first_offset < reading.offsets.end);
        aborting.extend(begun.map(|one| one.producer_id.0));
        if header.attributes.is_control() {
            aborting.remove(&header.producer_id);
        } else if !(header.attributes.is_transactional() && aborting.contains(&header.producer_id)) {
            let records = log::records(batch).into_iter().filter(|record| record.offset >= from);
            let records = records.inspect(|record| has_filler |= record.is_filler());
            reading.records.extend(records.filter_map(|record| Some((record.offset, record.value?))));
        }
    }
    (reading, has_filler)
}
