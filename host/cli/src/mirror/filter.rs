//! Selects the state changes that are worth reporting to people.

use std::collections::HashMap;

use verbatim_mirror::mirror::state::{PartitionStatus, State};

/// The last reported state of each partition.
#[derive(Debug, Default)]
pub(crate) struct StateFilter {
    reported: HashMap<(String, i32), State>,
}

impl StateFilter {
    /// Returns true if the state is worth reporting. It is not if it was reported last, if the partition is aligning without a reason, or
    /// if copying continues after the partition had caught up, which happens all the time on a live topic. Problems
    /// are reported by their own events, once for all partitions.
    pub(crate) fn is_notable(&mut self, status: &PartitionStatus) -> bool {
        let partition = (status.topic.clone(), status.partition);
        let reported = self.reported.get(&partition).copied();
        let continues = status.state == State::Mirroring && reported == Some(State::CaughtUp);
        let is_routine = (status.state == State::Aligning && status.reason.is_none()) || continues;
        if is_routine || status.state.is_problem() || reported == Some(status.state) {
            return false;
        }
        self.reported.insert(partition, status.state);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::super::figures::tests::status;
    use super::*;

    #[test]
    fn routine_and_repeated_states_are_not_reported() {
        let mut filter = StateFilter::default();
        let mut is_notable = |partition, state| filter.is_notable(&status("a", partition, state));
        assert!(!is_notable(0, State::Aligning));
        assert!(is_notable(0, State::Mirroring));
        assert!(is_notable(0, State::CaughtUp));
        assert!(!is_notable(0, State::Mirroring));
        assert!(!is_notable(0, State::CaughtUp));
        assert!(is_notable(1, State::CaughtUp));
        assert!(!is_notable(0, State::Waiting) && !is_notable(1, State::Diverged));
        assert!(!is_notable(0, State::Aligning) && !is_notable(0, State::Mirroring), "after an outage");
    }
}
