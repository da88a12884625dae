//! The clients of all gateways, for the status page.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use verbatim_monitor::Listed;
use verbatim_switch::{Participant, Peer};

use crate::clients::Clients;

const LISTED_MAX: usize = 2_000;

/// Returns the gateways, this one first, and their clients.
pub(super) fn shown(switch: &Participant, connected: &Clients) -> (Vec<Value>, Listed<Value>) {
    let own = Peer { address: switch.address().to_owned(), clients: connected.all(), omitted_clients: 0 };
    let all = Vec::from_iter([own].into_iter().chain(switch.peers()));
    let mut clients = BTreeMap::<_, Vec<_>>::new();
    for gateway in &all {
        gateway.clients.iter().for_each(|client| clients.entry(client).or_default().push(&gateway.address));
    }
    let clients = clients.into_iter().map(|(client, gateways)| {
        json!({ "principal": client.principal, "client_id": client.client_id, "host": client.host, "gateways": gateways })
    });
    let mut listed = Listed::new(clients, LISTED_MAX);
    listed.omitted =
        all.iter().map(|gateway| gateway.omitted_clients).fold(listed.omitted, usize::saturating_add);
    let counted = |one: &Peer| json!({ "address": one.address, "clients": one.clients.len().saturating_add(one.omitted_clients) });
    (all.iter().map(counted).collect(), listed)
}
