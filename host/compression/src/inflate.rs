use bytes::Bytes;
use verbatim_batch::{Attributes, Codec};

use crate::error::{Fault, InflateError};
use crate::gzip::Gzip;
use crate::lz4::Lz4;
use crate::snappy::Snappy;
use crate::zstd::Zstd;

/// The default limit for the decompressed size of a batch's records, in bytes.
pub const DEFAULT_LIMIT_BYTES: usize = 64 << 20;
/// The maximum size of a piece returned by [`Inflater::next_piece`].
pub const PIECE_MAX_BYTES: usize = 1 << 20;

const FIRST_READ_BYTES: usize = 4 << 10;

/// Decompresses the records of a batch.
///
/// gzip and zstd are read as streams, and lz4 block by block. A snappy block must be held as a whole and can
/// be as large as the limit.
///
/// ```
/// use bytes::Bytes;
/// use verbatim_batch::{Attributes, Codec};
/// use verbatim_compression::{Inflater, deflate};
///
/// let payload = Bytes::from(deflate(Codec::Zstd, b"plain records").unwrap());
/// let attributes = Attributes::default().with_codec(Codec::Zstd);
/// let mut inflater = Inflater::new(attributes, payload, 1 << 20).unwrap();
/// assert_eq!(inflater.next_piece(5).unwrap(), "plain");
/// assert_eq!(inflater.next_piece(100).unwrap(), " records");
/// assert!(inflater.next_piece(100).unwrap().is_empty());
/// ```
pub struct Inflater {
    source: Source,
    codec: Codec,
    limit_bytes: usize,
    produced: usize,
    failed: Option<InflateError>,
}

enum Source {
    Plain(Bytes),
    Gzip(Box<Gzip>),
    Snappy(Snappy),
    Lz4(Lz4),
    Zstd(Zstd),
}

impl Inflater {
    /// Starts to decompress `payload`, the data after the header of a batch with these attributes. The limit
    /// applies to the decompressed size. Uncompressed payloads have no limit.
    ///
    /// # Errors
    /// Fails if the codec is unknown, or if the first bytes of the payload show that it cannot be decompressed.
    pub fn new(attributes: Attributes, payload: Bytes, limit_bytes: usize) -> Result<Self, InflateError> {
        let codec = attributes.codec().map_err(|number| InflateError::UnknownCodec { number })?;
        let source =
            Source::new(codec, payload, limit_bytes).map_err(|fault| fault.named(codec, limit_bytes))?;
        Ok(Self { source, codec, limit_bytes, produced: 0, failed: None })
    }

    /// Returns the next `max_bytes` of the uncompressed records. Returns less at their end or if `max_bytes`
    /// exceeds [`PIECE_MAX_BYTES`], and nothing after the end (or if `max_bytes` is 0).
    ///
    /// # Errors
    /// Fails if the payload is corrupt or decompresses beyond the limit. Later calls return the same error.
    pub fn next_piece(&mut self, max_bytes: usize) -> Result<Bytes, InflateError> {
        let max_bytes = max_bytes.min(PIECE_MAX_BYTES);
        if let Source::Plain(rest) = &mut self.source {
            return Ok(rest.split_to(max_bytes.min(rest.len())));
        }
        let mut piece = Vec::new();
        self.fill(&mut piece, max_bytes)?;
        Ok(Bytes::from(piece))
    }

    /// Returns all remaining records. Does not copy an uncompressed payload.
    ///
    /// # Errors
    /// Fails as [`Self::next_piece`] does.
    pub fn rest(&mut self) -> Result<Bytes, InflateError> {
        if let Source::Plain(rest) = &mut self.source {
            return Ok(std::mem::take(rest));
        }
        let mut plain = Vec::new();
        self.fill(&mut plain, usize::MAX)?;
        Ok(Bytes::from(plain))
    }

    /// Returns true if the payload contains hidden bytes, which readers of the records skip: a name or a
    /// comment in a gzip header, a skippable zstd frame, a second stream, or anything after the end. The
    /// result is known only after all records have been returned.
    ///
    /// Producers do not write hidden bytes. The time in a gzip header does not count, because some producers
    /// set it and it is a single number.
    #[must_use]
    pub fn has_hidden_bytes(&self) -> bool {
        match &self.source {
            Source::Plain(_) => false,
            Source::Gzip(gzip) => gzip.has_hidden_bytes(),
            Source::Snappy(snappy) => snappy.has_hidden_bytes(),
            Source::Lz4(lz4) => lz4.has_hidden_bytes(),
            Source::Zstd(zstd) => zstd.has_hidden_bytes(),
        }
    }

    /// Appends `max_bytes` to `out`, or less at the end of the records.
    fn fill(&mut self, out: &mut Vec<u8>, max_bytes: usize) -> Result<(), InflateError> {
        if let Some(error) = &self.failed {
            return Err(error.clone());
        }
        self.try_fill(out, max_bytes).map_err(|fault| {
            let error = fault.named(self.codec, self.limit_bytes);
            self.failed = Some(error.clone());
            error
        })
    }

    fn try_fill(&mut self, out: &mut Vec<u8>, max_bytes: usize) -> Result<(), Fault> {
        // Request one byte more than allowed, to detect records that exceed the limit.
        let allowed = self.limit_bytes.saturating_sub(self.produced).saturating_add(1);
        let mut filled = out.len();
        let end = filled.saturating_add(max_bytes.min(allowed));
        while filled < end {
            if filled == out.len() {
                let larger = filled.saturating_mul(2).max(FIRST_READ_BYTES).min(end);
                out.try_reserve_exact(larger.saturating_sub(filled)).map_err(|_| Fault::TooLarge)?;
                out.resize(larger, 0);
            }
            let read = self.source.read(out.get_mut(filled..).unwrap_or_default())?;
            if read == 0 {
                break;
            }
            filled = filled.saturating_add(read);
            self.produced = self.produced.saturating_add(read);
        }
        out.truncate(filled);
        if self.produced > self.limit_bytes { Err(Fault::TooLarge) } else { Ok(()) }
    }
}

/// Decompresses all records of a batch at once; see [`Inflater::new`]. Does not copy an uncompressed payload.
///
/// # Errors
/// Fails if the codec is unknown, or if the payload is corrupt or decompresses beyond the limit.
pub fn inflate(attributes: Attributes, payload: Bytes, limit_bytes: usize) -> Result<Bytes, InflateError> {
    Inflater::new(attributes, payload, limit_bytes)?.rest()
}

impl Source {
    fn new(codec: Codec, payload: Bytes, limit_bytes: usize) -> Result<Self, Fault> {
        Ok(match codec {
            Codec::None => Self::Plain(payload),
            Codec::Gzip => Self::Gzip(Box::new(Gzip::new(payload)?)),
            Codec::Snappy => Self::Snappy(Snappy::new(payload, limit_bytes)?),
            Codec::Lz4 => Self::Lz4(Lz4::new(payload)?),
            Codec::Zstd => Self::Zstd(Zstd::new(payload, limit_bytes)?),
        })
    }

    /// Fills a part of `out`, which must not be empty. Returns 0 at the end.
    fn read(&mut self, out: &mut [u8]) -> Result<usize, Fault> {
        match self {
            Self::Plain(_) => Ok(0),
            Self::Gzip(gzip) => gzip.read(out),
            Self::Snappy(snappy) => snappy.read(out),
            Self::Lz4(lz4) => lz4.read(out),
            Self::Zstd(zstd) => zstd.read(out),
        }
    }
}
