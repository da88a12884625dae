//! Turns values into the records of the topic, and back.

use anyhow::Context as _;
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use verbatim_client::table::Entry;
use verbatim_client::table::register::proposal_key;
use verbatim_protocol::names::GATEWAYS_TOPIC;

/// The size of a batch, unless one record is larger.
pub(crate) const BATCH_BYTES: usize = 512 << 10;

pub(crate) fn entry(key: String, value: &impl Serialize) -> Entry {
    (key, Some(serde_json::to_vec(value).unwrap_or_default().into()))
}

/// Returns the record that proposes the value of a register's step.
pub(crate) fn proposal(register: &str, step: u64, value: &impl Serialize) -> Entry {
    entry(proposal_key(register, step), value)
}

/// Returns the records of a value that may be too large for one.
pub(crate) fn pieces(prefix: &str, value: &impl Serialize) -> anyhow::Result<Vec<Entry>> {
    let whole = Bytes::from(serde_json::to_vec(value)?);
    let pieces = whole.chunks(BATCH_BYTES).enumerate();
    Ok(pieces.map(|(number, piece)| (format!("{prefix}{number:06}"), Some(whole.slice_ref(piece)))).collect())
}

pub(crate) fn decode<T: DeserializeOwned>(key: &str, value: &[u8]) -> anyhow::Result<T> {
    serde_json::from_slice(value).with_context(|| {
        format!("the record {key} in {GATEWAYS_TOPIC} is damaged, or needs a later release of Verbatim")
    })
}
