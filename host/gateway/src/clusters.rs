//! The one or two clusters of a gateway, and which of them its clients use.

mod side;
mod size_limits;
pub(crate) mod table;
mod versions;

use std::sync::Arc;

use verbatim_client::cluster::ClusterConfig;
use verbatim_switch::{Era, Participant};

pub use self::side::Role;
pub(crate) use self::side::{Side, own_config};

pub(crate) struct Clusters {
    pub(crate) bootstrap: Side,
    pub(crate) target: Option<Side>,
    pub(crate) switch: Participant,
}

impl Clusters {
    /// Takes the `address` that names the gateway in the messages of commands.
    pub(crate) fn new(address: String, bootstrap: &ClusterConfig, target: Option<&ClusterConfig>) -> Self {
        let bootstrap = Side::new(Role::Bootstrap, bootstrap);
        let target = target.map(|config| Side::new(Role::Target, config));
        let second = target.as_ref().map(|target| Arc::clone(&target.link));
        let switch = Participant::new(address, Arc::clone(&bootstrap.link), second);
        Self { bootstrap, target, switch }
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

    pub(crate) fn active(&self) -> &Side {
        self.side(&self.switch.gate.era())
    }

    pub(crate) fn sides(&self) -> impl Iterator<Item = &Side> {
        [&self.bootstrap].into_iter().chain(&self.target)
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
