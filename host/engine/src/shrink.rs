//! Compresses a producer's batch that the changes of modules have made too large for its topic.

use bytes::Bytes;
use verbatim_batch::{Codec, HEADER_LEN, Header, OVERHEAD_LEN};
use verbatim_compression::{deflate, deflate_zstd, inflate};

use crate::rewrite::{MAX_REWRITTEN_LEN, sealed};

/// It takes about as long as gzip.
const ZSTD_LEVEL: i32 = 10;

/// The remedy for a batch that is still too large.
pub const ENLARGED_REMEDY: &str = "raise the topic's max.message.bytes, or lower the producer's batch.size";

/// Returns the batch in a smaller form, if there is one. The codec becomes gzip, which every consumer can read, unless it is zstd.
pub fn shrunk(header: &Header, payload: &Bytes) -> Option<(Header, Bytes)> {
    let plain = || inflate(header.attributes, payload.clone(), MAX_REWRITTEN_LEN).ok();
    let (codec, packed) = match header.attributes.codec().ok()? {
        Codec::Gzip => return None,
        Codec::Zstd => (Codec::Zstd, deflate_zstd(&plain()?, ZSTD_LEVEL)),
        _ => (Codec::Gzip, deflate(Codec::Gzip, &plain()?)),
    };
    let packed = packed.ok().filter(|packed| packed.len() < payload.len())?;
    let batch_length = i32::try_from(HEADER_LEN - OVERHEAD_LEN + packed.len()).ok()?;
    let header = Header { batch_length, attributes: header.attributes.with_codec(codec), ..*header };
    Some((sealed(header, &packed), packed.into()))
}
