//! The byte stream of a connection: TCP, or TLS over TCP.

use tokio::io::{AsyncRead, AsyncWrite, BufReader};
use tokio::net::TcpStream;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};

/// The reading half of a connection.
pub type Reader = Box<dyn AsyncRead + Send + Unpin>;
/// The writing half of a connection.
pub type Writer = Box<dyn AsyncWrite + Send + Sync + Unpin>;

/// The socket below TLS.
pub(crate) type Buffered = BufReader<TcpStream>;

/// Adds a buffer to a socket, because rustls reads only 4 KiB at a time.
pub(crate) fn buffered(stream: TcpStream) -> Buffered {
    BufReader::with_capacity(32 * 1024, stream)
}

/// Returns the algorithms for TLS.
#[expect(deprecated, reason = "Kafka has no post-quantum algorithms, for which alone there are others")]
pub(crate) fn provider() -> CryptoProvider {
    ring::default_provider()
}
