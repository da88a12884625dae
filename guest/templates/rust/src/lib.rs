//! Every value is JSON with a string field `id`.

use serde_json::Value;
use verbatim_kit::rule::{Record, Verdict};

fn judge(record: Record) -> Verdict {
    // A tombstone has no value.
    let Some(value) = record.value else { return Verdict::Accept };
    match serde_json::from_slice::<Value>(&value) {
        Ok(json) if json["id"].is_string() => Verdict::Accept,
        _ => Verdict::refuse("the value must be JSON with a string field id"),
    }
}

verbatim_kit::rule!(judge);
