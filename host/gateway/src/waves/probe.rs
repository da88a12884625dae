//! Keeps asking the cluster without the route between waves, so that clients that use nothing of it need not wait for it.
//!
//! A cluster that hangs keeps its connections open, and looks like a slow one. So nothing is refused because it is overdue:
//! requests for its topics and groups wait as always, and the others get what it has said last.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use verbatim_client::cluster::{Cluster, ClusterError};
use verbatim_protocol::messages::metadata_request::MetadataRequestTopic;
use verbatim_protocol::messages::metadata_response::{MetadataResponseBroker, MetadataResponseTopic};
use verbatim_protocol::messages::{MetadataRequest, MetadataResponse, TopicName};
use verbatim_switch::Ignored as _;

/// The interval and the patience add up to the longest wait for a near cluster that hangs.
const INTERVAL: Duration = Duration::from_millis(200);
const PATIENCE: Duration = Duration::from_millis(400);
const TOPICS_INTERVAL: Duration = Duration::from_secs(5);
/// The first version in which an empty list does not mean all topics.
const METADATA_FROM: i16 = 1;

pub(crate) type KnownTopics = BTreeMap<TopicName, MetadataResponseTopic>;

#[derive(Default)]
pub(crate) struct Probe {
    known: Mutex<Known>,
    is_overdue: watch::Sender<bool>,
}

#[derive(Default)]
struct Known {
    brokers: Vec<MetadataResponseBroker>,
    topics: Arc<KnownTopics>,
}

impl Probe {
    /// Returns the brokers of the last response, unless there has been none.
    pub(crate) fn brokers(&self) -> Option<Vec<MetadataResponseBroker>> {
        Some(self.known.lock().brokers.clone()).filter(|all| !all.is_empty())
    }

    pub(crate) fn topics(&self) -> Arc<KnownTopics> {
        Arc::clone(&self.known.lock().topics)
    }

    pub(crate) async fn until_overdue(&self) {
        // This cannot fail, because `self` owns the sender.
        _ = self.is_overdue.subscribe().wait_for(|is_overdue| *is_overdue).await;
    }

    /// Drops `work` as soon as the cluster is overdue.
    pub(crate) async fn unless_overdue<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.until_overdue() => None,
            result = work => Some(result),
        }
    }

    pub(crate) fn forget(&self) {
        *self.known.lock() = Known::default();
        self.is_overdue.send_replace(false);
    }

    /// Lists the topics over the connections of `other`, so that a large response delays no probe.
    pub(crate) async fn run(&self, cluster: &Cluster, other: &Cluster) -> ! {
        tokio::select! {
            biased;
            never = self.keep_asking(cluster) => never,
            never = self.keep_listing(other) => never,
        }
    }

    async fn keep_asking(&self, cluster: &Cluster) -> ! {
        let mut times = [Duration::ZERO; 2];
        loop {
            let begun = Instant::now();
            let mut asked = std::pin::pin!(metadata(cluster, Some(Vec::new())));
            let result = match timeout(patience(times), &mut asked).await {
                Ok(result) => result,
                Err(_) => {
                    self.is_overdue.send_replace(true);
                    asked.await
                }
            };
            match result {
                Ok(response) => {
                    times = [times[1], begun.elapsed()];
                    self.known.lock().brokers = response.brokers;
                    self.is_overdue.send_if_modified(std::mem::take);
                }
                // The logins of clients may still work, so they ask for themselves.
                Err(error) if error.is_denied() => self.forget(),
                failed @ Err(_) => {
                    _ = failed.ignored("the cluster without the route has not answered a probe")
                }
            }
            sleep(INTERVAL).await;
        }
    }

    async fn keep_listing(&self, cluster: &Cluster) -> ! {
        loop {
            if let Ok(response) = metadata(cluster, None).await {
                let named =
                    response.topics.into_iter().filter_map(|topic| Some((topic.name.clone()?, topic)));
                let topics = Arc::new(named.collect());
                self.known.lock().topics = topics;
            }
            sleep(TOPICS_INTERVAL).await;
        }
    }
}

/// Returns the time after which a response is overdue, given those of the last two. One late response proves no distance.
fn patience([earlier, last]: [Duration; 2]) -> Duration {
    PATIENCE + earlier.min(last)
}

async fn metadata(
    cluster: &Cluster,
    topics: Option<Vec<MetadataRequestTopic>>,
) -> Result<MetadataResponse, ClusterError> {
    let request = MetadataRequest::default().with_topics(topics);
    Box::pin(cluster.call_any("Metadata", METADATA_FROM, &request, |_| 0)).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_cluster_gets_more_time_but_one_that_has_hung_does_not() {
        for (times, expected) in [([1, 1], 401), ([150, 160], 550), ([900, 800], 1_200), ([1, 4_000], 401)] {
            assert_eq!(patience(times.map(Duration::from_millis)), Duration::from_millis(expected));
        }
    }
}
