//! Properties that must hold after every step.

use crate::log::{Epochs, Log, Number};
use crate::scene::{Kind, Scene};
use crate::state::{Replica, Source, State};

/// A property that does not hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Violation {
    /// The leader lacks an acknowledged record.
    AcknowledgedLost,
    /// A stock replica starts above an acknowledged record, which a stock leader would never send to it.
    AcknowledgedSkipped,
    /// A follower truncates acknowledged records below its own high watermark.
    HighWatermarkTruncated,
    /// A record lies at another offset than at the source.
    Duplicated,
    /// Two logs contain the same batch, but different ones before it.
    Spliced,
    /// A stock broker's leader epochs are not those of the source.
    WrongEpochs,
    /// A deposed leader acknowledges writes after its successor has accepted others.
    TwoLeaders,
    /// A follower repeats the same fetch forever.
    EndlessRetry,
    /// A stock follower stops fetching until the next leader epoch.
    PartitionFailed,
}

/// Returns the first property that does not hold after a step.
pub fn violated(before: &State, state: &State, scene: &Scene) -> Option<Violation> {
    if let Some(node) = state.partition.leader {
        let leader = state.replica(node);
        let current = leader.leads(node) && leader.epoch == state.partition.epoch;
        if current && !holds(&leader.log, &state.source, state.acknowledged) {
            return Some(Violation::AcknowledgedLost);
        }
    }
    let skips = |node| {
        let start = state.replica(node).log.start;
        !holds(&Log::default(), &state.source, state.acknowledged.min(start))
    };
    if scene.checks_starts && scene.nodes(Kind::Stock).iter().any(skips) {
        return Some(Violation::AcknowledgedSkipped);
    }
    let replicas = &state.replicas[..scene.kinds.len()];
    let same = |(old, new): (&Replica, &Replica)| old.log == new.log && old.epochs == new.epochs;
    let unchanged = before.source == state.source && before.reader == state.reader;
    if unchanged && before.replicas.iter().zip(replicas).all(same) {
        return None;
    }
    let steps = logs(before, scene).zip(logs(state, scene));
    let deleted = state.source.deleted;
    for (place, (former, log)) in steps.clone().enumerate() {
        if (log.start..log.end).any(|at| log.batch(at).is_some_and(|batch| batch.offset() != at)) {
            return Some(Violation::Duplicated);
        }
        // An election that replaces deleted offsets lowers `deleted`, but did not cause what differed among them before.
        let splices =
            |(former_other, other)| spliced(log, other, deleted) && !spliced(former, former_other, deleted);
        if steps.clone().skip(place + 1).any(splices) {
            return Some(Violation::Spliced);
        }
    }
    let stock = replicas.iter().zip(scene.kinds).filter(|(_, kind)| **kind == Kind::Stock);
    let wrong = stock.into_iter().any(|(replica, _)| !describes(&replica.epochs, &replica.log));
    wrong.then_some(Violation::WrongEpochs)
}

/// Returns the logs of the replicas, the consumer and the source.
fn logs<'a>(state: &'a State, scene: &Scene) -> impl Iterator<Item = &'a Log> + Clone + use<'a> {
    let replicas = state.replicas[..scene.kinds.len()].iter().map(|replica| &replica.log);
    replicas.chain(state.reader.iter().map(|reader| &reader.log)).chain([&state.source.log])
}

/// Returns true if a log has all records of the source below `end` that the source has never deleted.
fn holds(log: &Log, source: &Source, end: Number) -> bool {
    (source.deleted..end).all(|at| source.log.batch(at).is_none_or(|batch| log.batch(at) == Some(batch)))
}

/// Returns true if two logs share a batch, but not everything from `start` up to it. A batch of the source has only one past.
fn spliced(one: &Log, other: &Log, start: Number) -> bool {
    let start = one.start.max(other.start).max(start);
    let end = one.end.min(other.end);
    let same = |at: &u8| one.batch(*at) == other.batch(*at);
    let shared = (start..end).rev().find(|at| same(at) && one.batch(*at).is_some());
    shared.is_some_and(|shared| !(start..shared).all(|at| same(&at)))
}

/// Returns true if the epochs that have batches begin where they do in the log. Epochs without batches are not replicated.
fn describes(epochs: &Epochs, log: &Log) -> bool {
    log.epochs().entries().all(|(epoch, first)| {
        let before = (log.start..first).rev().find(|at| log.batch(*at).is_some());
        epochs.entries().any(|(known, start)| {
            known == epoch && start <= first && before.is_none_or(|before| start > before)
        })
    })
}
