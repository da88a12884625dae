//! The problems on the status page. Each is logged when it begins, and expires unless it is set again.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use verbatim_monitor::Problem;

/// The time after its last occurrence for which a problem is shown.
const SHOWN: Duration = Duration::from_secs(600);
/// Limits the list, because clients choose some of the subjects.
const PROBLEMS_MAX: usize = 1_000;

type All = BTreeMap<String, (Problem, Instant)>;

#[derive(Default)]
pub(crate) struct Problems(Mutex<All>);

impl Problems {
    /// Sets or ends the problem of a subject.
    pub(crate) fn set(&self, subject: &str, problem: Option<impl Display>, remedy: &str) {
        let mut all = self.current();
        let Some(problem) = problem.map(|problem| format!("{problem:#}")) else {
            all.remove(subject).inspect(|_| tracing::info!(subject, "a problem has ended"));
            return;
        };
        if !all.contains_key(subject) {
            if all.len() >= PROBLEMS_MAX {
                all.pop_first();
            }
            tracing::warn!(subject, problem, remedy, "a problem has begun");
        }
        let problem = Problem { subject: subject.to_owned(), problem, remedy: remedy.to_owned() };
        all.insert(subject.to_owned(), (problem, Instant::now()));
    }

    /// Ends the problems of all subjects with this beginning.
    pub(crate) fn end_all(&self, prefix: &str) {
        self.current().retain(|subject, _| !subject.starts_with(prefix));
    }

    pub(crate) fn all(&self) -> Vec<Problem> {
        self.current().values().map(|(problem, _)| problem.clone()).collect()
    }

    fn current(&self) -> MutexGuard<'_, All> {
        let mut all = self.0.lock();
        all.retain(|_, (_, last)| last.elapsed() < SHOWN);
        all
    }
}
