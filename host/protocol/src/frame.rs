//! Reads and writes frames: a four-byte big-endian length, followed by this number of bytes.
//!
//! The length cannot be trusted. The buffer grows with the received bytes, so a peer that announces 100 MiB
//! but sends nothing uses only a small buffer. Growing copies the bytes, so a buffer may begin with twice the size of the
//! largest frame that the peer has sent before.

use std::io;

use bytes::{BufMut, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The default limit for frames: 100 MiB, as Kafka's `socket.request.max.bytes`.
pub const FRAME_BYTES_MAX: usize = 100 * 1024 * 1024;
/// The initial buffer size for a frame, regardless of its announced length.
const FIRST_BYTES: usize = 16 * 1024;
/// Size of the length field in bytes.
pub const LENGTH_BYTES: usize = 4;

/// Explains a length that is really the beginning of a TLS handshake.
fn cause_of(length: i32) -> &'static str {
    match length.to_be_bytes() {
        [0x16, 0x03, ..] => {
            ": the client speaks TLS, but this listener has none; use SSL:// or SASL_SSL:// in --listen, or change the client's security.protocol"
        }
        _ => "",
    }
}

/// The reason why a frame cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    /// The announced length is negative or exceeds the limit.
    #[error("frame length {length} is not allowed, expected 0 to {limit} bytes{}", cause_of(*.length))]
    Length {
        /// The announced length.
        length: i32,
        /// The maximum length.
        limit: usize,
    },
    /// The peer closed the connection within a frame.
    #[error("connection closed {received} bytes into a frame of {expected}")]
    Cut {
        /// Number of received bytes, or those of the length field if it was incomplete.
        received: usize,
        /// Number of expected bytes.
        expected: usize,
    },
    /// Reading failed.
    #[error("reading failed: {0}")]
    Io(#[from] io::Error),
}

/// Reads one frame. Returns `None` if the peer closed the connection between frames.
///
/// # Errors
/// [`FrameError`]. The stream is then at an undefined position and must not be used.
pub async fn read<R: AsyncRead + Unpin>(
    reader: &mut R,
    bytes_max: usize,
) -> Result<Option<Bytes>, FrameError> {
    read_next(reader, bytes_max, 0).await
}

/// Performs [`read`] for a peer whose largest frame so far had this size.
#[doc(hidden)]
pub async fn read_next<R: AsyncRead + Unpin>(
    reader: &mut R,
    bytes_max: usize,
    largest: usize,
) -> Result<Option<Bytes>, FrameError> {
    let mut length = Length::default();
    loop {
        match length.read(reader, bytes_max).await? {
            LengthRead::Closed => return Ok(None),
            LengthRead::Begun => {}
            LengthRead::Whole(length) => return read_body(reader, length, largest).await.map(Some),
        }
    }
}

/// The length of a frame being received. It keeps the received bytes if a read is cancelled.
#[derive(Debug, Default)]
#[doc(hidden)]
pub struct Length {
    bytes: [u8; LENGTH_BYTES],
    received: usize,
}

/// The result of reading a length.
#[derive(Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum LengthRead {
    /// The peer closed the connection between frames.
    Closed,
    /// The length is incomplete.
    Begun,
    /// The size of the frame in bytes.
    Whole(usize),
}

impl Length {
    /// Returns true if at least one byte was received.
    pub fn is_begun(&self) -> bool {
        self.received > 0
    }

    /// Reads once.
    pub async fn read<R: AsyncRead + Unpin>(
        &mut self,
        reader: &mut R,
        bytes_max: usize,
    ) -> Result<LengthRead, FrameError> {
        let rest = self.bytes.get_mut(self.received..).unwrap_or_default();
        match reader.read(rest).await? {
            0 if self.received == 0 => return Ok(LengthRead::Closed),
            0 => return Err(FrameError::Cut { received: self.received, expected: LENGTH_BYTES }),
            count => self.received = self.received.saturating_add(count),
        }
        if self.received < LENGTH_BYTES {
            return Ok(LengthRead::Begun);
        }
        let length = i32::from_be_bytes(self.bytes);
        usize::try_from(length)
            .ok()
            .filter(|bytes| *bytes <= bytes_max)
            .map(LengthRead::Whole)
            .ok_or(FrameError::Length { length, limit: bytes_max })
    }
}

/// Reads a frame's bytes. Doubles the buffer whenever it is full.
async fn read_body<R: AsyncRead + Unpin>(
    reader: &mut R,
    length: usize,
    largest: usize,
) -> Result<Bytes, FrameError> {
    let mut body = BytesMut::new();
    while body.len() < length {
        body.reserve(growth(&body, length, largest));
        read_some(reader, &mut body, length).await?;
    }
    Ok(body.freeze())
}

/// Returns by how much to grow the buffer before the next read: not at all while it has space, by a little or
/// twice the `largest` earlier frame at first, then by its current size.
#[doc(hidden)]
pub fn growth(body: &BytesMut, length: usize, largest: usize) -> usize {
    if body.len() < body.capacity() {
        return 0;
    }
    body.len().max(FIRST_BYTES).max(largest.saturating_mul(2)).min(length.saturating_sub(body.len()))
}

/// Reads once into the available space, but not beyond the end of the frame. Returns the number of bytes.
#[doc(hidden)]
pub async fn read_some<R: AsyncRead + Unpin>(
    reader: &mut R,
    body: &mut BytesMut,
    length: usize,
) -> Result<usize, FrameError> {
    let room = length.saturating_sub(body.len()).min(body.capacity().saturating_sub(body.len()));
    let mut window = (&mut *body).limit(room);
    match reader.read_buf(&mut window).await? {
        0 => Err(FrameError::Cut { received: body.len(), expected: length }),
        count => Ok(count),
    }
}

/// Writes one frame with this body and flushes.
///
/// # Errors
/// A body that is too long for the length field (`InvalidInput`), or an error of the writer.
pub async fn write<W: AsyncWrite + Unpin>(writer: &mut W, body: &[u8]) -> io::Result<()> {
    let length = i32::try_from(body.len())
        .map_err(|_| io::Error::new(io::ErrorKind::InvalidInput, "frame longer than 2147483647 bytes"))?;
    writer.write_all(&length.to_be_bytes()).await?;
    writer.write_all(body).await?;
    writer.flush().await
}

/// Sets the length of a frame that begins with space for it. Returns `None` if the length exceeds the field.
pub fn seal(mut frame: BytesMut) -> Option<Bytes> {
    let length = i32::try_from(frame.len().checked_sub(LENGTH_BYTES)?).ok()?;
    frame.get_mut(..LENGTH_BYTES)?.copy_from_slice(&length.to_be_bytes());
    Some(frame.freeze())
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[tokio::test]
    async fn frames_are_read_as_written_and_the_end_is_none() {
        let mut wire = Vec::new();
        for body in [&b""[..], b"abc", &[7; 100_000]] {
            write(&mut wire, body).await.unwrap();
        }
        let mut reader = &wire[..];
        assert_eq!(read(&mut reader, 100_000).await.unwrap().unwrap(), Bytes::new());
        assert_eq!(read(&mut reader, 100_000).await.unwrap().unwrap(), "abc");
        assert_eq!(read(&mut reader, 100_000).await.unwrap().unwrap(), vec![7; 100_000]);
        assert!(read(&mut reader, 100_000).await.unwrap().is_none());
    }

    #[tokio::test]
    async fn lengths_out_of_range_name_value_and_limit() {
        for (length, limit) in [(-1_i32, 10_usize), (11, 10), (i32::MAX, FRAME_BYTES_MAX), (i32::MIN, 0)] {
            let mut reader = &length.to_be_bytes()[..];
            let error = read(&mut reader, limit).await.unwrap_err().to_string();
            let expected = format!("frame length {length} is not allowed, expected 0 to {limit} bytes");
            assert_eq!(error, expected);
        }
    }

    #[tokio::test]
    async fn a_tls_handshake_is_named() {
        let mut reader = &[0x16, 0x03, 0x01, 0x02, 0x00][..];
        let error = read(&mut reader, FRAME_BYTES_MAX).await.unwrap_err().to_string();
        assert!(error.contains("the client speaks TLS"), "{error}");
    }

    #[tokio::test]
    async fn a_cut_frame_says_where() {
        let error = read(&mut &[0_u8, 0][..], 10).await.unwrap_err();
        assert_eq!(error.to_string(), "connection closed 2 bytes into a frame of 4");
        let error = read(&mut &[0_u8, 0, 0, 9, 1, 2, 3][..], 10).await.unwrap_err();
        assert_eq!(error.to_string(), "connection closed 3 bytes into a frame of 9");
    }

    #[test]
    fn the_buffer_grows_with_what_arrived_not_with_what_was_claimed() {
        let mut body = BytesMut::new();
        assert_eq!(growth(&body, FRAME_BYTES_MAX, 0), FIRST_BYTES);
        body.reserve(FIRST_BYTES);
        assert_eq!(growth(&body, FRAME_BYTES_MAX, 0), 0, "there is room");
        body.resize(body.capacity(), 0);
        assert_eq!(growth(&body, FRAME_BYTES_MAX, 0), body.len());
        assert_eq!(growth(&body, body.len() + 5, 0), 5, "never beyond the frame");
        assert_eq!(growth(&BytesMut::new(), FRAME_BYTES_MAX, 1 << 20), 2 << 20, "after a frame of 1 MiB");
        assert_eq!(growth(&BytesMut::new(), 5, 1 << 20), 5);
    }
}
