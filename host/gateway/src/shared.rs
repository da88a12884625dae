//! The parts that the connections of a gateway share. Each step takes those that it needs.

use std::sync::Arc;

use tokio::sync::watch;
use verbatim_modules::Modules;
use verbatim_modules::gateway::Admission;
use verbatim_net::server;
use verbatim_switch::{Era, Eras, Location, Spares};

use crate::brokers::{Brokers, Entrance};
use crate::clients::Clients;
use crate::clients::librdkafka::LastConnections;
use crate::clusters::Clusters;
use crate::config::Config;
use crate::failures::{Failures, Outcomes};
use crate::logins::Authentication;
use crate::messages::items::Named;
use crate::produce::Judge;
use crate::produce::continued::Continued;
use crate::produce::detours::Detours;
use crate::reports::{Counters, Problems};
use crate::rules::Rules;
use crate::switching::arrivals::Arrivals;
use crate::switching::looking::Looking;
use crate::upstream::opening::Spare;
use crate::waves::{Probe, Probes};

pub(crate) struct Shared {
    pub(crate) limits: server::Config,
    pub(crate) clusters: Arc<Clusters>,
    pub(crate) brokers: Brokers,
    pub(crate) authentication: Arc<Authentication>,
    pub(crate) clients: Clients,
    pub(crate) last_connections: LastConnections,
    pub(crate) modules: Arc<Modules>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) rules: watch::Sender<Arc<Rules>>,
    pub(crate) continued: Continued,
    pub(crate) detours: Detours,
    pub(crate) arrivals: Arrivals,
    pub(crate) spares: Spares<Spare>,
    pub(crate) probes: Probes,
    pub(crate) failures: Failures,
    pub(crate) counters: Counters,
    pub(crate) problems: Arc<Problems>,
    pub(crate) is_serving: watch::Sender<bool>,
}

impl Shared {
    pub(crate) fn new(config: Config, brokers: Brokers, modules: Arc<Modules>) -> Self {
        let machine =
            std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_else(|_| brokers.host.clone());
        let address = format!("{}:{}", machine.trim(), brokers.bootstrap.port());
        let clusters =
            Clusters::new(address, &config.cluster.own, config.target.as_ref().map(|target| &target.own));
        let authentication = Authentication {
            listener: config.listener.protection,
            metrics_listener: config.metrics.map(|(_, protection)| protection),
            bootstrap: config.cluster.logins,
            target: config.target.map(|target| target.logins),
            refused: Default::default(),
        };
        Self {
            limits: config.limits,
            clusters: Arc::new(clusters),
            brokers,
            authentication: Arc::new(authentication),
            clients: Clients::default(),
            last_connections: LastConnections::default(),
            admission: Admission::new(Arc::clone(&modules)),
            modules,
            rules: watch::Sender::default(),
            continued: Continued::default(),
            detours: Detours::default(),
            arrivals: Arrivals::default(),
            spares: Spares::default(),
            probes: Probes::default(),
            failures: Failures::default(),
            counters: Counters::default(),
            problems: Arc::default(),
            is_serving: watch::Sender::new(false),
        }
    }

    pub(crate) fn judge(&self) -> Judge<'_> {
        let Self { admission, clusters, counters, problems, .. } = self;
        Judge { admission, clusters, counters, problems }
    }

    pub(crate) fn outcomes(&self) -> Outcomes<'_> {
        Outcomes { clusters: &self.clusters, failures: &self.failures }
    }

    pub(crate) fn looking(&self) -> Looking<'_> {
        Looking { clusters: &self.clusters, brokers: &self.brokers, is_serving: &self.is_serving }
    }

    /// Returns the cluster that owns an item of a message.
    pub(crate) fn owner(&self, eras: &Eras, item: Named<'_>) -> Location {
        let home = self.clusters.side(&eras.rest).role;
        match item {
            Named::Name(resource, name) => eras.location(eras.of(resource, name)),
            Named::TopicId(id) => {
                let name = self.clusters.switch.directory.name_of(eras, id);
                name.map_or(Location::Home, |name| eras.location(eras.of_topic(&name)))
            }
            Named::Broker(id) if self.brokers.is_alias(home, Entrance::Name(id)) => Location::Away,
            Named::Broker(_) | Named::Cluster => Location::Home,
        }
    }

    pub(crate) fn probe(&self, era: &Era) -> &Probe {
        self.probes.of(self.clusters.side(era).role)
    }

    /// Drops `work` if it waits for the cluster without the route, and that one is overdue.
    pub(crate) async fn unless_overdue<T>(
        &self,
        eras: &Eras,
        era: &Era,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let work = Box::pin(work);
        if eras.is_away(era) { self.probe(era).unless_overdue(work).await } else { Some(work.await) }
    }
}
