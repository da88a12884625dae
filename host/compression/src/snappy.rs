use bytes::{Buf, Bytes};
use snap::raw::{Decoder, decompress_len};

use crate::error::Fault;

/// The beginning of Java's framing: magic, version 1, minimum compatible version 1.
pub(crate) const STREAM_HEADER: [u8; 16] = *b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01";
const MAGIC: &[u8] = b"\x82SNAPPY\0";
/// A block length that marks the header of another stream instead of a block.
const MAGIC_HEAD: [u8; 4] = *b"\x82SNA";

/// The maximum expansion: three bytes (a copy with a two-byte offset) produce at most 64 bytes.
const EXPANSION: (usize, usize) = (64, 3);

/// Reads Java's framing block by block, or else a single raw block, which librdkafka writes.
pub(crate) struct Snappy {
    /// The data after the current block, consisting of blocks and headers.
    rest: Bytes,
    block: Bytes,
    limit_left: usize,
    /// Whether a header differed from the usual one or was not the first.
    has_odd_headers: bool,
}

impl Snappy {
    pub(crate) fn new(payload: Bytes, limit_bytes: usize) -> Result<Self, Fault> {
        let has_odd_headers = payload.starts_with(MAGIC) && !payload.starts_with(&STREAM_HEADER);
        let mut snappy =
            Self { rest: payload, block: Bytes::new(), limit_left: limit_bytes, has_odd_headers };
        if !snappy.take_stream_header() {
            if snappy.rest.is_empty() {
                return Err(Fault::ended());
            }
            let whole = std::mem::take(&mut snappy.rest);
            snappy.decompress_block(&whole)?;
        }
        Ok(snappy)
    }

    pub(crate) fn read(&mut self, out: &mut [u8]) -> Result<usize, Fault> {
        while self.block.is_empty() {
            if !self.next_block()? {
                return Ok(0);
            }
        }
        let len = self.block.len().min(out.len());
        self.block.split_to(len).copy_to_slice(out.get_mut(..len).unwrap_or_default());
        Ok(len)
    }

    /// Returns true if there is more than one stream header, a header with other versions, or data after the
    /// last block.
    pub(crate) fn has_hidden_bytes(&self) -> bool {
        self.has_odd_headers || !self.rest.is_empty()
    }

    /// Skips a stream header. Returns true if there was one. Like Java, ignores its versions.
    fn take_stream_header(&mut self) -> bool {
        let is_there = self.rest.len() >= STREAM_HEADER.len() && self.rest.starts_with(MAGIC);
        if is_there {
            self.rest.advance(STREAM_HEADER.len());
        }
        is_there
    }

    /// Decompresses the next block. Returns false at the end.
    fn next_block(&mut self) -> Result<bool, Fault> {
        loop {
            let Some(length) = self.rest.first_chunk().copied() else { return Ok(false) };
            if length == MAGIC_HEAD {
                if self.rest.len() < STREAM_HEADER.len() {
                    return Err(Fault::ended());
                }
                if !self.take_stream_header() {
                    return Ok(false);
                }
                self.has_odd_headers = true;
                continue;
            }
            self.rest.advance(length.len());
            let length = i32::from_be_bytes(length);
            let len = usize::try_from(length)
                .map_err(|_| Fault::corrupt(format!("negative, block length=`{length}`")))?;
            if len > self.rest.len() {
                return Err(Fault::ended());
            }
            let block = self.rest.split_to(len);
            self.decompress_block(&block)?;
            return Ok(true);
        }
    }

    fn decompress_block(&mut self, packed: &[u8]) -> Result<(), Fault> {
        let declared = decompress_len(packed).map_err(Fault::corrupt)?;
        self.limit_left = self.limit_left.checked_sub(declared).ok_or(Fault::TooLarge)?;
        let (numerator, denominator) = EXPANSION;
        if declared > packed.len().saturating_mul(numerator) / denominator {
            return Err(Fault::corrupt(format!(
                "{} bytes cannot decompress to the declared length, length=`{declared}`",
                packed.len()
            )));
        }
        let mut block = Vec::new();
        block.try_reserve_exact(declared).map_err(|_| Fault::TooLarge)?;
        block.resize(declared, 0);
        let inflated = Decoder::new().decompress(packed, &mut block).map_err(Fault::corrupt)?;
        block.truncate(inflated);
        self.block = Bytes::from(block);
        Ok(())
    }
}
