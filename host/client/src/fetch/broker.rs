//! A broker's task: one connection fetches partitions with data, another one waits for data of the others.
//!
//! Kafka answers the requests of a connection in order, so a waiting request would delay all later ones. This
//! is why there are two connections. Partitions that run out of data while the other request waits are
//! checked every tenth of the wait time, so that their data is not delayed by a request that was sent before.
//! A third connection is opened for partitions whose data is in remote storage.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};
use verbatim_wire::client::{ClientError, Connection};

use super::board::Picked;
use super::exchange::{Answer, Ask, Terms, exchange};
use super::holder::Sent;
use super::room;
use super::shared::Shared;
use super::witness::{self, examine};
use crate::cluster::{Fault, REMOTE_WAIT_MAX};

/// The time for which connections remain open after a broker has lost all followed partitions.
const LINGER: Duration = Duration::from_secs(10);
/// Minimum size of a request for data, in bytes.
const ANSWER_MIN: usize = 64 * 1024;
/// Maximum size of an answer that is waited for, and the maximum fraction of the available memory. This
/// memory is unused while the request waits, so it is only a small part.
const COLD_BYTES: usize = 256 * 1024;
const COLD_PART: usize = 8;
/// If memory runs short, pieces that were not taken for this time are dropped.
const PARK_AFTER: Duration = Duration::from_millis(500);
/// The shortest interval between checks of partitions without data.
const LOOK_MIN: Duration = Duration::from_millis(10);

/// Starts a broker's task. The board already contains the broker.
pub(super) fn start(shared: &Arc<Shared>, node: i32) {
    let task = Arc::clone(shared);
    shared.spawn(async move {
        let lane = |wait_max| Lane { shared: Arc::clone(&task), node, wait_max, link: None };
        let (hot, cold, patient) =
            (lane(task.config.wait_max), lane(task.config.wait_max), lane(REMOTE_WAIT_MAX));
        tokio::select! {
            () = hot.ask_at_once() => {}
            () = cold.wait_for_data() => {}
            () = patient.wait_for_storage() => {}
            () = unused(&task, node) => {}
        }
    });
}

/// Returns once the broker is no longer needed and is removed from the board.
async fn unused(shared: &Shared, node: i32) {
    loop {
        sleep(LINGER).await;
        let mut board = shared.board();
        if board.is_unused(node) {
            board.nodes.remove(&node);
            return;
        }
    }
}

/// One connection and its requests.
struct Lane {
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

impl Lane {
    async fn ask_at_once(mut self) {
        let Some(wake) = self.wake(|node| &node.wake_hot) else { return };
        let look = (self.shared.config.wait_max / 10).max(LOOK_MIN);
        loop {
            let bytes_max = self.shared.config.partition_bytes_max.min(self.paced_bytes());
            let Picked { asks, is_alone } = self.shared.board().pick_hot(self.node, bytes_max, look);
            if asks.is_empty() {
                let look_at = self.shared.board().look_at(self.node);
                tokio::select! {
                    () = wake.notified() => {}
                    () = until(look_at) => {}
                    () = self.stay_connected() => {}
                }
                continue;
            }
            let sum = asks.iter().fold(0_usize, |sum, ask| sum.saturating_add(ask.bytes_max));
            let largest = asks.iter().map(|ask| ask.bytes_max).max().unwrap_or(0);
            let bytes = sum.min(self.answer_bytes().max(if is_alone { largest } else { 0 })).max(1);
            self.ask(asks, Duration::ZERO, i32::from(!is_alone), bytes, is_alone).await;
        }
    }

    async fn wait_for_data(mut self) {
        let Some(wake) = self.wake(|node| &node.wake_cold) else { return };
        loop {
            let brokers = self.shared.board().nodes.len().max(1);
            let part = self.shared.config.buffered_bytes_max / brokers.saturating_mul(COLD_PART);
            // If there is almost no memory left, the request reserves none and returns a single batch.
            let bytes = room::rounded_down(self.answer_bytes().min(COLD_BYTES).min(part));
            let bytes_max = self.shared.config.partition_bytes_max.min(bytes.max(1));
            let asks = self.shared.board().pick_cold(self.node, bytes_max);
            if asks.is_empty() {
                tokio::select! {
                    () = wake.notified() => {}
                    () = self.stay_connected() => {}
                }
                continue;
            }
            let wait = self.shared.config.wait_max;
            self.ask(asks, wait, 1, bytes, false).await;
            self.shared.board().waited(self.node);
        }
    }

    /// Fetches one partition at a time, because Kafka reads remote data of only one partition for each request.
    async fn wait_for_storage(mut self) {
        let Some(wake) = self.wake(|node| &node.wake_patient) else { return };
        loop {
            let bytes_max = self.shared.config.partition_bytes_max.min(self.answer_bytes());
            let picked = self.shared.board().pick_patient(self.node, bytes_max);
            match picked {
                Some((ask, wait)) => {
                    let bytes = ask.bytes_max;
                    self.ask(vec![ask], wait, 1, bytes, true).await;
                }
                None => wake.notified().await,
            }
        }
    }

    fn wake(&self, of: impl Fn(&super::board::Node) -> &Arc<Notify>) -> Option<Arc<Notify>> {
        self.shared.board().nodes.get(&self.node).map(|node| Arc::clone(of(node)))
    }

    /// Returns the maximum size of an answer without waiting. All brokers together use at most half of the
    /// memory, and no more than the rate limit allows.
    fn answer_bytes(&self) -> usize {
        let config = &self.shared.config;
        let brokers = self.shared.board().nodes.len().max(1);
        let part = config.buffered_bytes_max / brokers.saturating_mul(2);
        config.answer_bytes_max.min(part.max(ANSWER_MIN)).min(self.paced_bytes()).max(1)
    }

    /// Returns the maximum size of an answer at which the traffic is smooth, and which a quota lets through.
    fn paced_bytes(&self) -> usize {
        let paced = self.shared.pace.answer_bytes_max(self.shared.board().nodes.len());
        paced.min(self.shared.cluster.allowance().bytes())
    }

    /// Sends a request and handles the answer.
    async fn ask(&mut self, asks: Vec<Ask>, wait: Duration, bytes_min: i32, bytes: usize, is_alone: bool) {
        let room = self.room(bytes).await;
        self.keep_quiet().await;
        // The answer contains at least one batch in any case.
        let bytes_max = bytes.min(room.bytes()).max(1);
        let (read_committed, formats) = (self.shared.read_committed, self.shared.cluster.formats());
        let terms = Terms { wait, bytes_min, bytes_max, read_committed, formats };
        match self.exchange(&asks, terms).await {
            Ok((sent, answer)) => {
                let read = answer.bytes.saturating_add(answer.other_bytes);
                self.shared.settle(sent, asks, answer, room, terms, is_alone);
                self.shared.pace.pay(read).await;
            }
            Err(fault) => self.shared.unanswered(asks, fault),
        }
    }

    /// Reserves memory. Meanwhile drops pieces that their readers do not take, so that they do not block
    /// other readers.
    async fn room(&self, bytes: usize) -> room::Reserved {
        let mut reserved = std::pin::pin!(self.shared.rooms.reserve(bytes));
        loop {
            tokio::select! {
                room = &mut reserved => return room,
                () = sleep(PARK_AFTER) => self.shared.board().park(PARK_AFTER),
            }
        }
    }

    /// Waits until the end of the broker's throttle time.
    async fn keep_quiet(&self) {
        loop {
            let until = self.shared.board().quiet_until(self.node).filter(|at| *at > Instant::now());
            let Some(until) = until else { return };
            sleep_until(until).await;
        }
    }

    async fn exchange(&mut self, asks: &[Ask], terms: Terms) -> Result<(Sent, Answer), Fault> {
        let link = match self.link.take().filter(|link| !link.connection.is_closed()) {
            Some(link) => link,
            None => self.dial().await?,
        };
        let sent = Sent { node: self.node, connected: link.since, asked: Instant::now() };
        let answer = async {
            let mut answer = exchange(&link.connection, asks, terms).await?;
            let wait = terms.wait.max(witness::WAIT_MIN);
            let terms =
                Terms { wait, bytes_min: 1, bytes_max: self.answer_bytes(), read_committed: false, ..terms };
            examine(&link.connection, asks, &mut answer, terms).await.map(|()| answer)
        };
        let answer = answer.await;
        // After such a failure, the connection is not used again.
        if !matches!(
            answer,
            Err(ClientError::Timeout { .. } | ClientError::Closed { .. } | ClientError::Response(_))
        ) {
            self.link = Some(link);
        }
        Ok((sent, answer?))
    }

    async fn dial(&self) -> Result<Link, Fault> {
        let mut config = self.shared.cluster.config().client.clone();
        config.answer_max = config.answer_max.saturating_add(self.wait_max);
        let connection = self.shared.cluster.dial(self.node, config).await?;
        Ok(Link { connection, since: Instant::now() })
    }

    /// Keeps a connection open while there is nothing to request. If it is opened before the other one is
    /// used again, its answers need no comparison (see `holder.rs`).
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
