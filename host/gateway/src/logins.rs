//! Who may use a gateway, and with which login each client reaches a cluster.

pub(crate) mod certificates;
mod files;
pub(crate) mod passwords;
mod refused_clients;
pub(crate) mod reloading;

use verbatim_net::server::Protection;

use self::certificates::Certificate;
pub use self::files::Logins;
use self::refused_clients::RefusedClients;
use crate::clusters::Role;

pub(crate) struct Authentication {
    pub(crate) listener: Protection,
    pub(crate) metrics_listener: Option<Protection>,
    pub(crate) bootstrap: Logins,
    pub(crate) target: Option<Logins>,
    pub(crate) refused: RefusedClients,
}

impl Authentication {
    /// Returns the logins of the clients at a cluster.
    pub(crate) fn at(&self, role: Role) -> &Logins {
        self.target.as_ref().filter(|_| role == Role::Target).unwrap_or(&self.bootstrap)
    }

    fn of_all_clusters(&self) -> impl Iterator<Item = &Logins> {
        [&self.bootstrap].into_iter().chain(&self.target)
    }

    pub(crate) fn certificates(&self) -> Vec<Certificate> {
        certificates::all(&self.listener, self.metrics_listener.as_ref(), self.of_all_clusters())
    }
}
