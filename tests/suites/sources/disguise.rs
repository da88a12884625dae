//! A host that answers like an old version of Kafka or like another implementation.

use crate::mirror_basic::pair::PATIENCE;
use anyhow::Context;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::runtime::Runtime;
use verbatim_net::client::{ClientConfig, Connection};
use verbatim_net::server::{Config, Reply, ReplyFuture, RequestContext, Server, Service};
use verbatim_protocol::messages::{
    FetchRequest, FetchResponse, ListOffsetsResponse, OffsetForLeaderEpochRequest,
    OffsetForLeaderEpochResponse,
};
use verbatim_protocol::{ApiKey, Request, Response, response};
use verbatim_tests::client::Client;
use verbatim_tests::host::{Home, Host};

/// The supported APIs with their highest versions.
pub(super) type Versions = Vec<(ApiKey, i16)>;

/// Returns the versions of Kafka 2.3, which are also those of Redpanda 24, but with this version of Metadata.
pub(super) fn versions(metadata: i16) -> Versions {
    let others = [
        (ApiKey::ApiVersions, 4),
        (ApiKey::Fetch, 11),
        (ApiKey::ListOffsets, 4),
        (ApiKey::DescribeConfigs, 2),
    ];
    [&others[..], &[(ApiKey::Metadata, metadata), (ApiKey::OffsetForLeaderEpoch, 3)]].concat()
}

/// The differences from the host's own responses.
#[derive(Debug, Default)]
pub(super) struct Manners {
    pub(super) versions: Versions,
    /// Redpanda's terms that had a leader, with their ends. The last one is the current one.
    pub(super) terms: BTreeMap<i32, i64>,
    /// The offset below which data is only returned to a fetch that waits for this number of milliseconds.
    pub(super) remote: (i64, i32),
    /// Number of fetches with data that fail with UNKNOWN_SERVER_ERROR.
    pub(super) failures: u32,
    /// True if Metadata has no topics.
    pub(super) knows_no_topics: bool,
    /// The clients' connections that have asked for offsets, and those that have waited for remote data.
    pub(super) listing: BTreeSet<SocketAddr>,
    pub(super) waiting: BTreeSet<SocketAddr>,
    /// Number of answered fetches.
    pub(super) fetches: u32,
    is_holding: bool,
    /// Number of waiting fetches that were held back.
    held: u32,
}

/// A disguised source and a target.
pub(super) struct Scene {
    pub(super) address: String,
    /// A client of the source without its disguise.
    pub(super) source: Client,
    pub(super) copy: Client,
    pub(super) target: Host,
    disguise: Arc<Disguise>,
    _runtime: Runtime,
    _hosts: (Host, [Home; 2]),
}

impl Scene {
    pub(super) fn new(versions: Versions) -> anyhow::Result<Self> {
        let runtime = Runtime::new()?;
        let server = runtime.block_on(Server::bind("127.0.0.1:0", Config::default()))?;
        let address = server.local_addr()?.to_string();
        let from = Home::new()?.arguments(&["--advertise", &address]);
        let to = Home::new()?;
        let host = from.start()?;
        let target = to.start()?;
        let manners = Mutex::new(Manners { versions, ..Manners::default() });
        let disguise = Arc::new(Disguise { host: host.address(), manners });
        runtime.spawn(server.run(Arc::new(Shared(Arc::clone(&disguise))), std::future::pending()));
        let source = Client::connect(host.address())?;
        let copy = Client::connect(target.address())?;
        Ok(Self { address, source, copy, target, disguise, _runtime: runtime, _hosts: (host, [from, to]) })
    }

    pub(super) fn manners(&self) -> MutexGuard<'_, Manners> {
        self.disguise.manners()
    }

    pub(super) fn expect(&self, command: &str, code: i32, words: &[&str]) -> anyhow::Result<()> {
        super::expect((&self.address, &self.target), command, code, words)
    }

    /// Changes the source between two fetches of a mirror that has caught up, without closing a connection.
    pub(super) fn between_fetches(&self, change: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<()> {
        self.manners().is_holding = true;
        verbatim_tests::wait_for("next fetch", PATIENCE, || Ok((self.manners().held > 0).then_some(())))?;
        change()?;
        self.manners().is_holding = false;
        Ok(())
    }
}

struct Disguise {
    host: SocketAddr,
    manners: Mutex<Manners>,
}

struct Shared(Arc<Disguise>);

impl Service for Shared {
    async fn admit(&self, context: RequestContext, request: Request) -> ReplyFuture {
        let disguise = Arc::clone(&self.0);
        disguise.manners().note(context.peer, &request);
        Box::pin(async move {
            match disguise.response(context.head.version, request).await {
                Ok(response) => Reply::Answer(response),
                Err(error) => Reply::Close { reason: error.to_string() },
            }
        })
    }
}

impl Disguise {
    fn manners(&self) -> MutexGuard<'_, Manners> {
        self.manners.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn response(&self, version: i16, request: Request) -> anyhow::Result<Response> {
        let host = Connection::connect(self.host, ClientConfig::default()).await?;
        Ok(match request {
            Request::ApiVersions(_) => self.manners().api_versions(),
            Request::DescribeConfigs(body) => {
                let mut response = host.send(version, &body).await?;
                for topic in &mut response.results {
                    topic.configs.retain(|config| !config.name.starts_with("produce."));
                }
                response.into()
            }
            Request::Metadata(body) => {
                let mut response = host.send(version, &body).await?;
                for topic in response.topics.iter_mut().filter(|_| self.manners().knows_no_topics) {
                    topic.error_code = 3;
                    topic.partitions = Vec::new();
                }
                response.into()
            }
            Request::ListOffsets(body) => {
                let response = host.send(version, &body).await?;
                self.manners().listed(response)
            }
            Request::OffsetForLeaderEpoch(body) => {
                let response = host.send(version, &body).await?;
                self.manners().ended(&body, response)?
            }
            Request::Fetch(body) => {
                while self.manners().holds(&body) {
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
                let response = host.send(version, &body).await?;
                self.manners().fetched(&body, response)
            }
            other => anyhow::bail!("{:?} is not served", other.key()),
        })
    }
}

impl Manners {
    fn api_versions(&self) -> Response {
        let highest =
            |key: i16| self.versions.iter().find(|(known, _)| known.number() == key).map(|known| known.1);
        let mut response = response::api_versions(|key| highest(key.number()).is_some());
        response.api_keys.iter_mut().for_each(|row| row.max_version = highest(row.api_key).unwrap_or(0));
        response.into()
    }

    fn note(&mut self, peer: SocketAddr, request: &Request) {
        match request {
            Request::ListOffsets(_) => _ = self.listing.insert(peer),
            Request::Fetch(body) if body.max_wait_ms >= self.remote.1 => _ = self.waiting.insert(peer),
            _ => {}
        }
    }

    fn holds(&mut self, request: &FetchRequest) -> bool {
        self.held =
            if self.is_holding { self.held.saturating_add(u32::from(request.max_wait_ms > 0)) } else { 0 };
        self.is_holding
    }

    /// Reports the current term for every offset, which is the least that Redpanda's versions tell.
    fn listed(&self, mut response: ListOffsetsResponse) -> Response {
        for listed in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
            let is_bound = listed.timestamp < 0 && listed.offset >= 0;
            listed.leader_epoch =
                *self.terms.keys().last().filter(|_| is_bound).unwrap_or(&listed.leader_epoch);
        }
        response.into()
    }

    /// Repeats the requested term. One without a leader ends at the log start offset.
    fn ended(
        &self,
        request: &OffsetForLeaderEpochRequest,
        mut response: OffsetForLeaderEpochResponse,
    ) -> anyhow::Result<Response> {
        let asked = request
            .topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .next()
            .context("no partition")?
            .leader_epoch;
        let ended = response
            .topics
            .iter_mut()
            .flat_map(|topic| &mut topic.partitions)
            .next()
            .context("no response")?;
        if let Some(current) = self.terms.keys().last().filter(|_| ended.error_code == 0) {
            ended.leader_epoch = asked;
            ended.end_offset =
                if asked > *current { -1 } else { self.terms.get(&asked).copied().unwrap_or(0) };
        }
        Ok(response.into())
    }

    fn fetched(&mut self, request: &FetchRequest, mut response: FetchResponse) -> Response {
        self.fetches = self.fetches.saturating_add(1);
        let asked = request.topics.iter().flat_map(|topic| &topic.partitions);
        for (asked, data) in asked.zip(response.responses.iter_mut().flat_map(|topic| &mut topic.partitions))
        {
            if self.knows_no_topics {
                data.error_code = 3;
                data.records = None;
            } else if asked.fetch_offset < self.remote.0 && request.max_wait_ms < self.remote.1 {
                data.records = None;
            } else if self.failures > 0 && data.records.as_ref().is_some_and(|records| !records.is_empty()) {
                self.failures = self.failures.saturating_sub(1);
                data.error_code = -1;
                data.records = None;
            }
        }
        response.into()
    }
}
