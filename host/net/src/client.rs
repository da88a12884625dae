//! A client connection to one broker, for the command line, the mirror and the tests.
//!
//! [`Connection::send`] encodes a request, waits for the response and decodes it. As for requests, the lengths
//! in a response are checked before decoding. The method takes `&self`, so several requests may be in flight
//! at once; responses are matched by correlation id. [`Connection::submit`] writes a request and returns before
//! the response arrives, for pipelining in a defined order. A connection error ends the connection: all
//! requests in flight and all later ones fail with [`ClientError::Closed`].

mod address;
mod aws;
mod channel;
mod checks;
mod config;
mod diagnosis;
mod error;
mod failure;
mod first_exchange;
mod greeting;
pub(crate) mod http;
mod kerberos;
mod oauth;
mod quoted;
mod readings;
mod registry;
mod renewal;
mod salting;
mod sasl;
mod scram;
mod security;
mod throttle;
mod tls;
mod transport;
mod unlisted;
mod versions;
mod waiting;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use bytes::{Buf, Bytes};
use kafka_protocol::messages::{MetadataRequest, ProduceRequest, ProduceResponse};
use parking_lot::Mutex;
use tokio::io::AsyncWriteExt as _;
use tokio::sync::{RwLock, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until, timeout};
use verbatim_protocol::api::{self, ApiKey, RequestBody};
use verbatim_protocol::outgoing::Outgoing;
use verbatim_protocol::response;

pub use crate::properties::PropertyError;
pub use address::Address;
#[doc(hidden)]
pub use channel::Channel;
pub use config::{ClientConfig, ClientProperties, Peer};
pub use error::ClientError;
#[doc(hidden)]
pub use registry::{RegistryLogin, RegistryUrl};
pub use security::Security;
use throttle::Throttle;
pub(crate) use tls::Tls;
#[doc(hidden)]
pub use transport::{Dial, Suspensions, dial_with, guard_writes};
pub use versions::BrokerVersions;
use waiting::{ENDED_HERE, Waiting, WriteGuard, close, closed, read_responses};

/// Apache Kafka lets a client re-authenticate only once a second. If sessions are shorter, requests wait.
const RENEWAL_PAUSE: Duration = Duration::from_secs(1);

/// A boxed future. Without the box, each crate that awaits it would compile its code again.
type Boxed<'a, T> = Pin<Box<dyn Future<Output = Result<T, ClientError>> + Send + 'a>>;

/// A connection to a broker. Dropping it closes the connection.
pub struct Connection {
    config: ClientConfig,
    address: String,
    versions: BrokerVersions,
    writer: tokio::sync::Mutex<crate::transport::Writer>,
    waiting: Arc<Mutex<Waiting>>,
    throttle: Throttle,
    next_correlation_id: AtomicI32,
    reading: JoinHandle<()>,
    /// Locked for writing during re-authentication, because no other request may be sent meanwhile.
    session: RwLock<Option<Session>>,
}

/// A session that the broker ends unless the client authenticates again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Session {
    /// The time from which on no request is sent before the client has authenticated again.
    due: Instant,
    /// The time before which the broker refuses re-authentication.
    renewable: Instant,
}

impl Connection {
    /// Connects to HOST:PORT, requests the broker's versions (ApiVersions, with version 0 as fallback
    /// according to KIP-511), and authenticates.
    ///
    /// # Errors
    /// [`ClientError::Connect`], [`ClientError::Timeout`], [`ClientError::Denied`], or an error of the first
    /// requests.
    pub async fn connect<Form>(
        address: impl Address<Form>,
        config: ClientConfig,
    ) -> Result<Self, ClientError> {
        let address = address.host_and_port();
        failure::with_retries(|| connect_with_either(address.clone(), config.clone())).await
    }

    /// Connects without sending a request, so [`Connection::versions`] is empty. For tests that send their
    /// own bytes.
    ///
    /// # Errors
    /// [`ClientError::Connect`] or [`ClientError::Timeout`].
    pub async fn connect_raw<Form>(
        address: impl Address<Form>,
        config: ClientConfig,
    ) -> Result<Self, ClientError> {
        Self::open(address.host_and_port(), config).await
    }

    async fn open(address: String, config: ClientConfig) -> Result<Self, ClientError> {
        let opened = transport::open(&address, config.security.tls.as_deref());
        let (reader, writer) = within("connection", config.connect_max, opened).await??;
        let waiting = Arc::<Mutex<Waiting>>::default();
        let reading = tokio::spawn(read_responses(reader, Arc::clone(&waiting), config.answer_bytes_max));
        Ok(Self {
            config,
            address,
            versions: BrokerVersions::default(),
            writer: tokio::sync::Mutex::new(writer),
            waiting,
            throttle: Throttle::default(),
            next_correlation_id: AtomicI32::new(0),
            reading,
            session: RwLock::new(None),
        })
    }

    /// Checks the kind of the listener, and authenticates the client.
    async fn begin(&self) -> Result<(), ClientError> {
        match (self.config.peer, self.versions.is_controllers()) {
            (Peer::Broker, true) => return Err(diagnosis::controllers_listener(&self.address)),
            (Peer::Controller, false) => return Err(diagnosis::brokers_listener(&self.address)),
            _ => {}
        }
        match &self.config.security.sasl {
            // The client may have to request a token first.
            Some(_) => {
                let patience = self.config.connect_max.saturating_mul(2);
                within("authentication", patience, self.authenticate(None)).await.flatten()
            }
            None => Ok(()),
        }
    }

    /// Authenticates again. Boxed because every request may have to wait for this, but few do.
    fn renew(&self, ending: Session) -> Boxed<'_, ()> {
        Box::pin(self.authenticate(Some(ending)))
    }

    /// Authenticates unless another task has already renewed the session `ending`.
    async fn authenticate(&self, ending: Option<Session>) -> Result<(), ClientError> {
        let Some(sasl) = &self.config.security.sasl else { return Ok(()) };
        let mut session = self.session.write().await;
        if *session != ending {
            return Ok(());
        }
        if let Some(ending) = ending {
            sleep_until(ending.renewable).await;
        }
        let authenticated = sasl.authenticate(&mut &*self).await;
        if ending.is_some() && authenticated.is_err() {
            // A new connection will show the reason if the problem persists.
            close(&self.waiting, "its session has ended");
            return Err(closed(&self.waiting));
        }
        let now = Instant::now();
        *session = authenticated?.map(|lifetime| Session {
            // Some time before the broker closes the connection.
            due: now + lifetime.mul_f32(0.8),
            renewable: if ending.is_some() { now + RENEWAL_PAUSE } else { now },
        });
        Ok(())
    }

    /// Returns the versions that the broker advertised.
    pub fn versions(&self) -> &BrokerVersions {
        &self.versions
    }

    /// Returns true once either side has closed the connection.
    pub fn is_closed(&self) -> bool {
        self.waiting.lock().closed.is_some()
    }

    /// Waits for the end of the throttle time that a response has announced. An earlier request would wait at the broker.
    #[doc(hidden)]
    pub async fn until_unthrottled(&self) {
        self.throttle.wait().await;
    }

    /// Returns the highest version that both the broker and this crate support.
    ///
    /// # Errors
    /// [`ClientError::NoVersion`].
    pub fn version_of(&self, key: ApiKey) -> Result<i16, ClientError> {
        self.versions.highest(key, key.api().min, key.api().max)
    }

    /// Sends a request in the highest common version and waits for its response.
    ///
    /// # Errors
    /// [`ClientError::NoVersion`] and the errors of [`Connection::send`].
    pub async fn call<R: RequestBody>(&self, request: &R) -> Result<R::Response, ClientError> {
        self.send(self.version_of(R::KEY)?, request).await
    }

    /// Sends a request in this version and waits for its response.
    ///
    /// # Errors
    /// The request does not fit the version, the connection is closed, the response does not arrive in time, or
    /// it is malformed. Error codes in a response are left to the caller.
    pub async fn send<R: RequestBody>(&self, version: i16, request: &R) -> Result<R::Response, ClientError> {
        self.submit(version, request).await?.await
    }

    /// Writes a request and returns a future for its response. Later requests are written after this one.
    ///
    /// # Errors
    /// As [`Connection::send`], divided between writing (here) and the response (in the future).
    pub async fn submit<R: RequestBody>(
        &self,
        version: i16,
        request: &R,
    ) -> Result<impl Future<Output = Result<R::Response, ClientError>> + Send + use<R>, ClientError> {
        let (correlation_id, frame) = self.encode(version, request)?;
        let response = self.submit_frame(correlation_id, frame).await?;
        let limits = self.config.limits;
        let throttle = self.throttle.clone();
        Ok(async move { Ok(throttle.noted::<R>(response::decode::<R>(version, response.await?, limits)?)) })
    }

    /// Performs [`Connection::submit`] for a Produce request, without copying its records.
    ///
    /// # Errors
    /// As [`Connection::submit`].
    pub async fn submit_produce(
        &self,
        version: i16,
        request: ProduceRequest,
    ) -> Result<impl Future<Output = Result<ProduceResponse, ClientError>> + Send + use<>, ClientError> {
        let correlation_id = self.next_correlation_id.fetch_add(1, Ordering::Relaxed);
        let frame = Outgoing::produce(version, correlation_id, Some(&self.config.client_id), request)?;
        let response = self.submit_frame(correlation_id, frame).await?;
        let limits = self.config.limits;
        let throttle = self.throttle.clone();
        Ok(async move {
            let response = response::decode::<ProduceRequest>(version, response.await?, limits)?;
            Ok(throttle.noted::<ProduceRequest>(response))
        })
    }

    /// Sends two requests with one write. A broker handles them in order, and no pause of this process lies between them.
    ///
    /// # Errors
    /// As [`Connection::send`].
    #[doc(hidden)]
    pub async fn send_pair<A: RequestBody, B: RequestBody>(
        &self,
        first: (i16, &A),
        second: (i16, &B),
    ) -> Result<(A::Response, B::Response), ClientError> {
        let (one, head) = self.encode(first.0, first.1)?;
        let (other, tail) = self.encode(second.0, second.1)?;
        let mut both = head.chain(tail);
        let limits = self.config.limits;
        let earlier = self.response_to(one)?;
        let later = self.submit_frame(other, both.copy_to_bytes(both.remaining()).into()).await?;
        let earlier = self.throttle.noted::<A>(response::decode::<A>(first.0, earlier.await?, limits)?);
        Ok((earlier, self.throttle.noted::<B>(response::decode::<B>(second.0, later.await?, limits)?)))
    }

    /// Sends a request while no other request uses the connection.
    async fn exchange<R: RequestBody>(&self, request: &R) -> Result<R::Response, ClientError> {
        let version = self.version_of(R::KEY)?;
        let (correlation_id, frame) = self.encode(version, request)?;
        let response = self.submit_now(correlation_id, frame).await?.await?;
        Ok(response::decode::<R>(version, response, self.config.limits)?)
    }

    /// Writes a frame as soon as the session permits it, and returns a future for the response's frame.
    fn submit_frame(&self, correlation_id: i32, frame: Outgoing) -> Boxed<'_, Boxed<'static, Bytes>> {
        Box::pin(async move {
            let mut session = self.session.read().await;
            while let Some(ending) = session.filter(|session| session.due <= Instant::now()) {
                drop(session);
                self.renew(ending).await?;
                session = self.session.read().await;
            }
            self.submit_now(correlation_id, frame).await
        })
    }

    async fn submit_now(
        &self,
        correlation_id: i32,
        frame: Outgoing,
    ) -> Result<Boxed<'static, Bytes>, ClientError> {
        let response = self.response_to(correlation_id)?;
        self.write(frame).await?;
        Ok(response)
    }

    /// Returns a future for the frame of a response, whose request is written next.
    fn response_to(&self, correlation_id: i32) -> Result<Boxed<'static, Bytes>, ClientError> {
        let (sender, response) = oneshot::channel();
        {
            let mut waiting = self.waiting.lock();
            if let Some(reason) = &waiting.closed {
                return Err(ClientError::Closed { reason: reason.clone() });
            }
            waiting.responses.insert(correlation_id, sender);
        }
        let waiting = Arc::clone(&self.waiting);
        let wait = self.config.answer_max;
        let throttle = self.throttle.clone();
        Ok(Box::pin(async move {
            let response = throttle.within(wait, response).await?;
            response.map_err(|_| closed(&waiting))
        }))
    }

    /// Writes a request without a response: Produce with acks = 0.
    ///
    /// # Errors
    /// The request does not fit the version, or the connection is closed.
    pub async fn send_unanswered<R: RequestBody>(
        &self,
        version: i16,
        request: &R,
    ) -> Result<(), ClientError> {
        let (_, frame) = self.encode(version, request)?;
        self.write(frame).await
    }

    /// Sends a flexible request of an API that is not in [`ApiKey`]. Returns the response with its header.
    ///
    /// # Errors
    /// As [`Connection::send`].
    pub async fn call_raw(&self, (key, version): (i16, i16), body: &[u8]) -> Result<Bytes, ClientError> {
        let id = self.next_correlation_id.fetch_add(1, Ordering::Relaxed);
        // The header ends with an empty client id and no tagged fields.
        let request =
            [&key.to_be_bytes()[..], &version.to_be_bytes(), &id.to_be_bytes(), &[0; 3], body].concat();
        let length = u32::try_from(request.len()).unwrap_or(u32::MAX).to_be_bytes();
        self.submit_frame(id, Bytes::from([&length[..], &request].concat()).into()).await?.await
    }

    /// Writes raw bytes, for tests of a broker's reaction.
    ///
    /// # Errors
    /// [`ClientError::Closed`].
    pub async fn send_raw(&self, bytes: &[u8]) -> Result<(), ClientError> {
        self.write(bytes).await
    }

    async fn write(&self, mut bytes: impl Buf) -> Result<(), ClientError> {
        let mut writer = self.writer.lock().await;
        let mut guard = WriteGuard {
            waiting: &self.waiting,
            reason: Some("a write was cancelled before it was complete".to_owned()),
        };
        let written = match writer.write_all_buf(&mut bytes).await {
            // TLS may buffer the last bytes.
            Ok(()) => writer.flush().await,
            failed => failed,
        };
        guard.reason = written.err().map(|error| format!("writing failed: {error}"));
        guard.reason.clone().map_or(Ok(()), |reason| Err(ClientError::Closed { reason }))
    }

    /// Waits until the broker closes the connection, and returns the reason.
    ///
    /// # Errors
    /// [`ClientError::Timeout`] if it does not close within [`ClientConfig::answer_max`].
    pub async fn closed(&mut self) -> Result<String, ClientError> {
        // If the reading task was cancelled, the connection is closed as well.
        let _ = within("end of the connection", self.config.answer_max, &mut self.reading).await?;
        let waiting = self.waiting.lock();
        Ok(waiting.closed.clone().unwrap_or_else(|| ENDED_HERE.to_owned()))
    }

    fn encode<R: RequestBody>(&self, version: i16, request: &R) -> Result<(i32, Outgoing), ClientError> {
        let correlation_id = self.next_correlation_id.fetch_add(1, Ordering::Relaxed);
        let client_id = Some(self.config.client_id.as_str());
        let frame = api::encode_with(R::KEY, version, correlation_id, client_id, &|out| {
            request.encode_body(version, out)
        })?;
        Ok((correlation_id, frame.into()))
    }
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Connection").field("address", &self.address).finish_non_exhaustive()
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.reading.abort();
    }
}

async fn within<T>(
    what: &'static str,
    waited: Duration,
    future: impl Future<Output = T>,
) -> Result<T, ClientError> {
    timeout(waited, future).await.map_err(|_| ClientError::Timeout { what, waited })
}

/// Connects with the current properties, and with either reading of their password.
fn connect_with_either(address: String, config: ClientConfig) -> Boxed<'static, Connection> {
    Box::pin(async move {
        let once = &|config| connect(address.clone(), config);
        renewal::with_current(&config, |config| async move { readings::with_either(&config, once).await })
            .await
    })
}

/// Connects to a broker.
fn connect(address: String, config: ClientConfig) -> Boxed<'static, Connection> {
    Box::pin(async move {
        if let Some((protocol, rest)) = address.split_once("://") {
            let problem = format!("{address} is not HOST:PORT");
            let remedy = if ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"].contains(&protocol) {
                format!("use {rest}, and security.protocol={protocol} in the client properties")
            } else {
                "use the host name and port of a broker's listener".to_owned()
            };
            return Err(ClientError::Denied { problem, remedy });
        }
        let connection = Connection::greeted(&address, &config).await?;
        connection.begin().await?;
        if connection.config.security.sasl.is_some()
            || connection.config.peer == Peer::Controller
            || connection.versions.range(ApiKey::SaslHandshake).is_none()
        {
            return Ok(connection);
        }
        let Err(refusal) = sasl::is_unneeded(&connection).await else { return Ok(connection) };
        // A broker may support mechanisms but not require authentication. This request closes the connection,
        // so a new one shows whether it does.
        let connection = Connection::greeted(&address, &config).await?;
        connection.begin().await?;
        let nothing = MetadataRequest::default().with_topics(Some(Vec::new()));
        connection.exchange(&nothing).await.map(|_| connection).map_err(|_| refusal)
    })
}
