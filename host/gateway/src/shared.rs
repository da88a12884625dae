//! The parts that the connections and tasks of a gateway share.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use verbatim_modules::Modules;
use verbatim_modules::forwarded::Admission;
use verbatim_net::server::{self, Protection};
use verbatim_switch::{Era, Eras, Participant, Spares};

use crate::arrivals::Arrivals;
use crate::brokers::{Brokers, Entrance};
use crate::certificates::{self, Certificate};
use crate::clients::Clients;
use crate::config::{Config, Role};
use crate::continued::Continued;
use crate::counters::Counters;
use crate::detours::Detours;
use crate::failures::Failures;
use crate::items::Named;
use crate::librdkafka::LastConnections;
use crate::opening::Spare;
use crate::problems::Problems;
use crate::refusals::Refusals;
use crate::repeats::Repeats;
use crate::rules::Rules;
use crate::side::Side;

/// The minimum time between two lines in the log about one server name.
const NAME_INTERVAL: Duration = Duration::from_secs(60);

pub(crate) struct Shared {
    /// Names the gateway in the messages of commands.
    pub(crate) address: String,
    pub(crate) limits: server::Config,
    pub(crate) listener: Protection,
    metrics_listener: Option<Protection>,
    pub(crate) bootstrap: Side,
    pub(crate) target: Option<Side>,
    pub(crate) switch: Participant,
    pub(crate) continued: Continued,
    pub(crate) detours: Detours,
    pub(crate) arrivals: Arrivals,
    pub(crate) spares: Spares<Spare>,
    pub(crate) brokers: Brokers,
    pub(crate) clients: Clients,
    pub(crate) refusals: Refusals,
    pub(crate) last_connections: LastConnections,
    pub(crate) modules: Arc<Modules>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) rules: watch::Sender<Arc<Rules>>,
    pub(crate) counters: Counters,
    pub(crate) problems: Problems,
    pub(crate) failures: Failures,
    pub(crate) unknown_names: Repeats<Option<String>>,
    pub(crate) is_serving: watch::Sender<bool>,
}

impl Shared {
    pub(crate) fn new(config: Config, brokers: Brokers, modules: Arc<Modules>) -> Self {
        let machine =
            std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_else(|_| brokers.host.clone());
        let address = format!("{}:{}", machine.trim(), brokers.bootstrap.port());
        let bootstrap = Side::new(Role::Bootstrap, config.cluster);
        let target = config.target.map(|access| Side::new(Role::Target, access));
        Self {
            switch: Participant::new(
                address.clone(),
                Arc::clone(&bootstrap.link),
                target.as_ref().map(|target| Arc::clone(&target.link)),
            ),
            address,
            limits: config.limits,
            listener: config.listener.protection,
            metrics_listener: config.metrics.map(|(_, protection)| protection),
            refusals: Refusals::default(),
            last_connections: LastConnections::default(),
            bootstrap,
            target,
            detours: Detours::default(),
            arrivals: Arrivals::default(),
            spares: Spares::default(),
            continued: Continued::default(),
            brokers,
            clients: Clients::default(),
            admission: Admission::new(Arc::clone(&modules)),
            modules,
            rules: watch::Sender::default(),
            counters: Counters::default(),
            problems: Problems::default(),
            failures: Failures::default(),
            unknown_names: Repeats::new(NAME_INTERVAL),
            is_serving: watch::Sender::new(false),
        }
    }

    /// Returns the cluster that clients use in an era.
    pub(crate) fn side(&self, era: &Era) -> &Side {
        self.target.as_ref().filter(|_| self.switch.is_second(era)).unwrap_or(&self.bootstrap)
    }

    /// Returns the cluster that the clients of an era can switch to.
    pub(crate) fn other_side(&self, era: &Era) -> Option<&Side> {
        self.opposite_side(era).filter(|_| !self.switch.has_released())
    }

    /// Returns the same, also after the migration is finished.
    pub(crate) fn opposite_side(&self, era: &Era) -> Option<&Side> {
        if self.switch.is_second(era) { Some(&self.bootstrap) } else { self.target.as_ref() }
    }

    /// Returns true if the cluster without the route owns an item.
    pub(crate) fn is_away(&self, eras: &Eras, item: Named<'_>) -> bool {
        match item {
            Named::Name(resource, name) => eras.is_away(eras.of(resource, name)),
            Named::TopicId(id) => {
                self.switch.directory.name_of(eras, id).is_some_and(|name| eras.is_away(eras.of_topic(&name)))
            }
            Named::Broker(id) => self.brokers.is_alias(self.side(&eras.rest).role, Entrance::Name(id)),
            Named::Cluster => false,
        }
    }

    pub(crate) fn active(&self) -> &Side {
        self.side(&self.switch.gate.era())
    }

    pub(crate) fn sides(&self) -> impl Iterator<Item = &Side> {
        [&self.bootstrap].into_iter().chain(&self.target)
    }

    pub(crate) fn certificates(&self) -> Vec<Certificate> {
        certificates::all(
            &self.listener,
            self.metrics_listener.as_ref(),
            self.sides().map(|side| &side.logins),
        )
    }

    /// Describes what clients notice of a gateway without a lease.
    pub(crate) fn stopped(&self, reason: &str) -> String {
        let requests = if self.translates() { "requests" } else { "writes" };
        format!("no {requests} are forwarded: {reason}")
    }

    /// Returns true if the clients have been switched, or can be.
    pub(crate) fn translates(&self) -> bool {
        self.target.is_some() || self.switch.gate.eras().latest() > 0
    }
}
