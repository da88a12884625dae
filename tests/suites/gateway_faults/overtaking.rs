//! A leader changes while it replicates one batch, and the next one of the same producer is invalid.

use super::application::ACKNOWLEDGED;
use super::site::{Site, eventually};
use super::{load, rules};
use crate::cluster::reassign;
use crate::gateway::wire::name;
use anyhow::ensure;
use std::thread::sleep;
use std::time::Duration;
use verbatim_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use verbatim_protocol::messages::{BrokerId, CreateTopicsRequest};
use verbatim_tests::client::Client;

const TOPIC: &str = "overtaken";
const VALUES: [&str; 4] = [r#"{"id":"first"}"#, r#"{"id":"replicating"}"#, "invalid", r#"{"id":"last"}"#];
/// Gives each value its own batch.
const PAUSE: Duration = Duration::from_millis(500);

pub(super) fn a_refusal_makes_java_repeat_nothing(site: &mut Site) -> anyhow::Result<()> {
    let client = Client::connect(site.kafka.listener(1, "PLAINTEXT")?)?;
    let replicas = CreatableReplicaAssignment::default().with_broker_ids([2, 1, 3].map(BrokerId).into());
    let topic = CreatableTopic::default().with_name(name(TOPIC)).with_assignments(vec![replicas]);
    let topics = vec![topic.with_num_partitions(-1).with_replication_factor(-1)];
    client.call(&CreateTopicsRequest::default().with_topics(topics))?;
    let java = load::java(&site.balancer.address.to_string(), TOPIC)?;
    let results = |count| {
        eventually("results of Java", || {
            let results = java.results()?;
            ensure!(results.len() == count, "{results:?}: {}", java.log());
            Ok(results)
        })
    };
    let [first, replicating, invalid, last] = VALUES;
    eventually("deployment", || rules::require_ids(&site.gateways[0], &[TOPIC]))?;
    // After one refusal, the gateway knows the leader, and need not ask the frozen broker.
    for (count, value) in [(1, "early"), (2, first)] {
        java.send(0, value)?;
        results(count)?;
    }

    site.kafka.freeze(3, true)?;
    for value in [replicating, invalid] {
        java.send(0, value)?;
        sleep(PAUSE);
    }
    reassign(&client, TOPIC, &[1, 3].map(BrokerId))?;
    sleep(PAUSE);
    site.kafka.freeze(3, false)?;
    results(4)?;
    java.send(0, last)?;

    let results = results(5)?;
    let stored = site.read(TOPIC)?;
    let acknowledged = results.iter().filter(|(_, result)| result == ACKNOWLEDGED).map(|(value, _)| value);
    ensure!(acknowledged.eq(&stored), "{stored:?} are stored after {results:?}");
    ensure!(results.contains(&(invalid.to_owned(), "INVALID_RECORD".to_owned())), "{results:?}");
    site.settle()
}
