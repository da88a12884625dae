//! The connection of a client before its encryption.

use std::io;

use tokio::io::DuplexStream;
use tokio::net::TcpStream;
use tokio::sync::mpsc;

use super::Protection;
use super::secured::Accepted;

/// The connections of simulated clients, each with the port that it has asked for.
pub type Simulated = mpsc::UnboundedReceiver<(u16, DuplexStream)>;

pub(super) enum Stream {
    Tcp(TcpStream),
    Simulated(DuplexStream),
}

impl Stream {
    /// Works like [`Protection::accept`]. A simulated connection is never encrypted.
    pub(super) async fn open(self, protection: &Protection) -> io::Result<Accepted> {
        match self {
            Self::Tcp(stream) => protection.open(stream).await,
            Self::Simulated(stream) => {
                let (reader, writer) = tokio::io::split(stream);
                Ok(Accepted::unencrypted(Box::new(reader), Box::new(writer)))
            }
        }
    }
}
