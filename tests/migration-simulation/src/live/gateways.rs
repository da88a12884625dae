//! Runs the real gateways. They stand behind one address, as behind a load balancer.

use std::net::Ipv4Addr;
use std::sync::{Arc, LazyLock, Mutex, OnceLock};

use tokio::io::{DuplexStream, duplex};
use tokio::sync::Notify;
use tokio::sync::mpsc::unbounded_channel;
use verbatim_broker::Listener;
use verbatim_gateway::{Access, Config, Gateway, Logins};
use verbatim_modules::Modules;
use verbatim_net::client::Security;
use verbatim_switch::Participant;

use super::board::board;
use crate::kafka::Side;
use crate::process::{Exit, bootstrap};
use crate::system::{Ms, now};

pub(super) const HOST: &str = "gateway";
pub(super) const BOOTSTRAP_PORT: u16 = 9_000;
/// The ports on which the gateways themselves listen, and by which commands tell them apart.
const OWN_PORTS: [u16; 2] = [10_000, 20_000];
const BUFFER_BYTES: usize = 1 << 20;

static MODULES: LazyLock<Arc<Modules>> = LazyLock::new(|| Arc::new(Modules::none().unwrap()));

/// Lets the world look at a gateway, and shut it or a mirror down.
#[derive(Default)]
pub(crate) struct Handle {
    serving: Mutex<Option<Gateway>>,
    stopped: OnceLock<Ms>,
    signal: Notify,
}

impl Handle {
    /// Returns `None` while the gateway starts or shuts down.
    pub(crate) fn look<T>(&self, look: impl FnOnce(&Participant) -> T) -> Option<T> {
        self.serving.lock().unwrap().as_ref().map(|gateway| look(gateway.participant()))
    }

    pub(crate) fn stop(&self) {
        self.stopped.get_or_init(now);
        self.signal.notify_one();
    }

    pub(super) async fn until_stopped(&self) {
        self.signal.notified().await;
    }

    pub(crate) fn stopped(&self) -> Option<Ms> {
        self.stopped.get().copied()
    }
}

pub(crate) async fn run(number: usize, handle: Arc<Handle>) -> Exit {
    let mut listener = Listener::new((Ipv4Addr::LOCALHOST, OWN_PORTS[number]).into());
    listener.advertise = Some((HOST.to_owned(), BOOTSTRAP_PORT));
    let [cluster, target] = Side::ALL.map(|side| Access {
        own: bootstrap(side).cluster(),
        logins: Logins::read(None, Security::default(), &listener.protection, "").unwrap(),
    });
    let config = Config {
        cluster,
        target: Some(target),
        listener,
        broker_names: None,
        balancers: Default::default(),
        limits: Default::default(),
        metrics: None,
    };
    let (sender, clients) = unbounded_channel();
    match Gateway::simulate(config, Arc::clone(&MODULES), clients).await {
        Ok(gateway) => *handle.serving.lock().unwrap() = Some(gateway),
        Err(error) => return Exit::Failure(format!("{error:#}")),
    }
    board(|board| board.gateways[number] = Some(sender));
    handle.until_stopped().await;
    let gateway = handle.serving.lock().unwrap().take().unwrap();
    gateway.shutdown().await;
    Exit::Success
}

/// Connects to an advertised port. Returns `None` unless this gateway runs.
pub(super) fn connect(number: usize, port: u16) -> Option<DuplexStream> {
    let (ours, theirs) = duplex(BUFFER_BYTES);
    let port = port - BOOTSTRAP_PORT + OWN_PORTS[number];
    board(|board| board.gateways[number].as_ref()?.send((port, theirs)).ok()).map(|()| ours)
}
