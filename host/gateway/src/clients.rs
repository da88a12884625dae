//! The clients that are connected.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use verbatim_net::server::relay::Identity;
use verbatim_switch::Client;

/// The number of each client's connections, and its latest login.
type All = BTreeMap<Client, (usize, Arc<Identity>)>;

#[derive(Default)]
pub(crate) struct Clients(Mutex<All>);

/// Keeps a client in the list.
pub(crate) struct Listing<'a>(&'a Clients, Client);

impl Clients {
    pub(crate) fn add(&self, client: Client, identity: &Arc<Identity>) -> Listing<'_> {
        let mut all = self.lock();
        let connections = all.get(&client).map_or(1, |(others, _)| others + 1);
        all.insert(client.clone(), (connections, Arc::clone(identity)));
        Listing(self, client)
    }

    pub(crate) fn all(&self) -> Vec<Client> {
        self.lock().keys().cloned().collect()
    }

    pub(crate) fn count(&self) -> usize {
        self.lock().len()
    }

    /// Returns a login of each principal.
    pub(crate) fn identities(&self) -> BTreeMap<String, Arc<Identity>> {
        self.lock()
            .iter()
            .map(|(client, (_, identity))| (client.principal.clone(), Arc::clone(identity)))
            .collect()
    }

    fn lock(&self) -> MutexGuard<'_, All> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Listing<'_> {
    fn drop(&mut self) {
        let mut all = self.0.lock();
        match all.get_mut(&self.1) {
            Some((connections @ 2.., _)) => *connections -= 1,
            _ => drop(all.remove(&self.1)),
        }
    }
}
