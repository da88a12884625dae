//! Finds the controllers of a cluster and sends requests to the active one.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use verbatim_net::client::{ClientConfig, ClientError, Connection, Peer};
use verbatim_protocol::RequestBody;
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::messages::{EnvelopeRequest, EnvelopeResponse};

use super::discover::Cluster;
use super::is_passing;
use crate::Pool;

/// The pause before a request is repeated.
const PAUSE: Duration = Duration::from_millis(200);
/// The time limit for responses to heartbeats and requests for metadata. A controller that does not answer is soon replaced, and the host must
/// find the next one before its session expires.
const QUICK_MAX: Duration = Duration::from_secs(3);

/// The controllers of a cluster. One of them is active at a time.
#[derive(Debug)]
pub(super) struct Controllers {
    /// The name of the listener that brokers connect to.
    pub(super) listener: String,
    /// The addresses that the operator has named, which may differ from the advertised ones.
    configured: Vec<String>,
    known: Mutex<Known>,
    requests: Line,
    /// A controller answers the requests of a connection in order, so heartbeats need their own one.
    heartbeats: Line,
    for_clients: Pool,
}

/// A connection to the active controller, which is opened when it is needed.
#[derive(Debug)]
struct Line {
    client: ClientConfig,
    open: tokio::sync::Mutex<Option<Open>>,
}

#[derive(Debug)]
struct Known {
    addresses: Vec<String>,
    /// The place of the presumed active controller in the list.
    active: usize,
}

/// A connection with its address.
#[derive(Debug)]
struct Open {
    address: String,
    connection: Arc<Connection>,
}

/// The address of the controller that was asked last, with its response or the error.
type Response<'a, T> = Pin<Box<dyn Future<Output = (String, Result<T, ClientError>)> + Send + 'a>>;

impl Controllers {
    /// Creates a client for the configured controllers, or else for those that the brokers have reported. There must be at least one.
    pub(super) fn new(configured: Vec<String>, cluster: &Cluster, client: ClientConfig) -> Self {
        let addresses = if configured.is_empty() { cluster.controllers.clone() } else { configured.clone() };
        let client = ClientConfig { peer: Peer::Controller, ..client };
        let quick = ClientConfig { connect_max: QUICK_MAX, answer_max: QUICK_MAX, ..client.clone() };
        let line = |client| Line { client, open: tokio::sync::Mutex::default() };
        let known = Mutex::new(Known { addresses, active: 0 });
        Self {
            listener: cluster.controller_listener.clone(),
            configured,
            known,
            for_clients: Pool::new(client.clone()),
            requests: line(client),
            heartbeats: line(quick),
        }
    }

    /// Returns the address of the presumed active controller.
    pub(super) fn active(&self) -> String {
        let known = self.known.lock();
        known.addresses.get(known.active).cloned().unwrap_or_default()
    }

    /// Records that the controller at this address is the active one.
    pub(super) fn set_active(&self, address: String) {
        let mut known = self.known.lock();
        let place = known.addresses.iter().position(|known| *known == address);
        known.active = place.unwrap_or(known.addresses.len());
        if place.is_none() {
            known.addresses.push(address);
        }
    }

    /// Returns all addresses, beginning with that of the presumed active controller.
    pub(super) fn candidates(&self) -> Vec<String> {
        let known = self.known.lock();
        known.addresses.iter().cycle().skip(known.active).take(known.addresses.len()).cloned().collect()
    }

    /// Replaces the addresses by those of the current voters. Keeps the configured ones, and that of the presumed active controller.
    pub(super) fn replace(&self, voters: Vec<String>) {
        let mut known = self.known.lock();
        let mut addresses: Vec<String> = known.addresses.get(known.active).cloned().into_iter().collect();
        for address in self.configured.iter().cloned().chain(voters) {
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        *known = Known { addresses, active: 0 };
    }

    /// Tries the next controller, unless another task has already moved on from this one.
    pub(super) fn give_up(&self, address: &str) {
        let mut known = self.known.lock();
        if known.addresses.get(known.active).is_some_and(|active| active == address) {
            known.active = known.active.wrapping_add(1).checked_rem(known.addresses.len()).unwrap_or(0);
        }
    }

    /// Opens a separate connection to the active controller.
    pub(super) async fn connect(&self) -> Result<Connection, ClientError> {
        let address = self.active();
        self.connect_to(&address).await.inspect_err(|_| self.give_up(&address))
    }

    /// Opens a separate connection to a controller, for requests that wait for new metadata.
    pub(super) async fn connect_to(&self, address: &str) -> Result<Connection, ClientError> {
        Connection::connect(address, self.heartbeats.client.clone()).await
    }

    /// Sends a request to the active controller. Follows changes of the active controller, and repeats the request after
    /// connection errors, for at most `patience`. `code` returns the error code of a response.
    pub(super) async fn call<R: RequestBody + Sync>(
        &self,
        request: &R,
        patience: Duration,
        code: fn(&R::Response) -> i16,
    ) -> Result<R::Response, ClientError>
    where
        R::Response: Send,
    {
        self.call_named(request, patience, code).await.1
    }

    /// Does the same as [`Self::call`], and also returns the address of the controller.
    pub(super) fn call_named<'a, R: RequestBody + Sync>(
        &'a self,
        request: &'a R,
        patience: Duration,
        code: fn(&R::Response) -> i16,
    ) -> Response<'a, R::Response>
    where
        R::Response: Send,
    {
        self.call_on(&self.requests, request, patience, code)
    }

    /// Does the same as [`Self::call_named`] for a request that must not wait behind slow ones, such as a heartbeat.
    pub(super) fn call_quickly<'a, R: RequestBody + Sync>(
        &'a self,
        request: &'a R,
        patience: Duration,
        code: fn(&R::Response) -> i16,
    ) -> Response<'a, R::Response>
    where
        R::Response: Send,
    {
        self.call_on(&self.heartbeats, request, patience, code)
    }

    /// Sends the request of a client. It is repeated only if no controller has processed it. Its failure may be the client's fault, so
    /// only heartbeats search for the active controller.
    pub(super) async fn forward(
        &self,
        request: &EnvelopeRequest,
        patience: Duration,
    ) -> Result<EnvelopeResponse, ClientError> {
        let deadline = tokio::time::Instant::now() + patience;
        loop {
            let address = self.active();
            let response = tokio::select! {
                response = self.for_clients.send(&address, 0, request) => response,
                error = self.replaced(&address) => Err(error),
            };
            let is_unprocessed = match &response {
                Ok(response) => response.error_code == ErrorCode::NotController.number(),
                Err(error) => matches!(error, ClientError::Connect { .. }),
            };
            if !is_unprocessed || tokio::time::Instant::now() >= deadline {
                return response;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    fn call_on<'a, R: RequestBody + Sync>(
        &'a self,
        line: &'a Line,
        request: &'a R,
        patience: Duration,
        code: fn(&R::Response) -> i16,
    ) -> Response<'a, R::Response>
    where
        R::Response: Send,
    {
        Box::pin(async move {
            let deadline = tokio::time::Instant::now() + patience;
            loop {
                let address = self.active();
                let response = tokio::select! {
                    response = line.ask(&address, request) => response,
                    // Another request has found out that this controller is not active any more.
                    error = self.replaced(&address) => Err(error),
                };
                let moved = match &response {
                    Ok(response) => code(response) == ErrorCode::NotController.number(),
                    Err(error) => is_passing(error),
                };
                if moved {
                    self.give_up(&address);
                }
                if !moved || tokio::time::Instant::now() >= deadline {
                    return (address, response);
                }
                tokio::time::sleep(PAUSE).await;
            }
        })
    }

    /// Waits until the controller at this address has not been the active one for some time.
    async fn replaced(&self, address: &str) -> ClientError {
        let mut since = tokio::time::Instant::now();
        loop {
            tokio::time::sleep(PAUSE).await;
            if self.active() == address {
                since = tokio::time::Instant::now();
            } else if since.elapsed() >= QUICK_MAX {
                return ClientError::Timeout { what: "answer", waited: QUICK_MAX };
            }
        }
    }
}

impl Line {
    async fn ask<R: RequestBody>(&self, address: &str, request: &R) -> Result<R::Response, ClientError> {
        let connection = {
            let mut open = self.open.lock().await;
            match &*open {
                Some(open) if open.address == address && !open.connection.is_closed() => {
                    Arc::clone(&open.connection)
                }
                _ => {
                    let connection = Arc::new(Connection::connect(address, self.client.clone()).await?);
                    *open = Some(Open { address: address.to_owned(), connection: Arc::clone(&connection) });
                    connection
                }
            }
        };
        connection.call(request).await
    }
}
