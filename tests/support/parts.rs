//! Parts of a test that share its brokers.

use crate::announce;
use anyhow::{anyhow, ensure};
use std::thread;
use std::time::Instant;

/// A part of a test with its name.
pub type Part<'a> = (&'a str, Box<dyn FnOnce() -> anyhow::Result<()> + Send + 'a>);

/// Returns the value of `VERBATIM_PARTS`: the names of the parts to run, separated by commas.
pub fn selection() -> Option<String> {
    std::env::var("VERBATIM_PARTS").ok()
}

/// Runs the selected parts of a suite at the same time, and prints the result of each.
///
/// # Errors
/// Lists the failures of all parts.
pub fn together(suite: &str, mut parts: Vec<Part<'_>>) -> anyhow::Result<()> {
    parts.retain(|(name, _)| {
        let is_selected = selection().is_none_or(|selected| selected.split(',').any(|one| one == *name));
        if !is_selected {
            announce(&format!("NOT RUN {suite}: the part {name}, which is not in VERBATIM_PARTS"));
        }
        is_selected
    });
    let failed = thread::scope(|scope| {
        let running: Vec<_> =
            parts.into_iter().map(|part| (part.0, scope.spawn(|| timed(suite, part)))).collect();
        let failure = |(name, part): (&str, thread::ScopedJoinHandle<'_, anyhow::Result<()>>)| {
            let error = part.join().unwrap_or_else(|_| Err(anyhow!("a panic"))).err()?;
            Some(format!("{name}: {error:#}"))
        };
        running.into_iter().filter_map(failure).collect::<Vec<_>>()
    });
    ensure!(failed.is_empty(), "{}", failed.join("\n\n"));
    Ok(())
}

fn timed(suite: &str, (name, work): Part<'_>) -> anyhow::Result<()> {
    let (began, result) = (Instant::now(), work());
    let outcome = result
        .as_ref()
        .map_or_else(|error| format!("failed: {:.2000}", format!("{error:#}")), |()| "passed".to_owned());
    announce(&format!("{suite}: after {} s, the part {name} {outcome}", began.elapsed().as_secs()));
    result
}
