//! The clients that are connected.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use verbatim_net::server::relay::Identity;
use verbatim_switch::Client;

type All = BTreeMap<Client, Connected>;

struct Connected {
    connections: usize,
    /// Its latest login.
    identity: Arc<Identity>,
    /// True if it commits offsets in transactions with librdkafka.
    is_fragile: bool,
}

#[derive(Default)]
pub(crate) struct Clients(Mutex<All>);

/// Keeps a client in the list.
pub(crate) struct Listing<'a>(&'a Clients, Client);

impl Clients {
    pub(crate) fn add(&self, client: Client, identity: &Arc<Identity>) -> Listing<'_> {
        let mut all = self.0.lock();
        let (connections, is_fragile) =
            all.get(&client).map_or((1, false), |known| (known.connections + 1, known.is_fragile));
        all.insert(client.clone(), Connected { connections, identity: Arc::clone(identity), is_fragile });
        Listing(self, client)
    }

    pub(crate) fn all(&self) -> Vec<Client> {
        self.0.lock().keys().cloned().collect()
    }

    pub(crate) fn fragile_applications(&self) -> BTreeSet<String> {
        self.0
            .lock()
            .iter()
            .filter(|(_, one)| one.is_fragile)
            .map(|(client, _)| client.application())
            .collect()
    }

    pub(crate) fn count(&self) -> usize {
        self.0.lock().len()
    }

    /// Returns a login of each principal.
    pub(crate) fn identities(&self) -> BTreeMap<String, Arc<Identity>> {
        self.0
            .lock()
            .iter()
            .map(|(client, Connected { identity, .. })| (client.principal.clone(), Arc::clone(identity)))
            .collect()
    }
}

impl Listing<'_> {
    pub(crate) fn mark_fragile(&self) {
        if let Some(one) = self.0.0.lock().get_mut(&self.1) {
            one.is_fragile = true;
        }
    }
}

impl Drop for Listing<'_> {
    fn drop(&mut self) {
        let mut all = self.0.0.lock();
        match all.get_mut(&self.1) {
            Some(Connected { connections: connections @ 2.., .. }) => *connections -= 1,
            _ => drop(all.remove(&self.1)),
        }
    }
}
