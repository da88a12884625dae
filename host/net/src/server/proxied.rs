//! Connections from load balancers, which begin with the address of the real client (the PROXY protocol, versions 1 and 2).

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use ipnet::IpNet;
use proxy_header::{Error, ParseConfig, ProxyHeader};
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;

use super::connection::{self, Handler};
use super::ended::Ended;
use super::limiter::Ticket;
use super::stream::Stream;
use super::{Client, Shared};

/// The first bytes of both versions. No request of Kafka and no handshake of TLS begins with them.
const SIGNATURES: [&[u8; 6]; 2] = [b"PROXY ", b"\r\n\r\n\0\r"];
const PEEK_BYTES: usize = 256;
const MISSING: &str = "it has sent no valid PROXY header, although --proxy-protocol-from names its address: let the load balancer send one, and let clients connect only through it";
const UNEXPECTED: &str =
    "it has sent a PROXY header: if it is a load balancer, add its address to --proxy-protocol-from";

/// The addresses that must send a header. All others must not, because a client could claim any address.
#[derive(Clone, Debug, Default)]
pub struct Balancers(pub Vec<IpNet>);

impl Balancers {
    pub(super) fn contains(&self, address: IpAddr) -> bool {
        self.0.iter().any(|network| network.contains(&address.to_canonical()))
    }
}

/// Serves a connection as that of its real client.
pub(super) async fn serve<S: Handler>(
    shared: Arc<Shared<S>>,
    mut stream: TcpStream,
    mut client: Client,
    mut ticket: Ticket,
    mut stopped: watch::Receiver<bool>,
) {
    let is_balancer = shared.is_balancer(client.peer);
    let limit = shared.config.handshake_max;
    let read =
        async { if is_balancer { read_header(&mut stream).await } else { refuse_header(&stream).await } };
    let real = tokio::select! {
        () = ticket.lost() => Err(Ended::GaveWay),
        _ = stopped.wait_for(|stop| *stop) => return,
        read = Box::pin(timeout(limit, read)) => read.unwrap_or(Err(Ended::NoHandshake(limit))),
    };
    match real {
        Err(error) => return connection::log_end(&shared, client.peer, &error),
        Ok(real) if is_balancer => {
            drop(ticket);
            // A balancer's own checks have no address, and count for no client.
            let Some(own) = shared.enter(real.unwrap_or(client.peer), real.is_some(), client.listener) else {
                return;
            };
            client.peer = real.unwrap_or(client.peer);
            ticket = own;
        }
        Ok(_) => {}
    }
    connection::serve(shared, Stream::Tcp(stream), client, ticket, stopped).await;
}

/// Reads the header, and nothing after it.
async fn read_header(stream: &mut TcpStream) -> Result<Option<SocketAddr>, Ended> {
    let mut header = Vec::new();
    let mut piece = [0; PEEK_BYTES];
    loop {
        let taken = header.len();
        let count = stream.peek(&mut piece).await.map_err(Ended::Header)?;
        if count == 0 {
            return Err(Ended::Header(io::ErrorKind::UnexpectedEof.into()));
        }
        header.extend(piece.iter().take(count));
        let parsed = parse(&header)?;
        let end = parsed.map_or(header.len(), |(_, length)| length);
        stream.read_exact(header.get_mut(taken..end).unwrap_or_default()).await.map_err(Ended::Header)?;
        if let Some((client, _)) = parsed {
            return Ok(client);
        }
    }
}

/// Returns the client and the length of the header, or `None` if it is incomplete.
fn parse(bytes: &[u8]) -> Result<Option<(Option<SocketAddr>, usize)>, Ended> {
    match ProxyHeader::parse(bytes, ParseConfig { include_tlvs: false, ..ParseConfig::default() }) {
        Ok((header, length)) => Ok(Some((header.proxied_address().map(|found| found.source), length))),
        Err(Error::BufferTooShort) => Ok(None),
        Err(_) => Err(Ended::Service(MISSING.to_owned())),
    }
}

/// Gives a header a better error than a malformed request or handshake would get.
async fn refuse_header(stream: &TcpStream) -> Result<Option<SocketAddr>, Ended> {
    if has_header(stream).await.map_err(Ended::Header)? {
        Err(Ended::Service(UNEXPECTED.to_owned()))
    } else {
        Ok(None)
    }
}

/// Reads a header if there is one, for a server that does not need the address in it. Returns true if there was one.
pub async fn skip_proxy_header(stream: &mut TcpStream) -> io::Result<bool> {
    let is_proxied = has_header(stream).await?;
    if is_proxied {
        read_header(stream).await.map_err(io::Error::other)?;
    }
    Ok(is_proxied)
}

async fn has_header(stream: &TcpStream) -> io::Result<bool> {
    let mut first = [1; 6];
    stream.peek(&mut first).await?;
    Ok(SIGNATURES.contains(&&first))
}
