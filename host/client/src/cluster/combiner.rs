//! Combines the reading requests of many callers about one partition each. A broker answers the requests of a connection one after
//! another, so thousands of partitions would otherwise take minutes.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot};
use verbatim_net::client::{ClientError, Connection};

use super::combinable::Combinable;
use crate::BoxFuture;

/// The number of requests in flight that are sent as they are, and of combined ones.
const SINGLE_MAX: usize = 2;
const COMBINED_MAX: usize = 3;

/// The requests of one API to one broker.
pub(crate) struct Combiner<R: Combinable> {
    single: Semaphore,
    queue: Arc<Mutex<Queue<R>>>,
}

struct Queue<R: Combinable> {
    waiting: VecDeque<Waiting<R>>,
    senders: usize,
}

struct Waiting<R: Combinable> {
    connection: Arc<Connection>,
    version: i16,
    request: R,
    /// If it is dropped, the caller asks by itself.
    response: oneshot::Sender<Result<R::Response, ClientError>>,
}

impl<R: Combinable> Default for Combiner<R> {
    fn default() -> Self {
        Self {
            single: Semaphore::new(SINGLE_MAX),
            queue: Arc::new(Mutex::new(Queue { waiting: VecDeque::new(), senders: 0 })),
        }
    }
}

impl<R: Combinable> std::fmt::Debug for Combiner<R> {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("Combiner").finish_non_exhaustive()
    }
}

impl<R: Combinable> Combiner<R> {
    /// Does the same as [`Connection::send`], but may let later requests overtake this one.
    pub(crate) fn send<'a>(
        &'a self,
        connection: &'a Arc<Connection>,
        version: i16,
        request: R,
    ) -> BoxFuture<'a, Result<R::Response, ClientError>> {
        Box::pin(async move {
            let single = self.single.try_acquire();
            if single.is_err() {
                let (response, received) = oneshot::channel();
                self.add(Waiting {
                    connection: Arc::clone(connection),
                    version,
                    request: request.clone(),
                    response,
                });
                if let Ok(response) = received.await {
                    return response;
                }
            }
            connection.send(version, &request).await
        })
    }

    fn add(&self, waiting: Waiting<R>) {
        let mut queue = self.queue.lock();
        queue.waiting.push_back(waiting);
        if queue.senders < COMBINED_MAX {
            queue.senders = queue.senders.saturating_add(1);
            // Any of the callers may be dropped.
            tokio::spawn(send_waiting(Arc::clone(&self.queue)));
        }
    }
}

impl<R: Combinable> Queue<R> {
    /// Removes the first request and those that fit it, or else ends a sender.
    fn take(&mut self) -> Option<(R, Waiting<R>, Vec<Waiting<R>>)> {
        self.waiting.retain(|one| !one.response.is_closed());
        let Some(first) = self.waiting.pop_front() else {
            self.senders = self.senders.saturating_sub(1);
            return None;
        };
        let mut request = first.request.clone();
        let mut others = Vec::new();
        for one in std::mem::take(&mut self.waiting) {
            let is_alike = Arc::ptr_eq(&one.connection, &first.connection) && one.version == first.version;
            if others.len() < R::OTHERS_MAX && is_alike && request.add(&one.request) {
                others.push(one);
            } else {
                self.waiting.push_back(one);
            }
        }
        Some((request, first, others))
    }
}

async fn send_waiting<R: Combinable>(queue: Arc<Mutex<Queue<R>>>) {
    loop {
        // Yield, so that callers that have just got their responses can join the next request.
        tokio::task::yield_now().await;
        let Some((request, first, mut all)) = queue.lock().take() else { return };
        let response = first.connection.send(first.version, &request).await;
        if response.is_err() {
            // Drop this connection's other requests, which would otherwise time out one after another.
            queue.lock().waiting.retain(|one| !Arc::ptr_eq(&one.connection, &first.connection));
        }
        if all.is_empty() {
            _ = first.response.send(response);
            continue;
        }
        all.push(first);
        for one in all {
            if let Some(part) =
                response.as_ref().map(|whole| one.request.part(whole)).map_err(Clone::clone).transpose()
            {
                _ = one.response.send(part);
            }
        }
    }
}
