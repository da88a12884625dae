//! Derives the next handover from the last ones and from the source. Makes no request.

use std::collections::{BTreeMap, BTreeSet};

use verbatim_client::cluster::{Partition, Producer, TopicInfo};

use crate::command::leaving::Leaving;
use crate::command::survey::{FoundGroup, Survey};
use crate::gateway::era::Era;
use crate::gateway::producer_ids::{at_client, is_carried};
use crate::mutant::Mutant;
use crate::records::handover::{Group, Handover, Identity, Leader, NextSequence, Sequences, Transactor};
use crate::records::usage::{MINUTE_MS, Resource};

/// The time for which the sequences of an idle producer are carried into further switches, to recognize its retries.
const RETRIED_MS: i64 = 60 * MINUTE_MS;

/// Builds the handover without the transactional ids. `ends` has the last stable offsets from before the hold.
pub(super) fn build(
    leaving: &Leaving<'_>,
    source: &Survey,
    target: &String,
    copies: &[TopicInfo],
    ends: &BTreeMap<Partition, i64>,
) -> Handover {
    let new_ids = BTreeMap::from_iter(copies.iter().map(|copy| (&copy.name, copy.id.as_u128())));
    let topic_ids = source.topics.iter().filter_map(|topic| {
        let old = topic.id.as_u128();
        let new = *new_ids.get(&topic.name)?;
        let known = leaving.eras.iter().rev().find_map(|era| era.handover.topic_ids.get(&old));
        Some((new, known.copied().unwrap_or(if old == 0 { new } else { old })))
    });
    let mut sequences = BTreeMap::<_, Sequences>::new();
    for era in &leaving.eras {
        let is_of_era = |topic: &str| leaving.number_of(Resource::Topic, topic) == era.number;
        for (id, topics) in idempotent_sequences(era, source, is_of_era) {
            sequences.entry(id).or_default().extend(topics);
        }
    }
    let earlier = leaving.eras.iter().flat_map(|era| {
        // The eras at a third cluster are in neither log.
        let has_left_target = era.source.as_ref() == Some(target);
        let known =
            era.lineage().into_iter().filter(move |(_, is_at_source)| *is_at_source || has_left_target);
        known.map(|(number, is_at_source)| (number, !is_at_source))
    });
    let leaders = |copy: &TopicInfo| {
        let each = copy.partitions.iter().map(|one| Leader { id: one.leader, epoch: one.leader_epoch });
        (copy.name.clone(), each.collect())
    };
    Handover {
        at_ms: source.at_ms,
        topic_ids: topic_ids.filter(|(new, _)| *new != 0).collect(),
        sequences,
        earlier: Some(earlier.collect()),
        leaders: copies.iter().map(leaders).collect(),
        groups: source.groups.iter().map(|found| with_ends(found, ends)).collect(),
        stayed: source.unselected.clone(),
        ..Handover::default()
    }
}

/// Returns the producers of the transactional ids in a survey, which have these identities at the target.
pub(super) fn transactors(
    leaving: &Leaving<'_>,
    source: &Survey,
    adopted: &BTreeMap<String, (Identity, i32)>,
) -> BTreeMap<String, Transactor> {
    let of_era = |era: &Era| {
        transactors_of(era, source, adopted, |name| {
            leaving.number_of(Resource::TransactionalId, name) == era.number
        })
    };
    leaving.eras.iter().flat_map(of_era).collect()
}

fn transactors_of(
    last: &Era,
    source: &Survey,
    adopted: &BTreeMap<String, (Identity, i32)>,
    is_of_era: impl Fn(&str) -> bool,
) -> BTreeMap<String, Transactor> {
    let lasting = lasting(&last.handover, source);
    let mut written = BTreeMap::<_, Vec<_>>::new();
    source.producers.iter().for_each(|one| written.entry(one.1.id).or_default().push(one));
    let all = source.transactions.iter().filter(|(name, _)| is_of_era(name)).filter_map(|(name, found)| {
        let known = last.transactor(name);
        // A client keeps its identity until the coordinator raises the epoch.
        let same = known.as_ref().filter(|known| known.at_cluster == found.producer);
        let raised = known.as_ref().filter(|known| known.at_cluster == found.producer.before());
        let learned = Identity { id: last.at_client(name, found.producer.id)?, ..found.producer };
        let mut next = Transactor {
            at_client: same.map_or(learned, |known| known.at_client),
            at_cluster: adopted.get(name)?.0,
            has_committed: found.has_committed().or(same.and_then(|known| known.has_committed)),
            carried: same.map_or(raised.map(|known| known.at_client), |known| known.carried),
            sequences: same.map(|known| known.sequences.clone()).unwrap_or_default(),
        };
        next.sequences.retain(|topic, _| lasting.contains(topic));
        for (partition, producer) in written.get(&found.producer.id).into_iter().flatten() {
            let epoch = next.at_client.epoch;
            if same.is_none() {
                add_sequence(&mut next.sequences, partition, after(producer, source.at_ms));
            } else if producer.epoch == i32::from(found.producer.epoch) {
                // The cluster's sequences began at 0 at the last switch, while the client's continued.
                let base =
                    last.next_sequence(name, next.at_client, partition).filter(|base| base.epoch == epoch);
                let continued = after(producer, source.at_ms).map(|since| {
                    let sequence =
                        base.map_or(0, |base| base.sequence).wrapping_add(since.sequence) & i32::MAX;
                    NextSequence { epoch, sequence, ..since }
                });
                add_sequence(&mut next.sequences, partition, continued);
            }
        }
        Some((name.clone(), next))
    });
    all.collect()
}

fn with_ends(found: &FoundGroup, ends: &BTreeMap<Partition, i64>) -> Group {
    let mut group = found.group.clone();
    for (partition, end) in found.assigned.iter().filter_map(|partition| ends.get_key_value(partition)) {
        group.ends.entry(partition.topic.clone()).or_default().insert(partition.index, *end);
    }
    group
}

fn idempotent_sequences(
    era: &Era,
    source: &Survey,
    is_of_era: impl Fn(&str) -> bool,
) -> BTreeMap<i64, Sequences> {
    let last = &era.handover;
    let lasting = lasting(last, source);
    let mut all = last.sequences.clone();
    all.retain(|_, topics| {
        topics.retain(|name, _| lasting.contains(name) && is_of_era(name));
        topics
            .values()
            .flat_map(BTreeMap::values)
            .any(|one| source.at_ms.saturating_sub(one.at_ms) < RETRIED_MS)
    });
    let transactional = BTreeSet::from_iter(source.transactions.values().map(|found| found.producer.id));
    for (partition, producer) in
        source.producers.iter().filter(|(of, one)| is_of_era(&of.topic) && !transactional.contains(&one.id))
    {
        // A cluster also remembers the mirror, and the clients of its earlier eras.
        let of_era = at_client(producer.id, era.number).filter(|id| {
            is_carried(*id, era.number)
                || source.used_producers.contains(id)
                || producer.last_timestamp >= last.at_ms
        });
        if let Some(id) =
            of_era.filter(|id| !Mutant::ForgottenYoungProducer.is_active() || is_carried(*id, era.number + 1))
        {
            add_sequence(all.entry(id).or_default(), partition, after(producer, source.at_ms));
        }
    }
    all
}

/// Returns the topics that have not been created anew since the last switch.
fn lasting<'a>(last: &Handover, source: &'a Survey) -> BTreeSet<&'a String> {
    source
        .topics
        .iter()
        .filter(|topic| !last.is_new_topic(topic.id.as_u128()))
        .map(|topic| &topic.name)
        .collect()
}

fn after(producer: &Producer, at_ms: i64) -> Option<NextSequence> {
    let epoch = producer.epoch.try_into().ok()?;
    let sequence = producer.last_sequence.wrapping_add(1) & i32::MAX;
    Some(NextSequence { epoch, sequence, at_ms, timestamp: Some(producer.last_timestamp) })
}

fn add_sequence(sequences: &mut Sequences, partition: &Partition, next: Option<NextSequence>) {
    sequences.entry(partition.topic.clone()).or_default().extend(next.map(|next| (partition.index, next)));
}
