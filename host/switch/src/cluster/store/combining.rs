//! Lets the writes that arrive during a request share the next one.
//!
//! A broker answers the requests of one connection in turn, and all groups and members write at once after a switch.

use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;
use verbatim_client::cluster::ClusterError;
use verbatim_client::table::Entry;

type Outcome = Result<(), ClusterError>;

#[derive(Debug, Default)]
pub(super) struct Combiner {
    /// A write stays here until it has its outcome, because the caller that sends it may be dropped.
    waiting: Mutex<Vec<Weak<Write>>>,
    turn: tokio::sync::Mutex<()>,
}

struct Write {
    entries: Vec<Entry>,
    outcome: OnceLock<Outcome>,
}

impl Combiner {
    /// Returns the outcome of a request that had these records, in their order.
    pub(super) async fn write<F: Future<Output = Outcome>>(
        &self,
        entries: Vec<Entry>,
        send: impl FnOnce(Vec<Entry>) -> F,
    ) -> Outcome {
        let own = Arc::new(Write { entries, outcome: OnceLock::new() });
        self.waiting.lock().push(Arc::downgrade(&own));
        let _turn = self.turn.lock().await;
        if let Some(outcome) = own.outcome.get() {
            return outcome.clone();
        }
        let due = self.due();
        let outcome = send(due.iter().flat_map(|write| write.entries.clone()).collect()).await;
        due.iter().for_each(|write| _ = write.outcome.set(outcome.clone()));
        outcome
    }

    fn due(&self) -> Vec<Arc<Write>> {
        let mut waiting = self.waiting.lock();
        waiting.retain(|write| write.upgrade().is_some_and(|write| write.outcome.get().is_none()));
        waiting.iter().filter_map(Weak::upgrade).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::future::join_all;
    use tokio::time::{sleep, timeout};

    use super::*;

    /// Writes each key from one second until another. A request takes ten seconds, and fails if it has the key `!`.
    async fn run(writes: &[(&str, u64, u64)]) -> (Vec<String>, Vec<Option<bool>>) {
        let combiner = &Combiner::default();
        let requests = &Mutex::new(Vec::new());
        let send = |entries: Vec<Entry>| async move {
            let keys = String::from_iter(entries.into_iter().map(|(key, _)| key));
            requests.lock().push(keys.clone());
            sleep(Duration::from_secs(10)).await;
            if keys.contains('!') { Err(ClusterError::Unknown(keys)) } else { Ok(()) }
        };
        let outcomes = join_all(writes.iter().map(|&(key, from, until)| async move {
            sleep(Duration::from_secs(from)).await;
            let write = combiner.write(vec![(key.to_owned(), None)], send);
            Some(timeout(Duration::from_secs(until - from), write).await.ok()?.is_ok())
        }))
        .await;
        (requests.lock().clone(), outcomes)
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_writes_share_a_request_and_its_outcome() {
        let (requests, outcomes) =
            run(&[("a", 0, 99), ("!", 1, 99), ("b", 2, 99), ("c", 11, 99), ("d", 12, 99)]).await;
        assert_eq!(requests, ["a", "!b", "cd"]);
        assert_eq!(outcomes, [true, false, false, true, true].map(Some));
    }

    #[tokio::test(start_paused = true)]
    async fn a_dropped_caller_loses_only_its_own_write() {
        let (requests, outcomes) = run(&[("a", 0, 99), ("b", 1, 15), ("c", 2, 5), ("d", 3, 99)]).await;
        assert_eq!(requests, ["a", "bd", "d"]);
        assert_eq!(outcomes, [Some(true), None, None, Some(true)]);
    }
}
