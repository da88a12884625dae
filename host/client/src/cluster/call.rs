//! Sends requests to the responsible broker and retries them.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use verbatim_net::client::{ClientError, Connection};
use verbatim_protocol::{ApiKey, RequestBody};

use super::link::Link;
use super::tries::Fault;
use super::types::{ClusterError, Partition, PartitionInfo, is_passing};
use super::{Cluster, Topics};
use crate::cluster::combinable::Combinable;
use crate::cluster::combiner::Combiner;
use crate::topic_ids;

/// The first version of Metadata (Kafka 2.4) whose leader epochs are current while a partition is reassigned (KAFKA-9212).
const RELIABLE_EPOCHS_FROM: i16 = 9;
/// The time within which a request may still arrive after its connection has broken.
const LATE_ARRIVAL: Duration = Duration::from_secs(1);

impl Cluster {
    /// Sends a request to a partition's leader in the highest common version from `version_min` on. `build`
    /// creates it for the leader and the version. `read` returns the result from the response, or the response's
    /// error code. If the error is retriable, this refreshes the leader and sends the request again. `what`
    /// describes the request in errors.
    ///
    /// # Errors
    /// As [`Cluster::partition`].
    pub async fn call_leader<R: RequestBody, T>(
        &self,
        what: &str,
        partition: &Partition,
        version_min: i16,
        build: impl Fn(&PartitionInfo, i16) -> R,
        read: impl Fn(R::Response) -> Result<T, i16>,
    ) -> Result<T, ClusterError> {
        let build = &build;
        let read = &read;
        self.repeat(what.to_owned(), |refresh| async move {
            let (leader, link) = self.leader(partition, refresh).await?;
            let (connection, version) = self.reach::<R>(&link, version_min).await?;
            read(send(&link, &connection, version, &build(&leader, version)).await?)
                .map_err(|code| Fault::of_code(what, code))
        })
        .await
    }

    /// Does the same for a question about offsets, which may share its request with those about other partitions.
    pub(super) async fn ask_leader<R: Combinable, T>(
        &self,
        combiner: fn(&Link) -> &Combiner<R>,
        what: &str,
        partition: &Partition,
        version_min: i16,
        build: impl Fn(&PartitionInfo, i16) -> R,
        read: impl Fn(R::Response) -> Result<T, i16>,
    ) -> Result<T, ClusterError> {
        let build = &build;
        let read = &read;
        self.repeat(what.to_owned(), |refresh| async move {
            let (leader, link) = self.leader(partition, refresh).await?;
            let (connection, version) = self.reach::<R>(&link, version_min).await?;
            let response = combiner(&link).send(&connection, version, build(&leader, version)).await;
            read(received(&link, &connection, response).await?).map_err(|code| super::ask::fault(what, code))
        })
        .await
    }

    /// Sends a request to any broker. `code` returns the error code of a response. If the error is retriable,
    /// the request is repeated to the next broker. A response with another error is returned to the caller.
    ///
    /// # Errors
    /// An error that is not retriable, or that persists after all attempts.
    pub async fn call_any<R: RequestBody>(
        &self,
        what: &str,
        version_min: i16,
        request: &R,
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, ClusterError> {
        let code = &code;
        self.repeat(what.to_owned(), |_| async move {
            passing(what, self.ask_any(version_min, request).await?, code)
        })
        .await
    }

    /// Does the same as [`Cluster::call_any`], but sends the request to the controller, which changes the
    /// cluster (CreateTopics, CreatePartitions, IncrementalAlterConfigs). If a response is lost, the request
    /// is sent again, so it may find its changes already made.
    ///
    /// # Errors
    /// As [`Cluster::call_any`].
    pub async fn call_controller<R: RequestBody>(
        &self,
        what: &str,
        version_min: i16,
        request: &R,
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, ClusterError> {
        let code = &code;
        self.repeat(what.to_owned(), |refresh| async move {
            let link = self.controller(refresh).await?;
            passing(what, self.ask(&link, version_min, request).await?, code)
        })
        .await
    }

    /// Does the same as [`Cluster::call_any`], but sends the request to one broker, such as a group's
    /// coordinator. For an error that means that another broker is responsible (NOT_COORDINATOR), `code` must
    /// return 0.
    ///
    /// # Errors
    /// As [`Cluster::call_any`], or [`ClusterError::Unavailable`] if no broker with this id appears in time.
    pub async fn call_broker<R: RequestBody>(
        &self,
        node: i32,
        what: &str,
        version_min: i16,
        request: &R,
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, ClusterError> {
        let code = &code;
        self.repeat(what.to_owned(), |refresh| async move {
            let link = self.broker(node, refresh).await?;
            passing(what, self.ask(&link, version_min, request).await?, code)
        })
        .await
    }

    /// Returns the version of an API in which requests are sent to a broker.
    ///
    /// # Errors
    /// As [`Cluster::call_broker`].
    pub fn version_of(&self, node: i32, api: ApiKey) -> crate::BoxFuture<'_, Result<i16, ClusterError>> {
        Box::pin(self.repeat(format!("versions of broker {node}"), move |refresh| async move {
            let link = self.broker(node, refresh).await?;
            Ok(link.connection(&self.inner).await?.version_of(api)?)
        }))
    }

    /// Repeats a request until it succeeds or fails with an error that is not retriable. After a failure,
    /// `ask` receives true, because outdated metadata may be the cause.
    pub(super) async fn repeat<T, A: Future<Output = Result<T, Fault>>>(
        &self,
        what: String,
        ask: impl Fn(bool) -> A,
    ) -> Result<T, ClusterError> {
        let mut tries = self.tries(what);
        loop {
            match ask(!tries.is_first()).await {
                Ok(response) => return Ok(response),
                Err(fault) => tries.failed(fault).await?,
            }
        }
    }

    /// Returns the controller's link, or that of any broker if the cluster reports no controller.
    pub(super) async fn controller(&self, refresh: bool) -> Result<Arc<Link>, Fault> {
        if refresh || self.known().nodes().next().is_none() {
            self.ask_topics(Topics::Named(&[])).await?;
        }
        let known = self.known();
        let any = || known.nodes().next().map(|(_, link)| Arc::clone(link));
        let found = known.node(known.controller()).ok().or_else(any);
        found.ok_or_else(|| Fault::Passing("the cluster lists no brokers".to_owned()))
    }

    /// Sends a request to one broker after another until one answers: first the connected ones in rotation,
    /// then the others, then the bootstrap addresses, of which a connected one is the first.
    pub(super) async fn ask_any<R: RequestBody>(
        &self,
        version_min: i16,
        request: &R,
    ) -> Result<R::Response, Fault> {
        let mut links: Vec<Arc<Link>> = match self.inner.config.only_bootstrap {
            true => Vec::new(),
            false => self.known().nodes().map(|(_, link)| Arc::clone(link)).collect(),
        };
        let known = links.len();
        let turn = self.inner.turn.fetch_add(1, Ordering::Relaxed);
        links.rotate_left(turn.checked_rem(known).unwrap_or(0));
        links.sort_by_key(|link| !link.is_up());
        let mut bootstrap = self.inner.bootstrap.clone();
        bootstrap.sort_by_cached_key(|link| !link.is_up());
        links.extend(bootstrap);
        let mut fault = Fault::Passing("no address to connect to".to_owned());
        for (index, link) in links.iter().enumerate() {
            match self.ask(link, version_min, request).await {
                Ok(response) => {
                    if index < known {
                        self.close_bootstrap().await;
                    }
                    return Ok(response);
                }
                Err(failed) => fault = failed,
            }
        }
        // Later failures are reported by the caller, once it has given up.
        if let (0, 0, Fault::Passing(reason)) = (known, turn, &fault) {
            tracing::warn!(reason, "no bootstrap address answers; there will be more attempts");
        }
        Err(fault)
    }

    /// Closes the connections to bootstrap addresses, which are not needed while brokers answer at their
    /// advertised addresses.
    async fn close_bootstrap(&self) {
        for link in self.inner.bootstrap.iter().filter(|link| link.is_up()) {
            link.close().await;
        }
    }

    /// Sends one request to one broker.
    pub(crate) async fn ask<R: RequestBody>(
        &self,
        link: &Link,
        version_min: i16,
        request: &R,
    ) -> Result<R::Response, Fault> {
        let (connection, version) = self.reach::<R>(link, version_min).await?;
        self.check_permit(R::KEY).await.map_err(Fault::Final)?;
        send(link, &connection, version, request).await
    }

    /// Sends a request that reads, which `read` creates for a version, and a change right behind it. They go to a broker, or
    /// else to the controller.
    pub(super) async fn read_and_change<A: RequestBody, B: RequestBody>(
        &self,
        node: Option<i32>,
        what: &str,
        read: impl Fn(i16) -> A,
        version_min: i16,
        change: &B,
    ) -> Result<(A::Response, B::Response), ClusterError> {
        let read = &read;
        self.repeat(what.to_owned(), |refresh| async move {
            let link = match node {
                Some(node) => self.broker(node, refresh).await?,
                None => self.controller(refresh).await?,
            };
            let (connection, version) = self.reach::<B>(&link, version_min).await?;
            let first = connection.version_of(A::KEY)?;
            self.check_permit(B::KEY).await.map_err(Fault::Final)?;
            let responses = connection.send_pair((first, &read(first)), (version, change)).await;
            let responses = received(&link, &connection, responses).await;
            if responses.is_err() {
                // If it arrived after its repetition, it could overwrite a later change, such as a consumer's commit.
                tokio::time::sleep(LATE_ARRIVAL).await;
            }
            responses
        })
        .await
    }

    async fn broker(&self, node: i32, refresh: bool) -> Result<Arc<Link>, Fault> {
        if self.known().node(node).is_err() || refresh {
            self.ask_topics(Topics::Named(&[])).await?;
        }
        self.known().node(node)
    }

    /// Returns a connection and the version for a request.
    pub(crate) async fn reach<R: RequestBody>(
        &self,
        link: &Link,
        version_min: i16,
    ) -> Result<(Arc<Connection>, i16), Fault> {
        let connection = link.connection(&self.inner).await?;
        let version = version_of::<R>(&connection, version_min)?;
        if R::KEY == ApiKey::Metadata {
            self.inner.has_stale_epochs.store(version < RELIABLE_EPOCHS_FROM, Ordering::Relaxed);
        }
        Ok((connection, version))
    }
}

async fn send<R: RequestBody>(
    link: &Link,
    connection: &Arc<Connection>,
    version: i16,
    request: &R,
) -> Result<R::Response, Fault> {
    received(link, connection, connection.send(version, request).await).await
}

async fn received<T>(
    link: &Link,
    connection: &Arc<Connection>,
    response: Result<T, ClientError>,
) -> Result<T, Fault> {
    if matches!(response, Err(ClientError::Timeout { .. })) {
        link.forget(connection).await;
    }
    Ok(response.map_err(|error| match error {
        ClientError::Closed { reason } => {
            ClientError::Closed { reason: format!("{}: {reason}", link.address()) }
        }
        other => other,
    })?)
}

/// Returns the highest version from `version_min` on that both the broker and this program support.
pub(crate) fn version_of<R: RequestBody>(
    connection: &Connection,
    version_min: i16,
) -> Result<i16, ClientError> {
    connection.versions().highest(R::KEY, version_min, topic_ids::version_max(connection, R::KEY))
}

/// Converts a response with a retriable error code to a fault.
fn passing<A>(what: &str, response: A, code: impl Fn(&A) -> i16) -> Result<A, Fault> {
    let code = code(&response);
    if is_passing(code) { Err(Fault::of_code(what, code)) } else { Ok(response) }
}
