//! Finds out for how long the brokers of a target remember a producer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout};
use verbatim_client::cluster::Cluster;

use super::housekeeping::describe;

const EXPIRATION: &str = "producer.id.expiration.ms";
/// The time after which a broker is asked again, because the config is dynamic.
const VALID: Duration = Duration::from_secs(30);
/// The time after which a copy goes on without the response.
const PATIENCE: Duration = Duration::from_secs(2);

type Answer = Arc<OnceCell<Option<Duration>>>;

/// The last answer of each broker, with the time of its question.
#[derive(Debug, Default)]
pub(crate) struct Expirations(Mutex<BTreeMap<i32, (Instant, Answer)>>);

impl Expirations {
    /// Returns the config of a broker, if it reports one.
    pub(crate) async fn of(&self, cluster: &Cluster, node: i32) -> Option<Duration> {
        let ask = || async {
            let described = timeout(PATIENCE, describe(cluster, node, &[EXPIRATION])).await.ok()?.ok()?;
            let config = described.configs.into_iter().find(|one| one.name.as_str() == EXPIRATION)?;
            config.value?.parse().ok().map(Duration::from_millis)
        };
        *self.answer(node).get_or_init(ask).await
    }

    fn answer(&self, node: i32) -> Answer {
        let mut answers = self.0.lock();
        answers.retain(|_, (asked, _)| asked.elapsed() < VALID);
        Arc::clone(&answers.entry(node).or_insert_with(|| (Instant::now(), Answer::default())).1)
    }
}
