//! Numbers the brokers. The broker in slot n has the n-th port after the bootstrap port, at all gateways and after restarts.

use crate::clusters::table::Slots;

const SLOTS_MAX: u16 = 1_000;

pub(super) fn slot_of(slots: &Slots, node: i32) -> Option<u16> {
    slots.iter().find(|(_, its)| **its == node).map(|(slot, _)| *slot)
}

/// Adds these brokers to the stored slots. Each keeps its current slot if that is free, and otherwise gets the lowest free one.
pub(super) fn assign(stored: &Slots, current: &Slots, nodes: &[i32]) -> Slots {
    let mut slots = stored.clone();
    for (slot, node) in current {
        if nodes.contains(node) && slot_of(&slots, *node).is_none() {
            slots.entry(*slot).or_insert(*node);
        }
    }
    for node in nodes {
        if slot_of(&slots, *node).is_none() {
            slots.extend((1..=SLOTS_MAX).find(|slot| !slots.contains_key(slot)).map(|slot| (slot, *node)));
        }
    }
    slots
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_slots_win_and_others_change_only_if_they_must() {
        let stored = Slots::from([(1, 1001), (3, 7)]);
        let current = Slots::from([(1, 5), (2, 9), (4, 7), (6, 66)]);
        assert_eq!(assign(&stored, &current, &[5, 7, 9]), Slots::from([(1, 1001), (2, 9), (3, 7), (4, 5)]));
    }
}
