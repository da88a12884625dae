//! Decodes requests, passes them to their handlers, and encodes the responses.

use bytes::{BufMut as _, Bytes};
use verbatim_protocol::messages::{
    AddPartitionsToTxnRequest, DescribeClientQuotasResponse, DescribeTransactionsRequest,
    DescribeUserScramCredentialsResponse, EndTxnRequest, ProduceResponse, RequestHeader,
    SaslHandshakeResponse,
};
use verbatim_protocol::protocol::{Decodable, Encodable};
use verbatim_protocol::shape::Limits;
use verbatim_protocol::shape::transactions::{ADD_PARTITIONS_TO_TXN, DESCRIBE_TRANSACTIONS, END_TXN};
use verbatim_protocol::{ApiKey, ErrorCode, Request, Response, request, response};

use super::clients::Role;
use super::{Cluster, Context, Restriction, log};
use crate::system::{Ms, now};

/// A request on its way to its response.
pub(crate) struct Call {
    body: Body,
    version: i16,
    pub(crate) correlation_id: i32,
    /// The client for which a gateway has forwarded it.
    pub(crate) role: Option<Role>,
    begun: Option<Ms>,
}

/// The end of a request.
pub(crate) enum Answer {
    Frame(Bytes),
    /// A write with `acks=0` has no response. If it fails, the broker closes the connection and discards later requests.
    Silence,
    Closure,
}

enum Body {
    Listed(Box<Request>),
    AddPartitionsToTxn(AddPartitionsToTxnRequest),
    EndTxn(EndTxnRequest),
    DescribeTransactions(DescribeTransactionsRequest),
}

impl Call {
    pub(crate) fn decode(frame: &Bytes) -> Self {
        let (version, correlation_id, client_id, body) = match request::decode(frame, Limits::REQUEST) {
            Ok(request::Decoded { head, request }) => {
                (head.version, head.correlation_id, head.client_id, Body::Listed(request.into()))
            }

            Err(error) => {
                let rest = &mut frame.clone();
                let header = RequestHeader::decode(rest, 2).unwrap();
                let version = header.request_api_version;
                let body = match header.request_api_key {
                    ADD_PARTITIONS_TO_TXN => {
                        Body::AddPartitionsToTxn(Decodable::decode(rest, version).unwrap())
                    }
                    END_TXN => Body::EndTxn(Decodable::decode(rest, version).unwrap()),
                    DESCRIBE_TRANSACTIONS => {
                        Body::DescribeTransactions(Decodable::decode(rest, version).unwrap())
                    }
                    _ => panic!("{error}"),
                };
                (version, header.correlation_id, header.client_id, body)
            }
        };
        Self { body, version, correlation_id, role: client_id.and_then(|id| Role::named(&id)), begun: None }
    }

    fn name(&self) -> &'static str {
        match &self.body {
            Body::Listed(request) => request.key().name(),
            Body::AddPartitionsToTxn(_) => "AddPartitionsToTxn",
            Body::EndTxn(_) => "EndTxn",
            Body::DescribeTransactions(_) => "DescribeTransactions",
        }
    }

    /// Returns its name, except for writes to Verbatim's topics, which are `Route`, `Proposal` or `State`, for the
    /// appends of chains, which are `Link`, and for clients.
    pub(crate) fn kind(&self) -> &'static str {
        match self.role {
            Some(Role::Idempotent) if self.is_client_write() => return "IdempotentWrite",
            Some(_) => return "Client",
            None if self.is_unanswered() => return "Link",
            None => {}
        }
        match self.keys() {
            keys if keys.iter().any(|key| key.starts_with("switch/route/")) => "Route",
            keys if keys.iter().any(|key| key.ends_with("/claim")) => "Proposal",
            keys if keys.iter().any(|key| key.contains('/')) => "State",
            _ => self.name(),
        }
    }

    /// Returns true for a write with `acks=0`.
    fn is_unanswered(&self) -> bool {
        matches!(&self.body, Body::Listed(request) if matches!(&**request, Request::Produce(request) if request.acks == 0))
    }

    pub(crate) const fn has_begun(&self) -> bool {
        self.begun.is_some()
    }

    /// Returns true if it asks for all configs of a broker.
    pub(crate) fn describes_broker(&self) -> bool {
        const BROKER: i8 = 4;
        let Body::Listed(request) = &self.body else { return false };
        let Request::DescribeConfigs(request) = &**request else { return false };
        request.resources.iter().any(|one| one.resource_type == BROKER && one.configuration_keys.is_none())
    }

    pub(crate) fn is_client_write(&self) -> bool {
        self.role.is_some() && self.name() == "Produce"
    }

    /// Returns true if nothing but the order of its arrival protects the requests that its client has sent later.
    pub(crate) fn is_ordered(&self) -> bool {
        ["InitProducerId", "AddPartitionsToTxn", "EndTxn", "OffsetCommit", "JoinGroup"].contains(&self.name())
    }

    /// Returns the keys of the records that it writes.
    fn keys(&self) -> Vec<String> {
        let Body::Listed(request) = &self.body else { return Vec::new() };
        let Request::Produce(request) = &**request else { return Vec::new() };
        let batches =
            request.topic_data.iter().flat_map(|topic| &topic.partition_data).flat_map(|one| &one.records);
        batches.flat_map(|batch| log::records(batch)).filter_map(|record| record.key).collect()
    }

    /// Returns true if it is meant to change the cluster, and not only to test a permission.
    pub(crate) fn is_change(&self) -> bool {
        let Body::Listed(request) = &self.body else {
            return !matches!(self.body, Body::DescribeTransactions(_));
        };
        match &**request {
            Request::CreateTopics(request) => !request.validate_only,
            Request::CreatePartitions(request) => !request.validate_only,
            Request::IncrementalAlterConfigs(request) => !request.validate_only,
            Request::Produce(request) => request.topic_data[0].partition_data[0].index != i32::MAX,
            Request::DeleteRecords(request) => request.topics[0].partitions[0].partition_index != i32::MAX,
            Request::WriteTxnMarkers(request) => request.markers[0].topics[0].partition_indexes != [i32::MAX],
            other => matches!(
                other.key(),
                ApiKey::DeleteTopics
                    | ApiKey::CreateAcls
                    | ApiKey::DeleteAcls
                    | ApiKey::OffsetCommit
                    | ApiKey::OffsetDelete
                    | ApiKey::DeleteGroups
            ),
        }
    }
}

impl std::fmt::Display for Call {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(self.name())?;
        self.role.iter().try_for_each(|role| write!(out, " {} of {role:?}", self.correlation_id))?;
        let Body::Listed(request) = &self.body else { return Ok(()) };
        match &**request {
            Request::Produce(_) => self.keys().iter().try_for_each(|key| write!(out, " {key}")),
            Request::ListOffsets(request) => {
                request.topics.iter().try_for_each(|topic| write!(out, " {}", *topic.name))
            }
            Request::DescribeConfigs(request) => {
                request.resources.iter().try_for_each(|one| write!(out, " {}", one.resource_name))
            }
            _ => Ok(()),
        }
    }
}

impl Cluster {
    /// Returns `None` if the request waits and must be handled again.
    pub(crate) fn handle(&mut self, node: i32, call: &mut Call) -> Option<Answer> {
        let context = Context {
            node,
            version: call.version,
            role: call.role,
            waited: call.begun.map(|begun| now() - begun),
        };
        call.begun.get_or_insert(now());
        let frame = match &call.body {
            Body::Listed(request) => match self.respond(context, request)? {
                Response::Produce(response) if call.is_unanswered() => {
                    return Some(self.unanswered(&response));
                }
                response => response::encode(call.version, call.correlation_id, &response).unwrap(),
            },
            Body::AddPartitionsToTxn(request) => frame(call, &self.add_partitions_to_txn(context, request)),
            Body::EndTxn(request) => frame(call, &self.end_txn(context, request)),
            Body::DescribeTransactions(request) => frame(call, &self.describe_transactions(context, request)),
        };
        Some(Answer::Frame(frame))
    }

    fn unanswered(&self, response: &ProduceResponse) -> Answer {
        let mut results = response.responses.iter().flat_map(|topic| &topic.partition_responses);
        let has_failed = results.any(|one| one.error_code != 0);
        if has_failed && !self.has(Restriction::KeptConnections) { Answer::Closure } else { Answer::Silence }
    }

    fn respond(&mut self, context: Context, request: &Request) -> Option<Response> {
        Some(match request {
            Request::ApiVersions(_) => self.api_versions().into(),
            Request::CreateAcls(request) => self.create_acls(request).into(),
            Request::CreatePartitions(request) => self.create_partitions(request).into(),
            Request::CreateTopics(request) => self.create_topics(request).into(),
            Request::DeleteAcls(request) => self.delete_acls(request).into(),
            Request::DeleteGroups(request) => self.delete_groups(context, request).into(),
            Request::DeleteRecords(request) => self.delete_records(context, request).into(),
            Request::DeleteTopics(request) => self.delete_topics(request).into(),
            Request::DescribeAcls(request) => self.describe_acls(request).into(),
            Request::DescribeClientQuotas(_) => DescribeClientQuotasResponse::default().into(),
            Request::DescribeCluster(_) => self.describe_cluster().into(),
            Request::DescribeConfigs(request) => self.describe_configs(request).into(),
            Request::DescribeGroups(request) => self.describe_groups(context, request).into(),
            Request::DescribeLogDirs(_) => self.describe_log_dirs().into(),
            Request::DescribeProducers(request) => self.describe_producers(request).into(),
            Request::DescribeUserScramCredentials(_) => {
                DescribeUserScramCredentialsResponse::default().into()
            }
            Request::Fetch(request) => self.fetch(context, request)?.into(),
            Request::FindCoordinator(request) => self.find_coordinator(request).into(),
            Request::Heartbeat(request) => self.heartbeat(context, request).into(),
            Request::IncrementalAlterConfigs(request) => self.alter_configs(request).into(),
            Request::InitProducerId(request) => self.init_producer_id(context, request).into(),
            Request::JoinGroup(request) => self.join_group(context, request)?.into(),
            Request::LeaveGroup(request) => self.leave_group(context, request).into(),
            Request::ListGroups(request) => self.list_groups(context, request).into(),
            Request::ListOffsets(request) => self.list_offsets(context, request).into(),
            Request::Metadata(request) => self.metadata(request).into(),
            Request::OffsetCommit(request) => self.offset_commit(context, request).into(),
            Request::OffsetDelete(request) => self.offset_delete(context, request).into(),
            Request::OffsetFetch(request) => self.offset_fetch(context, request).into(),
            Request::OffsetForLeaderEpoch(request) => self.offset_for_leader_epoch(context, request).into(),
            Request::Produce(request) => self.produce(context, request).into(),
            Request::SaslHandshake(_) => {
                SaslHandshakeResponse::default().with_error_code(ErrorCode::IllegalSaslState.number()).into()
            }
            Request::SyncGroup(request) => self.sync_group(context, request)?.into(),
            Request::WriteTxnMarkers(request) => self.write_txn_markers(context, request).into(),
            other => panic!("{} is not simulated", other.key().name()),
        })
    }
}

fn frame(call: &Call, response: &impl Encodable) -> Bytes {
    let mut body = Vec::new();
    body.put_i32(call.correlation_id);
    body.put_u8(0);
    response.encode(&mut body, call.version).unwrap();
    [&u32::try_from(body.len()).unwrap().to_be_bytes()[..], &body].concat().into()
}
