//! One of the clusters that a gateway can forward to.

use std::time::Duration;

use verbatim_client::cluster::{Cluster, ClusterConfig};

use crate::config::{Access, Role};
use crate::logins::Logins;
use crate::store::Store;
use crate::versions::Asked;

/// The time limit of the gateway's own requests. A frozen broker must not use up the lease.
const RESPONSE_MAX: Duration = Duration::from_secs(4);

pub(crate) struct Side {
    pub(crate) role: Role,
    pub(crate) config: ClusterConfig,
    /// For the gateway's own questions. It has other connections than the store, and gives up sooner.
    pub(crate) cluster: Cluster,
    pub(crate) store: Store,
    pub(crate) versions: Asked,
    pub(crate) logins: Logins,
}

impl Side {
    pub(crate) fn new(role: Role, Access { own: mut config, logins }: Access) -> Self {
        "verbatim-gateway".clone_into(&mut config.client.client_id);
        config.client.answer_max = RESPONSE_MAX;
        let cluster = Cluster::new(ClusterConfig { attempts_max: 2, ..config.clone() });
        Self { role, cluster, store: Store::new(config.clone()), config, versions: Asked::default(), logins }
    }

    pub(crate) fn address(&self) -> String {
        self.config.bootstrap.join(",")
    }
}
