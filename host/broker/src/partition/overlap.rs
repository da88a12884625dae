//! Overlaps the waits of several partitions for the disk, which serves many syncs at once in little more time than one.

use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::Instant;

use crate::counters::{ThreadCounters, Work};
use crate::lock;

/// The maximum number of threads that work for one append thread, including itself.
const THREADS_MAX: usize = 16;

/// Runs `work` once for each item, and returns the results in the order of the items. The calling thread takes part, so the work
/// is also done if the system refuses further threads. `counters` shows which item it is waiting for.
pub(super) fn overlap<T: Send, R: Send>(
    items: impl Iterator<Item = (Work, T)>,
    counters: &ThreadCounters,
    work: impl Fn(&mut T) -> R + Sync,
) -> Vec<R> {
    let slots: Vec<_> = items.map(|(duty, item)| (duty, Mutex::new((item, None)))).collect();
    let work_on_free = |begin: &dyn Fn(Work)| {
        for (duty, slot) in &slots {
            if let Ok((item, result @ None)) = slot.try_lock().as_deref_mut() {
                begin(*duty);
                *result = Some(work(item));
            }
        }
    };
    let show = |duty| counters.duty.begin(duty, Instant::now());
    thread::scope(|scope| {
        for _ in 1..slots.len().min(THREADS_MAX) {
            let _ = thread::Builder::new().spawn_scoped(scope, || work_on_free(&|_| {}));
        }
        work_on_free(&show);
        for (duty, slot) in &slots {
            show(*duty);
            drop(lock(slot));
        }
    });
    let slots = slots.into_iter().map(|(_, slot)| slot.into_inner().unwrap_or_else(PoisonError::into_inner));
    slots.map(|(mut item, result)| result.unwrap_or_else(|| work(&mut item))).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Condvar;
    use std::time::Duration;

    use super::*;
    use crate::counters::Counters;

    #[test]
    fn items_wait_at_the_same_time_and_each_is_done_once() {
        let begun = Mutex::new(0);
        let changed = Condvar::new();
        let items = (0..100).map(|item| (Work::Other, item));
        let results = overlap(items, &Counters::new(1).thread(0), |item| {
            *lock(&begun) += 1;
            changed.notify_all();
            let patience = Duration::from_secs(60);
            let waited = changed.wait_timeout_while(lock(&begun), patience, |begun| *begun < THREADS_MAX);
            assert!(waited.is_ok_and(|(_, waited)| !waited.timed_out()));
            *item
        });
        assert_eq!((results, *lock(&begun)), ((0..100).collect(), 100));
    }
}
