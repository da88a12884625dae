//! The brokers of the cluster, and the port on which the gateway stands for each. Those of two clusters share a port if they share an id.
//!
//! With [`BrokerNames`], all brokers have the bootstrap port.

mod aliased;
pub(crate) mod entrance;
pub(crate) mod following;
pub(crate) mod ids;
mod names;
mod slots;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use parking_lot::{Mutex, MutexGuard};
use serde::Serialize;
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::mpsc;
use verbatim_client::cluster::Broker;
use verbatim_net::server::Listener;

pub use self::names::BrokerNames;
use crate::clusters::Role;
use crate::clusters::table::Slots;
use crate::reports::LogLimiter;

/// The time after which the slot of a broker that has gone is free for another one.
const KEPT: Duration = Duration::from_secs(24 * 3_600);
/// The time in which clients that follow the metadata learn that a broker has left.
const NOTICED_WITHIN: Duration = Duration::from_secs(3);
const BACKLOG: u32 = 1_024;
const PORTS_END: &str = "ports end at 65535";

/// Takes the socket of each port. A simulation has none.
type Sockets = Option<mpsc::UnboundedSender<TcpListener>>;

/// A broker, by its cluster and its id there.
pub(crate) type BrokerId = (Role, i32);

/// The broker that a client has asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Entrance {
    Bootstrap,
    Port(u16),
    /// By the id in a server name.
    Name(i32),
}

pub(crate) struct Brokers {
    pub(crate) bootstrap: SocketAddr,
    /// The host of the bootstrap address, which is also that of brokers without names.
    pub(crate) host: String,
    pub(crate) names: Option<BrokerNames>,
    /// The difference between the advertised ports and the real ones.
    shift: i32,
    /// True if the operating system chooses the ports.
    has_any_ports: bool,
    sockets: Sockets,
    unknown_names: LogLimiter<Option<String>>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    nodes: BTreeMap<(Role, i32), Node>,
    /// The time at which each id was last named by a cluster, or first by the stored slots.
    seen: BTreeMap<i32, Instant>,
    /// The brokers for which no other one may answer until they return.
    irreplaceable: BTreeSet<(Role, i32)>,
    /// The cluster whose brokers have aliases. These count as further ids.
    aliased: Option<Role>,
    slots: Slots,
    /// The port of each slot that is open.
    ports: BTreeMap<u16, u16>,
    /// Spreads the connections to the bootstrap port.
    turn: usize,
}

struct Node {
    address: String,
    is_running: bool,
    /// The time since which its cluster does not list it.
    unlisted: Option<tokio::time::Instant>,
}

#[derive(Serialize)]
pub(crate) struct BrokerStatus {
    pub(crate) id: i32,
    address: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    pub(crate) port: Option<u16>,
    pub(crate) is_running: bool,
}

impl Brokers {
    /// Opens the bootstrap port. Those for brokers follow later.
    pub(crate) fn listen(
        listener: &Listener,
        names: Option<BrokerNames>,
        sockets: Sockets,
    ) -> anyhow::Result<Self> {
        let given = listener.address;
        let bootstrap = open(given, &sockets)
            .with_context(|| format!("cannot listen: choose another address, listen=`{given}`"))?;
        let (host, port) =
            listener.advertise.clone().unwrap_or_else(|| (given.ip().to_string(), given.port()));
        let shift = i32::from(port) - i32::from(given.port());
        let has_any_ports = given.port() == 0;
        let unknown_names = LogLimiter::for_server_names();
        Ok(Self {
            bootstrap,
            host,
            names,
            shift,
            has_any_ports,
            sockets,
            unknown_names,
            state: Mutex::default(),
        })
    }

    /// Takes over the running brokers of a cluster.
    pub(crate) fn update(&self, role: Role, running: Vec<Broker>) {
        let state = &mut *self.state();
        for (_, node) in state.nodes.iter_mut().filter(|((its, _), _)| *its == role) {
            node.is_running = false;
            node.unlisted.get_or_insert_with(tokio::time::Instant::now);
        }
        for Broker { id, address } in running {
            state.nodes.insert((role, id), Node { address, is_running: true, unlisted: None });
            state.seen.insert(id, Instant::now());
            state.irreplaceable.remove(&(role, id));
        }
    }

    /// Takes over the stored slots. Returns the slots as they should be stored.
    pub(crate) fn assign(&self, stored: &Slots) -> Slots {
        let state = &mut *self.state();
        for id in stored.values() {
            state.seen.entry(*id).or_insert_with(Instant::now);
        }
        // A slot that another gateway has freed stays free.
        let has_slot = |id| slots::slot_of(stored, id).is_some();
        state
            .seen
            .retain(|id, seen| seen.elapsed() < if has_slot(*id) { KEPT } else { Duration::from_secs(60) });
        state.nodes.retain(|(_, id), _| state.seen.contains_key(id));
        let mut kept = stored.clone();
        kept.retain(|_, id| state.seen.contains_key(id));
        state.slots = slots::assign(&kept, &state.slots, &Vec::from_iter(state.seen.keys().copied()));
        state.slots.clone()
    }

    /// Opens the ports that are missing. Fails if a running broker of this cluster gets none.
    pub(crate) fn open_ports(&self, role: Role) -> anyhow::Result<()> {
        let state = &mut *self.state();
        let opened = Vec::from_iter(state.slots.clone().into_iter().map(|(slot, id)| {
            let opened = self.open_slot(state, slot);
            let remedy = "each broker needs one of the ports after that of --listen";
            match state.shown(role, id).filter(|node| node.is_running) {
                Some(Node { address, .. }) => opened
                    .map(drop)
                    .with_context(|| format!("{remedy}, but broker {id} gets none (it runs at {address})")),
                None => Ok(()),
            }
        }));
        opened.into_iter().collect()
    }

    fn open_slot(&self, state: &mut State, slot: u16) -> anyhow::Result<u16> {
        if let Some(port) = state.ports.get(&slot) {
            return Ok(*port);
        }
        if self.names.is_some() {
            state.ports.insert(slot, self.bootstrap.port());
            return Ok(self.bootstrap.port());
        }
        let address = self.address_of_slot(slot).context(PORTS_END)?;
        let port =
            open(address, &self.sockets).with_context(|| format!("cannot listen on {address}"))?.port();
        state.ports.insert(slot, port);
        Ok(port)
    }

    /// Returns the address on which a slot listens, unless that port or the advertised one does not exist.
    fn address_of_slot(&self, slot: u16) -> Option<SocketAddr> {
        let port = if self.has_any_ports { 0 } else { self.bootstrap.port().checked_add(slot)? };
        let mut address = self.bootstrap;
        address.set_port(port);
        self.shifted(port).map(|_| address)
    }

    fn shifted(&self, port: u16) -> Option<u16> {
        u16::try_from(i32::from(port) + self.shift).ok()
    }

    /// Returns the port that a client is told for a broker in a response, which may be new. It is 0 if there is none.
    pub(crate) fn advertise(&self, (role, id): BrokerId, shown: i32, host: &str, port: i32) -> u16 {
        let state = &mut *self.state();
        if id >= 0 && state.nodes.get(&(role, id)).is_none_or(|node| !node.is_running) {
            let address =
                if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
            state.nodes.insert((role, id), Node { address, is_running: false, unlisted: None });
            state.seen.insert(id, Instant::now());
        }
        if id >= 0 && slots::slot_of(&state.slots, shown).is_none() {
            state.seen.insert(shown, Instant::now());
            state.slots = slots::assign(&state.slots, &Slots::new(), &[id, shown]);
        }
        let port = slots::slot_of(&state.slots, shown).and_then(|slot| self.open_slot(state, slot).ok());
        port.and_then(|port| self.shifted(port)).unwrap_or(0)
    }

    /// Returns the host that a client is told for a broker.
    pub(crate) fn host_of(&self, id: i32) -> Cow<'_, str> {
        self.names.as_ref().map_or(Cow::Borrowed(&self.host), |names| names.of(id).into())
    }

    /// Returns true if either cluster has named this broker within a day.
    pub(crate) fn has(&self, id: i32) -> bool {
        self.state().seen.contains_key(&id)
    }

    /// Returns the broker for which a port or a name stands.
    pub(crate) fn behind(&self, role: Role, entrance: Entrance) -> Option<Broker> {
        let state = self.state();
        let id = state.id_in(role, entrance)?;
        Some(Broker { id, address: state.nodes.get(&(role, id))?.address.clone() })
    }

    pub(crate) fn running(&self, role: Role, id: i32) -> Option<Broker> {
        let state = self.state();
        Some(Broker {
            id,
            address: state.nodes.get(&(role, id)).filter(|node| node.is_running)?.address.clone(),
        })
    }

    /// Returns true if the broker of a port or a name is missing for so long that clients with fresh metadata no longer ask for it.
    pub(crate) fn has_left(&self, role: Role, entrance: Entrance) -> bool {
        let state = self.state();
        state.id_in(role, entrance).is_some_and(|id| match state.nodes.get(&(role, id)) {
            Some(node) => node.unlisted.is_some_and(|since| since.elapsed() >= NOTICED_WITHIN),
            // It has left before this gateway started.
            None => state.seen.contains_key(&id),
        })
    }

    pub(crate) fn forbid_substitute(&self, role: Role, entrance: Entrance) {
        let state = &mut *self.state();
        state.irreplaceable.extend(state.id_in(role, entrance).map(|id| (role, id)));
    }

    pub(crate) fn allows_substitute(&self, role: Role, entrance: Entrance) -> bool {
        let state = self.state();
        state.id_in(role, entrance).is_some_and(|id| !state.irreplaceable.contains(&(role, id)))
    }

    /// Returns the ids that a cluster has never named, with the ports that clients are told.
    pub(crate) fn absent_from(&self, role: Role) -> BTreeMap<i32, u16> {
        let state = self.state();
        let absent = state.slots.iter().filter(|(_, id)| !state.nodes.contains_key(&(role, **id)));
        absent.filter_map(|(slot, id)| Some((*id, self.shifted(*state.ports.get(slot)?)?))).collect()
    }

    /// Returns the running brokers, each time with another one first.
    pub(crate) fn in_turn(&self, role: Role) -> Vec<Broker> {
        let state = &mut *self.state();
        let running = state.nodes.iter().filter(|((its, _), node)| *its == role && node.is_running);
        let mut running =
            Vec::from_iter(running.map(|((_, id), node)| Broker { id: *id, address: node.address.clone() }));
        state.turn = state.turn.wrapping_add(1);
        let first = state.turn.checked_rem(running.len()).unwrap_or(0);
        running.rotate_left(first);
        running
    }

    /// Returns the id and the port of each running broker.
    pub(crate) fn ports(&self, role: Role) -> Vec<(i32, u16)> {
        let running = self.status(role).into_iter().filter(|broker| broker.is_running);
        running.filter_map(|broker| Some((broker.id, broker.port?))).collect()
    }

    pub(crate) fn status(&self, role: Role) -> Vec<BrokerStatus> {
        let state = self.state();
        let status =
            state.seen.keys().map(|id| (id, state.shown(role, *id))).map(|(id, node)| BrokerStatus {
                id: *id,
                address: node.map(|node| node.address.clone()),
                name: self.names.as_ref().map(|names| names.of(*id)),
                port: slots::slot_of(&state.slots, *id).and_then(|slot| state.ports.get(&slot).copied()),
                is_running: node.is_some_and(|node| node.is_running),
            });
        status.collect()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl State {
    /// Returns the broker that clients of a cluster know by this id.
    fn shown(&self, role: Role, id: i32) -> Option<&Node> {
        self.nodes.get(&(role, id)).or_else(|| self.nodes.get(&(self.aliased?, ids::real(id)?)))
    }

    /// Returns the id that the broker of a port or a name has in a cluster. An alias still leads to it after the last wave.
    fn id_in(&self, role: Role, entrance: Entrance) -> Option<i32> {
        let id = self.id_of(entrance)?;
        let has = |id: &i32| self.nodes.contains_key(&(role, *id));
        Some(ids::real(id).filter(|real| !has(&id) && has(real)).unwrap_or(id))
    }

    fn id_of(&self, entrance: Entrance) -> Option<i32> {
        match entrance {
            Entrance::Bootstrap => None,
            Entrance::Port(port) => {
                self.slots.get(self.ports.iter().find(|(_, its)| **its == port)?.0).copied()
            }
            Entrance::Name(id) => Some(id),
        }
    }
}

fn open(address: SocketAddr, sockets: &Sockets) -> std::io::Result<SocketAddr> {
    let Some(sockets) = sockets else { return Ok(address) };
    let socket = bind(address)?;
    let address = socket.local_addr()?;
    // This fails only after the shutdown.
    _ = sockets.send(socket.listen(BACKLOG)?);
    Ok(address)
}

fn bind(address: SocketAddr) -> std::io::Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address).map(|()| socket)
}
