//! One of the clusters that a gateway can forward to.

use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use parking_lot::Mutex;
use verbatim_client::cluster::{Cluster, ClusterConfig};
use verbatim_protocol::names::GATEWAYS_TOPIC;
use verbatim_switch::ClusterLink;

use super::size_limits::SizeLimits;
use super::table::Table;
use super::versions::Versions;

/// The time limit of the gateway's own requests. A frozen broker must not use up the lease.
const RESPONSE_MAX: Duration = Duration::from_secs(4);

/// The option that names a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// `--bootstrap-server`.
    Bootstrap,
    /// `--target`.
    Target,
}

pub(crate) struct Side {
    pub(crate) role: Role,
    /// The client for the gateway's own requests. It has other connections than `link`, and gives up sooner.
    pub(crate) cluster: Cluster,
    pub(crate) link: Arc<ClusterLink>,
    table: Mutex<Arc<Table>>,
    pub(crate) versions: Versions,
    pub(crate) size_limits: SizeLimits,
}

impl Side {
    pub(crate) fn new(role: Role, own: &ClusterConfig) -> Self {
        let config = own_config(own);
        let link = Arc::new(ClusterLink::new(&config));
        let cluster = Cluster::new(ClusterConfig { attempts_max: 2, ..config });
        Self {
            role,
            cluster,
            link,
            table: Mutex::default(),
            versions: Versions::default(),
            size_limits: SizeLimits::default(),
        }
    }

    pub(crate) fn address(&self) -> String {
        self.link.address()
    }

    /// Returns the rules and ports as they were read last.
    pub(crate) fn table(&self) -> Arc<Table> {
        let mut table = self.table.lock();
        if let Some(settings) = self.link.settings(table.changes) {
            *table = Arc::new(Table::new(settings));
        }
        Arc::clone(&table)
    }

    /// Returns the rules and ports, or an error if they have the format of a later release.
    pub(crate) fn known_table(&self) -> anyhow::Result<Arc<Table>> {
        let table = self.table();
        ensure!(
            table.has_known_format(),
            "the topic {GATEWAYS_TOPIC} needs a later release of Verbatim: upgrade this gateway"
        );
        Ok(table)
    }

    /// Reads the rules and ports, including all records that were acknowledged before this call.
    pub(crate) async fn read_table(&self) -> anyhow::Result<Arc<Table>> {
        self.link.read_route().await.and_then(|_| self.known_table())
    }
}

/// Returns the settings for the gateway's own requests.
pub(crate) fn own_config(given: &ClusterConfig) -> ClusterConfig {
    let mut config = given.clone();
    "verbatim-gateway".clone_into(&mut config.client.client_id);
    config.client.answer_max = RESPONSE_MAX;
    config
}
