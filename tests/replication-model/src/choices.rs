//! Which steps are possible in a state.

use crate::controller::Node;
use crate::rules;
use crate::scene::{Elections, Flaw, Kind, Scene};
use crate::state::{Replica, State};
use crate::steps::Action;

impl Scene {
    /// Lists all steps that are possible and may change something.
    pub(crate) fn possible(&self, state: &State, actions: &mut Vec<Action>) {
        self.unscripted(state, actions);
        if let Some(next) = self.prelude.get(usize::from(state.played)) {
            actions.retain(|action| action == next);
        }
    }

    fn unscripted(&self, state: &State, actions: &mut Vec<Action>) {
        if state.faults > 0 {
            self.faults(state, actions);
        }
        let partition = &state.partition;
        if partition.leader.is_some_and(|leader| leader != 0) && partition.isr.has(0) {
            actions.push(Action::ElectPreferred);
        }
        if partition.leader.is_none() && partition.unfenced == partition.replicas {
            actions.push(Action::ElectUnclean);
        }
        for node in partition.replicas.iter() {
            let replica = state.replica(node);
            if !replica.running {
                self.returns(state, node, actions);
                continue;
            }
            if !partition.unfenced.has(node) {
                actions.push(Action::Unfence(node));
            }
            if state.must_learn(node) {
                actions.push(Action::Learn(node));
            }
            if replica.leads(node) {
                self.leads(state, node, actions);
            } else if let Some(leader) = replica.leader.filter(|leader| state.replica(*leader).leads(*leader))
                && state.replica(leader).epoch == replica.epoch
                && !replica.failed
            {
                actions.push(Action::Fetch(node, leader));
            }
        }
    }

    fn faults(&self, state: &State, actions: &mut Vec<Action>) {
        let source = &state.source;
        let log = &source.log;
        let next = source.epoch + 1;
        match self.source {
            Elections::None => {}
            Elections::Clean if log.end == self.offsets => {}
            Elections::Clean => {
                let epochs = [next, next + 1].into_iter();
                actions.extend(epochs.map(|epoch| Action::SourceElection {
                    start: None,
                    kept: log.end,
                    epoch,
                    end: self.offsets,
                }));
            }
            Elections::Unclean => {
                let falls = self.falling_start && log.start > 0;
                for start in [None].into_iter().chain(falls.then_some(Some(0))) {
                    let ends = start.unwrap_or(log.start)..=log.end;
                    for kept in ends.filter(|kept| source.whole.base(*kept) == *kept) {
                        // The epoch may skip numbers, and the new leader may not have written yet.
                        let choices = [(next, self.offsets), (next + 1, self.offsets), (next, kept)];
                        actions.extend(choices.map(|(epoch, end)| Action::SourceElection {
                            start,
                            kept,
                            epoch,
                            end,
                        }));
                    }
                }
            }
        }
        // The mirror is assumed to keep up with the source's retention.
        let copied = state.partition.leader.map_or(0, |leader| state.replica(leader).log.end);
        if self.retention && source.log.start < copied {
            actions.push(Action::SourceRetention);
        }
        for node in state.partition.replicas.iter().filter(|node| state.replica(*node).running) {
            actions.push(Action::Kill(node));
            if state.partition.unfenced.has(node) {
                actions.push(Action::Pause(node));
            }
        }
    }

    fn returns(&self, state: &State, node: Node, actions: &mut Vec<Action>) {
        // The controller refuses another registration until the old session has ended.
        if state.partition.unfenced.has(node) {
            return actions.push(Action::Fence(node));
        }
        let replica = state.replica(node);
        actions.push(Action::Return(node, replica.log.end));
        if self.kinds[usize::from(node)] == Kind::Host {
            // After any crash, a part of what was not flushed may be gone.
            let least = if self.losses { replica.log.start } else { replica.durable };
            actions.extend(
                (least..replica.log.end)
                    .filter(|end| replica.log.base(*end) == *end)
                    .map(|end| Action::Return(node, end)),
            );
            if self.losses {
                actions.push(Action::ReturnEmpty(node));
            }
        }
    }

    fn leads(&self, state: &State, node: Node, actions: &mut Vec<Action>) {
        let replica = state.replica(node);
        let lead = &replica.lead;
        let source = &state.source.log;
        if self.kinds[usize::from(node)] == Kind::Host {
            if self.next_write(state, node).is_some() {
                actions.push(Action::Write(node));
            }
            if replica.durable < replica.log.end {
                actions.push(Action::Flush(node));
            }
            // A mirror truncates a copy that differs before it reports what the source has deleted.
            let is_equal =
                replica.log.common_end(source) == replica.log.end && !state.source.is_apart(&replica.log);
            let is_open = is_equal && lead.truncation.is_none();
            if is_open && replica.log.start < source.start {
                actions.push(Action::Trim(node));
            }
            let has_news = self.covers_starts(state, node) || self.declares_epoch(state, node);
            if is_open && has_news && lead.isr.len() >= self.settings.min_in_sync {
                actions.push(Action::Report(node));
            }
        }
        if lead.proposed.is_none() {
            let others = state.partition.replicas.without(node);
            actions.extend(others.iter().filter_map(|other| self.proposal(state, node, other)));
        }
        if state.reader.is_some_and(|reader| reader.epoch <= replica.epoch) {
            actions.push(Action::Read(node));
        }
    }

    /// The ISR that a leader proposes because of one follower.
    fn proposal(&self, state: &State, node: Node, other: Node) -> Option<Action> {
        let replica = state.replica(node);
        let follower = state.replica(other);
        let lead = &replica.lead;
        if lead.isr.has(other) {
            // Followers that fetch get time to catch up.
            let fetches = follower.running && !follower.failed && follower.epoch == replica.epoch;
            let late = lead.positions[usize::from(other)] != Some(replica.log.end) && !fetches;
            return late.then_some(Action::Alter(node, other));
        }
        let isr = lead.isr.with(other);
        // The controller compares broker epochs: whoever restarted since its last fetch is refused.
        let known =
            isr.iter().all(|member| state.partition.unfenced.has(member) && !lead.restarted.has(member));
        let current = state.partition.epoch == replica.epoch && state.partition.isr == lead.isr;
        (self.has_caught_up(state, node, other) && (known || !current)).then_some(Action::Alter(node, other))
    }

    /// Returns true if a follower that is not in sync has everything that the leader requires of members of the ISR.
    pub fn has_caught_up(&self, state: &State, leader: Node, follower: Node) -> bool {
        let Replica { lead, high_watermark, .. } = state.replica(leader);
        let start = if self.has(Flaw::JoinsAtHighWatermark) { 0 } else { lead.start };
        let position = lead.positions[usize::from(follower)];
        position.is_some_and(|position| rules::may_join(&position, high_watermark, &start))
    }
}
