//! Tests the states, lags, skips and notes of a mirror.
#![expect(clippy::unwrap_used, reason = "tests")]

use tokio::sync::broadcast;

use super::super::Board;
use super::*;

fn place() -> (Board, broadcast::Receiver<Event>, Arc<Cell>) {
    let (board, events) = Board::new();
    let cell = board.cell(&Partition { topic: "t".to_owned(), index: 3 }, "t");
    (board, events, cell)
}

/// Returns the states of all events in order.
fn states(board: &Board, events: &mut broadcast::Receiver<Event>) -> Vec<State> {
    board.close();
    let reported = std::iter::from_fn(|| events.try_recv().ok());
    let state = |event| match event {
        Event::State(status) => status.state,
        other => unreachable!("{other:?}"),
    };
    reported.map(state).collect()
}

fn at(end: i64) -> SourcePosition {
    SourcePosition { start: 2, end, epoch: 4 }
}

#[test]
fn a_copy_has_caught_up_once_it_ends_where_its_source_does() {
    let (board, mut events, cell) = place();
    cell.end(5);
    cell.enter(State::Mirroring, None);
    cell.source(at(9));
    let amount = Amount { batches: 1, records: 2, bytes: 70, last_ms: 1_000 };
    cell.acknowledged(7, amount);
    let status = board.snapshot().partitions.remove(0);
    assert_eq!((status.state, status.end, status.lag_records), (State::Mirroring, 7, 2));
    assert_eq!((status.source_start, status.source_end, status.source_epoch), (2, 9, 4));
    assert!(status.lag_ms > 1_700_000_000_000, "the next record is about as old as the last one");
    cell.acknowledged(9, amount);
    let status = cell.status();
    assert_eq!((status.state, status.lag_records, status.lag_ms), (State::CaughtUp, 0, 0));
    assert_eq!((status.batches, status.records, status.bytes), (2, 4, 140));
    // Behind again, but only for a short time, although the records are old.
    cell.source(at(12));
    cell.acknowledged(10, amount);
    let status = cell.status();
    assert_eq!((status.state, status.lag_records), (State::CaughtUp, 2));
    assert!(status.lag_ms < 1_700_000_000_000, "{status:?}");
    let states = states(&board, &mut events);
    assert_eq!(states, [State::Mirroring, State::CaughtUp]);
}

fn silent(_: &Partition) -> Option<Silence> {
    let reason = "the source s:1 has not answered".to_owned();
    let (state, since) = (State::SourceUnreachable, tokio::time::Instant::now());
    Some(Silence { state, is_source: true, reason, remedy: remedy_of(state), since })
}

#[test]
fn a_complete_copy_has_caught_up_regardless_of_earlier_and_later_outages() {
    let (board, mut events, cell) = place();
    board.set_silence(silent);
    cell.complete();
    assert_eq!(cell.status().state, State::CaughtUp);
    board.set_silence(silent);
    assert_eq!(cell.status().state, State::CaughtUp);
    assert_eq!(states(&board, &mut events), [State::SourceUnreachable, State::CaughtUp]);
}

#[test]
fn an_unreachable_source_hides_the_last_state_but_not_a_stop() {
    let (board, mut events, cell) = place();
    cell.end(9);
    cell.enter(State::Mirroring, None);
    cell.source(at(9));
    board.set_silence(silent);
    board.set_silence(silent);
    cell.enter(State::Aligning, None);
    let status = cell.status();
    assert_eq!((status.state, status.lag_records), (State::SourceUnreachable, -1));
    assert!(status.remedy.is_some());
    board.set_silence(|_| None);
    assert_eq!((cell.status().state, cell.status().lag_records), (State::Aligning, -1));
    board.set_silence(silent);
    cell.enter(State::Diverged, None);
    assert_eq!(cell.status().state, State::Diverged);
    let (copying, outage) = ([State::Mirroring, State::CaughtUp], State::SourceUnreachable);
    let expected = [&copying[..], &[outage, State::Aligning, outage, State::Diverged]].concat();
    assert_eq!(states(&board, &mut events), expected, "one event for each visible change");
}

#[test]
fn the_position_of_a_source_that_refuses_the_mirror_is_outdated() {
    let (board, _events, cell) = place();
    for is_source in [true, false] {
        board.set_silence(|partition| {
            Some(Silence { state: State::Waiting, is_source, ..silent(partition)? })
        });
        assert_eq!(cell.is_source_silent(), is_source);
    }
}

#[test]
fn a_repeated_skip_is_reported_once() {
    let (_board, _events, cell) = place();
    let skipped = |from, to| Skipped { from, to, reason: "deleted".to_owned() };
    for (from, to) in [(5, 9), (5, 9), (20, 21), (20, 30)] {
        cell.skipped(skipped(from, to));
    }
    assert_eq!(cell.status().skipped, [skipped(5, 9), skipped(20, 30)]);
}

#[test]
fn how_long_a_copy_is_behind_counts_from_the_oldest_end_that_it_has_not_reached() {
    let (_board, _events, cell) = place();
    for end in 1..1_000 {
        cell.source(at(end));
    }
    let seen = |cell: &Cell| lock(&cell.inner).ahead.iter().map(|(end, _)| *end).collect::<Vec<_>>();
    assert_eq!((seen(&cell).len(), seen(&cell).last()), (AHEAD_MAX, Some(&999)));
    let oldest = lock(&cell.inner).ahead.front().unwrap().1;
    cell.acknowledged(0, Amount::default());
    assert_eq!(lock(&cell.inner).ahead.front().unwrap().1, oldest);
    cell.acknowledged(10, Amount::default());
    assert_eq!(seen(&cell).first(), Some(&11));
    cell.acknowledged(999, Amount::default());
    assert!(seen(&cell).is_empty() && cell.status().lag_ms == 0);
}

#[test]
fn a_note_is_made_once_and_taken_back() {
    let (board, mut events, _cell) = place();
    board.note("t", "setting a");
    board.note("t", "setting a");
    board.note("u", "setting a");
    board.forget_notes("t", "setting ");
    assert_eq!(board.snapshot().notes.len(), 1);
    board.close();
    assert_eq!(std::iter::from_fn(|| events.try_recv().ok()).count(), 2);
}
