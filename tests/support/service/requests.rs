//! Imitates the differences in the protocol.

use super::clients::PRODUCE_MIN;
use super::{Acls, Link};
use anyhow::Context;
use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use std::time::Duration;
use verbatim_batch::frames;
use verbatim_protocol::messages::api_versions_response::ApiVersion;
use verbatim_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use verbatim_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use verbatim_protocol::messages::{
    AddPartitionsToTxnRequest, ApiVersionsRequest, ApiVersionsResponse, DeleteRecordsRequest,
    DeleteRecordsResponse, DescribeClusterRequest, EndTxnRequest, FetchRequest, FindCoordinatorRequest,
    InitProducerIdRequest, InitProducerIdResponse, MetadataRequest, WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
};
use verbatim_protocol::protocol::{Encodable as _, Message as _, Request, StrBytes};
use verbatim_protocol::{ApiKey, ErrorCode};

const CONCURRENT_TRANSACTIONS: i16 = 51;
/// The first version of Fetch whose response can have the address of a new leader (KIP-951).
const FETCH_WITH_LEADERS: i16 = 16;
/// The versions of Produce, EndTxn and TxnOffsetCommit that a cluster with the feature `transaction.version` has (KIP-890).
const NEW_TRANSACTIONS: [(i16, i16); 3] = [(0, 12), (26, 5), (28, 5)];

pub(super) type Answer<R> = anyhow::Result<<R as Request>::Response>;

/// The reaction to a request.
pub(super) enum Reply {
    Frame(Bytes),
    Nothing,
    Close,
}

impl Link {
    pub(super) fn answer(&mut self, frame: Bytes) -> anyhow::Result<Reply> {
        let mut head = frame.clone();
        let key = head.try_get_i16()?;
        let version = head.try_get_i16()?;
        let offered = self.shared.profile.offered(key);
        let greeting_max = ApiVersionsRequest::VERSIONS.max.min(*offered.end());
        let is_too_new = key == ApiVersionsRequest::KEY && version > greeting_max;
        if is_too_new && !self.shared.profile.closes_at_new_greeting {
            return too_new(head, greeting_max).map(Reply::Frame);
        }
        if is_too_new || !offered.contains(&version) {
            self.shared.refuse(&format!("version {version} of API {key}"));
            return Ok(Reply::Close);
        }
        *self.shared.state().requests.entry(key).or_default() += 1;
        match ApiKey::from_number(key) {
            Some(ApiKey::Produce) if version >= PRODUCE_MIN => self.produce(frame, version),
            _ => self.respond(key, version, frame).map(Reply::Frame),
        }
    }

    fn respond(&mut self, key: i16, version: i16, frame: Bytes) -> anyhow::Result<Bytes> {
        let profile = &self.shared.profile;
        let has_own_acls = profile.acls != Acls::Kafka;
        let protects = !profile.protected.is_empty();
        let holds_batches = !self.shared.state().held_from.is_empty();
        let api = ApiKey::from_number(key);
        let request = (frame, version);
        let is_held_back =
            api.is_some_and(|api| profile.denied.contains(&api) || profile.dropped.contains(&api));
        match api {
            Some(ApiKey::ApiVersions) => self.with(request, Self::api_versions),
            Some(ApiKey::SaslHandshake) if profile.has_own_login => self.with(request, Self::handshake),
            Some(ApiKey::SaslAuthenticate) if profile.has_own_login || self.is_above_rate => {
                self.with(request, Self::authenticate)
            }
            Some(ApiKey::Metadata) => self.with(request, Self::metadata),
            Some(ApiKey::DescribeCluster) => self.with(request, Self::describe_cluster),
            Some(ApiKey::FindCoordinator) => self.with(request, Self::find_coordinator),
            Some(ApiKey::InitProducerId) => self.with(request, Self::init_producer_id),
            Some(ApiKey::CreateTopics) => self.with(request, Self::create_topics),
            Some(ApiKey::DescribeConfigs) => self.with(request, Self::describe_configs),
            Some(ApiKey::IncrementalAlterConfigs) => self.with(request, Self::alter_configs),
            Some(ApiKey::Fetch) if profile.needs_rack => self.with(request, Self::fetch),
            Some(ApiKey::Fetch) if holds_batches => self.with(request, Self::fetch_some),
            Some(ApiKey::Fetch) if version >= FETCH_WITH_LEADERS => self.with(request, Self::fetch_all),
            Some(ApiKey::DeleteRecords) if is_held_back => self.with(request, Self::delete_records),
            Some(ApiKey::DeleteRecords) if protects => self.with(request, Self::trim_topics),
            Some(ApiKey::DeleteTopics) if protects => self.with(request, Self::delete_topics),
            Some(ApiKey::DescribeProducers) if is_held_back => self.with(request, Self::describe_producers),
            Some(ApiKey::JoinGroup) if profile.session_max_ms < i32::MAX => {
                self.with(request, Self::join_group)
            }
            Some(ApiKey::CreateAcls) if has_own_acls => self.with(request, Self::create_acls),
            Some(ApiKey::DescribeAcls) if has_own_acls => self.with(request, Self::describe_acls),
            Some(ApiKey::DeleteAcls) if has_own_acls => self.with(request, Self::delete_acls),
            Some(ApiKey::WriteTxnMarkers) if is_held_back => self.with(request, Self::write_markers),
            // Mirrors send this request all the time, and their connection has the login that a reset needs.
            Some(ApiKey::ListOffsets) if profile.resets_configs => {
                self.reset_configs()?;
                self.broker.pass(&request.0)
            }
            None if key == AddPartitionsToTxnRequest::KEY && profile.opens_transactions => {
                self.with(request, Self::add_partitions)
            }
            _ => self.broker.pass(&request.0),
        }
    }

    fn with<R: Request>(
        &mut self,
        (frame, version): (Bytes, i16),
        handle: fn(&mut Self, R) -> Answer<R>,
    ) -> anyhow::Result<Bytes> {
        let request = self.broker.decode(frame, version)?;
        let response = handle(self, request)?;
        self.broker.encode(&response)
    }

    fn api_versions(&mut self, request: ApiVersionsRequest) -> Answer<ApiVersionsRequest> {
        let mut response = self.broker.forward(&request)?;
        let profile = &self.shared.profile;
        if NEW_TRANSACTIONS.iter().any(|(key, version)| !profile.offered(*key).contains(version)) {
            response.supported_features.retain(|one| one.name.as_str() != "transaction.version");
            response.finalized_features.retain(|one| one.name.as_str() != "transaction.version");
        }
        response.api_keys.retain_mut(|api| {
            let offered = profile.offered(api.api_key);
            api.min_version = api.min_version.max(*offered.start());
            api.max_version = api.max_version.min(*offered.end());
            // The relay decodes some requests, which newer clients would send in versions that it does not know.
            let decodable = ApiKey::from_number(api.api_key).map_or(i16::MAX, |key| key.api().max);
            api.max_version = api.max_version.min(decodable);
            api.max_version >= api.min_version
        });
        Ok(response)
    }

    fn metadata(&mut self, request: MetadataRequest) -> Answer<MetadataRequest> {
        let mut response = self.broker.forward(&request)?;
        for topic in &response.topics {
            self.shared.state().names.extend(topic.name.clone().map(|name| (topic.topic_id, name)));
            let names = [topic.name.clone().unwrap_or_default().to_string(), topic.topic_id.to_string()];
            for one in &topic.partitions {
                let leader = response.brokers.iter().find(|broker| broker.node_id == one.leader_id);
                let port = leader.map_or(-1, |leader| leader.port);
                self.shared
                    .state()
                    .leaders
                    .extend(names.clone().map(|name| ((name, one.partition_index), port)));
            }
        }
        response.brokers.iter_mut().for_each(|broker| self.redirect(&mut broker.port));
        response.cluster_id.iter_mut().for_each(|id| self.rename(id));
        Ok(response)
    }

    fn describe_cluster(&mut self, request: DescribeClusterRequest) -> Answer<DescribeClusterRequest> {
        let mut response = self.broker.forward(&request)?;
        response.brokers.iter_mut().for_each(|broker| self.redirect(&mut broker.port));
        self.rename(&mut response.cluster_id);
        Ok(response)
    }

    fn find_coordinator(&mut self, request: FindCoordinatorRequest) -> Answer<FindCoordinatorRequest> {
        let mut response = self.broker.forward(&request)?;
        self.redirect(&mut response.port);
        response.coordinators.iter_mut().for_each(|one| self.redirect(&mut one.port));
        Ok(response)
    }

    pub(super) fn redirect(&self, port: &mut i32) {
        *port = self.shared.fronts.get(port).map_or(*port, |front| front.port().into());
    }

    fn rename(&self, id: &mut StrBytes) {
        *id = format!("{}{id}", self.shared.profile.id_prefix).into();
    }

    fn init_producer_id(&mut self, request: InitProducerIdRequest) -> Answer<InitProducerIdRequest> {
        let code = ErrorCode::NotCoordinator;
        let refused = self.shared.state().refusals.iter().filter(|one| *one == code.name()).count();
        if request.transactional_id.is_none() || refused >= self.shared.profile.early_transactions {
            return self.broker.forward(&request);
        }
        self.shared.refuse(code.name());
        Ok(InitProducerIdResponse::default().with_error_code(code.number()))
    }

    fn fetch_all(&mut self, request: FetchRequest) -> Answer<FetchRequest> {
        let mut response = self.broker.forward(&request)?;
        response.node_endpoints.iter_mut().for_each(|leader| self.redirect(&mut leader.port));
        Ok(response)
    }

    fn fetch_some(&mut self, request: FetchRequest) -> Answer<FetchRequest> {
        let mut response = self.fetch_all(request)?;
        let offsets = self.shared.state().held_from.clone();
        for partition in response.responses.iter_mut().flat_map(|topic| &mut topic.partitions) {
            let held_from =
                offsets.get(usize::try_from(partition.partition_index)?).map_or(i64::MAX, |at| *at);
            let Some(records) = &mut partition.records else { continue };
            let held = frames(records).find(|batch| batch.prefix().base_offset >= held_from);
            let Some(at) = held.map(|batch| batch.range().start) else { continue };
            records.truncate(at);
            // An empty response would prove a gap.
            if at == 0 {
                partition.error_code = ErrorCode::OffsetNotAvailable.number();
            }
        }
        Ok(response)
    }

    fn fetch(&mut self, request: FetchRequest) -> Answer<FetchRequest> {
        let has_rack = !request.rack_id.is_empty();
        let mut response = self.fetch_all(request)?;
        for topic in response.responses.iter_mut().filter(|_| !has_rack) {
            let name =
                if topic.topic.is_empty() { topic.topic_id.to_string() } else { topic.topic.to_string() };
            for one in &mut topic.partitions {
                let leader = self.shared.state().leaders.get(&(name.clone(), one.partition_index)).copied();
                if leader.is_some_and(|port| port != self.port) {
                    self.shared.refuse("Fetch without a rack");
                    one.error_code = ErrorCode::NotLeaderOrFollower.number();
                    one.records = Some(Bytes::new());
                }
            }
        }
        Ok(response)
    }

    fn delete_records(&mut self, request: DeleteRecordsRequest) -> Answer<DeleteRecordsRequest> {
        self.shared.refuse("DeleteRecords");
        let is_dropped = self.shared.profile.dropped.contains(&ApiKey::DeleteRecords);
        let code = if is_dropped { ErrorCode::None } else { ErrorCode::PolicyViolation };
        let refused = DeleteRecordsPartitionResult::default().with_error_code(code.number());
        let topics = request.topics.into_iter().map(|topic| {
            let partitions =
                topic.partitions.iter().map(|one| refused.clone().with_partition_index(one.partition_index));
            DeleteRecordsTopicResult::default().with_partitions(partitions.collect()).with_name(topic.name)
        });
        Ok(DeleteRecordsResponse::default().with_topics(topics.collect()))
    }

    fn write_markers(&mut self, request: WriteTxnMarkersRequest) -> Answer<WriteTxnMarkersRequest> {
        self.shared.refuse("WriteTxnMarkers");
        let result = |name: &str, index: i32| {
            let code = match self.shared.profile.dropped.contains(&ApiKey::WriteTxnMarkers) {
                false => ErrorCode::ClusterAuthorizationFailed,
                true if self.shared.state().leaders.contains_key(&(name.to_owned(), index)) => {
                    ErrorCode::None
                }
                true => ErrorCode::UnknownTopicOrPartition,
            };
            WritableTxnMarkerPartitionResult::default()
                .with_partition_index(index)
                .with_error_code(code.number())
        };
        let markers = request.markers.iter().map(|marker| {
            let topics = marker.topics.iter().map(|topic| {
                let partitions = topic.partition_indexes.iter().map(|index| result(&topic.name, *index));
                WritableTxnMarkerTopicResult::default()
                    .with_name(topic.name.clone())
                    .with_partitions(partitions.collect())
            });
            WritableTxnMarkerResult::default()
                .with_producer_id(marker.producer_id)
                .with_topics(topics.collect())
        });
        Ok(WriteTxnMarkersResponse::default().with_markers(markers.collect()))
    }

    /// Lets the beginning of a transaction take an offset, by a whole transaction before it.
    fn add_partitions(&mut self, request: AddPartitionsToTxnRequest) -> Answer<AddPartitionsToTxnRequest> {
        let add = |link: &mut Self| {
            crate::wait_for("end of the last transaction", Duration::from_secs(30), || {
                let response = link.broker.forward(&request)?;
                let topic = response.results_by_topic_v3_and_below.first();
                let code = topic
                    .and_then(|topic| topic.results_by_partition.first())
                    .context("no result")?
                    .partition_error_code;
                Ok((code != CONCURRENT_TRANSACTIONS).then_some((code, response)))
            })
        };
        let (code, response) = add(self)?;
        if code != 0 {
            return Ok(response);
        }
        let end = EndTxnRequest::default()
            .with_transactional_id(request.v3_and_below_transactional_id.clone())
            .with_producer_id(request.v3_and_below_producer_id)
            .with_producer_epoch(request.v3_and_below_producer_epoch);
        self.broker.call(&end.with_committed(true), 3)?;
        Ok(add(self)?.1)
    }
}

/// Returns the response to an ApiVersions request that is too new. `rest` begins at its correlation id.
fn too_new(mut rest: Bytes, highest: i16) -> anyhow::Result<Bytes> {
    let mut frame = BytesMut::new();
    frame.put_i32(rest.try_get_i32()?);
    let known = ApiVersion::default().with_api_key(ApiVersionsRequest::KEY).with_max_version(highest);
    let response = ApiVersionsResponse::default().with_error_code(ErrorCode::UnsupportedVersion.number());
    response.with_api_keys(vec![known]).encode(&mut frame, 0)?;
    Ok(frame.freeze())
}
