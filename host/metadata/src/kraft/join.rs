//! Checks a cluster, and registers the host there.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

use super::brokers::Brokers;
use super::controllers::Controllers;
use super::cordons::Cordons;
use super::errors::Setback;
use super::follow::{Active, Follower, Identity};
use super::session::{HeartbeatTask, Wishes};
use super::{
    Admit, Endpoint, JoinConfig, JoinError, Member, MemberError, Session, discover, features, listeners,
    lookout, rack,
};
use crate::{Backoff, Image};

/// The time after which an earlier session of this node id has usually expired. Kafka's default is nine seconds.
const EXPIRY_MAX: Duration = Duration::from_secs(60);
/// The pause between attempts to register while an earlier session has not expired.
const EXPIRY_PAUSE: Duration = Duration::from_millis(500);

/// A host that has read the metadata of its cluster.
pub(super) struct Applicant {
    identity: Identity,
    endpoints: Vec<Endpoint>,
    brokers: Arc<Brokers>,
    controllers: Arc<Controllers>,
    follower: Follower,
    active: Active,
}

/// Reads the metadata of the cluster, and checks whether the host may register. If `waits` is true, only final errors are returned.
pub(super) async fn admitted(config: &JoinConfig, admit: Admit, waits: bool) -> Result<Applicant, JoinError> {
    let mut backoff = Backoff::default();
    let mut applicant = loop {
        match read(config).await {
            Ok(applicant) => break applicant,
            Err(setback) if waits && setback.can_pass => backoff.wait(setback.error).await,
            Err(setback) => return Err(setback.error),
        }
    };
    let image = Arc::clone(&applicant.follower.images.borrow());
    check(&image, &mut applicant.endpoints, config.adopts_name, config.cluster_id.is_none())?;
    // The host would move away all partitions of a broker that has only been stopped.
    if image.brokers.get(&config.node).is_some_and(|broker| !broker.is_host) {
        return Err(JoinError::NodeOfBroker { node: config.node });
    }
    admit(&image).map_err(JoinError::Unsuitable)?;
    Ok(applicant)
}

async fn read(config: &JoinConfig) -> Result<Applicant, Setback> {
    let JoinConfig { node, directory, incarnation, .. } = *config;
    let cluster =
        discover::discover(&config.bootstrap, config.controllers.is_empty(), &config.client).await?;
    match (cluster.has_authorizer, config.has_authorizer) {
        (true, false) => return Err(JoinError::Authorizer.into()),
        (false, true) => return Err(JoinError::NoAuthorizer.into()),
        _ => {}
    }
    let brokers = Arc::new(Brokers::new(config.client.clone()));
    if config.cluster_id.is_none() {
        // A host that was lost with its machine does not answer, and its session expires soon.
        let other = cluster.other_address(node, &config.endpoints);
        if cluster.voters.contains(&node) || brokers.is_running(other.into_iter().collect()).await {
            return Err(JoinError::NodeInUse { node }.into());
        }
    }
    if let Some(expected) = config.cluster_id.clone().filter(|expected| *expected != cluster.id) {
        return Err(JoinError::OtherCluster { expected, found: cluster.id }.into());
    }
    let controllers =
        Controllers::new(config.controllers.clone(), &cluster, config.controller_client.clone());
    let controllers = Arc::new(controllers);
    let identity = Identity { cluster_id: cluster.id, node, directory, incarnation };
    let mut follower = Follower::new(identity.clone(), Arc::clone(&controllers));
    let active = follower.catch_up().await?;
    Ok(Applicant { identity, endpoints: config.endpoints.clone(), brokers, controllers, follower, active })
}

/// Registers the host. If `waits` is true, only final errors are returned.
pub(super) async fn join(config: JoinConfig, admit: Admit, waits: bool) -> Result<Member, JoinError> {
    let Applicant { identity, endpoints, brokers, controllers, follower, active } =
        admitted(&config, admit, waits).await?;
    let image = Arc::clone(&follower.images.borrow());
    let rack = rack::best(&image, image.brokers.get(&identity.node).map(|own| &own.rack));
    let wishes = Wishes { fenced: true, shut_down: false, cordoned: true, failed: false };
    let heartbeats = Arc::new(HeartbeatTask {
        identity,
        endpoints,
        controllers,
        brokers,
        images: follower.images.subscribe(),
        progress: Arc::clone(&follower.progress),
        cordons: Cordons::default(),
        rack: Mutex::new(rack),
        wishes: Mutex::new(wishes),
        hurry: Notify::new(),
        session: watch::Sender::new(Session { epoch: -1, fenced: true, may_stop: false, wishes }),
    });
    let (failed, failure) = watch::channel(None);
    let mut tasks = JoinSet::new();
    tasks.spawn(async move {
        let error = follower.run(active).await;
        tracing::error!(%error, "the cluster's metadata cannot be followed any more");
        failed.send_replace(Some(MemberError::Metadata(error.to_string())));
    });
    tasks.spawn(lookout::run(Arc::clone(&heartbeats), config.bootstrap));
    register(&heartbeats, config.previous_epoch.unwrap_or(-1), waits).await?;
    let beating = Arc::clone(&heartbeats);
    let beating = tasks.spawn(async move { beating.run().await });
    Ok(Member { heartbeats, failure, beating, tasks: Mutex::new(tasks) })
}

/// Registers the host as soon as the earlier session of its node id has expired.
async fn register(heartbeats: &HeartbeatTask, previous: i64, waits: bool) -> Result<(), JoinError> {
    let began = Instant::now();
    let mut backoff = Backoff::default();
    let mut reported = false;
    loop {
        let Err(Setback { can_pass, error }) = heartbeats.register(previous).await else { return Ok(()) };
        match error {
            JoinError::NodeInUse { node } if began.elapsed() < EXPIRY_MAX => {
                if !std::mem::replace(&mut reported, true) {
                    tracing::info!(node, "waiting until the earlier session of this node id has expired");
                }
                tokio::time::sleep(EXPIRY_PAUSE).await;
            }
            // The cluster may have a longer timeout, and other hosts extend the session when they lift its cordon.
            JoinError::NodeInUse { node } if waits && !is_running(heartbeats, node).await => {
                backoff.wait(format!("the earlier session of node {node} has not expired")).await;
            }
            error if waits && can_pass => backoff.wait(error).await,
            error => return Err(error),
        }
    }
}

/// Returns true if the broker that is registered with this id answers.
async fn is_running(heartbeats: &HeartbeatTask, node: i32) -> bool {
    let addresses = heartbeats.image().brokers.get(&node).map(|broker| heartbeats.brokers.addresses(broker));
    heartbeats.brokers.is_running(addresses.unwrap_or_default()).await
}

/// Checks whether a host with these listeners can be a broker of the cluster.
fn check(
    image: &Image,
    endpoints: &mut [Endpoint],
    adopts_name: bool,
    is_new: bool,
) -> Result<(), JoinError> {
    if let Some((name, level)) = features::unsupported(&image.features) {
        return Err(JoinError::Feature { name: name.to_owned(), level });
    }
    if adopts_name {
        listeners::adopt_name(endpoints, image);
    }
    if !image.security.tokens.is_empty() {
        // Any user can create a token, which must not keep a member from starting.
        if is_new && !image.brokers.values().any(|broker| broker.is_host) {
            return Err(JoinError::Tokens);
        }
        tracing::warn!("the cluster has delegation tokens, with which clients cannot log in to this host");
    }
    listeners::check(endpoints, image)
}
