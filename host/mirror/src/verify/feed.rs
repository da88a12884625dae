//! Fetches the batches of one side ahead in a separate task.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::mpsc;
use verbatim_batch::{Frame, Header, frames};
use verbatim_client::cluster::{Cluster, Partition};
use verbatim_client::fetch::RateLimiter;

use super::aborted::AbortedTransaction;
use super::ask::{aborted, fetch};
use super::head::Head;
use super::logs::{Feed, ReadError};
use super::records::Batch;
use super::report::Range;

/// Number of responses that are fetched ahead per side of a partition.
const AHEAD: usize = 1;

/// A log to read from.
#[derive(Debug, Clone)]
pub(super) struct Log {
    pub(super) cluster: Cluster,
    pub(super) partition: Partition,
    /// No transaction is open below this offset. The data below it is read at read_committed to receive the
    /// aborted transactions.
    pub(super) stable: i64,
    pub(super) fetch_bytes_max: usize,
    pub(super) pace: Arc<RateLimiter>,
}

/// The whole batches of one response.
#[derive(Debug)]
struct Piece {
    batches: VecDeque<Batch>,
    aborted: Vec<AbortedTransaction>,
}

/// The batches of one log.
#[derive(Debug)]
pub(super) struct LogFeed {
    pieces: mpsc::Receiver<Result<Piece, ReadError>>,
    batches: VecDeque<Batch>,
    head: Option<Head>,
    transactions: Transactions,
    stable: i64,
}

impl Log {
    /// Returns the batches from the one that contains `range.from` up to `range.to`. Reading starts
    /// immediately in the current runtime and ends when the feed is dropped.
    pub(super) fn feed(&self, range: Range) -> LogFeed {
        let (sender, pieces) = mpsc::channel(AHEAD);
        let log = self.clone();
        tokio::spawn(async move {
            // If the feed was dropped, the error is not needed.
            if let Err(error) = log.read(range, &sender).await {
                let _ = sender.send(Err(error)).await;
            }
        });
        let transactions = Transactions::default();
        let stable = self.stable;
        LogFeed { pieces, batches: VecDeque::new(), head: None, transactions, stable }
    }

    async fn read(
        &self,
        range: Range,
        sender: &mpsc::Sender<Result<Piece, ReadError>>,
    ) -> Result<(), ReadError> {
        let mut at = range.from;
        while at < range.to {
            let committed = at < self.stable;
            let bytes_max = self.fetch_bytes_max;
            let asked = Range { from: at, to: if committed { self.stable.min(range.to) } else { range.to } };
            let fetched = fetch(&self.cluster, &self.partition, asked, committed, bytes_max).await?;
            self.pace.pay(fetched.batches.len()).await;
            if fetched.batches.is_empty() {
                at = asked.to;
                continue;
            }
            at = fetched.next.offset;
            let piece = Piece { batches: framed(&fetched.batches, range.to), aborted: aborted(&fetched) };
            if sender.send(Ok(piece)).await.is_err() {
                break;
            }
        }
        Ok(())
    }
}

/// Returns the batches of a response that begin below the end.
fn framed(bytes: &Bytes, end: i64) -> VecDeque<Batch> {
    let batch = |frame: Frame<'_>| Some(Batch { bytes: bytes.slice(frame.range()), header: frame.header()? });
    frames(bytes).filter_map(batch).filter(|batch| batch.header.base_offset < end).collect()
}

impl Feed for LogFeed {
    async fn load(&mut self) -> Result<(), ReadError> {
        while self.head.is_none() {
            if let Some(batch) = self.batches.pop_front() {
                let aborted = self.transactions.comes(&batch.header);
                let unstable = batch.header.attributes.is_transactional() && batch.last() >= self.stable;
                self.head = Some(Head { batch, aborted, unstable });
                break;
            }
            let Some(piece) = self.pieces.recv().await.transpose()? else { break };
            self.transactions.list(piece.aborted);
            self.batches = piece.batches;
        }
        Ok(())
    }

    fn head(&self) -> Option<&Head> {
        self.head.as_ref()
    }

    fn pass(&mut self) {
        if let Some(head) = self.head.take() {
            self.transactions.passed(&head.batch.header);
        }
    }

    fn aborted(&mut self) -> Vec<AbortedTransaction> {
        std::mem::take(&mut self.transactions.begun)
    }
}

/// The aborted transactions up to the current position. A response lists all transactions that affect its
/// data, so a transaction may be listed repeatedly.
#[derive(Debug, Default)]
struct Transactions {
    /// Listed transactions after the current position.
    ahead: BTreeSet<AbortedTransaction>,
    /// Producers with an aborted transaction at the current position, with its start if none of its data was
    /// read yet.
    within: HashMap<i64, Option<i64>>,
    /// Aborted transactions whose data was read, once each, from their first remaining batch on. Kafka also
    /// lists transactions of which the cleaner has left only the marker. A copy of the remaining data cannot
    /// know them, and consumers do not need them.
    begun: Vec<AbortedTransaction>,
    /// The current position.
    upto: Option<i64>,
}

impl Transactions {
    fn list(&mut self, aborted: Vec<AbortedTransaction>) {
        let upto = self.upto;
        self.ahead.extend(aborted.into_iter().filter(|one| upto.is_none_or(|upto| one.first >= upto)));
    }

    /// Processes the next batch. Returns true if it belongs to an aborted transaction.
    fn comes(&mut self, header: &Header) -> bool {
        let last = header.last_offset().unwrap_or(header.base_offset);
        while let Some(one) = self.ahead.first().copied().filter(|one| one.first <= last) {
            self.ahead.remove(&one);
            self.within.insert(one.producer_id, Some(one.first));
        }
        self.upto = last.checked_add(1);
        let attributes = header.attributes;
        let producer_id = header.producer_id;
        if !attributes.is_transactional() || attributes.is_control() {
            return false;
        }
        let Some(began) = self.within.get_mut(&producer_id) else { return false };
        if let Some(first) = began.take().map(|first| first.max(header.base_offset)) {
            self.begun.push(AbortedTransaction { first, producer_id });
        }
        true
    }

    fn passed(&mut self, header: &Header) {
        if header.attributes.is_control() {
            self.within.remove(&header.producer_id);
        }
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use verbatim_batch::BatchBuilder;

    use super::*;

    fn header(base: i64, producer_id: i64, control: bool) -> Header {
        let builder = BatchBuilder::new(base).producer(producer_id, 0, 0).transactional();
        let builder = if control { builder.control() } else { builder };
        Header::read(&builder.build().unwrap()).unwrap()
    }

    #[test]
    fn an_aborted_transaction_is_listed_once_and_ends_with_its_marker() {
        let one = |first, producer_id| AbortedTransaction { first, producer_id };
        let mut transactions = Transactions::default();
        transactions.list(vec![one(5, 1), one(2, 2), one(90, 1)]);
        assert!(transactions.comes(&header(10, 1, false)));
        assert!(!transactions.comes(&header(11, 3, false)));
        assert!(transactions.comes(&header(12, 2, false)));
        transactions.list(vec![one(5, 1), one(13, 3)]);
        assert!(!transactions.comes(&header(13, 1, true)));
        transactions.passed(&header(13, 1, true));
        assert!(!transactions.comes(&header(14, 1, false)), "its next transaction");
        assert!(transactions.comes(&header(15, 3, false)));
        assert_eq!(transactions.begun, [one(10, 1), one(12, 2), one(15, 3)], "from what is left of each");
        assert!(transactions.comes(&header(91, 1, false)));
    }

    #[test]
    fn an_aborted_transaction_with_only_its_marker_left_is_not_listed() {
        let mut transactions = Transactions::default();
        transactions.list(vec![AbortedTransaction { first: 2, producer_id: 1 }]);
        assert!(!transactions.comes(&header(5, 1, true)));
        transactions.passed(&header(5, 1, true));
        assert!(!transactions.comes(&header(6, 1, false)), "its next transaction");
        assert_eq!(transactions.begun, []);
    }
}
