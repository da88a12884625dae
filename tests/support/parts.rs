//! Parts of a test that share its brokers.

use crate::announce;
use anyhow::{anyhow, ensure};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Mutex, PoisonError, mpsc};
use std::thread;
use std::time::Instant;

/// A part of a test with its name.
pub type Part<'a> = (&'a str, Box<dyn FnOnce() -> anyhow::Result<()> + Send + 'a>);

/// Returns the value of `VERBATIM_PARTS`: the names of the parts to run, separated by commas.
pub fn selection() -> Option<String> {
    std::env::var("VERBATIM_PARTS").ok()
}

/// Returns true unless `VERBATIM_PARTS` leaves this part out.
pub fn is_selected(name: &str) -> bool {
    selection().is_none_or(|selected| selected.split(',').any(|one| one == name))
}

/// Runs the selected parts of a suite at the same time, and prints the result of each.
///
/// # Errors
/// Lists the failures of all parts.
pub fn together(suite: &str, parts: Vec<Part<'_>>) -> anyhow::Result<()> {
    in_lanes(suite, parts.len(), parts)
}

/// Does the same with at most this number of parts at a time. They begin in their order.
///
/// # Errors
/// As [`together`].
pub fn in_lanes(suite: &str, lanes: usize, mut parts: Vec<Part<'_>>) -> anyhow::Result<()> {
    parts.retain(|(name, _)| {
        let is_selected = is_selected(name);
        if !is_selected {
            announce(&format!("NOT RUN {suite}: the part {name}, which is not in VERBATIM_PARTS"));
        }
        is_selected
    });
    let waiting = Mutex::new(parts.into_iter());
    let (report, failures) = mpsc::channel();
    let next = || waiting.lock().unwrap_or_else(PoisonError::into_inner).next();
    let lane = || {
        while let Some(part @ (name, _)) = next() {
            if let Err(error) = timed(suite, part) {
                // The receiver outlives the lanes.
                let _ = report.send(format!("{name}: {error:#}"));
            }
        }
    };
    thread::scope(|scope| (0..lanes).for_each(|_| _ = scope.spawn(lane)));
    let failed = Vec::from_iter(failures.try_iter());
    ensure!(failed.is_empty(), "{}", failed.join("\n\n"));
    Ok(())
}

fn timed(suite: &str, (name, work): Part<'_>) -> anyhow::Result<()> {
    let began = Instant::now();
    let result = catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|_| Err(anyhow!("a panic")));
    let outcome = result
        .as_ref()
        .map_or_else(|error| format!("failed: {}", crate::shortened(error)), |()| "passed".to_owned());
    announce(&format!("{suite}: after {} s, the part {name} {outcome}", began.elapsed().as_secs()));
    result
}
