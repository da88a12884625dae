//! Takes the records out of aborted batches. A direct copy leaves them out, so no module has to accept them.

use bytes::Bytes;
use verbatim_batch::{Codec, HEADER_LEN, Header, OVERHEAD_LEN, frames, reseal};
use verbatim_client::reader::visible_batches;

/// Returns the batches of a response with these aborted transactions, each of which keeps its offsets.
pub(super) fn emptied(batches: Bytes, aborted: &[(i64, i64)]) -> Bytes {
    if aborted.is_empty() {
        return batches;
    }
    let mut all = Vec::with_capacity(batches.len());
    for (frame, is_visible) in frames(&batches).zip(visible_batches(&batches, aborted)) {
        let header = frame.header().filter(|header| !is_visible && !header.attributes.is_control());
        match header.and_then(empty) {
            Some(empty) => all.extend(empty),
            None => all.extend_from_slice(frame.bytes()),
        }
    }
    all.into()
}

fn empty(header: Header) -> Option<[u8; HEADER_LEN]> {
    let batch_length = i32::try_from(HEADER_LEN - OVERHEAD_LEN).ok()?;
    let attributes = header.attributes.with_codec(Codec::None);
    let mut bytes = Header { batch_length, attributes, record_count: 0, ..header }.to_bytes();
    reseal(&mut bytes).ok().map(|_| bytes)
}
