//! Changes topics under Kafka's real quota for the controller (KIP-599), which allows a burst of eleven seconds.

use super::scene::Scene;
use crate::direct_readers::side::{PATIENCE, now};
use anyhow::ensure;
use std::time::Instant;
use tokio::runtime::Runtime;
use verbatim_client::cluster::{Cluster, ClusterConfig, Mutation, Quota};
use verbatim_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use verbatim_protocol::messages::create_topics_request::CreatableTopic;
use verbatim_protocol::messages::delete_topics_request::DeleteTopicState;
use verbatim_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, TopicName,
};
use verbatim_tests::kafka::target::{OWN, User, at_leader};
use verbatim_tests::migration::Migrating;
use verbatim_tests::parts::Part;
use verbatim_tests::service::Profile;
use verbatim_tests::soak;

const PARTITIONS: i32 = 10;
const TIMEOUT_MS: i32 = 30_000;

pub(super) fn parts(scene: &Scene) -> Vec<Part<'_>> {
    vec![
        ("quota", Box::new(|| migration(scene))),
        ("mutations", Box::new(|| Runtime::new()?.block_on(mutations(scene)))),
    ]
}

fn migration(scene: &Scene) -> anyhow::Result<()> {
    let (topics, rate) = if soak() { (30, 10.0) } else { (5, 2.0) };
    let now = now()?;
    let names = Vec::from_iter((0..topics).map(|number| format!("limited-quota-{number}")));
    let last = PARTITIONS - 1;
    for topic in &names {
        scene.old.run(&format!("create {topic} {PARTITIONS} 1\nbatch {topic} 0 none {now}:k:9\nbatch {topic} {last} none {now}:k:9"))?;
    }
    scene.new.run(&format!("acl ALLOW limited ALL TOPIC {OWN}+"))?;
    Runtime::new()?.block_on(limit(scene, ("user", User::Limited.name()), rate))?;

    let relay = scene.relay(Profile::default())?;
    let line = "migrate --direct --topics limited-quota-.* --yes --quiet-ms 200";
    Migrating::start(scene.command_as(User::Limited, (scene.old.bootstrap(), &relay.bootstrap()), line)?)?
        .end(0)?;
    ensure!(relay.refusals().concat().contains("THROTTLING_QUOTA_EXCEEDED"), "the quota was never exceeded");
    for topic in &names {
        let (end, _) =
            at_leader(&scene.new.kafka.addresses(), (topic, last), |leader| leader.latest((topic, last)))?;
        ensure!(end == 1, "the last partition of {topic} ends at {end}");
    }
    scene.check_same(&names)
}

/// Exceeds the quota with each kind of request. A topic that was sent again after its success would get an error.
async fn mutations(scene: &Scene) -> anyhow::Result<()> {
    limit(scene, ("client-id", "mutations"), 0.5).await?;
    let mut config = ClusterConfig::new(scene.new.kafka.addresses());
    "mutations".clone_into(&mut config.client.client_id);
    let cluster = Cluster::new(config);
    let names = |count| (0..count).map(|number| TopicName(format!("mutations-{number}").into()));

    let create = |count| {
        let new = names(count).map(|name| {
            CreatableTopic::default().with_name(name).with_num_partitions(1).with_replication_factor(1)
        });
        CreateTopicsRequest::default().with_timeout_ms(TIMEOUT_MS).with_topics(new.collect())
    };
    // Validations use up the burst, once the controller applies the quota.
    let validation = create(7).with_validate_only(true);
    let begun = Instant::now();
    while cluster.call_controller("CreateTopics", 6, &validation, |_| 0).await?.throttle_time_ms == 0 {
        ensure!(begun.elapsed() < PATIENCE, "the quota has no effect");
    }
    succeeds(&cluster, create(2), 2).await?;
    let grown = names(2)
        .map(|name| CreatePartitionsTopic::default().with_name(name).with_count(2).with_assignments(None));
    succeeds(
        &cluster,
        CreatePartitionsRequest::default().with_timeout_ms(TIMEOUT_MS).with_topics(grown.collect()),
        2,
    )
    .await?;
    let deleted = names(2).map(|name| DeleteTopicState::default().with_name(Some(name)));
    succeeds(
        &cluster,
        DeleteTopicsRequest::default().with_timeout_ms(TIMEOUT_MS).with_topics(deleted.collect()),
        2,
    )
    .await
}

async fn succeeds<R: Mutation>(cluster: &Cluster, request: R, topics: usize) -> anyhow::Result<()> {
    let codes = Vec::from_iter(R::results(&mut cluster.mutate(&request).await?).iter().map(R::code));
    ensure!(codes == vec![0; topics], "{}: {codes:?}", R::KEY.name());
    Ok(())
}

async fn limit(scene: &Scene, (kind, name): (&str, &str), rate: f64) -> anyhow::Result<()> {
    let quota = Quota {
        key: "controller_mutation_rate".to_owned(),
        entity: [(kind.to_owned(), Some(name.to_owned()))].into(),
    };
    let cluster = Cluster::new(ClusterConfig::new(scene.new.kafka.addresses()));
    let outcomes = cluster.alter_quotas(&[(quota, Some(rate))], false).await?;
    ensure!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
    Ok(())
}
