//! A rule for tests, which uses every verdict and a key.

use verbatim_kit::rule::{Keys, Record, Verdict};

fn configure(mut keys: Keys) -> Result<String, String> {
    let suffix = keys.remove("suffix").ok_or("the key `suffix` is required")?;
    keys.into_keys().next().map_or(Ok(suffix), |key| Err(format!("unknown key `{key}`")))
}

#[expect(clippy::panic, reason = "hosts must survive it")]
fn judge(suffix: &str, mut record: Record) -> Verdict {
    match &mut record.value {
        None => return Verdict::Accept,
        Some(value) if value == b"drop" => return Verdict::Drop,
        Some(value) if value == b"boom" => panic!("boom"),
        Some(value) => value.extend(suffix.as_bytes()),
    }
    record.headers.push(("seen".to_owned(), Some(record.timestamp.to_string().into_bytes())));
    Verdict::Change(record)
}

verbatim_kit::rule!(judge, configure);
