//! Lets a command show how far a plan has come. The checks report to the task that runs them, if it has a [`Progress`].

use std::sync::Arc;

use parking_lot::Mutex;
use verbatim_client::BoxFuture;

use crate::concurrently;

tokio::task_local! {
    static CURRENT: Progress;
}

/// The check that is running. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Progress(Arc<Mutex<Option<Count>>>);

/// The items of one check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Count {
    /// What happens to which items, such as "topics checked".
    pub what: &'static str,
    /// The number of items that are complete.
    pub done: usize,
    /// The number of all items.
    pub total: usize,
}

impl Progress {
    /// Follows the checks of some work.
    pub fn follow<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(self.clone(), work)
    }

    /// Returns the count of the running check, if it has one.
    pub fn count(&self) -> Option<Count> {
        *self.0.lock()
    }
}

/// Does the same as [`concurrently`], and counts the results.
pub(crate) async fn counting<'a, T: Send + 'a>(
    what: &'static str,
    limit: usize,
    futures: Vec<BoxFuture<'a, T>>,
) -> Vec<T> {
    let progress = CURRENT.try_with(Progress::clone).unwrap_or_default();
    let count = &*progress.0;
    *count.lock() = Some(Count { what, done: 0, total: futures.len() });
    let mut counted: Vec<BoxFuture<'_, T>> = Vec::new();
    for future in futures {
        counted.push(Box::pin(async move {
            let result = future.await;
            count.lock().iter_mut().for_each(|count| count.done = count.done.saturating_add(1));
            result
        }));
    }
    let results = concurrently(limit, counted).await;
    *count.lock() = None;
    results
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_follower_sees_the_count_while_the_check_runs() {
        let progress = Progress::default();
        let look = || Box::pin(async { progress.count() }) as BoxFuture<'_, _>;
        let seen = progress.follow(counting("topics checked", 1, vec![look(), look()])).await;
        assert_eq!(seen, [0, 1].map(|done| Some(Count { what: "topics checked", done, total: 2 })));
        assert_eq!(progress.count(), None);
    }
}
