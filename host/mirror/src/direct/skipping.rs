//! Uses up the offsets of records that were lost with their cluster, so that no new record gets one of them.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep};
use uuid::Uuid;
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{At, ClusterError, Partition};
use verbatim_client::table::offset;

use super::Copies;
use super::batcher::{Batcher, Markers, Request};
use super::gap_method::{self, Clients, GapMethod};
use super::records::Checkpoint;
use super::transactions::Coordinators;
use crate::concurrently;

/// The time for which a partition may fail, as during the election of a leader.
const PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(500);
const CONCURRENT_MAX: usize = 32;

impl Copies {
    /// Returns the last high watermarks that a mirror has seen at the sources of these copies.
    ///
    /// # Errors
    /// As [`Self::describe`].
    #[doc(hidden)]
    pub fn source_ends<'a>(
        &'a self,
        topics: &'a [&'a str],
    ) -> BoxFuture<'a, Result<BTreeMap<Partition, i64>, ClusterError>> {
        Box::pin(async move {
            let mut ends = BTreeMap::new();
            if topics.is_empty() {
                return Ok(ends);
            }
            for (topic, claim) in self.claims.find(topics).await? {
                let all = self.claims.store.all::<Checkpoint>(&claim)?.into_iter();
                ends.extend(
                    all.map(|(index, one)| (Partition { topic: topic.clone(), index }, one.source_end)),
                );
            }
            Ok(ends)
        })
    }

    /// Appends transaction markers until each partition ends at its offset or later. Must not run while another writer
    /// depends on exact offsets.
    ///
    /// # Errors
    /// The reason why the cluster takes no markers.
    #[doc(hidden)]
    pub fn skip_to<'a>(&'a self, ends: &'a BTreeMap<Partition, i64>) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            if ends.is_empty() {
                return Ok(());
            }
            let cluster = &self.claims.cluster;
            let batcher = Batcher::new(cluster.clone(), 1);
            let coordinators = Coordinators::new(cluster.clone());
            let clients = Clients { cluster, batcher: &batcher, coordinators: &coordinators };
            let method = gap_method::probe(clients, true).await.map_err(|error| error.cause())?;
            let method = method.map_err(|refusal| refusal.to_string())?;
            let each = ends.iter().map(|(partition, end)| -> BoxFuture<'_, _> {
                Box::pin(skip(clients, method, partition, *end))
            });
            concurrently(CONCURRENT_MAX, Vec::from_iter(each)).await.into_iter().collect()
        })
    }
}

async fn skip(
    clients: Clients<'_>,
    method: GapMethod,
    partition: &Partition,
    end: i64,
) -> Result<(), String> {
    let mut progressed = Instant::now();
    let mut has_failed = false;
    loop {
        let round = async {
            let present =
                offset(clients.cluster, partition, At::Latest).await.map_err(|error| error.cause())?;
            match u64::try_from(end.saturating_sub(present)) {
                Ok(0) | Err(_) => Ok(true),
                Ok(rest) => fill(clients, method, partition, rest, has_failed).await.map(|()| false),
            }
        };
        match round.await {
            Ok(true) => return Ok(()),
            Ok(false) => {
                progressed = Instant::now();
                has_failed = false;
            }
            Err(error) if progressed.elapsed() > PATIENCE => return Err(format!("{partition}: {error}")),
            Err(_) => {
                has_failed = true;
                sleep(PAUSE).await;
            }
        }
    }
}

/// Uses up at least one of these offsets.
async fn fill(
    Clients { cluster, batcher, coordinators }: Clients<'_>,
    method: GapMethod,
    partition: &Partition,
    offsets: u64,
    has_failed: bool,
) -> Result<(), String> {
    let cause = |error: ClusterError| error.cause();
    let count = method.next_round(offsets);
    let leader = batcher.lead(partition, has_failed).await.map_err(cause)?;
    let before = offset(cluster, partition, At::Latest).await.map_err(cause)?;
    if method == GapMethod::Markers {
        let producer = coordinators.new_producer().await.map_err(cause)?;
        let sent = batcher.send(&leader, Request::Markers(Markers { count, ..Markers::one(producer) }), None);
        sent.await.map_err(|failure| failure.to_string())?;
    } else {
        // Reuse each transactional id for many markers, because its coordinator keeps it for a week.
        let lanes = (0..count).map(|_| async {
            let own = coordinators.init(leader.node, &Uuid::new_v4().simple().to_string()).await?;
            for _ in 0..(offsets / count as u64).clamp(1, 1_000) {
                coordinators.mark(&own, partition).await?;
            }
            Ok(())
        });
        join_all(lanes).await.into_iter().collect::<Result<(), _>>().map_err(cause)?;
    }
    let after = offset(cluster, partition, At::Latest).await.map_err(cause)?;
    if after > before { Ok(()) } else { Err("a marker takes no offset".to_owned()) }
}
