//! The unacknowledged writes in their order.

use std::collections::VecDeque;
use std::future::{pending, poll_fn};
use std::pin::Pin;
use std::task::ready;

use verbatim_client::exact_producer::{ExactError, Receipt};
use verbatim_client::fetch::FetchedBatches;

use crate::mirror::status::Amount;

/// An unacknowledged write.
#[derive(Debug)]
pub(super) struct InFlightWrite {
    /// The end of the copy after this write.
    pub(super) end: i64,
    pub(super) amount: Amount,
    /// Keeps the memory of the fetched data reserved until then.
    pub(super) _room: Option<FetchedBatches>,
}

impl InFlightWrite {
    /// Creates a write without data.
    pub(super) fn to(end: i64) -> Self {
        Self { end, amount: Amount::default(), _room: None }
    }
}

/// All unacknowledged writes of a partition.
#[derive(Debug, Default)]
pub(super) struct InFlightWrites {
    queue: VecDeque<(Receipt, InFlightWrite)>,
}

impl InFlightWrites {
    pub(super) fn push(&mut self, receipt: Receipt, flight: InFlightWrite) {
        self.queue.push_back((receipt, flight));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Waits for the result of the oldest write, or forever if there is none. Cancel safe.
    pub(super) async fn settled(&mut self) -> (InFlightWrite, Result<(), ExactError>) {
        let settled = poll_fn(|context| {
            let Some((receipt, _)) = self.queue.front_mut() else { return std::task::Poll::Pending };
            let settled = ready!(Pin::new(receipt).poll(context));
            std::task::Poll::Ready(self.queue.pop_front().map(|(_, flight)| (flight, settled.map(drop))))
        });
        match settled.await {
            Some(settled) => settled,
            // The queue is not empty, because its first receipt was polled.
            None => pending().await,
        }
    }
}
