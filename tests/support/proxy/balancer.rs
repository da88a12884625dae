//! A TCP load balancer without health checks, so that a retry can reach another gateway than the first attempt.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Runtime};

/// The bootstrap port, and one for each broker id.
const PORTS: u16 = 9;

/// The running balancer.
pub struct Balancer {
    /// Its first port.
    pub address: SocketAddr,
    backends: [Arc<Backend>; 2],
    _runtime: Runtime,
}

struct Backend {
    address: SocketAddr,
    is_muted: AtomicBool,
}

impl Balancer {
    /// Starts a balancer that gives the gateways new connections in turn.
    pub fn start(address: SocketAddr, gateways: [SocketAddr; 2]) -> anyhow::Result<Self> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let backends =
            gateways.map(|address| Arc::new(Backend { address, is_muted: AtomicBool::new(false) }));
        for slot in 0..PORTS {
            let listener = runtime.block_on(TcpListener::bind(port_after(address, slot)))?;
            let mut backends = backends.clone();
            runtime.spawn(async move {
                while let Ok((client, _)) = listener.accept().await {
                    backends.reverse();
                    tokio::spawn(serve(client, backends.clone(), slot));
                }
            });
        }
        Ok(Self { address, backends, _runtime: runtime })
    }

    /// Begins or ceases to discard the responses of a gateway. A connection that has lost one stays silent.
    pub fn mute(&self, gateway: SocketAddr, is_muted: bool) {
        for backend in self.backends.iter().filter(|backend| backend.address == gateway) {
            backend.is_muted.store(is_muted, Ordering::Relaxed);
        }
    }
}

/// Returns the address with a later port.
pub fn port_after(first: SocketAddr, slot: u16) -> SocketAddr {
    SocketAddr::new(first.ip(), first.port() + slot)
}

async fn serve(mut client: TcpStream, backends: [Arc<Backend>; 2], slot: u16) -> io::Result<()> {
    for backend in backends {
        let Ok(mut gateway) = TcpStream::connect(port_after(backend.address, slot)).await else { continue };
        client.set_nodelay(true).and(gateway.set_nodelay(true))?;
        let (mut requests, mut to_client) = client.split();
        let (mut responses, mut to_gateway) = gateway.split();
        let respond = async {
            let mut piece = Vec::with_capacity(1 << 14);
            while responses.read_buf(&mut piece).await? > 0 && !backend.is_muted.load(Ordering::Relaxed) {
                to_client.write_all(&piece).await?;
                piece.clear();
            }
            tokio::io::copy(&mut responses, &mut tokio::io::sink()).await
        };
        return tokio::select! {
            ended = tokio::io::copy(&mut requests, &mut to_gateway) => ended.map(drop),
            ended = respond => ended.map(drop),
        };
    }
    Ok(())
}
