//! Compresses and decompresses the records of test batches.

use bytes::Bytes;
use verbatim_batch::Codec;
use verbatim_compression::{DEFAULT_LIMIT_BYTES, InflateError, Inflater};
use verbatim_engine::Inflated;
use verbatim_engine::contract::Unreadable;

/// Decompresses records within the default limit, for [`Memory::inflate`](verbatim_engine::Memory::inflate).
///
/// # Errors
/// Fails if the payload is corrupt or decompresses beyond the limit.
pub fn inflate(codec: Codec, payload: &[u8]) -> Result<Inflated, Unreadable> {
    decompress_within(DEFAULT_LIMIT_BYTES, codec, payload)
}

/// Compresses records, for [`Memory::compress`](verbatim_engine::Memory::compress).
///
/// # Errors
/// Fails if the codec's library fails.
pub fn compress(codec: Codec, plain: &[u8]) -> Result<Vec<u8>, String> {
    verbatim_compression::deflate(codec, plain).map_err(|error| error.to_string())
}

/// Decompresses records within this limit, in bytes.
pub(crate) fn decompress_within(limit: usize, codec: Codec, payload: &[u8]) -> Result<Inflated, Unreadable> {
    let attributes = verbatim_batch::Attributes::default().with_codec(codec);
    let inflated =
        Inflater::new(attributes, Bytes::copy_from_slice(payload), limit).and_then(|mut inflater| {
            let records = inflater.rest()?;
            Ok(Inflated { records, has_hidden_bytes: inflater.has_hidden_bytes() })
        });
    inflated.map_err(|error| match error {
        InflateError::Corrupt { .. } => Unreadable::Corrupt,
        InflateError::TooLarge { .. } => Unreadable::TooLarge,
        InflateError::UnknownCodec { .. } => Unreadable::UnknownCodec,
    })
}
