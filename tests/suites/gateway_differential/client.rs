//! Finds leaders and coordinators, and repeats a request after a retriable error, as any client does.

use crate::gateway::wire::{Wire, name};
use anyhow::{Context as _, bail};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::SocketAddr;
use std::thread::sleep;
use std::time::{Duration, Instant};
use verbatim_protocol::messages::metadata_request::MetadataRequestTopic;
use verbatim_protocol::messages::{FindCoordinatorRequest, MetadataRequest};
use verbatim_protocol::protocol::Request;
use verbatim_tests::migration::PATIENCE;
use verbatim_tests::wait_for;

pub(crate) const NOT_LEADER_OR_FOLLOWER: i16 = 6;
pub(crate) const INVALID_TXN_STATE: i16 = 48;
const TRANSACTION_ABORTABLE: i16 = 120;
const RETRIABLE: [i16; 11] = [3, 5, 6, 14, 15, 16, 19, 51, 56, 78, 100];
/// The attempts after which a client that expects a refusal takes NOT_LEADER_OR_FOLLOWER for one.
const IMPATIENT_ATTEMPTS: usize = 4;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum To {
    Any,
    Leader(String, usize),
    Group(String),
    Transaction(String),
}

/// What a client has learned from a response. It has no ids or epochs, which differ between the runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Seen {
    pub(crate) code: i16,
    pub(crate) detail: String,
}

pub(crate) struct Client {
    bootstrap: SocketAddr,
    /// The beginning of the names of its topics, groups and transactional ids.
    prefix: String,
    addresses: BTreeMap<To, SocketAddr>,
    wires: BTreeMap<SocketAddr, Wire>,
    pub(crate) expects_refusal: bool,
}

impl Seen {
    pub(crate) fn new(code: i16, detail: impl std::fmt::Debug) -> Self {
        // A broker verifies the transactions of several requests at once, and gives all of them the error of one's version.
        let code = if code == TRANSACTION_ABORTABLE { INVALID_TXN_STATE } else { code };
        Self { code, detail: if code == 0 { format!("{detail:?}") } else { String::new() } }
    }
}

pub(crate) fn is_retriable(code: i16) -> bool {
    RETRIABLE.contains(&code)
}

impl Client {
    pub(crate) fn new(bootstrap: SocketAddr, prefix: &str) -> Self {
        let addresses = Default::default();
        let wires = Default::default();
        Self { bootstrap, prefix: prefix.to_owned(), addresses, wires, expects_refusal: false }
    }

    pub(crate) fn name(&self, own: &str) -> String {
        format!("{}-{own}", self.prefix)
    }

    pub(crate) fn reconnect(&mut self, bootstrap: SocketAddr) {
        *self = Self::new(bootstrap, &self.prefix);
    }

    /// Opens a further connection, after asking where to.
    pub(crate) fn connect(&mut self, to: &To) -> anyhow::Result<Wire> {
        self.addresses.remove(to);
        Wire::connect(self.address(to)?)
    }

    /// Returns the first response whose code is not retriable.
    pub(crate) fn call<R: Request>(
        &mut self,
        to: &To,
        (version, request): (i16, &R),
        code: impl Fn(&R::Response) -> i16,
    ) -> anyhow::Result<R::Response> {
        self.call_all(to, version, std::slice::from_ref(request), code)?.pop().context("no response")
    }

    /// Sends requests at once, and again from the first one with a retriable error.
    pub(crate) fn call_all<R: Request>(
        &mut self,
        to: &To,
        version: i16,
        requests: &[R],
        code: impl Fn(&R::Response) -> i16,
    ) -> anyhow::Result<Vec<R::Response>> {
        let begun = Instant::now();
        let mut done = Vec::new();
        let mut attempts = 0;
        loop {
            attempts += 1;
            let gives_up = self.expects_refusal && attempts >= IMPATIENT_ATTEMPTS;
            let wire = self.wire(to)?;
            let mut last = None;
            let sent = requests.iter().skip(done.len()).map(|request| wire.send(version, request));
            for id in sent.collect::<anyhow::Result<Vec<_>>>()? {
                let response =
                    wire.receive::<R>(version, id).with_context(|| format!("API {} to {to:?}", R::KEY))?;
                let code = code(&response);
                last =
                    last.or(
                        (is_retriable(code) && !(gives_up && code == NOT_LEADER_OR_FOLLOWER)).then_some(code)
                    );
                done.extend(last.is_none().then_some(response));
            }
            match last {
                None => return Ok(done),
                Some(code) if begun.elapsed() > PATIENCE => {
                    bail!("API {} to {to:?} keeps getting {code}", R::KEY)
                }
                Some(_) => {
                    sleep(Duration::from_millis(20).max(begun.elapsed() / 8).min(Duration::from_secs(1)))
                }
            }
            self.addresses.remove(to);
        }
    }

    fn wire(&mut self, to: &To) -> anyhow::Result<&mut Wire> {
        let address = self.address(to)?;
        match self.wires.entry(address) {
            Entry::Occupied(open) => Ok(open.into_mut()),
            Entry::Vacant(place) => {
                let wire = Wire::connect(address)?;
                wire.stream.set_nodelay(true)?;
                Ok(place.insert(wire))
            }
        }
    }

    fn address(&mut self, to: &To) -> anyhow::Result<SocketAddr> {
        if let Some(known) = self.addresses.get(to) {
            return Ok(*known);
        }
        let port = wait_for(&format!("{to:?}"), PATIENCE, || match to {
            To::Any => Ok(Some(self.bootstrap.port().into())),
            To::Leader(topic, partition) => self.leader(topic, (*partition).try_into()?),
            To::Group(key) => self.coordinator(0, key),
            To::Transaction(key) => self.coordinator(1, key),
        })?;
        let address = SocketAddr::new(self.bootstrap.ip(), port.try_into()?);
        self.addresses.insert(to.clone(), address);
        Ok(address)
    }

    fn leader(&mut self, topic: &str, partition: i32) -> anyhow::Result<Option<i32>> {
        let topics = vec![MetadataRequestTopic::default().with_name(Some(name(topic)))];
        let request =
            MetadataRequest::default().with_topics(Some(topics)).with_allow_auto_topic_creation(false);
        let response = self.wire(&To::Any)?.call(12, &request)?;
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let leader = partitions.find(|one| one.partition_index == partition).map(|one| one.leader_id);
        Ok(response.brokers.iter().find(|broker| Some(broker.node_id) == leader).map(|broker| broker.port))
    }

    fn coordinator(&mut self, kind: i8, key: &str) -> anyhow::Result<Option<i32>> {
        let request = FindCoordinatorRequest::default().with_key_type(kind).with_key(key.to_owned().into());
        let response = self.wire(&To::Any)?.call(3, &request)?;
        Ok((response.error_code == 0).then_some(response.port))
    }
}
