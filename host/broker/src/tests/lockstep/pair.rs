//! The model and real hosts in the same state.

use verbatim_contract::{EpochEntry, Request as Produce};
use verbatim_engine::Incoming;
use verbatim_metadata::rules;
use verbatim_replication_model::controller::Node;
use verbatim_replication_model::fetch::{Answer, Request};
use verbatim_replication_model::lead::Write;
use verbatim_replication_model::log::{Log, Number};
use verbatim_replication_model::scene::{Flaw, Kind, Scene};
use verbatim_replication_model::state::{REPLICAS, State};
use verbatim_replication_model::steps::Action;

use super::convert::{Difference, Reply, ask, bytes, content, ids, request, same, served};
use super::host::{Host, Stored};
use crate::fetch::PartitionFetch;
use crate::fetch::replica::Replica;
use crate::partition::{Assignment, Folder, Replicated};

/// A state of the model, and real hosts that have taken the same steps.
pub(super) struct Pair<'a> {
    pub(super) scene: &'a Scene,
    pub(super) state: State,
    hosts: Vec<(Node, Host)>,
    /// The steps so far.
    pub(super) run: Vec<Action>,
    /// The number of changes of the partition at the controller.
    changes: i32,
    /// The number of starts of each replica, which stands for the number of its registration.
    starts: [i64; REPLICAS],
    /// The events so far, one bit each.
    pub(super) events: u32,
    /// The source's log as the mirror last reported it to each host, since the host took over or truncated its log.
    reported: [Log; REPLICAS],
}

impl<'a> Pair<'a> {
    pub(super) fn new(scene: &'a Scene) -> Self {
        let kinds = (0..).zip(scene.kinds).filter(|(_, kind)| **kind == Kind::Host);
        let hosts = kinds.map(|(node, _)| (node, Host::new(i32::from(node), scene.settings.min_in_sync)));
        let state = scene.start();
        let hosts = hosts.collect();
        let mut pair = Self {
            scene,
            state,
            hosts,
            run: Vec::new(),
            changes: 0,
            starts: [0; REPLICAS],
            events: 0,
            reported: Default::default(),
        };
        let assignment = pair.assignment();
        // A copy is created without other replicas.
        let alone = Assignment { partition_epoch: -1, replicas: vec![0], ..assignment.clone() };
        pair.host(0).unwrap().assign(Some(alone)).unwrap();
        pair.host(0).unwrap().assign(Some(assignment)).unwrap();
        pair
    }

    fn host(&mut self, node: Node) -> Option<&mut Host> {
        self.hosts.iter_mut().find(|(own, _)| *own == node).map(|(_, host)| host)
    }

    /// Takes a step on both sides and compares them.
    pub(super) fn step(&mut self, action: Action) -> Result<(), Difference> {
        let is_late = |(node, _): &(Node, Host)| {
            let replica = self.state.replica(*node);
            replica.leads(*node) && replica.log.start < self.reported[usize::from(*node)].start
        };
        if matches!(action, Action::SourceElection { start: Some(_), .. }) && self.hosts.iter().any(is_late) {
            return Ok(());
        }
        let action = self.adapt(action)?;
        self.take(action)?;
        self.complete()
    }

    /// Does what the mirror and a host do by themselves after a step, and compares both sides.
    fn complete(&mut self) -> Result<(), Difference> {
        self.flush_ends()?;
        self.declare_epochs();
        self.follow_source_start()?;
        self.compare()
    }

    /// Returns the step that a host takes instead of this one.
    fn adapt(&mut self, action: Action) -> Result<Action, Difference> {
        match action {
            Action::Learn(node) => {
                let replica = self.state.replica(node);
                if replica.leads(node) && replica.durable < replica.log.end && self.host(node).is_some() {
                    self.take(Action::Flush(node))?;
                    self.complete()?;
                }
            }
            Action::Return(node, end) => {
                let log = self.state.replica(node).log;
                let durable = self.state.replica(node).durable;
                // A host stores an end after offsets without batches apart from the batches, and does not lose it.
                let end = match log.next_batch(end) {
                    None => log.end,
                    Some((lost, _)) if lost >= durable => end.max(durable),
                    Some(_) => end,
                };
                let action =
                    if self.host(node).is_some() { Action::Return(node, end) } else { return Ok(action) };
                let is_moved = |state: &State| state.partition.moved.has(node);
                let was_moved = is_moved(&self.state);
                let returned = self.scene.turn(&self.state, action).state;
                let host = self.host(node).unwrap();
                host.lose(i64::from(end));
                host.start();
                let is_open = host.open(Folder::Present).is_ok();
                host.kill();
                // Another loss makes no difference before the host has fetched the data again.
                if !was_moved {
                    let what = "whether the log of a host that returns can be used";
                    same(what, &!is_moved(&returned), &is_open)?;
                }
                return Ok(if is_open { action } else { Action::ReturnEmpty(node) });
            }
            Action::ReturnEmpty(node) => self.host(node).unwrap().replace_disk(),
            _ => {}
        }
        Ok(action)
    }

    fn take(&mut self, action: Action) -> Result<(), Difference> {
        let before = self.state.clone();
        let turn = self.scene.turn(&before, action);
        let exchange = turn.exchange;
        self.events |= turn.events;
        self.state = turn.state;
        self.run.push(action);
        let decision = |state: &State| (state.partition.leader, state.partition.epoch, state.partition.isr);
        self.changes += i32::from(decision(&before) != decision(&self.state));
        match action {
            Action::Return(node, _) | Action::ReturnEmpty(node) => {
                self.starts[usize::from(node)] += 1;
                if let Some(host) = self.host(node) {
                    host.start();
                    if matches!(action, Action::Return(..)) {
                        host.open(Folder::Present).map_err(|error| error.to_string())?;
                    }
                }
            }
            Action::Fetch(follower, leader) => {
                let (_, request, answer) = exchange.unwrap();
                self.fetch((follower, leader), request, answer)?;
            }
            _ => self.act(action, &before)?,
        }
        self.follow_leaders(&before)
    }

    /// Takes a step that concerns a single host.
    fn act(&mut self, action: Action, before: &State) -> Result<(), Difference> {
        let (Action::Kill(node)
        | Action::Learn(node)
        | Action::Write(node)
        | Action::Flush(node)
        | Action::Trim(node)
        | Action::Report(node)
        | Action::Alter(node, _)
        | Action::Read(node)) = action
        else {
            return Ok(());
        };
        if self.host(node).is_none() {
            return Ok(());
        }
        match action {
            Action::Kill(_) => self.host(node).unwrap().kill(),
            Action::Learn(_) => self.learn(node, before)?,
            Action::Write(_) => self.write(node, before),
            Action::Flush(_) => self.host(node).unwrap().flush(),
            Action::Trim(_) | Action::Report(_) => self.declare_position(node, before),
            Action::Alter(_, follower) => self.alter((node, follower), before)?,
            _ => self.read(node, before)?,
        }
        Ok(())
    }

    /// Tells hosts that another broker leads.
    fn follow_leaders(&mut self, before: &State) -> Result<(), Difference> {
        for (node, host) in &mut self.hosts {
            let old = before.replica(*node);
            let new = self.state.replica(*node);
            if !new.running || new.leads(*node) {
                continue;
            }
            if host.reader().is_none() && new.leader.is_some() {
                host.open(Folder::NewOrLeft).map_err(|error| error.to_string())?;
            }
            if (old.leader, old.epoch) != (new.leader, new.epoch) {
                host.assign(None).map_err(|error| error.to_string())?;
            }
        }
        Ok(())
    }

    fn assignment(&self) -> Assignment {
        let partition = &self.state.partition;
        Assignment {
            leader_epoch: i32::from(partition.epoch),
            partition_epoch: self.changes,
            replicas: ids(partition.replicas),
            isr: ids(partition.isr),
            offline: Vec::new(),
            hosts: ids(self.scene.nodes(Kind::Host)),
            epoch_boundary: i32::from(self.scene.leader_epoch),
            min_insync: self.scene.settings.min_in_sync,
        }
    }

    fn learn(&mut self, node: Node, before: &State) -> Result<(), Difference> {
        if self.state.partition.leader != Some(node) {
            return self.host(node).unwrap().assign(None).map_err(|error| error.to_string());
        }
        let known = before.replica(node);
        let cuts = known.lead.truncation.is_some() && known.epoch != self.state.partition.epoch;
        if cuts || !known.leads(node) {
            self.reported[usize::from(node)] = Log::default();
        }
        let assignment = self.assignment();
        let changes = self.changes;
        let host = self.host(node).unwrap();
        if let Some(leadership) = host.leadership()
            && leadership.assignment().partition_epoch == changes
        {
            // The controller has refused the last proposal.
            leadership.withdraw();
        }
        host.assign(Some(assignment)).map_err(|error| error.to_string())
    }

    /// Sends what the mirror writes next, and then the same request once more.
    fn write(&mut self, node: Node, before: &State) {
        let source = &before.source;
        let log = &before.replica(node).log;
        let common = source.truncation(log);
        let offset = log.end;
        let is_refused_by_host = common < log.end && common >= log.start && !source.is_apart(log);
        if self.scene.next_write(before, node) == Some(Write::Stop) && !is_refused_by_host {
            return;
        }
        let mut request = self.declare(before, node);
        let mut batches = Vec::new();
        if common < log.end {
            request.truncate_to = Some(i64::from(common));
        } else if let Some(batch) = source.log.whole_batch(offset) {
            if !self.admits(node, batch.epoch()) {
                return;
            }
            batches.push(Incoming::new(bytes(offset, batch).0.into()));
        } else {
            request.end_to = Some(i64::from(offset) + 1);
        }
        let flushes = !self.scene.late_flushes;
        let host = self.host(node).unwrap();
        let is_accepted = host.write(request, Vec::new(), batches.clone());
        host.write(request, Vec::new(), batches);
        if flushes {
            host.flush();
        }
        self.report(node, before, is_accepted);
    }

    /// Checks whether a batch may be written, as `cluster/epochs.rs` and `reconciler/plan/epochs.rs` do before it reaches the partition.
    fn admits(&mut self, node: Node, epoch: Number) -> bool {
        let unused = self.scene.leader_epoch;
        let Some(leadership) = self.host(node).unwrap().leadership() else { return true };
        // A scene may need a second flaw to show the last one.
        let is_lenient = matches!(self.scene.flaws, [Flaw::ReachesLeaderEpochs, _]);
        let is_verified = is_lenient || leadership.unverified().is_empty();
        rules::may_append(&i32::from(epoch), &leadership.epoch())
            && rules::may_reach(&epoch, &unused, is_verified)
    }

    /// Returns a request of the mirror that changes nothing but the position of the source.
    fn declare(&mut self, state: &State, node: Node) -> Produce {
        let source = &state.source;
        let log = &state.replica(node).log;
        let common = i64::from(source.truncation(log));
        let reader = self.host(node).unwrap().reader();
        // Up to there, the source has the same epochs.
        let epoch_before = reader.map_or(-1, |reader| reader.view().epochs.before(common));
        let offsets = i64::from(source.log.start)..i64::from(source.log.end);
        request((i64::from(log.end), epoch_before), offsets, i32::from(source.epoch))
    }

    /// Reports the position of the source, as a mirror does.
    fn declare_position(&mut self, node: Node, before: &State) {
        let request = self.declare(before, node);
        let known = before.replica(node).epochs.latest();
        let new = self.state.replica(node).epochs.latest().filter(|epoch| Some(*epoch) > known);
        let entry = new.map(|epoch| EpochEntry { epoch: i32::from(epoch), start: request.expected_end });
        let is_accepted = self.host(node).unwrap().declare(request, Vec::from_iter(entry));
        self.report(node, before, is_accepted);
    }

    fn report(&mut self, node: Node, state: &State, is_accepted: bool) {
        if is_accepted {
            self.reported[usize::from(node)] = state.source.log;
        }
    }

    /// Reports a leader epoch of the source that has no data yet, as a mirror does.
    fn declare_epochs(&mut self) {
        let state = self.state.clone();
        let source = &state.source;
        let entry = EpochEntry { epoch: i32::from(source.epoch), start: i64::from(source.log.end) };
        let has_data = source.log.epochs().latest() == Some(source.epoch);
        for node in state.partition.replicas.iter().filter(|_| !has_data) {
            let replica = state.replica(node);
            let log = &replica.log;
            let has_everything = log.end == source.log.end && log.common_end(&source.log) == log.end;
            // The report would move the start, which the model leaves open for a source whose start can fall.
            let moves_start = self.scene.falling_start && log.start < source.log.start;
            if replica.leads(node)
                && has_everything
                && !(moves_start || source.is_apart(log))
                && self.host(node).is_some()
                && self.admits(node, source.epoch)
            {
                let request = self.declare(&state, node);
                let is_accepted = self.host(node).unwrap().declare(request, vec![entry]);
                self.report(node, &state, is_accepted);
            }
        }
    }

    /// Flushes logs that end without a batch, as a host does immediately.
    fn flush_ends(&mut self) -> Result<(), Difference> {
        for node in self.state.partition.replicas.iter() {
            let replica = *self.state.replica(node);
            let is_due = replica.durable < replica.log.end && replica.log.batches_end() < replica.log.end;
            if is_due && replica.leads(node) && self.host(node).is_some() {
                self.take(Action::Flush(node))?;
            }
        }
        Ok(())
    }

    /// Removes what the source has deleted, if a host has done so by itself.
    fn follow_source_start(&mut self) -> Result<(), Difference> {
        for node in self.state.partition.replicas.iter() {
            let replica = *self.state.replica(node);
            let may_follow = replica.leads(node) && replica.log.start < self.state.source.log.start;
            let own = i64::from(replica.log.start);
            if may_follow && self.host(node).is_some_and(|host| host.content().start > own) {
                self.take(Action::Trim(node))?;
            }
        }
        Ok(())
    }

    fn fetch(
        &mut self,
        (follower, leader): (Node, Node),
        request: Request,
        answer: Answer,
    ) -> Result<(), Difference> {
        let expected = Reply::from(answer);
        let last_epoch = request.last.map_or(-1, i32::from);
        let source_start = i64::from(self.state.source.log.start);
        let replica = Replica { node: i32::from(follower), broker_epoch: self.starts[usize::from(follower)] };
        if let Some(host) = self.host(leader) {
            let ask = ask(request.epoch, request.offset, last_epoch, Some(replica));
            let ask = PartitionFetch { start: i64::from(request.start), ..ask };
            for current_epoch in [ask.current_epoch - 1, ask.current_epoch + 1] {
                if served(host, PartitionFetch { current_epoch, offset: 0, ..ask }).is_ok() {
                    return Err(format!("a follower may fetch under leader epoch {current_epoch}"));
                }
            }
            let mut found = served(host, ask)?;
            if let Reply::Records { start, high_watermark, .. } = expected {
                // The host may have followed the log start of the source before it answered.
                let followed = rules::log_start(start, source_start, high_watermark);
                match &mut found {
                    Reply::Records { start: own, .. } if (start..=followed).contains(own) => *own = start,
                    Reply::OutOfRange if (start..followed).contains(&i64::from(request.offset)) => {
                        found = expected.clone();
                    }
                    _ => {}
                }
            }
            same("the answer to a follower", &expected, &found)?;
        }
        let start = i64::from(self.state.replica(leader).log.start);
        let is_leader_stock = self.host(leader).is_none();
        let Some(host) = self.host(follower) else { return Ok(()) };
        let position = host.position(is_leader_stock);
        same("the position of a follower", &(i64::from(request.offset), last_epoch), &position)?;
        let received = match (expected, answer) {
            (Reply::Diverging(epoch, end), _) => Replicated::Diverging { epoch, end, start },
            (Reply::Records { first, high_watermark, start }, _) => {
                let boundary = crate::partition::Boundary { epoch: i32::MAX, is_sealed: false };
                Replicated::Records { records: first.0.into(), high_watermark, start, boundary }
            }
            (Reply::OutOfRange, Answer::OutOfRange { start, .. }) => Replicated::Restart(i64::from(start)),
            (Reply::OutOfRange, _) => return Ok(()),
        };
        host.receive(i32::from(request.epoch), received).map_err(|error| error.to_string())
    }

    fn alter(&mut self, (leader, follower): (Node, Node), before: &State) -> Result<(), Difference> {
        let is_accepted = before.partition.isr != self.state.partition.isr;
        let starts = self.starts;
        let expected = self.state.replica(leader).lead.proposed;
        let Some(leadership) = self.host(leader).unwrap().leadership() else { return Ok(()) };
        let other = i32::from(follower);
        let removes = before.replica(leader).lead.isr.has(follower);
        if !removes {
            leadership.admit(other);
        }
        // Time is abstracted: the model decides who has been late for too long.
        let proposal = leadership.propose_with(|node, _| !removes || node != other);
        let proposed = proposal.as_ref().map(|proposal| {
            let mut nodes: Vec<i32> = proposal.isr.iter().map(|(node, _)| *node).collect();
            nodes.sort_unstable();
            nodes
        });
        same("the proposed ISR", &expected.map(ids), &proposed)?;
        let has_restarted =
            |(node, start): &(i32, i64)| *start >= 0 && starts[usize::try_from(*node).unwrap()] != *start;
        let is_refused = proposal.is_some_and(|proposal| proposal.isr.iter().any(has_restarted));
        if is_accepted && is_refused {
            Err("the proposal contains old registrations".to_owned())
        } else {
            Ok(())
        }
    }

    /// Lets the consumer verify its position or read the next record.
    fn read(&mut self, node: Node, before: &State) -> Result<(), Difference> {
        let old = before.reader.unwrap();
        let new = self.state.reader.unwrap();
        let leader_epoch = before.replica(node).epoch;
        let own = before.replica(node).log;
        let reported = self.reported[usize::from(node)];
        let host = self.host(node).unwrap();
        let Some(reader) = host.reader() else { return Ok(()) };
        if leader_epoch > old.epoch {
            let Some(last) = old.log.batch_before(old.log.end) else { return Ok(()) };
            let end = reader.epoch_end(i32::from(last.epoch())).end.min(i64::from(old.log.end));
            // A host may confirm further offsets if they are equal in its log, or after its end in that of the source.
            let is_equal = |at: &Number| {
                let log = if *at < own.end { own } else { reported };
                *at < log.end && old.log.batch(*at) == log.batch(*at)
            };
            let last =
                (new.log.end..old.log.end).take_while(is_equal).filter(|at| i64::from(*at) < end).last();
            return same(
                "the position of a consumer",
                &i64::from(last.map_or(new.log.end, |at| at + 1)),
                &end,
            );
        }
        let found = served(host, ask(leader_epoch, old.log.end, -1, None));
        let found = match found {
            Ok(Reply::Records { first, .. }) => first,
            _ => Stored::default(),
        };
        let read = new.log.next_batch(old.log.end).map(|(offset, batch)| bytes(offset, batch));
        same("the next record of a consumer", &read.unwrap_or_default(), &found)
    }

    fn compare(&mut self) -> Result<(), Difference> {
        for (node, host) in &mut self.hosts {
            let replica = self.state.replica(*node);
            if !replica.running {
                continue;
            }
            let content = content(&replica.log, replica.high_watermark);
            same(&format!("the log of host {node}"), &content, &host.content())?;
            host.check_responses()?;
            let leadership = host.leadership();
            let known = leadership.as_ref().map(|leadership| leadership.assignment());
            let known = known.map(|known| (known.leader_epoch, known.isr));
            let expected = replica.leads(*node).then(|| (i32::from(replica.epoch), ids(replica.lead.isr)));
            same(&format!("the role of host {node}"), &expected, &known)?;
            let awaited = leadership.iter().flat_map(|leadership| leadership.awaited());
            let unexpected = awaited.filter(|other| !ids(replica.lead.awaited).contains(other));
            same(
                &format!("the further replicas that host {node} waits for"),
                &Vec::new(),
                &unexpected.collect(),
            )?;
            let Some(leadership) = leadership.filter(|_| replica.lead.proposed.is_none()) else { continue };
            let others = self.state.partition.replicas.iter().filter(|other| !replica.lead.isr.has(*other));
            let caught_up = others.filter(|other| self.scene.has_caught_up(&self.state, *node, *other));
            let candidates: Vec<i32> =
                leadership.candidates().into_iter().map(|(replica, _)| replica.id).collect();
            same("the candidates for the ISR", &caught_up.map(i32::from).collect(), &candidates)?;
        }
        Ok(())
    }
}
