//! Refuses each record with the results of the functions that version 1.1 of the registry's contract adds.

use verbatim_kit::registry::{self, Severity};
use verbatim_kit::rule::{Keys, Record, Verdict};

fn configure(_: Keys) -> Result<(), String> {
    Ok(())
}

fn judge(_: &(), record: Record) -> Verdict {
    let Some(&[0, a, b, c, d, ..]) = record.value.as_deref() else { return Verdict::Accept };
    let id = u32::from_be_bytes([a, b, c, d]);
    let subject = format!("{}-value", registry::topic());
    let [listed, before] = [0, id].map(|from| registry::earlier_versions(from, &subject).map(|ids| ids.contains(&id)));
    registry::report(Severity::Note, "a note");
    Verdict::refuse(format!("listed {listed:?}, before itself {before:?}, has a GUID {}", registry::id_of_guid(1).is_ok()))
}

verbatim_kit::rule!(judge, configure);
