//! WriteTxnMarkers: transactions that a module admitted to a normal topic are ended once, by clients with a
//! current epoch.

use std::sync::Arc;

use verbatim_broker::NativeJudges;
use verbatim_contract::{
    Batch, Callbacks, Configuration, Description, EpochEntry, Membership, Policy, Position, ProducePath,
    Refusal, Replica, Request,
};
use verbatim_policy::ExactMirroring;
use verbatim_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use verbatim_protocol::messages::{ProducerId, WriteTxnMarkersRequest};

use crate::support::{DELETE, Fetch, Host, SET, builder, order, topic};

const OLD_PRODUCER: i16 = 47;
const OLD_COORDINATOR: i16 = 52;
const POLICY_VIOLATION: i16 = 44;

/// A policy like `exact-mirroring` that also accepts transactional batches on normal topics.
#[derive(Clone, Copy)]
struct Transactional;

impl ProducePath for Transactional {
    fn produce(
        &self,
        policy: &Policy,
        position: &Position,
        request: &Request,
        entries: &[EpochEntry],
        batches: &[Batch],
        callbacks: &mut dyn Callbacks,
    ) -> Result<(), Refusal> {
        let mut batches = batches.to_vec();
        for batch in batches.iter_mut().filter(|_| !policy.exact) {
            batch.header.attributes = batch.header.attributes.with_transactional(false);
        }
        ExactMirroring.produce(policy, position, request, entries, &batches, callbacks)
    }

    fn describe(&self) -> Description {
        ExactMirroring.describe()
    }
}

impl Membership for Transactional {
    fn may_join(&self, replica: &Replica, end: i64, position: &Position) -> Result<(), String> {
        ExactMirroring.may_join(replica, end, position)
    }
}

impl Configuration for Transactional {}

fn marker(
    (producer, epoch): (i64, i16),
    coordinator: i32,
    commit: bool,
    places: &[(&str, &[i32])],
) -> WritableTxnMarker {
    let place = |(name, indices): &(&str, &[i32])| {
        WritableTxnMarkerTopic::default().with_name(topic(name)).with_partition_indexes(indices.to_vec())
    };
    WritableTxnMarker::default()
        .with_producer_id(ProducerId(producer))
        .with_producer_epoch(epoch)
        .with_coordinator_epoch(coordinator)
        .with_transaction_result(commit)
        .with_topics(places.iter().map(place).collect())
}

/// Sends markers in one request. Returns the error code for each partition, in order.
async fn write(host: &Host, markers: Vec<WritableTxnMarker>) -> Vec<i16> {
    let response = host.client.call(&WriteTxnMarkersRequest::default().with_markers(markers)).await.unwrap();
    let topics = response.markers.iter().flat_map(|marker| &marker.topics);
    topics.flat_map(|topic| &topic.partitions).map(|part| part.error_code).collect()
}

/// Begins a transaction with one record.
async fn begin(host: &Host, name: &str, producer: i64, epoch: i16, sequence: i32) {
    let batch = builder(0, 0, &["x"]).producer(producer, epoch, sequence).transactional().build().unwrap();
    let response = host.produce(name, &batch, None).await;
    assert_eq!(response.error_code, 0, "{:?}", response.error_message);
}

/// Returns the last stable offset, the end, and the aborted transactions with producer and first offset.
async fn stands(host: &Host, name: &str) -> (i64, i64, Vec<(i64, i64)>) {
    let part = host.fetch(name, Fetch { committed: true, ..Fetch::at(0) }).await;
    let aborted = part.aborted_transactions.unwrap_or_default();
    let aborted = aborted.iter().map(|one| (one.producer_id.0, one.first_offset)).collect();
    (part.last_stable_offset, part.high_watermark, aborted)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_transaction_ends_once_and_old_epochs_are_refused() {
    let host = Host::with(Arc::new(NativeJudges(Transactional))).await;
    host.create("t", 1, &[]).await;
    begin(&host, "t", 7, 3, 0).await;
    begin(&host, "t", 8, 0, 0).await;
    assert_eq!(stands(&host, "t").await, (0, 2, vec![]));
    let one = |producer, coordinator, commit| vec![marker(producer, coordinator, commit, &[("t", &[0])])];
    assert_eq!(write(&host, one((7, 2), 5, false)).await, [OLD_PRODUCER]);
    assert_eq!(write(&host, one((7, 3), 5, false)).await, [0]);
    assert_eq!(stands(&host, "t").await, (1, 3, vec![(7, 0)]));

    // Repeated markers and markers of unknown producers write nothing, because no transaction is open.
    let many = vec![marker((7, 3), 5, false, &[("t", &[0; 1_000])]), marker((9, 0), 0, true, &[("t", &[0])])];
    assert_eq!(write(&host, many).await, [0; 1_001]);
    assert_eq!(stands(&host, "t").await.1, 3);

    begin(&host, "t", 7, 3, 1).await;
    assert_eq!(write(&host, one((7, 3), 4, false)).await, [OLD_COORDINATOR]);
    assert_eq!(write(&host, one((8, 0), 0, false)).await, [0]);
    assert_eq!(write(&host, one((7, 3), 6, true)).await, [0]);
    let last = (6, 6, vec![(7, 0), (8, 1)]);
    assert_eq!(stands(&host, "t").await, last);
    let host = host.restart().await;
    assert_eq!(stands(&host, "t").await, last);
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_of_exact_topics_cannot_be_ended() {
    let host = Host::with(Arc::new(NativeJudges(Transactional))).await;
    host.exact("copy", &[]).await;
    host.create("t", 2, &[]).await;
    begin(&host, "t", 7, 0, 0).await;
    let open = builder(10, 1, &["a"]).producer(7, 0, 0).transactional().build().unwrap();
    host.write("copy", &open, &order((0, -1), (11, 1))).await;
    let everywhere = || vec![marker((7, 0), 0, false, &[("copy", &[0]), ("none", &[0]), ("t", &[1, 0, 2])])];
    assert_eq!(write(&host, everywhere()).await, [POLICY_VIOLATION, 3, 0, 0, 3]);
    assert_eq!(host.list("copy", -1, false).await.1, 11, "nothing is written to an exact topic");
    assert_eq!(stands(&host, "t").await, (2, 2, vec![(7, 0)]));

    let abort = [("produce.at.offset", DELETE, None), ("produce.at.offset.promotion", SET, Some("abort"))];
    assert_eq!(host.alter("copy", &abort, false).await, (0, String::new()));
    begin(&host, "copy", 7, 0, 1).await;
    assert_eq!(write(&host, everywhere()).await, [0, 3, 0, 0, 3]);
    assert_eq!(host.list("copy", -1, true).await.1, 14, "two records and two markers");
}
