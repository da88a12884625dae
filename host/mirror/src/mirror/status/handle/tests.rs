//! Tests the states, lags, skips and notes of a mirror.
#![expect(clippy::unwrap_used, reason = "tests")]

use tokio::sync::broadcast;

use super::super::{NoteKind, StatusRegistry};
use super::*;

fn place() -> (StatusRegistry, broadcast::Receiver<Event>, Arc<StatusHandle>) {
    let (registry, events) = StatusRegistry::new();
    let handle = registry.handle(&Partition { topic: "t".to_owned(), index: 3 }, "t");
    (registry, events, handle)
}

/// Returns the states of all events in order.
fn states(registry: &StatusRegistry, events: &mut broadcast::Receiver<Event>) -> Vec<State> {
    registry.close();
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
    let (registry, mut events, handle) = place();
    handle.end(5);
    handle.enter(State::Mirroring, None);
    handle.source(at(9));
    let amount = Amount { batches: 1, records: 2, bytes: 70, last_ms: 1_000 };
    handle.acknowledged(7, amount);
    let status = registry.snapshot().partitions.remove(0);
    assert_eq!((status.state, status.end, status.lag_records), (State::Mirroring, 7, 2));
    assert_eq!((status.source_start, status.source_end, status.source_epoch), (2, 9, 4));
    assert!(status.lag_ms > 1_700_000_000_000, "the next record is about as old as the last one");
    handle.acknowledged(9, amount);
    let status = handle.status();
    assert_eq!((status.state, status.lag_records, status.lag_ms), (State::CaughtUp, 0, 0));
    assert_eq!((status.batches, status.records, status.bytes), (2, 4, 140));
    // Behind again, but only for a short time, although the records are old.
    handle.source(at(12));
    handle.acknowledged(10, amount);
    let status = handle.status();
    assert_eq!((status.state, status.lag_records), (State::CaughtUp, 2));
    assert!(status.lag_ms < 1_700_000_000_000, "{status:?}");
    let states = states(&registry, &mut events);
    assert_eq!(states, [State::Mirroring, State::CaughtUp]);
}

#[test]
fn an_old_response_does_not_hide_the_growth_of_the_source() {
    let (_registry, _events, handle) = place();
    let shown = || (handle.state(), handle.status().source_end);
    handle.enter(State::Mirroring, None);
    handle.source(at(9));
    handle.listed(4, 50);
    handle.listed(3, 90);
    handle.source(at(12));
    handle.acknowledged(12, Amount::default());
    assert_eq!(shown(), (State::Mirroring, 50));
    // The source loses these records.
    handle.listed(4, 12);
    assert_eq!((shown(), handle.epoch_if_catching_up()), ((State::CaughtUp, 12), None));
}

fn silent(_: &Partition) -> Option<Silence> {
    let reason = "the source s:1 has not answered".to_owned();
    let state = State::SourceUnreachable;
    let since = Instant::now();
    Some(Silence { state, is_source: true, reason, remedy: remedy_of(state), since })
}

#[test]
fn a_complete_copy_has_caught_up_regardless_of_earlier_and_later_outages() {
    let (registry, mut events, handle) = place();
    registry.set_silence(silent);
    handle.complete();
    assert_eq!(handle.status().state, State::CaughtUp);
    registry.set_silence(silent);
    assert_eq!(handle.status().state, State::CaughtUp);
    assert_eq!(states(&registry, &mut events), [State::SourceUnreachable, State::CaughtUp]);
}

#[test]
fn an_unreachable_source_hides_the_last_state_but_not_a_stop() {
    let (registry, mut events, handle) = place();
    handle.end(9);
    handle.enter(State::Mirroring, None);
    handle.source(at(9));
    registry.set_silence(silent);
    registry.set_silence(silent);
    handle.enter(State::Aligning, None);
    let status = handle.status();
    assert_eq!((status.state, status.lag_records), (State::SourceUnreachable, -1));
    assert!(status.remedy.is_some());
    registry.set_silence(|_| None);
    assert_eq!((handle.status().state, handle.status().lag_records), (State::Aligning, -1));
    registry.set_silence(silent);
    handle.enter(State::Diverged, None);
    assert_eq!(handle.status().state, State::Diverged);
    let copying = [State::Mirroring, State::CaughtUp];
    let outage = State::SourceUnreachable;
    let expected = [&copying[..], &[outage, State::Aligning, outage, State::Diverged]].concat();
    assert_eq!(states(&registry, &mut events), expected, "one event for each visible change");
}

#[test]
fn the_position_of_a_source_that_refuses_the_mirror_is_outdated() {
    let (registry, _events, handle) = place();
    for is_source in [true, false] {
        registry.set_silence(|partition| {
            Some(Silence { state: State::Waiting, is_source, ..silent(partition)? })
        });
        assert_eq!(handle.is_source_silent(), is_source);
    }
}

#[test]
fn a_repeated_skip_is_reported_once() {
    let (_board, _events, handle) = place();
    let skipped = |from, to| Skipped { from, to, reason: "deleted".to_owned() };
    for (from, to) in [(5, 9), (5, 9), (20, 21), (20, 30)] {
        handle.skipped(skipped(from, to));
    }
    assert_eq!(handle.status().skipped, [skipped(5, 9), skipped(20, 30)]);
}

#[test]
fn how_long_a_copy_is_behind_counts_from_the_oldest_end_that_it_has_not_reached() {
    let (_board, _events, handle) = place();
    for end in 1..1_000 {
        handle.source(at(end));
    }
    let seen =
        |handle: &StatusHandle| handle.inner.lock().ahead.iter().map(|(end, _)| *end).collect::<Vec<_>>();
    assert_eq!((seen(&handle).len(), seen(&handle).last()), (AHEAD_MAX, Some(&999)));
    let oldest = handle.inner.lock().ahead.front().unwrap().1;
    handle.acknowledged(0, Amount::default());
    assert_eq!(handle.inner.lock().ahead.front().unwrap().1, oldest);
    handle.acknowledged(10, Amount::default());
    assert_eq!(seen(&handle).first(), Some(&11));
    handle.acknowledged(999, Amount::default());
    assert!(seen(&handle).is_empty() && handle.status().lag_ms == 0);
}

#[test]
fn a_note_is_made_once_and_taken_back() {
    let (registry, mut events, _cell) = place();
    registry.note("t", "setting a");
    registry.note("t", "setting a");
    registry.note("u", "setting a");
    registry.set_notes("t", NoteKind::Lasting, None);
    assert_eq!(registry.snapshot().notes.len(), 1);
    registry.close();
    assert_eq!(std::iter::from_fn(|| events.try_recv().ok()).count(), 2);
}
