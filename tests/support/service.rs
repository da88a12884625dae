//! A relay before real brokers that imitates the restrictions of a managed service.
//!
//! It replaces the addresses in responses by its own, so several relays can stand before one cluster. Like a broker, it handles
//! the requests of a connection one after the other. It passes SASL on, and does not support TLS.

mod acls;
mod clients;
mod configs;
mod logins;
mod profiles;
mod protected;
mod rate;
mod redpanda;
mod requests;
mod strangers;
mod wire;

pub use logins::Logins;
pub use profiles::{Acls, Profile, Verdict};
pub use rate::Rate;
pub use strangers::Strangers;

use requests::Reply;
use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Instant;
use uuid::Uuid;
use verbatim_protocol::ApiKey;
use verbatim_protocol::messages::TopicName;
use verbatim_protocol::messages::create_acls_request::AclCreation;

/// The refusal for a connection above the [`Rate`].
pub const TOO_MANY_CONNECTIONS: &str = "too many new connections";

/// The configs of a topic. `None` stands for the default.
pub type Configs = BTreeMap<String, Option<String>>;

/// A running relay with a free loopback port for each broker. Once it is dropped, it answers no further request.
#[derive(Debug)]
pub struct Relay(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    profile: Profile,
    /// The relay's addresses by the ports of the brokers.
    fronts: BTreeMap<i32, SocketAddr>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    has_ended: bool,
    refusals: Vec<String>,
    /// The ports of the leaders, by the name or the id of a topic and the index.
    leaders: BTreeMap<(String, i32), i32>,
    names: BTreeMap<Uuid, TopicName>,
    /// The ACLs that have no effect.
    acls: Vec<AclCreation>,
    /// For each topic, its configs at the creation and after each change by a client.
    histories: BTreeMap<String, Vec<Configs>>,
    last_reset: Option<Instant>,
    /// The number of requests by the key of their API.
    requests: BTreeMap<i16, usize>,
    /// For each partition, the offset from which batches are held back.
    held_from: Vec<i64>,
}

/// The connection to a broker on behalf of one client.
struct Link {
    shared: Arc<Shared>,
    port: i32,
    broker: wire::Broker,
    is_above_rate: bool,
}

impl Relay {
    /// Starts a relay for all brokers of a cluster, which advertise these addresses.
    ///
    /// # Errors
    /// Fails if there is no free port.
    pub fn start(brokers: &[SocketAddr], profile: Profile) -> anyhow::Result<Self> {
        let mut listeners = Vec::new();
        let mut fronts = BTreeMap::new();
        for broker in brokers {
            let listener = TcpListener::bind("127.0.0.1:0")?;
            fronts.insert(broker.port().into(), listener.local_addr()?);
            listeners.push((listener, *broker));
        }
        let shared = Arc::new(Shared { profile, fronts, state: Mutex::default() });
        for (listener, broker) in listeners {
            let shared = Arc::clone(&shared);
            thread::spawn(move || shared.accept(&listener, broker));
        }
        Ok(Self(shared))
    }

    /// Returns the addresses for command lines.
    pub fn bootstrap(&self) -> String {
        Vec::from_iter(self.0.fronts.values().map(ToString::to_string)).join(",")
    }

    /// Holds back the batches that begin at an offset or above, with one offset for each partition. Readers are told to wait.
    pub fn hold_from(&self, offsets: &[i64]) {
        self.0.state().held_from = offsets.to_vec();
    }

    /// Returns the number of requests of an API so far.
    pub fn requests(&self, api: ApiKey) -> usize {
        self.0.state().requests.get(&api.number()).copied().unwrap_or(0)
    }

    /// Returns what was refused, throttled or undone so far.
    pub fn refusals(&self) -> Vec<String> {
        self.0.state().refusals.clone()
    }

    /// Returns the configs that clients have given a topic: at its creation, and after each change.
    pub fn history(&self, topic: &str) -> Vec<Configs> {
        self.0.state().histories.get(topic).cloned().unwrap_or_default()
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.0.state().has_ended = true;
        // A connection wakes the thread that accepts it.
        self.0.fronts.values().for_each(|front| _ = TcpStream::connect(front));
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn refuse(&self, what: &str) {
        self.state().refusals.push(what.to_owned());
    }

    fn accept(self: &Arc<Self>, listener: &TcpListener, broker: SocketAddr) {
        let mut arrivals = rate::Arrivals::default();
        for client in listener.incoming().flatten().take_while(|_| !self.state().has_ended) {
            let is_above_rate = !self.admits(&mut arrivals);
            let shared = Arc::clone(self);
            thread::spawn(move || match shared.serve(client, broker, is_above_rate) {
                Err(error) if !error.is::<std::io::Error>() => crate::announce(&format!("relay: {error:#}")),
                _ => {}
            });
        }
    }

    /// Returns false if the login of a new connection must be refused. Waits if it is delayed.
    fn admits(&self, arrivals: &mut rate::Arrivals) -> bool {
        let Some(rate) = self.profile.connections else { return true };
        while let Err(wait) = arrivals.admit(rate) {
            self.refuse(TOO_MANY_CONNECTIONS);
            if matches!(rate, Rate::Refused(_)) {
                return false;
            }
            thread::sleep(wait);
        }
        true
    }

    fn serve(
        self: Arc<Self>,
        mut client: TcpStream,
        broker: SocketAddr,
        is_above_rate: bool,
    ) -> anyhow::Result<()> {
        client.set_nodelay(true)?;
        let mut link = Link {
            shared: self,
            port: broker.port().into(),
            broker: wire::Broker::connect(broker)?,
            is_above_rate,
        };
        loop {
            let request = wire::read(&mut client)?;
            if link.shared.state().has_ended {
                return Ok(());
            }
            match link.answer(request)? {
                Reply::Frame(response) => wire::write(&mut client, &response)?,
                Reply::Nothing => {}
                Reply::Close => return Ok(()),
            }
        }
    }
}
