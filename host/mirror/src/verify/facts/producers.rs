//! Compares the active producers, which a leader stores to detect duplicates and open transactions.
//!
//! A leader removes inactive producers after `producer.id.expiration.ms`, at its own times, and a copy may
//! begin after a producer's first writes. Therefore a producer that one side lacks is a difference only while
//! its transaction is open.

use verbatim_client::cluster::{ClusterError, Producer};
use verbatim_protocol::tag::EpochEntry;

use super::super::logs::Logs;
use super::super::report::{Both, Difference};
use super::{Compared, Scope, both};
use crate::identity::Side;

/// The producers of both sides, and the end offsets of their logs, which were requested afterwards.
pub(super) type Listed = Result<(Both<Vec<Producer>>, Both<i64>), (Side, ClusterError)>;

/// Requests the producers first, so that their data ends at or below the end offset from the second request.
pub(super) async fn ask<L: Logs>(logs: &L, histories: Option<&Both<Vec<EpochEntry>>>) -> Listed {
    let listed = both(logs.producers(Side::Source), logs.producers(Side::Target)).await?;
    let written =
        both(written(logs, Side::Source, histories), written(logs, Side::Target, histories)).await?;
    Ok((listed, written))
}

/// Returns the log end offset of a leader including data that is not replicated yet, which the list of
/// producers includes as well. Returns -1 if the leader does not report it.
async fn written<L: Logs>(
    logs: &L,
    side: Side,
    histories: Option<&Both<Vec<EpochEntry>>>,
) -> Result<i64, ClusterError> {
    match histories.and_then(|histories| histories.of(side).last()) {
        Some(latest) => Ok(logs.epoch_end(side, latest.epoch).await?.end),
        None => Ok(-1),
    }
}

impl Compared {
    pub(super) fn producers(&mut self, listed: Listed, scope: &Scope) {
        let (listed, written) = match listed {
            Ok(listed) => listed,
            Err(failed) => return self.failed("active producers", failed),
        };
        let goes_on = |side: &Side| *written.of(*side) > scope.bounds.of(*side).end;
        if let Some(side) = [Side::Source, Side::Target].into_iter().find(goes_on) {
            let what = "active producers are not compared";
            return self
                .notes
                .push(format!("{what}, because the {side} has data that is not replicated yet"));
        }
        let mut forgotten = Both { source: 0_usize, target: 0_usize };
        for side in [Side::Source, Side::Target] {
            for producer in listed.of(side) {
                match listed.of(side.other()).iter().find(|other| other.id == producer.id) {
                    Some(target) if side == Side::Source => self.same_producer(producer, target, scope),
                    Some(_) => {}
                    None if producer.transaction_start >= 0 && scope.is_whole() => {
                        let what =
                            format!("only the {side} lists producer {}: {}", producer.id, state(producer));
                        self.differences.push(Difference::new(None, what));
                    }
                    None => *forgotten.of_mut(side.other()) += 1,
                }
            }
        }
        for side in [Side::Source, Side::Target] {
            let count = *forgotten.of(side);
            if count > 0 && scope.is_whole() {
                self.notes.push(format!(
                    "the {side} has expired {count} inactive producers that the {} still lists",
                    side.other()
                ));
            }
        }
    }

    fn same_producer(&mut self, source: &Producer, target: &Producer, scope: &Scope) {
        if !agree(source, target, scope) {
            let id = source.id;
            let source = state(source);
            let target = state(target);
            let what = format!("producer {id} differs: source {source}; target {target}");
            self.differences.push(Difference::new(None, what));
        }
    }
}

/// Compares two states of a producer. If it began below the range, its open transaction may have begun there,
/// or it may have written only a marker since. The timestamp is that of the remaining part of its last batch.
/// The coordinator epoch is removed together with the marker, and is unknown if the marker was removed.
fn agree(source: &Producer, target: &Producer, scope: &Scope) -> bool {
    let is_cut = |producer: &Producer| {
        producer.transaction_start >= 0 && producer.transaction_start <= scope.range.from
    };
    let mut expected = *source;
    if is_cut(source) && is_cut(target) {
        expected.transaction_start = target.transaction_start;
    }
    if scope.redaction.records_dropped > 0 {
        expected.last_timestamp = target.last_timestamp.min(source.last_timestamp);
    }
    if scope.may_compact {
        expected.last_timestamp = target.last_timestamp;
    }
    if scope.may_compact || source.coordinator_epoch < 0 || target.coordinator_epoch < 0 {
        expected.coordinator_epoch = target.coordinator_epoch;
    }
    if !scope.is_whole() && (source.last_sequence < 0 || target.last_sequence < 0) {
        expected.last_sequence = target.last_sequence;
    }
    expected == *target
}

fn state(producer: &Producer) -> String {
    format!(
        "epoch {}, last sequence {}, last time {}, coordinator epoch {}, open transaction from {}",
        producer.epoch,
        producer.last_sequence,
        producer.last_timestamp,
        producer.coordinator_epoch,
        producer.transaction_start
    )
}

#[cfg(test)]
mod tests {
    use super::super::super::redaction::Redaction;
    use super::super::scope;
    use super::*;

    const PRODUCER: Producer = Producer {
        id: 1,
        epoch: 0,
        last_sequence: 7,
        last_timestamp: 5,
        coordinator_epoch: 2,
        transaction_start: -1,
    };

    fn found(source: &[Producer], target: &[Producer], scope: &Scope) -> (usize, usize) {
        let mut compared = Compared::default();
        let listed = Both { source: source.to_vec(), target: target.to_vec() };
        compared.producers(Ok((listed, Both { source: 100, target: 100 })), scope);
        (compared.differences.len(), compared.notes.len())
    }

    #[test]
    fn producers_that_both_sides_list_must_agree() {
        let open = |transaction_start| Producer { transaction_start, ..PRODUCER };
        let whole = scope(0, 100, true);
        let cut = scope(10, 100, true);
        assert_eq!(found(&[PRODUCER], &[PRODUCER], &whole), (0, 0));
        assert_eq!(found(&[PRODUCER], &[Producer { last_sequence: 8, ..PRODUCER }], &whole), (1, 0));
        assert_eq!(found(&[PRODUCER], &[Producer { epoch: 1, ..PRODUCER }], &whole), (1, 0));
        assert_eq!(found(&[PRODUCER], &[open(50)], &cut), (1, 0));
        assert_eq!(found(&[open(3)], &[open(10)], &cut), (0, 0), "it began below the range");
        let only_marker = Producer { last_sequence: -1, ..PRODUCER };
        assert_eq!(found(&[PRODUCER], &[only_marker], &cut), (0, 0), "its data lies below the range");
        assert_eq!(found(&[PRODUCER], &[only_marker], &whole), (1, 0));
        let [none, other] = [-1, 3].map(|coordinator_epoch| Producer { coordinator_epoch, ..PRODUCER });
        assert_eq!(found(&[none], &[PRODUCER], &whole), (0, 0), "it was forgotten, and came again");
        assert_eq!(found(&[other], &[PRODUCER], &whole), (1, 0));
    }

    #[test]
    fn a_producer_may_be_forgotten_unless_its_transaction_is_open() {
        let second = Producer { id: 2, ..PRODUCER };
        let open = Producer { transaction_start: 50, ..second };
        let whole = scope(0, 100, true);
        let cut = scope(10, 100, true);
        for (more, scope, expected) in
            [(second, whole, (0, 1)), (open, whole, (1, 0)), (second, cut, (0, 0)), (open, cut, (0, 0))]
        {
            assert_eq!(found(&[PRODUCER, more], &[PRODUCER], &scope), expected);
            assert_eq!(found(&[PRODUCER], &[PRODUCER, more], &scope), expected);
        }
    }

    #[test]
    fn a_last_time_may_be_earlier_where_records_are_gone() {
        let redaction = Redaction { records_dropped: 1, ..Redaction::default() };
        let whole = scope(0, 100, true);
        let [early, late] = [1, 2].map(|last_timestamp| Producer { last_timestamp, ..PRODUCER });
        assert_eq!(found(&[late], &[early], &whole).0, 1);
        let dropped = Scope { redaction, ..whole };
        assert_eq!(found(&[late], &[early], &dropped).0, 0, "its last record was dropped");
        assert_eq!(found(&[early], &[late], &dropped).0, 1);
        let compacted = Scope { may_compact: true, ..whole };
        assert_eq!(found(&[late], &[early], &compacted).0 + found(&[early], &[late], &compacted).0, 0);
    }

    #[test]
    fn producers_are_not_compared_while_data_is_not_replicated() {
        let mut compared = Compared::default();
        let listed = Both { source: vec![PRODUCER], target: Vec::new() };
        compared.producers(Ok((listed, Both { source: 101, target: 100 })), &scope(0, 100, true));
        assert!(compared.differences.is_empty() && compared.notes.len() == 1, "{compared:?}");
    }
}
