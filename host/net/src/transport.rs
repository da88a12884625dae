//! The byte stream of a connection: TCP, or TLS over TCP.

use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};

/// The reading half of a connection.
pub type Reader = Box<dyn AsyncRead + Send + Unpin>;
/// The writing half of a connection.
pub type Writer = Box<dyn AsyncWrite + Send + Sync + Unpin>;

/// Returns the algorithms for TLS.
#[expect(deprecated, reason = "Kafka has no post-quantum algorithms, for which alone there are others")]
pub(crate) fn provider() -> CryptoProvider {
    ring::default_provider()
}
