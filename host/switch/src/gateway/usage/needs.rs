//! Remembers what the clients of each application ask of a cluster. Each need is a [use](crate::records::usage) that
//! is current while a connection holds it.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use tokio::time::Instant;
use verbatim_protocol::clock::now_ms;

use super::Usage;
use crate::records::demands::{Demand, Need};
use crate::records::usage::{Resource, Use};

/// Limits the needs, so that arbitrary clients cannot fill the topic of the gateways.
const NEEDS_MAX: usize = 50_000;
const PER_APPLICATION_MAX: usize = 300;
/// The time for which a need outlasts its last connection, so that a client that reconnects causes no writes.
const LINGERING: Duration = Duration::from_secs(2);

/// The demands of a gateway's connections.
pub(super) type Held = BTreeMap<Demand, Holders>;

#[derive(Debug)]
pub(super) struct Holders {
    key: String,
    client_id: String,
    connections: usize,
    released: Instant,
    /// The offset of the last record that is known to call the demand current.
    confirmed: Option<i64>,
}

impl Demand {
    fn key(&self) -> String {
        Resource::Need.key(&serde_json::to_string(self).unwrap_or_default())
    }

    /// Returns the beginning that the keys of its application share.
    fn prefix(&self) -> String {
        Resource::Need.key(&format!("{{\"application\":{},", serde_json::json!(self.application)))
    }
}

impl Holders {
    fn stored(&self, has_ended: bool) -> (String, Use) {
        let client_id = Some(self.client_id.clone());
        (self.key.clone(), Use { at_ms: now_ms(), client_id, has_ended, ..Use::default() })
    }
}

impl Usage {
    /// Notes the demand of a connection. Returns what the connection must [release](Self::release) at its end.
    pub fn hold(&self, demand: Demand, client_id: &str) -> Option<Demand> {
        let mut held = self.held.lock();
        let demand = if held.contains_key(&demand) { demand } else { self.within_limits(&held, demand)? };
        let holders = match held.entry(demand.clone()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(Holders {
                key: demand.key(),
                client_id: client_id.to_owned(),
                connections: 0,
                released: Instant::now(),
                confirmed: None,
            }),
        };
        holders.connections += 1;
        self.renew_need(holders);
        Some(demand)
    }

    pub fn release(&self, demand: &Demand) {
        if let Some(holders) = self.held.lock().get_mut(demand) {
            holders.connections = holders.connections.saturating_sub(1);
            holders.released = Instant::now();
        }
    }

    /// Ends the needs without a connection. Renews the others, which another gateway may have ended.
    pub fn review_needs(&self) {
        self.held.lock().retain(|_, holders| {
            let has_ended = holders.connections == 0 && holders.released.elapsed() > LINGERING;
            if has_ended {
                self.pending.lock().extend([holders.stored(true)]);
            } else if holders.connections > 0 {
                self.renew_need(holders);
            }
            !has_ended
        });
    }

    pub(crate) fn end_needs(&self) {
        let held = std::mem::take(&mut *self.held.lock());
        self.pending.lock().extend(held.values().map(|holders| holders.stored(true)));
    }

    fn renew_need(&self, holders: &mut Holders) {
        let record = self.link().store.content().records.get(&holders.key).cloned();
        let is_current = |value: &[u8]| serde_json::from_slice(value).is_ok_and(|used: Use| !used.has_ended);
        let record = record.filter(|one| holders.confirmed == Some(one.offset) || is_current(&one.value));
        holders.confirmed = record.map(|one| one.offset);
        let is_stored = holders.confirmed.is_some() && self.is_fresh(Resource::Need, &holders.key);
        let mut pending = self.pending.lock();
        if pending.get(&holders.key).map_or(!is_stored, |due| due.has_ended) {
            pending.extend([holders.stored(false)]);
        }
    }

    fn within_limits(&self, held: &Held, demand: Demand) -> Option<Demand> {
        let link = self.link();
        let content = link.store.content();
        if content.records.contains_key(&demand.key()) {
            return Some(demand);
        }
        let first =
            Demand { library: None, need: Need::Request { key: i16::MIN, version: 0 }, ..demand.clone() };
        let unstored =
            held.range(first..).take_while(|(one, _)| one.application == demand.application).count();
        let stored = content.under(&demand.prefix()).count();
        if unstored.max(stored) >= PER_APPLICATION_MAX {
            return Some(Demand { library: None, need: Need::Further, ..demand });
        }
        // Counting all needs is slow, so only a new application is refused.
        let is_full =
            || held.len() >= NEEDS_MAX || content.under(&Resource::Need.key("")).nth(NEEDS_MAX).is_some();
        (unstored + stored > 0 || !is_full()).then_some(demand)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_of_an_application_share_a_beginning_and_keep_their_format() {
        let need = Need::Request { key: 8, version: 1 };
        let demand = Demand { application: "a\"b".into(), library: Some("sarama v1.38.1".into()), need };
        let expected =
            r#"{"application":"a\"b","library":"sarama v1.38.1","need":{"request":{"key":8,"version":1}}}"#;
        assert_eq!(demand.key(), format!("switch/used/need/{expected}"));
        assert!(demand.key().starts_with(&demand.prefix()));
    }
}
