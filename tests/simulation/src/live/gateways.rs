//! Starts the real gateways. They stand behind one address, as behind a load balancer.

use std::net::Ipv4Addr;
use std::sync::{Arc, LazyLock};

use tokio::io::{DuplexStream, duplex};
use tokio::sync::mpsc::unbounded_channel;
use verbatim_broker::Listener;
use verbatim_gateway::{Access, Config, Gateway, Logins};
use verbatim_modules::Modules;
use verbatim_net::client::Security;

use super::board::board;
use crate::kafka::Side;
use crate::process::bootstrap;

pub(super) const HOST: &str = "gateway";
pub(super) const BOOTSTRAP_PORT: u16 = 9_000;
/// The ports on which the gateways themselves listen, and by which commands tell them apart.
const OWN_PORTS: [u16; 2] = [10_000, 20_000];
const BUFFER_BYTES: usize = 1 << 20;

static MODULES: LazyLock<Arc<Modules>> = LazyLock::new(|| Arc::new(Modules::none().unwrap()));

pub(crate) async fn start(number: usize) -> Result<Gateway, String> {
    let mut listener = Listener::new((Ipv4Addr::LOCALHOST, OWN_PORTS[number]).into());
    listener.advertise = Some((HOST.to_owned(), BOOTSTRAP_PORT));
    let [cluster, target] = Side::ALL.map(|side| Access {
        own: bootstrap(side).cluster(),
        logins: Logins::read(None, Security::default(), &listener.protection, "").unwrap(),
    });
    let config =
        Config { cluster, target: Some(target), listener, limits: Default::default(), metrics: None };
    let (sender, clients) = unbounded_channel();
    let started = Gateway::simulate(config, Arc::clone(&MODULES), clients).await;
    board(|board| board.gateways[number] = Some(sender));
    started.map_err(|error| format!("{error:#}"))
}

/// Connects to an advertised port. Returns `None` unless this gateway runs.
pub(super) fn connect(number: usize, port: u16) -> Option<DuplexStream> {
    let ((ours, theirs), port) = (duplex(BUFFER_BYTES), port - BOOTSTRAP_PORT + OWN_PORTS[number]);
    board(|board| board.gateways[number].as_ref()?.send((port, theirs)).ok()).map(|()| ours)
}
