//! The largest batches that topics accept.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use verbatim_client::cluster::Cluster;

/// The time for which the limit of a topic is used, and the time for learning it.
const VALID: Duration = Duration::from_secs(30);
const ASK_MAX: Duration = Duration::from_secs(1);
/// The number of topics beyond which all limits are forgotten.
const TOPICS_MAX: usize = 10_000;

/// The `max.message.bytes` of topics in one cluster, with the time of each question. It is `None` if the cluster has not told it.
#[derive(Default)]
pub(crate) struct SizeLimits(Mutex<BTreeMap<String, (Option<usize>, Instant)>>);

impl SizeLimits {
    pub(crate) fn of(&self, topic: &str) -> Option<usize> {
        self.0.lock().get(topic)?.0
    }

    pub(crate) fn forget(&self, topic: &str) {
        self.0.lock().remove(topic);
    }

    /// Asks for the limits that are missing or old. The topics are sorted.
    pub(crate) async fn learn(&self, cluster: &Cluster, topics: impl Iterator<Item = &String>) {
        let mut due = Vec::from_iter(topics.map(String::as_str));
        due.dedup();
        due.retain(|topic| self.0.lock().get(*topic).is_none_or(|(_, at)| at.elapsed() > VALID));
        if due.is_empty() {
            return;
        }
        let settings = timeout(ASK_MAX, cluster.settings(None, &due)).await.ok().and_then(Result::ok);
        let limit = |topic: &str| {
            settings.as_ref()?.get(topic)?.as_ref().ok()?.value("max.message.bytes")?.parse().ok()
        };
        let mut all = self.0.lock();
        if all.len() > TOPICS_MAX {
            all.clear();
        }
        all.extend(due.iter().map(|topic| ((*topic).to_owned(), (limit(topic), Instant::now()))));
    }
}
