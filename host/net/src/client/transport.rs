//! Opens connections, with TLS if it is configured.

use tokio::net::TcpStream;

use super::error::ClientError;
use super::tls::Tls;
use crate::transport::{Reader, Writer};

/// Connects to an address. Encrypts the connection if `tls` is set.
pub(super) async fn open(address: &str, tls: Option<&Tls>) -> Result<(Reader, Writer), ClientError> {
    let stream = TcpStream::connect(address).await.map_err(ClientError::Connect)?;
    stream.set_nodelay(true).map_err(ClientError::Connect)?;
    let Some(tls) = tls else {
        let (reader, writer) = stream.into_split();
        return Ok((Box::new(reader), Box::new(writer)));
    };
    let (reader, writer) = tokio::io::split(tls.handshake(address, stream).await?);
    Ok((Box::new(reader), Box::new(writer)))
}
