//! Contains one file per API key, named by its number. Each begins with the supported versions, the behaviour
//! and the unsupported features.

mod acl_fields;
mod addresses;
mod auto_create;
mod broker_defaults;
mod configs;
mod copies;
mod forward;
mod from_image;
mod group_fields;
mod k00_produce;
mod k01_fetch;
mod k02_list_offsets;
mod k03_metadata;
mod k08_offset_commit;
mod k09_offset_fetch;
mod k10_find_coordinator;
mod k11_join_group;
mod k12_heartbeat;
mod k13_leave_group;
mod k14_sync_group;
mod k15_describe_groups;
mod k16_list_groups;
mod k17_sasl_handshake;
mod k18_api_versions;
mod k19_create_topics;
mod k20_delete_topics;
mod k21_delete_records;
mod k22_init_producer_id;
mod k23_offset_for_leader_epoch;
mod k27_write_txn_markers;
mod k29_describe_acls;
mod k30_create_acls;
mod k31_delete_acls;
mod k32_describe_configs;
mod k33_alter_configs;
mod k35_describe_log_dirs;
mod k36_sasl_authenticate;
mod k37_create_partitions;
mod k42_delete_groups;
mod k44_incremental_alter_configs;
mod k47_offset_delete;
mod k48_describe_client_quotas;
mod k49_alter_client_quotas;
mod k50_describe_user_scram_credentials;
mod k51_alter_user_scram_credentials;
mod k60_describe_cluster;
mod k61_describe_producers;
mod k66_list_transactions;
mod k74_list_config_resources;
mod k75_describe_topic_partitions;
mod names;
mod operations;
mod route;
mod size;
mod submissions;

use std::future::Future;
use std::sync::Arc;

use bytes::Bytes;
use verbatim_batch::{Attributes, Codec};
use verbatim_net::server::{
    Event, Reply, ReplyFuture, RequestContext, ScramKeys, ScramMechanism, Service, Unserved,
};
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::{ApiKey, Request, Response};

use self::addresses::Asked;
use self::size::TooLarge;
use crate::access::Access;
use crate::acls::Operation;
use crate::cluster::pass_on;
use crate::counters::Watch;
use crate::errors::ApiError;
use crate::host::Host;

/// The service that answers the requests received by the server.
pub(crate) struct Apis(pub(crate) Arc<Host>);

impl Service for Apis {
    async fn admit(&self, context: RequestContext, request: Request) -> ReplyFuture {
        let watch = Watch::begin(request.key());
        let asked = Asked::new(&context);
        let reply = admit(Arc::clone(&self.0), context, request).await;
        watch.over(&self.0.counters, asked.located(&self.0, reply))
    }

    fn serves(&self, key: ApiKey) -> bool {
        self.0.serves(key)
    }

    fn scram_keys(&self, mechanism: ScramMechanism, user: &str) -> Option<ScramKeys> {
        self.0.catalogue.snapshot().users.keys(user, mechanism).cloned()
    }

    async fn pass_on(&self, request: Unserved) -> Option<Bytes> {
        let cluster = self.0.cluster.as_ref()?;
        let may_alter = self.0.access(&request.principal, request.peer).cluster(Operation::Alter).is_ok();
        pass_on(cluster, request, may_alter).await
    }

    fn observe(&self, event: Event) {
        self.0.counters.observe(event);
    }
}

async fn admit(host: Arc<Host>, context: RequestContext, request: Request) -> ReplyFuture {
    let version = context.head.version;
    let access = host.access(&context.principal, context.peer);
    let request = match &host.cluster {
        None => request,
        Some(cluster) if from_image::is_outdated(cluster, request.key()).await => {
            return from_image::refusal();
        }
        Some(cluster) => match route::admit(&host, cluster, &access, &context, request).await {
            Ok(reply) => return reply,
            Err(own) => own,
        },
    };
    match request {
        // Appends are queued and changes are made immediately, in the order of the requests, so that a write
        // that follows the creation of its topic succeeds. Reads are deferred until their response can be
        // sent.
        Request::Produce(request) => k00_produce::admit(&host, &access, context, request).await,
        Request::Fetch(request) => k01_fetch::admit(host, access, context, request),
        Request::ListOffsets(request) => Box::pin(async move {
            let client_id = context.head.client_id.as_deref().unwrap_or_default();
            Reply::Answer(k02_list_offsets::handle(&host, &access, client_id, version, request).await.into())
        }),
        Request::OffsetForLeaderEpoch(request) => Box::pin(async move {
            let client_id = context.head.client_id.as_deref().unwrap_or_default();
            Reply::Answer(k23_offset_for_leader_epoch::handle(&host, &access, client_id, request).into())
        }),
        Request::OffsetCommit(request) => k08_offset_commit::admit(&host, &access, request).await,
        Request::JoinGroup(request) => k11_join_group::admit(&host, &access, &context, request),
        Request::SyncGroup(request) => k14_sync_group::admit(&host, &access, &request),
        other => admit_own(host, access, version, other).await,
    }
}

/// Admits a request that needs no information about the connection.
async fn admit_own(host: Arc<Host>, access: Access, version: i16, request: Request) -> ReplyFuture {
    match request {
        Request::CreateTopics(request) => k19_create_topics::admit(host, access, version, request).await,
        Request::Metadata(request) => {
            auto_create::create_missing(&host, &access, version, &request).await;
            response_when_due(host, access, version, request.into())
        }
        change if changes_state(change.key()) => {
            let reply = finish(host, access, version, change).await;
            Box::pin(std::future::ready(reply))
        }
        other => response_when_due(host, access, version, other),
    }
}

/// Defers a request until its response can be sent, which limits the number of responses in memory.
fn response_when_due(host: Arc<Host>, access: Access, version: i16, request: Request) -> ReplyFuture {
    Box::pin(async move { reply(request.key(), response(&host, &access, version, request).await) })
}

async fn finish(host: Arc<Host>, access: Access, version: i16, request: Request) -> Reply {
    let key = request.key();
    match finished(async move { response(&host, &access, version, request).await }).await {
        Ok(response) => reply(key, response),
        Err(close) => close,
    }
}

/// Completes a change even if the client disconnects in the meantime.
#[expect(clippy::result_large_err, reason = "the reply is returned at once")]
async fn finished<T: Send + 'static>(change: impl Future<Output = T> + Send + 'static) -> Result<T, Reply> {
    let finished = tokio::spawn(change).await;
    finished.map_err(|error| Reply::Close { reason: format!("a change failed: {error}") })
}

/// Creates the reply. If the response is too large, closes the connection and logs the reason, because most
/// responses have no field for such an error.
fn reply(key: ApiKey, response: Result<Response, TooLarge>) -> Reply {
    match response {
        Ok(response) => Reply::Answer(response),
        Err(error) => Reply::Close { reason: format!("{}: {error}", key.name()) },
    }
}

fn changes_state(key: ApiKey) -> bool {
    matches!(
        key,
        ApiKey::DeleteTopics
            | ApiKey::DeleteRecords
            | ApiKey::WriteTxnMarkers
            | ApiKey::CreateAcls
            | ApiKey::DeleteAcls
            | ApiKey::AlterConfigs
            | ApiKey::CreatePartitions
            | ApiKey::IncrementalAlterConfigs
            | ApiKey::AlterClientQuotas
            | ApiKey::AlterUserScramCredentials
            | ApiKey::LeaveGroup
            | ApiKey::DeleteGroups
            | ApiKey::OffsetDelete
    )
}

async fn response(
    host: &Host,
    access: &Access,
    version: i16,
    request: Request,
) -> Result<Response, TooLarge> {
    Ok(match request {
        // Handled in `admit`. Handling it here would lose the order.
        Request::Produce(_) => Response::Produce(Default::default()),
        // Handled in `admit`, because its response reserves memory.
        Request::Fetch(_) => Response::Fetch(Default::default()),
        // Handled in `admit`, because their responses depend on the client.
        Request::ListOffsets(_) => Response::ListOffsets(Default::default()),
        Request::OffsetForLeaderEpoch(_) => Response::OffsetForLeaderEpoch(Default::default()),
        Request::Metadata(asked) => k03_metadata::handle(host, access, version, asked)?.into(),
        // Handled in `admit`, because their responses wait for other events.
        Request::OffsetCommit(_) => Response::OffsetCommit(Default::default()),
        Request::JoinGroup(_) => Response::JoinGroup(Default::default()),
        Request::SyncGroup(_) => Response::SyncGroup(Default::default()),
        // Handled in `admit`, because the description of the topics is deferred.
        Request::CreateTopics(_) => Response::CreateTopics(Default::default()),
        Request::OffsetFetch(asked) => k09_offset_fetch::handle(host, access, version, asked)?.into(),
        Request::FindCoordinator(asked) => k10_find_coordinator::handle(host, access, version, asked).into(),
        Request::Heartbeat(asked) => k12_heartbeat::handle(host, access, &asked).into(),
        Request::LeaveGroup(asked) => k13_leave_group::handle(host, access, version, asked).into(),
        Request::DescribeGroups(asked) => k15_describe_groups::handle(host, access, version, asked)?.into(),
        Request::ListGroups(asked) => k16_list_groups::handle(host, access, &asked)?.into(),
        Request::DeleteGroups(asked) => k42_delete_groups::handle(host, access, asked).await.into(),
        Request::OffsetDelete(asked) => k47_offset_delete::handle(host, access, asked).await.into(),
        Request::SaslHandshake(_) => k17_sasl_handshake::handle().into(),
        Request::SaslAuthenticate(_) => k36_sasl_authenticate::handle().into(),
        Request::ApiVersions(_) => k18_api_versions::handle(host, version).into(),
        Request::DeleteTopics(asked) => k20_delete_topics::handle(host, access, version, asked).await.into(),
        Request::DeleteRecords(asked) => k21_delete_records::handle(host, access, asked).await.into(),
        Request::InitProducerId(asked) => k22_init_producer_id::handle(host, access, &asked).into(),
        Request::WriteTxnMarkers(asked) => k27_write_txn_markers::handle(host, access, asked).await.into(),
        Request::DescribeAcls(asked) => k29_describe_acls::handle(host, access, &asked)?.into(),
        Request::CreateAcls(asked) => k30_create_acls::handle(host, access, &asked).into(),
        Request::DeleteAcls(asked) => k31_delete_acls::handle(host, access, &asked).into(),
        Request::DescribeConfigs(asked) => k32_describe_configs::handle(host, access, asked).await?.into(),
        Request::AlterConfigs(asked) => k33_alter_configs::handle(host, access, asked).await.into(),
        Request::DescribeLogDirs(asked) => k35_describe_log_dirs::handle(host, access, asked).await?.into(),
        Request::CreatePartitions(asked) => k37_create_partitions::handle(host, access, asked).await.into(),
        Request::IncrementalAlterConfigs(asked) => {
            k44_incremental_alter_configs::handle(host, access, asked).await.into()
        }
        Request::DescribeClientQuotas(asked) => {
            k48_describe_client_quotas::handle(host, access, &asked).into()
        }
        Request::AlterClientQuotas(asked) => k49_alter_client_quotas::handle(host, access, asked).into(),
        Request::DescribeUserScramCredentials(asked) => {
            k50_describe_user_scram_credentials::handle(host, access, &asked)?.into()
        }
        Request::AlterUserScramCredentials(asked) => {
            k51_alter_user_scram_credentials::handle(host, access, &asked).into()
        }
        Request::DescribeCluster(asked) => k60_describe_cluster::handle(host, access, version, &asked).into(),
        Request::DescribeProducers(asked) => {
            k61_describe_producers::handle(host, access, asked).await?.into()
        }
        Request::ListTransactions(_) => k66_list_transactions::handle().into(),
        Request::ListConfigResources(asked) => {
            k74_list_config_resources::handle(host, access, version, &asked)?.into()
        }
        Request::DescribeTopicPartitions(asked) => {
            k75_describe_topic_partitions::handle(host, access, &asked).into()
        }
    })
}

/// Returns true for isolation level 1 (read_committed), where reads end at the last stable offset, and false
/// for 0 (read_uncommitted).
fn is_committed(isolation_level: i8) -> Result<bool, ApiError> {
    match isolation_level {
        0 => Ok(false),
        1 => Ok(true),
        other => {
            let text = format!("isolation_level must be 0 or 1, isolation_level=`{other}`");
            Err(ApiError::new(ErrorCode::InvalidRequest, text))
        }
    }
}

/// Refuses resource types other than topics. `names` contains the configs to change, for the message.
fn only_topics<'a>(resource_type: i8, names: impl Iterator<Item = &'a str>) -> Result<(), ApiError> {
    if resource_type == configs::TOPIC {
        return Ok(());
    }
    let names = names.collect::<Vec<_>>().join(", ");
    let text = format!(
        "resource_type must be 2 (topic), because nothing else can be changed while the host runs, \
         resource_type=`{resource_type}`, properties=`{names}`"
    );
    Err(ApiError::new(ErrorCode::InvalidRequest, text))
}

/// Decompresses the records of a stored batch for a search.
fn inflate(codec: Codec, payload: &[u8], limit: usize) -> Result<Bytes, String> {
    let attributes = Attributes::default().with_codec(codec);
    verbatim_compression::inflate(attributes, Bytes::copy_from_slice(payload), limit)
        .map_err(|error| error.to_string())
}
