//! Asks other brokers while no controller answers: for the addresses of new controllers, and whether they have newer metadata.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use verbatim_net::client::Connection;

use super::discover;
use super::session::HeartbeatTask;

/// The pause between two rounds.
const PAUSE: Duration = Duration::from_secs(1);
/// The time without a response of a controller after which brokers are asked.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// The time limit for each question.
const RESPONSE_MAX: Duration = Duration::from_secs(3);
/// The number of registered brokers that are asked in one round.
const ASKED_MAX: usize = 3;
/// The number of records by which brokers may differ after they have lost their controller at the same time. An active controller writes
/// two per second.
const OFFSET_MARGIN: i64 = 10;

/// Watches the metadata until the task is cancelled. `bootstrap` are the configured addresses of brokers.
pub(super) async fn run(heartbeats: Arc<HeartbeatTask>, bootstrap: Vec<String>) {
    let mut round = 0_usize;
    loop {
        sleep(PAUSE).await;
        if heartbeats.progress.moments().complete.elapsed() < SILENCE_MAX {
            continue;
        }
        round = round.wrapping_add(1);
        let image = heartbeats.image();
        let stock = image.brokers.values().filter(|broker| !broker.is_host);
        let stock: Vec<String> = stock.flat_map(|broker| heartbeats.brokers.addresses(broker)).collect();
        let stock = in_turn(&stock, round, ASKED_MAX);
        // The registered brokers may have been replaced as well.
        let any = [in_turn(&stock, round, 1), in_turn(&bootstrap, round, 1)].concat();
        tokio::join!(compare(&heartbeats, stock), rediscover(&heartbeats, any));
    }
}

/// Selects some addresses, and the following ones in the next round.
fn in_turn(all: &[String], round: usize, count: usize) -> Vec<String> {
    let first = round.wrapping_mul(count).checked_rem(all.len()).unwrap_or(0);
    all.iter().cycle().skip(first).take(count.min(all.len())).cloned().collect()
}

/// Records if these brokers have no newer metadata than this host. The epoch of their features is the offset of their last record.
async fn compare(heartbeats: &HeartbeatTask, addresses: Vec<String>) {
    let now = Instant::now();
    let mut asked = JoinSet::new();
    for address in addresses {
        let brokers = Arc::clone(&heartbeats.brokers);
        asked.spawn(async move { timeout(RESPONSE_MAX, brokers.versions(&address)).await.ok()?.ok() });
    }
    let newest =
        asked.join_all().await.into_iter().flatten().map(|response| response.finalized_features_epoch).max();
    if newest.is_some_and(|newest| newest <= heartbeats.progress.last_offset().saturating_add(OFFSET_MARGIN))
    {
        heartbeats.progress.moments().shared = now;
    }
}

/// Adopts the controllers that one of these brokers names.
async fn rediscover(heartbeats: &HeartbeatTask, addresses: Vec<String>) {
    for address in addresses {
        let asked = async {
            let broker = Connection::connect(&address, heartbeats.brokers.client.clone()).await.ok()?;
            discover::metadata(&broker)
                .await
                .ok()?
                .cluster_id
                .filter(|id| **id == heartbeats.identity.cluster_id)?;
            discover::voters(&address, &broker, &heartbeats.controllers.listener).await.ok()
        };
        if let Ok(Some(voters)) = timeout(RESPONSE_MAX, asked).await {
            heartbeats.controllers.replace(voters.into_iter().map(|(_, address)| address).collect());
            return;
        }
    }
}
