//! What holds for the topics after any fault: no record is lost, stored twice, moved or out of order.

use anyhow::{Context as _, ensure};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use verbatim_tests::migration::live::Application;

/// A committed record. Its key is the partition to which its producer wrote it.
pub(in crate::live) struct Stored {
    pub(in crate::live) key: usize,
    pub(in crate::live) offset: u64,
    pub(in crate::live) value: String,
}

/// The value of a record in the input.
#[derive(Deserialize)]
pub(super) struct Sent<'a> {
    /// The instance that has written it, or `aborted`.
    pub(super) id: &'a str,
    round: u64,
}

/// Returns the name of the application with which an instance's name, and so each of its reports, begins.
pub(super) fn application_of(text: &str) -> &str {
    text.split(['.', ' ']).next().unwrap_or_default()
}

/// Checks that the input has each record that was acknowledged or read once, in order and at its offset.
pub(super) fn check_input(
    input: &[Stored],
    applications: &BTreeMap<String, Application>,
) -> anyhow::Result<()> {
    let mut last = BTreeMap::new();
    for Stored { key, offset, value } in input {
        let Sent { id, round } = serde_json::from_str(value)?;
        let is_known = applications.get(application_of(id)).is_some_and(Application::is_producer);
        ensure!(is_known, "{value} is committed at {offset} of partition {key}");
        let before = last.insert((key, id), round);
        ensure!(before < Some(round), "{value} at {offset} of partition {key} follows the round {before:?}");
    }
    let offsets = BTreeMap::from_iter(input.iter().map(|one| ((one.key, &one.value), one.offset)));
    for (name, application) in applications {
        for seen in &application.records {
            let stored = offsets
                .get(&(seen.partition, &seen.value))
                .with_context(|| format!("{name}: lost {seen:?}"))?;
            ensure!(
                seen.offset.is_none_or(|offset| offset == *stored),
                "{name}: {seen:?} is stored at {stored}"
            );
        }
    }
    Ok(())
}

/// Checks that an application's output has each record that it has reported.
pub(super) fn check_reported(output: &[Stored], application: &Application) -> anyhow::Result<()> {
    let copied = BTreeSet::from_iter(originals(output, application)?);
    let lost =
        application.records.iter().find(|seen| !copied.contains(&(seen.partition, seen.value.as_str())));
    ensure!(lost.is_none(), "lost {lost:?}");
    Ok(())
}

/// Checks that each partition of the input begins with that of an application's output.
pub(super) fn check_output(
    input: &[Stored],
    output: &[Stored],
    application: &Application,
) -> anyhow::Result<()> {
    let mut rests = BTreeMap::new();
    for (key, copied) in originals(output, application)? {
        let rest = rests.entry(key).or_insert_with(|| input.iter().filter(move |one| one.key == key));
        let due = rest.next().map(|one| one.value.as_str());
        ensure!(due == Some(copied), "{copied} in the place of {due:?} in partition {key}");
    }
    Ok(())
}

/// Returns the keys and values of an output, without the counts that Kafka Streams adds.
fn originals<'a>(output: &'a [Stored], application: &Application) -> anyhow::Result<Vec<(usize, &'a str)>> {
    let counted = output.chunk_by(|one, next| one.key == next.key).flat_map(|same| (1..).zip(same));
    let original = |(count, one): (u64, &'a Stored)| {
        let prefix = if application.role == "stream" { format!("{count}#") } else { String::new() };
        let value = one.value.strip_prefix(&prefix);
        Ok((one.key, value.with_context(|| format!("{} is record {count} of its key", one.value))?))
    };
    counted.map(original).collect()
}
