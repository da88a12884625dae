//! Translates the identities of producers between clients and the cluster.
//!
//! Applications such as Flink store the producer id of a transaction, and may later use it without a gateway. So a transactional
//! producer gets the cluster's own id, unless that could be mistaken for the one from before the switch.

use std::sync::Arc;

use verbatim_client::cluster::Partition;

use crate::gateway::era::Era;
use crate::gateway::producer_ids::{self, ASSIGNED_MAX, is_carried};
use crate::mutant::Mutant;
use crate::records::handover::{Identity, NextSequence, Sequences, Transactor};

impl Era {
    /// Returns the producer that had this transactional id at the switch.
    pub fn transactor(&self, transactional_id: &str) -> Option<Arc<Transactor>> {
        let mut known = self.transactors.lock();
        if !known.contains_key(transactional_id) {
            let idle = self.link.store.get(&format!("{}{transactional_id}", self.handover.idle.as_ref()?))?;
            known.insert(transactional_id.to_owned(), Arc::new(idle));
        }
        known.get(transactional_id).cloned()
    }

    /// Returns the identity of a producer at the cluster, or `None` if it was fenced before a switch.
    pub fn at_cluster(&self, transactional_id: &str, client: Identity) -> Option<Identity> {
        if transactional_id.is_empty()
            || !is_carried(client.id, self.number)
            || Mutant::UnmappedProducer.is_active()
        {
            return Some(Identity { id: producer_ids::at_cluster(client.id, self.number), ..client });
        }
        match self.transactor(transactional_id).as_deref() {
            Some(latest) if latest.at_client == client => Some(latest.at_cluster),
            Some(latest) if client.epoch <= latest.at_cluster.epoch => None,
            latest => self.shows(latest, client.id).then_some(client),
        }
    }

    /// Returns the id that a client gets for one of the cluster, or `None` if no client uses it in this era.
    pub fn at_client(&self, transactional_id: &str, id: i64) -> Option<i64> {
        if !transactional_id.is_empty() && self.shows(self.transactor(transactional_id).as_deref(), id) {
            return Some(id);
        }
        producer_ids::at_client(id, self.number)
    }

    /// Returns the sequence with which a producer from before the switch continues in a partition.
    pub fn next_sequence(
        &self,
        transactional_id: &str,
        client: Identity,
        of: &Partition,
    ) -> Option<NextSequence> {
        self.with_sequences(transactional_id, client, |all| all.get(&of.topic)?.get(&of.index).copied())
    }

    /// Returns the partitions of a topic in which such a producer has a sequence.
    pub fn continued_partitions(&self, transactional_id: &str, client: Identity, topic: &str) -> Vec<i32> {
        self.with_sequences(transactional_id, client, |all| Some(all.get(topic)?.keys().copied().collect()))
            .unwrap_or_default()
    }

    fn with_sequences<T>(
        &self,
        transactional_id: &str,
        client: Identity,
        read: impl FnOnce(&Sequences) -> Option<T>,
    ) -> Option<T> {
        match transactional_id {
            "" => read(self.handover.sequences.get(&client.id)?),
            id => read(&self.transactor(id).filter(|latest| latest.at_client == client)?.sequences),
        }
    }

    /// Returns true if later producers with this transactional id get the cluster's producer id untranslated.
    fn shows(&self, latest: Option<&Transactor>, id: i64) -> bool {
        self.handover.idle.is_some()
            && (0..=ASSIGNED_MAX).contains(&id)
            && latest.is_none_or(|latest| latest.at_cluster.id == id && !latest.is_ambiguous())
    }
}

impl Transactor {
    /// Returns true if the cluster could give a later instance an identity that an earlier one has.
    fn is_ambiguous(&self) -> bool {
        [self.at_client].into_iter().chain(self.carried).any(|earlier| {
            earlier.id & ASSIGNED_MAX == self.at_cluster.id
                && (earlier.id > ASSIGNED_MAX || earlier.epoch > self.at_cluster.epoch)
        })
    }

    /// Returns its identity at the former cluster, if it has got it there.
    pub fn at_former_cluster(&self) -> Identity {
        Identity { id: self.at_client.id & ASSIGNED_MAX, ..self.at_client }
    }
}

#[cfg(test)]
mod tests {
    use verbatim_client::cluster::ClusterConfig;

    use super::*;
    use crate::cluster::link::ClusterLink;
    use crate::records::handover::Handover;

    fn identity((id, epoch): (i64, i16)) -> Identity {
        Identity { id, epoch }
    }

    fn era(at_client: (i64, i16), at_cluster: (i64, i16), idle: Option<String>) -> Era {
        let at_client = identity(at_client);
        let at_cluster = identity(at_cluster);
        let has_committed = Default::default();
        let carried = Default::default();
        let sequences = Default::default();
        let transactors =
            [("a".to_owned(), Transactor { at_client, at_cluster, has_committed, carried, sequences })]
                .into();
        let link = Arc::new(ClusterLink::new(&ClusterConfig::new(["127.0.0.1:1"])));
        Era::new(&link, 1, Handover { transactors, idle, ..Handover::default() })
    }

    #[test]
    fn no_later_instance_is_mistaken_for_an_earlier_one() {
        for (at_client, at_cluster, is_shown) in
            [((7, 5), (9, 0), true), ((7, 5), (7, 6), true), ((7, 5), (7, 0), false)]
        {
            let era = era(at_client, at_cluster, Some("idle/".to_owned()));
            assert_eq!(era.at_cluster("a", identity(at_client)), Some(identity(at_cluster)));
            assert!(
                (0..at_client.1).all(|epoch| era.at_cluster("a", identity((at_client.0, epoch))).is_none())
            );
            for real in (at_cluster.1 + 1..10).map(|epoch| identity((at_cluster.0, epoch))) {
                let later = Identity { id: era.at_client("a", real.id).unwrap_or(-1), ..real };
                assert_eq!((era.at_cluster("a", later), later == real), (Some(real), is_shown));
            }
            assert_eq!(
                (era.at_client("new", 7), era.at_cluster("new", identity((7, 0)))),
                (Some(7), Some(identity((7, 0))))
            );
            assert_ne!(era.at_client("", 7), Some(7));
        }
    }

    #[test]
    fn an_era_of_b0127c61_keeps_its_ids() {
        let era = era((7, 5), (9, 0), None);
        assert_eq!(
            (era.at_client("new", 9), era.at_cluster("new", identity((9, 1)))),
            (Some(9 | 1 << 40), None)
        );
    }
}
