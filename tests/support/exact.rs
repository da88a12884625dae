//! The data of exact writes: batches with chosen offsets and epochs, and the tags that accompany them.

use verbatim_batch::{BatchBuilder, Codec, NewRecord};
use verbatim_protocol::tag::RequestTag;

/// The timestamp of the first record in each batch, in milliseconds.
pub const TIMESTAMP_MS: i64 = 1_700_000_000_000;

/// The config that makes a topic exact, in the format of command lines.
pub const EXACT: &str = "produce.at.offset=true";

/// Creates a batch with a record for each value. Record `i` has the key `k<i>`, the timestamp `TIMESTAMP_MS + i` and
/// the offset `base + i`.
///
/// # Errors
/// Fails if the values are too large for a batch.
pub fn batch(base: i64, epoch: i32, values: &[&str]) -> anyhow::Result<Vec<u8>> {
    let keys: Vec<String> = (0..values.len()).map(|i| format!("k{i}")).collect();
    let mut builder = BatchBuilder::new(base).leader_epoch(epoch);
    for ((i, key), value) in (0_i32..).zip(&keys).zip(values) {
        let record = NewRecord::new(i, TIMESTAMP_MS.saturating_add(i64::from(i)));
        builder = builder.record(record.key(key.as_bytes()).value(value.as_bytes()));
    }
    builder.build().map_err(|error| anyhow::anyhow!("{error:?}"))
}

/// Creates a compressed batch of records that have this key and an empty value. It moves the end of a log at little cost.
///
/// # Errors
/// Fails if the records are too large for a batch.
pub fn repeated(key: &str, records: i32) -> anyhow::Result<Vec<u8>> {
    let record = |delta| NewRecord::new(delta, TIMESTAMP_MS).key(key.as_bytes()).value(b"");
    let builder = (0..records).map(record).fold(BatchBuilder::new(0), BatchBuilder::record);
    let plain = builder.plain_records().map_err(|error| anyhow::anyhow!("{error:?}"))?;
    let packed = builder.build_compressed(Codec::Zstd, &zstd::encode_all(&plain[..], 1)?);
    packed.map_err(|error| anyhow::anyhow!("{error:?}"))
}

/// Creates a batch with one record that begins or continues a transaction of this producer.
///
/// # Errors
/// These arguments cannot cause an error.
pub fn transactional(base: i64, epoch: i32, producer_id: i64) -> anyhow::Result<Vec<u8>> {
    let record = NewRecord::new(0, TIMESTAMP_MS).value(b"transactional");
    let builder = BatchBuilder::new(base).leader_epoch(epoch).producer(producer_id, 0, 0);
    builder.transactional().record(record).build().map_err(|error| anyhow::anyhow!("{error:?}"))
}

/// Creates the tag of a write. Its arguments are the end and last epoch of the target before the write, and the log
/// start, end and leader epoch of the source.
pub fn order(
    (expected_end, epoch_before): (i64, i32),
    (source_start, source_end): (i64, i64),
    source_epoch: i32,
) -> RequestTag {
    RequestTag {
        source_topic_id: [0; 16],
        expected_end,
        epoch_before,
        source_start,
        source_end,
        source_epoch,
        end_to: None,
        truncate_to: None,
        entries: Vec::new(),
    }
}
