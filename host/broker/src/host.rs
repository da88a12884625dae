//! Composes the parts of a running host for requests.
//!
//! Only `api`, `metrics` and `broker` use [`Host`]. Other modules receive the parts that they need.

use std::net::SocketAddr;
use std::sync::Arc;

use kafka_protocol::messages::BrokerId;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;
use verbatim_metadata::Endpoint;
use verbatim_net::server::Principal;
use verbatim_protocol::ApiKey;

use crate::access::Access;
use crate::acls::Operation;
use crate::catalogue::Catalogue;
use crate::cluster::{Cluster, is_passed_on};
use crate::config::Config;
use crate::connections::Connections;
use crate::counters::Counters;
use crate::errors::ApiError;
use crate::groups::Groups;
use crate::partition::{PartitionView, Partitions};
use crate::topics::Topics;

/// A host with the permissions of the client whose request it answers.
#[derive(Clone, Copy)]
pub(crate) struct Caller<'a> {
    pub(crate) host: &'a Host,
    pub(crate) access: &'a Access,
}

/// A running host.
pub(crate) struct Host {
    pub(crate) config: Arc<Config>,
    /// The advertised endpoint of each listener, in the order of [`Config::listen`].
    pub(crate) endpoints: Vec<Endpoint>,
    pub(crate) catalogue: Arc<Catalogue>,
    /// The cluster that this host has joined, if it is not standalone.
    pub(crate) cluster: Option<Arc<Cluster>>,
    /// The changes of topics.
    pub(crate) topics: Arc<Topics>,
    pub(crate) partitions: Arc<Partitions>,
    /// Consumer groups and their offsets.
    pub(crate) groups: Arc<Groups>,
    pub(crate) connections: Connections,
    pub(crate) counters: Arc<Counters>,
    /// Cancelled when the host shuts down. Waiting requests then end.
    pub(crate) stopping: CancellationToken,
}

impl Host {
    /// Returns the id of this node.
    pub(crate) fn node(&self) -> BrokerId {
        BrokerId(self.config.node_id)
    }

    /// Returns the advertised address of the first listener, for operators.
    pub(crate) fn address(&self) -> String {
        let first = self.endpoints.first().map(|first| format!("{}:{}", first.host, first.port));
        first.unwrap_or_default()
    }

    /// Returns true if this host answers the API itself. A member of a cluster passes some on to another broker.
    pub(crate) fn serves(&self, key: ApiKey) -> bool {
        self.cluster.is_none() || !is_passed_on(key.number())
    }

    /// Returns the permissions of a request's client.
    pub(crate) fn access(&self, principal: &Principal, peer: SocketAddr) -> Access {
        let limited = |authorizer| {
            Access::new(authorizer, Arc::clone(&self.catalogue.snapshot().acls), principal, peer)
        };
        self.config.authorizer.as_ref().map_or(Access::FULL, limited)
    }

    /// Creates the error for an operation on a topic id that this host does not have. Another broker of the cluster may lead it.
    pub(crate) fn missing_id(&self, access: &Access, operation: Operation, id: Uuid) -> ApiError {
        let image = self.cluster.as_ref().map(|cluster| cluster.member.image());
        let topic = image.as_ref().and_then(|image| image.topic_by_id(id));
        let denied = topic.and_then(|topic| access.topic(operation, &topic.name).err());
        denied.unwrap_or_else(|| self.partitions.missing_id(id))
    }

    /// Returns all partitions of visible topics, ordered by topic and number. Partitions that have not been
    /// opened yet are omitted.
    pub(crate) fn each_partition(&self) -> Vec<PartitionView> {
        self.partitions.each(&self.catalogue.snapshot())
    }
}
