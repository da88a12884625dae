//! Compares the decisions of a reader with the actual fate of the records that it read, for a log that is
//! repeatedly truncated.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::model::{Model, Stored};
use crate::reader::reset::{Bounds, Fault, Nearest, Remedy, nearest, out_of_range};
use crate::reader::trail::{Search, SearchResult, Trail, Truncation};
use crate::reader::{Position, Reset};

#[derive(Debug, Clone)]
enum Op {
    Append(u8),
    Replicate(usize, u8),
    Elect(usize, u8),
    Delete(u8),
    Read(u8),
    /// The reader ends, and another one continues from its stored position.
    Restart,
    Nearest,
}

fn ops() -> impl Strategy<Value = Vec<Op>> {
    let op = prop_oneof![
        4 => (1_u8..8).prop_map(Op::Append),
        4 => (0_usize..3, 0_u8..12).prop_map(|(to, count)| Op::Replicate(to, count)),
        3 => (0_usize..3, 0_u8..2).prop_map(|(leader, more)| Op::Elect(leader, more)),
        1 => (0_u8..=255).prop_map(Op::Delete),
        5 => (1_u8..9).prop_map(Op::Read),
        1 => Just(Op::Restart),
        1 => Just(Op::Nearest),
    ];
    proptest::collection::vec(op, 1..60)
}

/// A reader with the policy `closest` that remembers what it has read.
struct Modelled {
    trail: Trail,
    read: BTreeMap<i64, Stored>,
    /// The first offset that the trail has read itself. Of earlier data, only the epoch of the stored
    /// position is known.
    remembers_from: i64,
    /// From this offset on, the reader has read all data: it has not skipped any, and not returned to an
    /// offset before its memory.
    whole_from: i64,
}

impl Modelled {
    fn new() -> Self {
        let trail = Trail::unknown(0);
        Self { trail, read: BTreeMap::new(), remembers_from: 0, whole_from: 0 }
    }

    fn search(&self, model: &Model) -> SearchResult {
        let Some(mut search) = Search::new(&self.trail) else { return SearchResult::Agreed };
        for _ in 0..100 {
            if let Some(found) = search.response(model.epoch_end(search.question())) {
                return found;
            }
        }
        panic!("no end of questions")
    }

    /// Returns the offsets of read records that the leader's log no longer contains, from its log start
    /// offset on.
    fn lost(&self, model: &Model) -> Vec<i64> {
        let leader = model.leader();
        let kept = |offset: &i64| *offset < leader.start || leader.at(*offset) == Some(self.read[offset]);
        self.read.keys().copied().filter(|offset| !kept(offset)).collect()
    }

    fn read(&mut self, model: &Model, count: u8) -> Result<(), TestCaseError> {
        let found = self.search(model);
        self.check(model, found)?;
        match found {
            SearchResult::Agreed => {}
            SearchResult::AgreedAs(at) => {
                prop_assert_eq!(at.end, self.trail.position().offset);
                self.trail.cut(at);
            }
            SearchResult::Truncated(truncation) => self.remedy(model, Fault::Truncated(truncation)),
        }
        prop_assert_eq!(self.search(model), SearchResult::Agreed, "after a reset: {:?}", &self.trail);
        let leader = model.leader();
        let log = Bounds { start: leader.start, end: leader.end };
        if let Some(fault) = out_of_range(self.trail.position().offset, log) {
            prop_assert_eq!(fault, Fault::BelowStart(log), "an end that was passed is a truncation");
            self.remedy(model, fault);
        }
        // The leader has no information about deleted records, so the reader cannot detect differences there.
        self.read.retain(|offset, _| *offset >= leader.start);
        self.remembers_from = self.remembers_from.max(leader.start);
        self.whole_from = self.whole_from.max(leader.start);
        let from = self.trail.position().offset;
        if let Some((epoch, records)) = leader.batch(from, i64::from(count)) {
            self.trail.read(from, from + i64::try_from(records.len()).expect("few"), epoch);
            self.read.extend(records);
        }
        Ok(())
    }

    /// Compares the result of a search with the truth.
    fn check(&self, model: &Model, found: SearchResult) -> Result<(), TestCaseError> {
        let lost = self.lost(model);
        let position = self.trail.position();
        let SearchResult::Truncated(truncation) = found else {
            prop_assert!(lost.is_empty(), "lost {lost:?}, {:?}", &self.trail);
            return Ok(());
        };
        let Some(first) = truncation.first else {
            prop_assert!(self.remembers_from > 0, "all that was read is remembered");
            let last = position.offset - 1;
            let of_epoch =
                self.read.get(&last).is_some_and(|(epoch, _)| Some(*epoch) == position.leader_epoch);
            prop_assert!(!of_epoch || last < model.leader().start || lost.contains(&last));
            return Ok(());
        };
        prop_assert!(first.end < position.offset);
        let behind = self.read.range(first.end.max(model.leader().start)..).map(|(offset, _)| *offset);
        let behind: Vec<i64> = behind.filter(|offset| *offset >= self.remembers_from).collect();
        prop_assert!(behind.iter().all(|offset| lost.contains(offset)), "{first:?}: {lost:?} of {behind:?}");
        if first.end >= self.remembers_from {
            prop_assert!(lost.iter().all(|offset| *offset >= first.end), "{first:?} is too late: {lost:?}");
        }
        Ok(())
    }

    fn remedy(&mut self, model: &Model, fault: Fault) {
        let leader = model.leader();
        let start = Position::new(leader.start, leader.epoch_at_start());
        match Reset::Closest.remedy(fault) {
            Remedy::Fail => panic!("closest never fails"),
            Remedy::Start => self.trail = Trail::begins_at(start),
            Remedy::End => self.trail = Trail::begins_at(Position::new(leader.end, Some(model.epoch()))),
            Remedy::GoBack(at) => self.trail.cut(at),
            Remedy::GoOn(at) => self.trail = Trail::begins_at(Position::new(at.end, Some(at.epoch))),
        }
        let offset = self.trail.position().offset;
        match fault {
            Fault::Truncated(Truncation { first: Some(first), .. }) if first.end >= self.remembers_from => {
                self.read.retain(|at, _| *at < offset);
            }
            _ => {
                self.read.clear();
                self.remembers_from = offset;
                self.whole_from = offset;
            }
        }
    }

    fn restart(&mut self) {
        let position = self.trail.position();
        if !self.read.is_empty() && position.leader_epoch.is_some() {
            self.trail = Trail::read_before(position);
            self.remembers_from = position.offset;
        }
    }
}

/// Returns the decision of a restarted reader, which is based on a single response about the stored position.
fn stored_position(model: &Model, position: Position) -> Option<SearchResult> {
    let epoch = position.leader_epoch?;
    let offset = position.offset;
    let response = model.epoch_end(epoch);
    let known = response.epoch == epoch;
    Some(match (known, response.end >= offset) {
        (true, true) => SearchResult::Agreed,
        (true, false) => SearchResult::Truncated(Truncation { first: Some(response), next_larger: None }),
        (false, true) => SearchResult::Truncated(Truncation { first: None, next_larger: Some(response) }),
        (false, false) => {
            SearchResult::Truncated(Truncation { first: Some(response), next_larger: Some(response) })
        }
    })
}

fn check_nearest(model: &Model, reader: &Modelled) -> Result<(), TestCaseError> {
    let position = reader.trail.position();
    let leader = model.leader();
    let Some(epoch) = position.leader_epoch.filter(|_| position.offset > leader.start) else { return Ok(()) };
    let Some(last) = reader.read.get(&(position.offset - 1)) else { return Ok(()) };
    if last.0 != epoch {
        return Ok(());
    }
    let found = match nearest(position, leader.start, Some(model.epoch_end(epoch))) {
        Nearest::Same => position.offset,
        Nearest::Start => leader.start,
        Nearest::End => leader.end,
        Nearest::GoOn(at) => at.end,
    };
    let matches = leader.at(position.offset - 1) == Some(*last);
    let expected = if matches { position.offset } else { leader.start_of_next_larger(epoch) };
    prop_assert_eq!(found, expected.max(leader.start));
    prop_assert!(!matches || leader.has_epoch(epoch));
    Ok(())
}

proptest! {
    #![proptest_config(verbatim_fakes::cases(4_000))]

    #[test]
    fn the_reader_detects_exactly_the_truncated_records(ops in ops()) {
        let mut model = Model::default();
        let mut reader = Modelled::new();
        model.elect(0, 0);
        for op in ops {
            match op {
                Op::Append(count) => model.append(count),
                Op::Replicate(to, count) => model.replicate(to, count),
                Op::Elect(leader, more) => model.elect(leader, more),
                Op::Delete(part) => model.delete(part),
                Op::Read(count) => reader.read(&model, count)?,
                Op::Restart => {
                    reader.restart();
                    let position = reader.trail.position();
                    let found = reader.search(&model);
                    if reader.remembers_from == position.offset && !reader.read.is_empty() {
                        prop_assert_eq!(Some(found), stored_position(&model, position).or(Some(SearchResult::Agreed)));
                    }
                }
                Op::Nearest => check_nearest(&model, &reader)?,
            }
        }
        // Finally, the reader has read exactly the contents of the log.
        while reader.trail.position().offset != model.leader().end || reader.search(&model) != SearchResult::Agreed {
            reader.read(&model, 9)?;
        }
        let leader = model.leader();
        for offset in leader.start.max(reader.whole_from)..leader.end {
            prop_assert_eq!(reader.read.get(&offset).copied(), leader.at(offset), "at {}", offset);
        }
        prop_assert!(reader.read.keys().all(|offset| *offset < leader.end));
    }
}
