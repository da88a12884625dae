//! Refuses each record with the results of all functions of the registry's contract.

use verbatim_kit::registry;
use verbatim_kit::rule::{Keys, Record, Verdict};

fn configure(_: Keys) -> Result<(), String> {
    Ok(())
}

fn judge(_: &(), record: Record) -> Verdict {
    let Some(&[0, a, b, c, d, ..]) = record.value.as_deref() else { return Verdict::Accept };
    let id = u32::from_be_bytes([a, b, c, d]);
    let topic = registry::topic();
    let subject = registry::has_subject(id, &format!("{topic}-value"));
    let format = registry::get(id).map(|schema| schema.format);
    Verdict::refuse(format!("{topic} {format:?} {subject:?} {}", registry::fingerprint(id).is_ok()))
}

verbatim_kit::rule!(judge, configure);
