//! The parts for judging batches that another cluster will store, which direct mirrors and gateways share.
//!
//! This file has their pool of judges, which runs at most one blocking task for each core.

mod log;
mod rules;

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use verbatim_engine::{Judge as _, SlotJudge};

pub(crate) use self::log::RemoteLog;
pub(crate) use self::rules::Rules;
use crate::Modules;

/// The judges and the threads that run them.
#[derive(Debug)]
pub(crate) struct Pool {
    /// The judges that are not in use, by the name of their module. There are no more than threads that have used them.
    idle: Mutex<BTreeMap<String, Vec<SlotJudge<RemoteLog>>>>,
    /// One permit for each core.
    threads: Arc<Semaphore>,
}

impl Default for Pool {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
        Self { idle: Mutex::default(), threads: Arc::new(Semaphore::new(cores)) }
    }
}

impl Pool {
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, String> {
        let permit = Arc::clone(&self.threads).acquire_owned().await;
        let done = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            work()
        });
        done.await.map_err(|error| format!("the batches were not judged: {error}"))
    }

    pub(crate) fn take(&self, modules: &Modules, name: &str) -> Option<SlotJudge<RemoteLog>> {
        let named = modules.get(name)?;
        // An idle judge may belong to a module of this name that was removed.
        let idle = self.idle.lock().get_mut(name).and_then(Vec::pop);
        let idle = idle.filter(|judge| Arc::ptr_eq(&judge.slot().current(), &named.slot.current()));
        let mut judge = idle.unwrap_or_else(|| named.slot.follower());
        judge.follow();
        Some(judge)
    }

    pub(crate) fn give(&self, judges: impl IntoIterator<Item = SlotJudge<RemoteLog>>) {
        let mut idle = self.idle.lock();
        for judge in judges {
            match idle.get_mut(judge.slot().name()) {
                Some(judges) => judges.push(judge),
                None => drop(idle.insert(judge.slot().name().to_owned(), vec![judge])),
            }
        }
    }
}

/// Returns the first line of a module's text without control characters. A backtrace follows that of a trap.
pub(crate) fn printable(text: &str) -> String {
    text.lines().next().unwrap_or_default().replace(char::is_control, " ")
}
