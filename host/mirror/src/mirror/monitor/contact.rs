//! Monitors the brokers of source and target, and updates the states of partitions whose leader does not
//! answer.
//!
//! Without this, an unreachable source would look like an idle one, because reads that wait for data get no
//! response in both cases.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::SystemTime;

use tokio::time::{Instant, sleep, timeout};
use verbatim_client::cluster::{Cluster, Partition, Topics};
use verbatim_net::client::ClientError;

use crate::mirror::context::MirrorContext;
use crate::mirror::partition_error::remedy_of;
use crate::mirror::state::{BrokerStatus, State};
use crate::mirror::status::Silence;
use crate::outages::{Brokers, LISTEN_INTERVAL, LastResponse, SILENCE_MAX, last_to_fail};
use crate::times::timestamp;

/// The brokers of one cluster.
struct SideBrokers<'a> {
    cluster: &'a Cluster,
    brokers: Brokers,
    name: &'static str,
    state: State,
    /// Partitions without a leader, and since when.
    leaderless: BTreeMap<Partition, (Instant, SystemTime)>,
    /// Number of brokers that currently do not answer.
    silent: usize,
}

/// Monitors both clusters until this future is dropped.
pub(super) async fn watch(context: Arc<MirrorContext>) {
    let mut source = SideBrokers::new(&context.source, "source", State::SourceUnreachable);
    let mut target = SideBrokers::new(&context.target, "target", State::TargetUnreachable);
    loop {
        sleep(LISTEN_INTERVAL).await;
        let (more_of_source, more_of_target) = tokio::join!(source.listen(), target.listen());
        if more_of_source || more_of_target {
            // Tasks that wait for their next attempt can continue immediately.
            context.responses_again.notify_waiters();
        }
        let now = (Instant::now(), SystemTime::now());
        let silence = |partition: &Partition| {
            let copy = context.config.rename.target(partition);
            source.silence(partition, now).or_else(|| target.silence(&copy, now))
        };
        context.registry.set_silence(silence);
        context.registry.set_brokers(source.statuses().chain(target.statuses()).collect());
    }
}

impl<'a> SideBrokers<'a> {
    fn new(cluster: &'a Cluster, name: &'static str, state: State) -> Self {
        let brokers = Brokers::new(cluster.clone());
        Self { cluster, brokers, name, state, leaderless: BTreeMap::new(), silent: 0 }
    }

    /// Sends a request to each broker. Returns true if a broker answers again.
    async fn listen(&mut self) -> bool {
        self.brokers.listen().await;
        self.find_leaders().await;
        let before = self.silent;
        self.silent = self.brokers.iter().filter(|heard| !heard.is_reachable()).count();
        self.silent < before
    }

    /// Asks for the leaders of partitions that had none. The tasks of these partitions may not need to know them, for example
    /// while there is no data.
    async fn find_leaders(&self) {
        let topics: BTreeSet<&String> = self.leaderless.keys().map(|partition| &partition.topic).collect();
        if topics.is_empty() {
            return;
        }
        let topics: Vec<String> = topics.into_iter().cloned().collect();
        // Without a response, the next call asks again.
        let _ = timeout(LISTEN_INTERVAL, self.cluster.topics(Topics::Named(&topics))).await;
    }

    /// Returns the reason why the state of a partition is currently unknown.
    fn silence(&mut self, partition: &Partition, now: (Instant, SystemTime)) -> Option<Silence> {
        let Some(leader) = self.cluster.known_leader(partition) else {
            self.leaderless.remove(partition);
            return None;
        };
        let Some(heard) = self.brokers.get(leader) else { return self.without_leader(partition, now) };
        self.leaderless.remove(partition);
        (!heard.is_reachable()).then(|| self.silence_of(heard))
    }

    /// Does the same for a partition without a leader, for example because the cluster has removed the unreachable broker from
    /// its metadata.
    fn without_leader(&mut self, partition: &Partition, now: (Instant, SystemTime)) -> Option<Silence> {
        let (since, at) = *self.leaderless.entry(partition.clone()).or_insert(now);
        if since.elapsed() < SILENCE_MAX {
            return None;
        }
        // If no broker answers, the metadata is outdated. The partition may have a leader again.
        if let Some(heard) = last_to_fail(self.brokers.iter()) {
            return Some(Silence { since: since.min(heard.last), ..self.silence_of(heard) });
        }
        let reason =
            format!("the {} has had no leader for this partition since {}", self.name, timestamp(at));
        Some(self.outage(reason, since))
    }

    fn silence_of(&self, heard: &LastResponse) -> Silence {
        let since = heard.last;
        if let Some(ClientError::Denied { problem, remedy }) = &heard.error {
            // The broker is running, so do not report the source as unreachable.
            let reason = format!("{}: {problem}", self.name);
            let remedy = Some(remedy.clone());
            return Silence { state: State::Waiting, remedy, ..self.outage(reason, since) };
        }
        self.outage(format!("the {} {}", self.name, heard.silence()), since)
    }

    fn outage(&self, reason: String, since: Instant) -> Silence {
        let state = self.state;
        let is_source = self.state == State::SourceUnreachable;
        Silence { state, is_source, reason, remedy: remedy_of(state), since }
    }

    fn statuses(&self) -> impl Iterator<Item = BrokerStatus> {
        self.brokers.iter().map(|heard| BrokerStatus {
            // Metrics and JSON have this word for the target.
            cluster: if self.name == "target" { "destination" } else { self.name },
            address: heard.address.clone(),
            reachable: heard.is_reachable(),
            silent_ms: i64::try_from(heard.last.elapsed().as_millis()).unwrap_or(i64::MAX),
            error: heard.error.as_ref().map(ToString::to_string),
        })
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use verbatim_client::cluster::ClusterConfig;
    use verbatim_fakes::log::Log;
    use verbatim_fakes::{TOPIC, brokers};

    use super::*;

    #[tokio::test]
    async fn a_missing_leader_is_the_reason_only_while_a_broker_answers() {
        let mut brokers = brokers::Brokers::start(2, vec![Log::new(-1)]).await;
        let cluster = Cluster::new(ClusterConfig::new(brokers.addresses()));
        cluster.topics(Topics::Named(&[TOPIC.to_owned()])).await.unwrap();
        let mut source = SideBrokers::new(&cluster, "source", State::SourceUnreachable);
        let partition = Partition { topic: TOPIC.to_owned(), index: 0 };
        let since = (Instant::now() - SILENCE_MAX, SystemTime::now());
        let mut reason = async || {
            source.brokers.listen().await;
            source.silence(&partition, since).unwrap().reason
        };
        let last = brokers.addresses().swap_remove(0);
        for node in [2, 1] {
            let reason = reason().await;
            assert!(reason.starts_with("the source has had no leader"), "{reason}");
            brokers.kill(node).await;
        }
        let reason = reason().await;
        assert!(reason.starts_with(&format!("the source {last} has not answered since")), "{reason}");
    }

    #[tokio::test]
    async fn a_refusal_is_no_outage_but_belongs_to_its_side() {
        let cluster = Cluster::new(ClusterConfig::new(vec!["x://malformed".to_owned()]));
        for (state, is_source) in [(State::SourceUnreachable, true), (State::TargetUnreachable, false)] {
            let mut side = SideBrokers::new(&cluster, "side", state);
            side.brokers.listen().await;
            let partition = Partition { topic: TOPIC.to_owned(), index: 0 };
            let leaderless =
                side.without_leader(&partition, (Instant::now() - SILENCE_MAX, SystemTime::now()));
            for silence in [side.silence_of(side.brokers.iter().next().unwrap()), leaderless.unwrap()] {
                assert_eq!((silence.state, silence.is_source), (State::Waiting, is_source));
            }
        }
    }
}
