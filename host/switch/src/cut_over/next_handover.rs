//! Derives the next handover from the last one and from the source at the hold. Makes no request.

use std::collections::{BTreeMap, BTreeSet};

use verbatim_client::cluster::Partition;

use crate::handover::{Group, Handover, Identity, NextSequence, Transactor};
use crate::producer_ids::{at_client, is_carried};
use crate::survey::{FoundGroup, Survey};
use crate::usage::MINUTE_MS;

/// The time after a switch in which a further one still recognizes the retry of a batch from before the first.
const RETRIED_MS: i64 = 60 * MINUTE_MS;

/// Builds it for a target with these identities of transactional ids, and these ids of the copies. `ends` is from before the hold.
pub(super) fn build(
    last: &Handover,
    source: &Survey,
    adopted: &BTreeMap<String, Identity>,
    topic_ids: &BTreeMap<String, u128>,
    ends: &BTreeMap<Partition, i64>,
) -> Handover {
    let topic_ids = source.topics.iter().filter_map(|topic| {
        let (old, new) = (topic.id.as_u128(), *topic_ids.get(&topic.name)?);
        Some((new, last.topic_ids.get(&old).copied().unwrap_or(if old == 0 { new } else { old })))
    });
    let transactors = source.transactions.iter().filter_map(|(name, found)| {
        // A client keeps its identity until the coordinator raises the epoch.
        let same = last.transactors.get(name).filter(|known| known.at_cluster == found.producer);
        let raised = last.transactors.get(name).filter(|known| known.at_cluster == found.producer.before());
        let learned = Identity { id: at_client(found.producer.id, source.era)?, ..found.producer };
        let transactor = Transactor {
            at_client: same.map_or(learned, |known| known.at_client),
            at_cluster: *adopted.get(name)?,
            has_committed: found.has_committed().or(same.and_then(|known| known.has_committed)),
            carried: same.map_or(raised.map(|known| known.at_client), |known| known.carried),
        };
        Some((name.clone(), transactor))
    });
    let mut next = Handover {
        at_ms: source.at_ms,
        topic_ids: topic_ids.filter(|(new, _)| *new != 0).collect(),
        sequences: last.sequences.clone(),
        transactors: transactors.collect(),
        groups: source.groups.iter().map(|found| with_ends(found, ends)).collect(),
        stayed: source.unselected.clone(),
    };
    add_sequences(&mut next, last, source);
    next
}

fn with_ends(found: &FoundGroup, ends: &BTreeMap<Partition, i64>) -> Group {
    let mut group = found.group.clone();
    for (partition, end) in found.assigned.iter().filter_map(|partition| ends.get_key_value(partition)) {
        group.ends.entry(partition.topic.clone()).or_default().insert(partition.index, *end);
    }
    group
}

fn add_sequences(next: &mut Handover, last: &Handover, source: &Survey) {
    let transactional = BTreeSet::from_iter(next.transactors.values().map(|one| one.at_client.id));
    let lasting = source.topics.iter().filter(|topic| !last.is_new_topic(topic.id.as_u128()));
    let lasting = BTreeSet::from_iter(lasting.map(|topic| &topic.name));
    next.sequences.retain(|id, topics| {
        topics.retain(|name, _| lasting.contains(name));
        transactional.contains(id)
            || topics
                .values()
                .flat_map(BTreeMap::values)
                .any(|one| source.at_ms.saturating_sub(one.at_ms) < RETRIED_MS)
    });
    let adopted = BTreeMap::from_iter(
        last.transactors.values().map(|one| ((one.at_cluster.id, one.at_cluster.epoch), one.at_client)),
    );
    for (partition, producer) in &source.producers {
        let (Ok(epoch), Some(id)) = (i16::try_from(producer.epoch), at_client(producer.id, source.era))
        else {
            continue;
        };
        let (client, base) = match adopted.get(&(producer.id, epoch)) {
            Some(client) => {
                let base = last
                    .next_sequence(client.id, &partition.topic, partition.index)
                    .filter(|base| base.epoch == client.epoch);
                (*client, base.map_or(0, |base| base.sequence))
            }
            None => (Identity { id, epoch }, 0),
        };
        // A cluster also remembers the mirror, and the clients of its earlier eras.
        let is_of_era = is_carried(client.id, source.era)
            || transactional.contains(&id)
            || source.used_producers.contains(&id)
            || producer.last_timestamp >= last.at_ms;
        if is_of_era {
            let sequence = base.wrapping_add(producer.last_sequence).wrapping_add(1) & i32::MAX;
            let partitions =
                next.sequences.entry(client.id).or_default().entry(partition.topic.clone()).or_default();
            partitions.insert(
                partition.index,
                NextSequence {
                    epoch: client.epoch,
                    sequence,
                    at_ms: source.at_ms,
                    timestamp: Some(producer.last_timestamp),
                },
            );
        }
    }
}
