//! Joins a cluster when a host starts, and leaves it when the host stops.

use std::sync::Arc;
use std::time::Duration;

use uuid::Uuid;
use verbatim_metadata::{Admit, Backoff, Endpoint, Image, JoinConfig, JoinError, Member, MemberError};
use verbatim_net::client::{ClientConfig, Security};

use super::peers::Peers;
use super::records::TOPIC;
use super::{Cluster, security};
use crate::catalogue::{Catalogue, Membership, PartitionId};
use crate::config::{Config, FlushPolicy, Join};
use crate::errors::ApiError;
use crate::topic_id;

/// The time limit for handing over partitions when the host stops.
const HAND_OVER_MAX: Duration = Duration::from_secs(30);

/// The reason why a host cannot join a cluster, or cannot start without one.
#[derive(Debug, thiserror::Error)]
pub enum MembershipError {
    /// The cluster refuses the host, or the host refuses the cluster.
    #[error(transparent)]
    Join(#[from] JoinError),
    /// The data folder contains topics of a standalone host.
    #[error(
        "the data folder contains topics of a standalone host, or patterns for them, which cannot move into a cluster; join with an empty data \
         folder, and mirror the topics into it from this host or from their source, data=`{0}`"
    )]
    Standalone(String),
    /// The data folder belongs to a member of a cluster.
    #[error(
        "the data folder belongs to node {node} of cluster `{cluster}`; start with --join, or use an empty folder"
    )]
    Member {
        /// The node id.
        node: i32,
        /// The cluster's id.
        cluster: String,
    },
    /// The node id differs from that of the data folder.
    #[error(
        "the data folder belongs to node {expected}; start with --node-id {expected}, or use an empty folder, node-id=`{found}`"
    )]
    OtherNode {
        /// The node id of the data folder.
        expected: i32,
        /// The configured node id.
        found: i32,
    },
    /// Followers rely on data that this host has acknowledged.
    #[error("a member of a cluster must flush before it acknowledges data; use --flush always")]
    Flush,
    /// The host cannot remain a member.
    #[error(transparent)]
    Ended(#[from] MemberError),
    /// The data folder or the records about copies cannot be used.
    #[error("{0}")]
    Records(String),
}

impl From<ApiError> for MembershipError {
    fn from(error: ApiError) -> Self {
        Self::Records(error.text)
    }
}

/// Everything that a host needs for its registration.
struct Application<'a> {
    join: &'a Join,
    config: JoinConfig,
    membership: Membership,
    admit: Admit,
}

/// Checks whether the data folder fits the configuration. Returns `None` for a standalone host.
fn application<'a>(
    config: &'a Config,
    catalogue: &Arc<Catalogue>,
    endpoints: &[Endpoint],
) -> Result<Option<Application<'a>>, MembershipError> {
    let snapshot = catalogue.snapshot();
    let Some(join) = &config.join else {
        return match &snapshot.membership {
            None => Ok(None),
            Some(membership) => {
                Err(MembershipError::Member { node: membership.node, cluster: snapshot.cluster_id.clone() })
            }
        };
    };
    if config.flush != FlushPolicy::Always {
        return Err(MembershipError::Flush);
    }
    if snapshot.membership.is_none() && !(snapshot.topics.is_empty() && snapshot.patterns.is_empty()) {
        return Err(MembershipError::Standalone(config.data.display().to_string()));
    }
    let before = snapshot.membership.clone();
    let node = config.node_id;
    let directory = Uuid::new_v4();
    let membership = before.clone().unwrap_or(Membership {
        node,
        directory,
        clean_epoch: None,
        starts: Vec::new(),
        records: None,
    });
    if membership.node != node {
        return Err(MembershipError::OtherNode { expected: membership.node, found: node });
    }
    let start = Uuid::new_v4();
    let admitting = (Arc::clone(catalogue), membership.clone(), start);
    let admit = Box::new(move |image: &Image| admit(admitting, image));
    let config = JoinConfig {
        bootstrap: join.brokers.clone(),
        controllers: join.controllers.clone(),
        node,
        directory: membership.directory,
        incarnation: start,
        endpoints: endpoints.to_vec(),
        adopts_name: config.listen.iter().all(|listener| listener.name.is_none()),
        cluster_id: before.map(|_| snapshot.cluster_id.clone()),
        previous_epoch: membership.clean_epoch,
        client: client(&join.security),
        controller_client: client(&join.controller_security),
        has_authorizer: config.authorizer.is_some(),
    };
    Ok(Some(Application { join, config, membership, admit }))
}

/// Performs the checks of [`join`] without registering the host.
pub(crate) async fn check_join(
    config: &Config,
    catalogue: &Arc<Catalogue>,
    endpoints: &[Endpoint],
) -> Result<(), MembershipError> {
    let Some(application) = application(config, catalogue, endpoints)? else { return Ok(()) };
    Ok(Member::check(application.config, application.admit).await?)
}

/// Checks whether the data folder fits the configuration, and registers the host if it is to join a cluster. The host stays
/// fenced until its partitions are open. If `waits` is true, errors whose cause can pass are logged, and the step is repeated.
pub(crate) async fn join(
    config: &Config,
    catalogue: &Arc<Catalogue>,
    endpoints: &[Endpoint],
    waits: bool,
) -> Result<Option<Arc<Cluster>>, MembershipError> {
    let Some(Application { join, config: joining, membership, admit }) =
        application(config, catalogue, endpoints)?
    else {
        return Ok(None);
    };
    let node = joining.node;
    let start = joining.incarnation;
    let member =
        if waits { Member::join_when_ready(joining, admit) } else { Member::join(joining, admit) }.await?;
    let cluster_id = member.cluster_id().to_owned();
    tracing::info!(cluster = cluster_id, node, "registered as a broker of the cluster");
    let member = Arc::new(member);
    let open = || Cluster::open(Arc::clone(&member), client(&join.security), config.authorizer.clone());
    let opened = tokio::select! {
        opened = async { if waits { when_ready(&member, join, open).await } else { open().await } } => {
            opened.map_err(MembershipError::from)
        }
        failure = member.failed() => Err(failure.into()),
    };
    // A registration that is left behind would delay upgrades of the cluster.
    let is_unused = member.image().partitions_of(node).next().is_none();
    if opened.is_err()
        && is_unused
        && let Err(error) = member.leave().await
    {
        tracing::warn!(%error, node, "the registration of this host remains");
    }
    let cluster = opened?;
    security::adopt(&member.image().security, catalogue);
    let joined = Membership {
        clean_epoch: None,
        starts: vec![topic_id::format(start)],
        records: cluster.records_topic(),
        ..membership
    };
    catalogue.set_membership(joined, Some(cluster_id))?;
    Ok(Some(Arc::new(cluster)))
}

/// Repeats `open` until it succeeds, or fails for a reason that cannot pass.
async fn when_ready<F: Future<Output = Result<Cluster, ApiError>>>(
    member: &Arc<Member>,
    join: &Join,
    open: impl Fn() -> F,
) -> Result<Cluster, ApiError> {
    let peers = Peers::new(Arc::clone(member), client(&join.security));
    let mut backoff = Backoff::default();
    loop {
        let opened = async {
            let factor = peers.setting("default.replication.factor").await?;
            check_ready(&member.image(), factor).map_err(ApiError::storage)?;
            open().await
        };
        match opened.await {
            Err(error) if error.code.is_retriable() && !peers.is_denied() => backoff.wait(error.text).await,
            opened => return opened,
        }
    }
}

/// Checks whether the records about copies can be read, or their topic can be created with `factor` replicas on stock brokers.
fn check_ready(image: &Image, factor: usize) -> Result<(), String> {
    let brokers =
        image.brokers.values().filter(|broker| broker.accepts_replicas() && !broker.shutting_down).count();
    match image.topic(TOPIC).and_then(|topic| topic.partitions.first()) {
        None if brokers < factor => Err(format!(
            "topic {TOPIC} needs {factor} brokers, but the cluster has {brokers}; start as many brokers as \
             default.replication.factor requires"
        )),
        Some(partition) if partition.leader < 0 => {
            Err(format!("topic {TOPIC} has no leader; start its brokers {:?}", partition.replicas))
        }
        _ => Ok(()),
    }
}

/// Compares the data folder with the metadata of the cluster, and records that this start will be registered.
fn admit(
    (catalogue, membership, start): (Arc<Catalogue>, Membership, Uuid),
    image: &Image,
) -> Result<(), String> {
    let snapshot = catalogue.snapshot();
    let records = image.topic(TOPIC).map(|topic| topic_id::format(topic.id));
    // The copies would seem to have been deleted, and the host would remove its data.
    if !snapshot.topics.is_empty() && (records.is_none() || membership.records != records) {
        return Err(format!(
            "the data folder has copies, but the cluster lacks their topic {TOPIC}: it is another cluster, or was restored from a \
             backup; join the cluster of the copies, or start with an empty data folder"
        ));
    }
    // A new folder belongs to no cluster before it is registered.
    if snapshot.membership.is_none() {
        return Ok(());
    }
    let known = image.brokers.get(&membership.node).map(|broker| topic_id::format(broker.incarnation));
    let is_outdated = known.is_none_or(|known| !membership.starts.contains(&known));
    if is_outdated && !snapshot.topics.is_empty() {
        tracing::warn!(
            "the cluster does not know the last start of this data folder, which may be outdated; its copies are compared with other \
             replicas before this host leads them"
        );
    }
    let starts = membership.starts.iter().cloned().chain([topic_id::format(start)]).collect();
    let recorded = catalogue.update(|draft| {
        if is_outdated {
            let topics = draft.topics.values();
            let all = topics
                .flat_map(|topic| (0..topic.partitions).map(|index| PartitionId { topic: topic.id, index }));
            draft.incomplete = all.collect();
        }
        // The epoch of a clean shutdown is valid for one start.
        draft.membership = Some(Membership { clean_epoch: None, starts, ..membership });
        Ok(())
    });
    recorded.map_err(|error| error.text)
}

fn client(security: &Security) -> ClientConfig {
    ClientConfig { security: security.clone(), ..ClientConfig::default() }
}

/// Hands over all partitions. Returns the epoch of the registration, which the next start repeats to show that no data was
/// lost, or `None` if the controller did not confirm the shutdown in time.
pub(crate) async fn hand_over(cluster: &Cluster) -> Option<i64> {
    let handed_over = tokio::time::timeout(HAND_OVER_MAX, cluster.member.shut_down()).await;
    if handed_over.is_err() {
        tracing::warn!(
            "the controller has not confirmed the shutdown in time; other brokers take over after the session timeout"
        );
    }
    handed_over.ok()
}
