//! A broker's task: one connection fetches partitions with data, another one waits for data of the others.
//!
//! Kafka answers the requests of a connection in order, so a waiting request would delay all later ones. This
//! is why there are two connections. A partition that had data a moment ago stays with the first one, whose requests wait
//! only briefly. Partitions that leave it while the other request waits are checked every tenth of the wait time, so that
//! their data is not delayed by a request that was sent before.
//! A third connection is opened for partitions whose data is in remote storage.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};
use verbatim_net::client::{ClientError, Connection};

use super::examine::{self, examine};
use super::exchange::{FetchParams, PartitionFetch, Response, exchange};
use super::incarnation::Sent;
use super::memory;
use super::shared::Shared;
use super::states::Picked;
use crate::cluster::{Fault, REMOTE_WAIT_MAX};

/// The time for which connections remain open after a broker has lost all followed partitions.
const LINGER: Duration = Duration::from_secs(10);
/// Minimum size of a request for data, in bytes.
const RESPONSE_MIN: usize = 64 * 1024;
/// Maximum size of a response that is waited for, and the maximum fraction of the available memory. This
/// memory is unused while the request waits, so it is only a small part.
const COLD_BYTES: usize = 256 * 1024;
const COLD_PART: usize = 8;
/// Any record ends the wait of all partitions. If they are more than this, the requests would keep a broker busy without an interval
/// for each partition.
const COLD_MANY: u32 = 1_000;
const COLD_INTERVAL: Duration = Duration::from_micros(50);
/// If memory runs short, pieces that were not taken for this time are dropped.
const PARK_AFTER: Duration = Duration::from_millis(500);
/// The longest wait of a request for partitions that had data a moment ago. It delays the partitions that join them.
const HOT_WAIT: Duration = Duration::from_millis(10);
/// The shortest interval between checks of partitions without data.
const LOOK_MIN: Duration = Duration::from_millis(10);

/// Starts a broker's task. The states already contain the broker.
pub(super) fn start(shared: &Arc<Shared>, node: i32) {
    let task = Arc::clone(shared);
    shared.spawn(async move {
        let connection_with =
            |wait_max| FetchConnection { shared: Arc::clone(&task), node, wait_max, link: None };
        let hot = connection_with(task.config.wait_max);
        let cold = connection_with(task.config.wait_max);
        let patient = connection_with(REMOTE_WAIT_MAX);
        tokio::select! {
            () = hot.ask_at_once() => {}
            () = cold.wait_for_data() => {}
            () = patient.wait_for_storage() => {}
            () = unused(&task, node) => {}
        }
    });
}

/// Returns once the broker is no longer needed and is removed from the states.
async fn unused(shared: &Shared, node: i32) {
    loop {
        sleep(LINGER).await;
        let mut states = shared.states();
        if states.is_unused(node) {
            states.nodes.remove(&node);
            return;
        }
    }
}

/// One connection and its requests.
struct FetchConnection {
    shared: Arc<Shared>,
    node: i32,
    /// The longest time for which its requests let the broker wait.
    wait_max: Duration,
    link: Option<Link>,
}

/// A connection and the time at which it was opened.
struct Link {
    connection: Connection,
    since: Instant,
}

impl FetchConnection {
    async fn ask_at_once(mut self) {
        let Some(wake) = self.wake(|node| &node.wake_hot) else { return };
        let look = (self.shared.config.wait_max / 10).max(LOOK_MIN);
        loop {
            let bytes_max = self.shared.config.partition_bytes_max.min(self.paced_bytes());
            let Picked { asks, is_alone, may_wait } =
                self.shared.states().pick_hot(self.node, bytes_max, look);
            if asks.is_empty() {
                let look_at = self.shared.states().look_at(self.node);
                tokio::select! {
                    () = wake.notified() => {}
                    () = until(look_at) => {}
                    () = self.stay_connected() => {}
                }
                continue;
            }
            let sum = asks.iter().fold(0_usize, |sum, ask| sum.saturating_add(ask.bytes_max));
            let largest = asks.iter().map(|ask| ask.bytes_max).max().unwrap_or(0);
            let bytes = sum.min(self.response_bytes().max(if is_alone { largest } else { 0 })).max(1);
            let wait = if may_wait { HOT_WAIT.min(self.shared.config.wait_max) } else { Duration::ZERO };
            self.ask(asks, wait, i32::from(!is_alone), bytes, is_alone).await;
            // The readers take their pieces first, so that their partitions are part of the next request.
            tokio::task::yield_now().await;
        }
    }

    async fn wait_for_data(mut self) {
        let Some(wake) = self.wake(|node| &node.wake_cold) else { return };
        loop {
            let brokers = self.shared.states().nodes.len().max(1);
            let part = self.shared.config.buffered_bytes_max / brokers.saturating_mul(COLD_PART);
            // If there is almost no memory left, the request reserves none and returns a single batch.
            let bytes = memory::rounded_down(self.response_bytes().min(COLD_BYTES).min(part));
            let bytes_max = self.shared.config.partition_bytes_max.min(bytes.max(1));
            let asks = self.shared.states().pick_cold(self.node, bytes_max);
            if asks.is_empty() {
                tokio::select! {
                    () = wake.notified() => {}
                    () = self.stay_connected() => {}
                }
                continue;
            }
            let wait = self.shared.config.wait_max;
            let count = u32::try_from(asks.len()).unwrap_or(u32::MAX);
            let next =
                (count > COLD_MANY).then(|| Instant::now() + COLD_INTERVAL.saturating_mul(count).min(wait));
            self.ask(asks, wait, 1, bytes, false).await;
            self.shared.states().waited(self.node);
            if let Some(next) = next {
                sleep_until(next).await;
            }
        }
    }

    /// Fetches one partition at a time, because Kafka reads remote data of only one partition for each request.
    async fn wait_for_storage(mut self) {
        let Some(wake) = self.wake(|node| &node.wake_patient) else { return };
        loop {
            let bytes_max = self.shared.config.partition_bytes_max.min(self.response_bytes());
            let picked = self.shared.states().pick_patient(self.node, bytes_max);
            match picked {
                Some((ask, wait)) => {
                    let bytes = ask.bytes_max;
                    self.ask(vec![ask], wait, 1, bytes, true).await;
                }
                None => wake.notified().await,
            }
        }
    }

    fn wake(&self, of: impl Fn(&super::states::Node) -> &Arc<Notify>) -> Option<Arc<Notify>> {
        self.shared.states().nodes.get(&self.node).map(|node| Arc::clone(of(node)))
    }

    /// Returns the maximum size of a response without waiting. All brokers together use at most half of the
    /// memory, and no more than the rate limit allows.
    fn response_bytes(&self) -> usize {
        let config = &self.shared.config;
        let brokers = self.shared.states().nodes.len().max(1);
        let part = config.buffered_bytes_max / brokers.saturating_mul(2);
        config.answer_bytes_max.min(part.max(RESPONSE_MIN)).min(self.paced_bytes()).max(1)
    }

    /// Returns the maximum size of a response at which the traffic is smooth, and which a quota lets through.
    fn paced_bytes(&self) -> usize {
        let paced = self.shared.pace.answer_bytes_max(self.shared.states().nodes.len());
        paced.min(self.shared.cluster.allowance().bytes())
    }

    /// Sends a request and handles the response.
    async fn ask(
        &mut self,
        asks: Vec<PartitionFetch>,
        wait: Duration,
        bytes_min: i32,
        bytes: usize,
        is_alone: bool,
    ) {
        let room = self.room(bytes).await;
        self.keep_quiet().await;
        // The response contains at least one batch in any case.
        let bytes_max = bytes.min(room.bytes()).max(1);
        let read_committed = self.shared.read_committed;
        let formats = self.shared.cluster.formats();
        let terms = FetchParams { wait, bytes_min, bytes_max, read_committed, formats };
        match self.exchange(&asks, terms).await {
            Ok((sent, response)) => {
                let read = response.bytes.saturating_add(response.other_bytes);
                self.shared.settle(sent, asks, response, room, terms, is_alone);
                self.shared.pace.pay(read).await;
            }
            Err(fault) => self.shared.unanswered(asks, fault),
        }
    }

    /// Reserves memory. Meanwhile drops pieces that their readers do not take, so that they do not block
    /// other readers.
    async fn room(&self, bytes: usize) -> memory::Reserved {
        let mut reserved = std::pin::pin!(self.shared.rooms.reserve(bytes));
        loop {
            tokio::select! {
                room = &mut reserved => return room,
                () = sleep(PARK_AFTER) => self.shared.states().park(PARK_AFTER),
            }
        }
    }

    /// Waits until the end of the broker's throttle time.
    async fn keep_quiet(&self) {
        loop {
            let until = self.shared.states().quiet_until(self.node).filter(|at| *at > Instant::now());
            let Some(until) = until else { return };
            sleep_until(until).await;
        }
    }

    async fn exchange(
        &mut self,
        asks: &[PartitionFetch],
        terms: FetchParams,
    ) -> Result<(Sent, Response), Fault> {
        let link = match self.link.take().filter(|link| !link.connection.is_closed()) {
            Some(link) => link,
            None => self.dial().await?,
        };
        let sent = Sent { node: self.node, connected: link.since, asked: Instant::now() };
        let response = async {
            let mut response = exchange(&link.connection, asks, terms).await?;
            let wait = terms.wait.max(examine::WAIT_MIN);
            let terms = FetchParams {
                wait,
                bytes_min: 1,
                bytes_max: self.response_bytes(),
                read_committed: false,
                ..terms
            };
            examine(&link.connection, asks, &mut response, terms).await.map(|()| response)
        };
        let response = response.await;
        // After such a failure, the connection is not used again.
        if !matches!(
            response,
            Err(ClientError::Timeout { .. } | ClientError::Closed { .. } | ClientError::Response(_))
        ) {
            self.link = Some(link);
        }
        Ok((sent, response?))
    }

    async fn dial(&self) -> Result<Link, Fault> {
        let mut config = self.shared.cluster.config().client.clone();
        config.answer_max = config.answer_max.saturating_add(self.wait_max);
        let connection = self.shared.cluster.dial(self.node, config).await?;
        Ok(Link { connection, since: Instant::now() })
    }

    /// Keeps a connection open while there is nothing to request. If it is opened before the other one is
    /// used again, its responses need no comparison (see `incarnation.rs`).
    async fn stay_connected(&mut self) {
        loop {
            match &mut self.link {
                Some(link) if link.connection.is_closed() => self.link = None,
                // If the wait for the end of the connection times out, wait again.
                Some(link) => {
                    if link.connection.closed().await.is_ok() {
                        self.link = None;
                    }
                }
                None => match self.dial().await {
                    Ok(link) => self.link = Some(link),
                    Err(_) => sleep(self.shared.cluster.config().pause_max).await,
                },
            }
        }
    }
}

async fn until(at: Option<Instant>) {
    match at {
        Some(at) => sleep_until(at).await,
        None => std::future::pending().await,
    }
}
