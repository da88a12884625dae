//! The parts that the connections and tasks of a gateway share.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use uuid::Uuid;
use verbatim_client::cluster::{Cluster, ClusterConfig};
use verbatim_modules::Modules;
use verbatim_modules::forwarded::Admission;
use verbatim_net::server;

use crate::brokers::Brokers;
use crate::config::Config;
use crate::counters::Counters;
use crate::logins::Logins;
use crate::problems::Problems;
use crate::rules::Leased;
use crate::store::Store;
use crate::versions::Asked;

/// The time limit of the gateway's own requests. A frozen broker must not use up the lease.
const RESPONSE_MAX: Duration = Duration::from_secs(4);

pub(crate) struct Shared {
    /// Differs for each start.
    pub(crate) id: Uuid,
    pub(crate) limits: server::Config,
    /// For the gateway's own questions. It has other connections than the store, and gives up sooner.
    pub(crate) cluster: Cluster,
    pub(crate) store: Store,
    pub(crate) brokers: Brokers,
    pub(crate) versions: Asked,
    pub(crate) logins: Logins,
    pub(crate) modules: Arc<Modules>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) rules: Leased,
    pub(crate) counters: Counters,
    pub(crate) problems: Problems,
    pub(crate) is_serving: watch::Sender<bool>,
}

impl Shared {
    pub(crate) fn new(config: &Config, brokers: Brokers, logins: Logins, modules: Arc<Modules>) -> Self {
        let mut own = config.cluster.clone();
        "verbatim-gateway".clone_into(&mut own.client.client_id);
        own.client.answer_max = RESPONSE_MAX;
        Self {
            id: Uuid::new_v4(),
            limits: config.limits.clone(),
            cluster: Cluster::new(ClusterConfig { attempts_max: 2, ..own.clone() }),
            store: Store::new(own),
            brokers,
            versions: Asked::default(),
            logins,
            admission: Admission::new(Arc::clone(&modules)),
            modules,
            rules: Leased::default(),
            counters: Counters::default(),
            problems: Problems::default(),
            is_serving: watch::Sender::new(false),
        }
    }
}
