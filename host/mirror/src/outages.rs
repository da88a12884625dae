//! Records when the brokers of a cluster last answered, and logs outages.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use tokio::time::{Instant, sleep};
use verbatim_client::cluster::{BrokerProber, Cluster};
use verbatim_net::client::ClientError;

use crate::times::timestamp;

/// The time between two requests.
pub(crate) const LISTEN_INTERVAL: Duration = Duration::from_secs(2);
/// The time within which a broker must answer.
const RESPONSE_MAX: Duration = Duration::from_secs(4);
/// A broker is unreachable if it has not answered for this time. With the times above, an outage is noticed
/// within ten seconds.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(5);

/// The brokers of a cluster with their last responses.
#[derive(Debug)]
pub(crate) struct Brokers {
    prober: BrokerProber,
    heard: BTreeMap<i32, LastResponse>,
}

/// The time of a broker's last response, and the error since then.
#[derive(Debug)]
pub(crate) struct LastResponse {
    pub(crate) address: String,
    pub(crate) last: Instant,
    at: SystemTime,
    /// True if the broker has ever answered. Otherwise, the times are those of the first request.
    answered: bool,
    pub(crate) error: Option<ClientError>,
}

impl Brokers {
    pub(crate) fn new(cluster: Cluster) -> Self {
        Self { prober: BrokerProber::new(cluster), heard: BTreeMap::new() }
    }

    /// Sends a request to each broker.
    pub(crate) async fn listen(&mut self) {
        let begun = Instant::now();
        let probes = self.prober.take(RESPONSE_MAX).await;
        self.heard.retain(|node, _| probes.iter().any(|probe| probe.node == *node));
        for probe in probes {
            let answered = probe.error.is_none();
            let now = || LastResponse {
                address: probe.address.clone(),
                last: if answered { Instant::now() } else { begun },
                at: SystemTime::now(),
                answered,
                error: None,
            };
            match probe.error {
                None => drop(self.heard.insert(probe.node, now())),
                Some(error) => self.heard.entry(probe.node).or_insert_with(now).error = Some(error),
            }
        }
    }

    pub(crate) fn get(&self, node: i32) -> Option<&LastResponse> {
        self.heard.get(&node)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &LastResponse> {
        self.heard.values()
    }
}

impl LastResponse {
    pub(crate) fn is_reachable(&self) -> bool {
        self.answered && self.last.elapsed() < SILENCE_MAX
    }

    /// Returns the time of the last response and the cause of the outage: `127.0.0.1:9092 has not answered
    /// since ...: no response within 4s`. Returns only the cause if the broker refuses the client.
    pub(crate) fn silence(&self) -> String {
        if let Some(denied @ ClientError::Denied { .. }) = &self.error {
            return denied.to_string();
        }
        let since = timestamp(self.at);
        let address = &self.address;
        // The error contains the address as well.
        let cause =
            self.error.as_ref().map(|error| error.to_string().replacen(&format!("{address}: "), "", 1));
        let cause = cause.map(|cause| format!(": {cause}")).unwrap_or_default();
        format!("{address} has not answered since {since}{cause}")
    }
}

/// Returns the broker that answered last, if the last request to each of them has failed.
pub(crate) fn last_to_fail<'a>(brokers: impl Iterator<Item = &'a LastResponse>) -> Option<&'a LastResponse> {
    let failed: Option<Vec<_>> = brokers.map(|heard| heard.error.is_some().then_some(heard)).collect();
    failed?.into_iter().max_by_key(|heard| heard.last)
}

/// Logs the beginning and the end of each outage of a cluster, once each, until this future is dropped.
/// `name` identifies the cluster.
pub(crate) async fn log_outages(name: &'static str, cluster: Cluster) {
    let mut brokers = Brokers::new(cluster);
    let mut outage = None;
    loop {
        sleep(LISTEN_INTERVAL).await;
        brokers.listen().await;
        let silent: Vec<String> =
            brokers.iter().filter(|heard| !heard.is_reachable()).map(LastResponse::silence).collect();
        match (outage, silent.is_empty()) {
            (None, false) => {
                outage = Some(Instant::now());
                let remedy = "make the broker reachable again, and the command continues; partitions that \
                    remain unreadable are given up";
                tracing::warn!(remedy, "{name}: {}", silent.join("; "));
            }
            (Some(since), true) => {
                outage = None;
                tracing::info!("{name}: all brokers answer again, after {} s", since.elapsed().as_secs());
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silence_names_address_time_and_cause_once() {
        let heard = |error| LastResponse {
            address: "a:1".to_owned(),
            last: Instant::now(),
            at: SystemTime::UNIX_EPOCH,
            answered: true,
            error,
        };
        let refused = ClientError::Connect(std::io::Error::other("a:1: refused"));
        let expected = "a:1 has not answered since 1970-01-01T00:00:00Z";
        assert_eq!(heard(None).silence(), expected);
        assert_eq!(heard(Some(refused)).silence(), format!("{expected}: connecting failed: refused"));
        let late = ClientError::Timeout { what: "answer", waited: RESPONSE_MAX };
        assert_eq!(heard(Some(late)).silence(), format!("{expected}: no response within 4s"));
    }
}
