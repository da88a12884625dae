//! Overlaps the waits of several partitions for the disk, which serves many syncs at once in little more time than one.

use std::thread;
use std::time::Instant;

use parking_lot::Mutex;

use crate::counters::{ThreadCounters, Work};

/// The maximum number of threads that work for one append thread, including itself.
const THREADS_MAX: usize = 16;

/// Runs `work` once for each item, and returns the results in the order of the items. The calling thread takes part, so the work
/// is also done if the system refuses further threads. `counters` shows which item it is waiting for.
pub(super) fn overlap<T: Send, R: Send>(
    items: impl Iterator<Item = (Work, T)>,
    counters: &ThreadCounters,
    work: impl Fn(&mut T) -> R + Sync,
) -> Vec<R> {
    let slots: Vec<_> = items.map(|(duty, item)| (duty, Mutex::new((item, false, None)))).collect();
    let work_on_free = |begin: &dyn Fn(Work)| {
        for (duty, slot) in &slots {
            // After a panic, an item is half changed, and no other thread may begin it again.
            if let Some((item, is_begun @ false, result)) = slot.try_lock().as_deref_mut() {
                *is_begun = true;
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
            drop(slot.lock());
        }
    });
    let slots = slots.into_iter().map(|(_, slot)| slot.into_inner());
    slots.map(|(mut item, _, result)| result.unwrap_or_else(|| work(&mut item))).collect()
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};
    use std::time::Duration;

    use parking_lot::Condvar;

    use super::*;
    use crate::counters::Counters;

    #[test]
    fn items_wait_at_the_same_time_and_each_is_done_once() {
        let begun = Mutex::new(0);
        let changed = Condvar::new();
        let items = (0..100).map(|item| (Work::Other, item));
        let results = overlap(items, &Counters::new(1).thread(0), |item| {
            *begun.lock() += 1;
            changed.notify_all();
            let patience = Duration::from_secs(60);
            let waited = changed.wait_while_for(&mut begun.lock(), |begun| *begun < THREADS_MAX, patience);
            assert!(!waited.timed_out());
            *item
        });
        assert_eq!((results, *begun.lock()), ((0..100).collect(), 100));
    }

    #[test]
    fn an_item_that_panics_is_not_begun_again() {
        let tries = Mutex::new(Vec::new());
        let items = (0..100).map(|item| (Work::Other, item));
        let work = |item: &mut i32| {
            tries.lock().push(*item);
            assert!(*item != 0, "the expected panic");
        };
        let run = catch_unwind(AssertUnwindSafe(|| overlap(items, &Counters::new(1).thread(0), work)));
        assert!(run.is_err());
        assert_eq!(tries.lock().iter().filter(|item| **item == 0).count(), 1);
    }
}
