//! Finds the hosts of a cluster, and the one that leads a copy.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::Context as _;
use tokio::time::timeout;
use verbatim_client::cluster::check_member;
use verbatim_mirror::direct::STATE_TOPIC;
use verbatim_net::client::{ClientError, Connection};
use verbatim_protocol::messages::{MetadataRequest, MetadataResponse};
use verbatim_protocol::names::HOSTS_TOPIC;

use crate::connect::{self, Bootstrap, CONNECT_MAX, Temporary, address_of, connect_listed, is_host};
use crate::patience::{connect_again, is_in_cluster};

/// The error of a user who cannot tell hosts from other brokers.
const DENIED: &str = "a promotion needs the permissions Alter and DescribeConfigs for the cluster, or for direct copies \
    Read and Write on the topic __verbatim_direct";

/// The connections to the hosts at an address or in its cluster.
pub(super) struct Hosts<'a> {
    bootstrap: &'a Bootstrap,
    pub(super) is_in_cluster: bool,
    /// The connection for Metadata, which must not wait behind promotions.
    any: Option<Connection>,
    /// The addresses of all brokers at the last response, which replace a bootstrap address that fails.
    listed: Vec<String>,
    open: BTreeMap<i32, Arc<Connection>>,
    stock: BTreeSet<i32>,
}

impl<'a> Hosts<'a> {
    pub(super) async fn connect(first: Connection, bootstrap: &'a Bootstrap) -> anyhow::Result<Self> {
        let mut hosts = Self {
            bootstrap,
            is_in_cluster: is_in_cluster(&first),
            any: None,
            listed: Vec::new(),
            open: BTreeMap::new(),
            stock: BTreeSet::new(),
        };
        // Hosts name themselves as the controller. The address that they advertise may be unreachable from here.
        let response = connect::brokers(&first).await?;
        if is_host(&first, response.controller_id.0).await?.context(DENIED)? {
            hosts.is_in_cluster |= response.brokers.len() > 1;
            hosts.open.insert(response.controller_id.0, Arc::new(first));
        }
        Ok(hosts)
    }

    /// Returns the metadata of all topics.
    pub(super) async fn metadata(&mut self) -> anyhow::Result<MetadataResponse> {
        let request = MetadataRequest::default().with_topics(None);
        if let Some(any) = self.any.take()
            && let Ok(Ok(response)) = timeout(CONNECT_MAX, any.call(&request)).await
        {
            self.any = Some(any);
            return Ok(response);
        }
        let address = [std::slice::from_ref(&self.bootstrap.address), &self.listed].concat().join(",");
        let any = connect_again(&Bootstrap { address, ..self.bootstrap.clone() }).await?;
        let response = any.call(&request).await?;
        if self.is_in_cluster {
            self.listed = response.brokers.iter().map(address_of).collect();
        }
        self.any = Some(any);
        Ok(response)
    }

    /// Returns the host to ask about each of these topics: its leader, or any other one if that is not a running host.
    pub(super) async fn route(
        &mut self,
        metadata: &MetadataResponse,
        topics: &BTreeSet<String>,
    ) -> anyhow::Result<BTreeMap<String, i32>> {
        let leaders = metadata.topics.iter().filter_map(|topic| {
            let first = topic.partitions.iter().find(|partition| partition.partition_index == 0)?;
            Some((topics.get(topic.name.as_ref()?.as_str())?, first.leader_id.0))
        });
        let leaders: BTreeMap<&String, i32> = leaders.collect();
        let is_listed = |node: &i32| metadata.brokers.iter().any(|broker| broker.node_id.0 == *node);
        self.open.retain(|node, host| !self.is_in_cluster || is_listed(node) && !host.is_closed());
        let first: BTreeSet<i32> = leaders.values().copied().collect();
        for node in &first {
            self.probe(metadata, *node).await?;
        }
        for node in
            metadata.brokers.iter().map(|broker| broker.node_id.0).filter(|node| !first.contains(node))
        {
            if self.open.is_empty() {
                self.probe(metadata, node).await?;
            }
        }
        let any = self.open.keys().next().copied().ok_or_else(|| self.without_host(metadata))?;
        let host =
            |topic| leaders.get(topic).copied().filter(|node| self.open.contains_key(node)).unwrap_or(any);
        Ok(topics.iter().map(|topic| (topic.clone(), host(topic))).collect())
    }

    /// Returns the connection to a host, unless it has failed.
    pub(super) fn get(&self, node: i32) -> Option<Arc<Connection>> {
        self.open.get(&node).cloned()
    }

    /// Drops a connection that has failed.
    pub(super) fn forget(&mut self, node: i32) {
        self.open.remove(&node);
    }

    /// Connects to a broker if it is a host that answers. Fails if its address leads to another cluster.
    async fn probe(&mut self, metadata: &MetadataResponse, node: i32) -> anyhow::Result<()> {
        let listed = metadata.brokers.iter().find(|broker| broker.node_id.0 == node);
        let Some(listed) = listed.filter(|_| !self.open.contains_key(&node) && !self.stock.contains(&node))
        else {
            return Ok(());
        };
        let Ok(broker) = connect_listed(listed, &self.bootstrap.security).await else { return Ok(()) };
        let origin = (self.bootstrap.address.as_str(), metadata.cluster_id.as_deref());
        if let Err(stranger @ ClientError::Denied { .. }) =
            check_member((&broker, &address_of(listed)), origin).await
        {
            return Err(stranger.into());
        }
        match is_host(&broker, node).await {
            Ok(Some(true)) => _ = self.open.insert(node, Arc::new(broker)),
            Ok(Some(false)) => _ = self.stock.insert(node),
            Ok(None) => anyhow::bail!(DENIED),
            Err(_) => {}
        }
        Ok(())
    }

    fn without_host(&self, metadata: &MetadataResponse) -> anyhow::Error {
        let address = &self.bootstrap.address;
        if metadata
            .topics
            .iter()
            .any(|topic| topic.name.as_ref().is_some_and(|name| name.as_str() == HOSTS_TOPIC))
        {
            return Temporary(format!("no Verbatim host answers in the cluster of {address}; start one"))
                .into();
        }
        anyhow::anyhow!(
            "{address} is not a Verbatim host, and none runs in its cluster; use the address of a host as --bootstrap-server, or \
             for direct copies a user who may read {STATE_TOPIC}"
        )
    }
}
