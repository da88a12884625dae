//! The differences between a gateway and a broker that are no fault. Each is a refusal, so the gateway acknowledges nothing more.

use super::client::{INVALID_TXN_STATE, NOT_LEADER_OR_FOLLOWER, Seen};
use super::steps::{Instance, Shape, Step, Transaction};

const OUT_OF_ORDER_SEQUENCE_NUMBER: i16 = 45;

/// Returns the reason for which the gateway may answer differently after a switch.
pub(super) fn reason(step: Step, direct: &Seen, gateway: &Seen) -> Option<&'static str> {
    let is_earlier = matches!(
        step,
        Step::Transaction(Instance::Latest, Transaction::Write { write, .. }) if !matches!(write.shape, Shape::Next | Shape::Gap)
    );
    match (direct.code, gateway.code) {
        // The batch before it may be on its way through another gateway.
        (OUT_OF_ORDER_SEQUENCE_NUMBER | INVALID_TXN_STATE, NOT_LEADER_OR_FOLLOWER) => {
            Some("a retriable error for a gap before a producer's first batch")
        }
        // Its transaction has ended, so no client waits for it. A broker stores nothing either, which the comparison of the logs shows.
        (0, OUT_OF_ORDER_SEQUENCE_NUMBER) if is_earlier => {
            Some("a refusal for the sequences of a transaction from before the switch")
        }
        _ => None,
    }
}
