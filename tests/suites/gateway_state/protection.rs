//! Requests of clients for topics that they must not change or create. Each also names another topic, which it must reach.

use super::plans::STAYED;
use super::{RULED, Site, address, client};
use crate::gateway::wire::{Wire, name};
use crate::gateway_differential::topics::{EARLIEST, LATEST};
use crate::gateway_faults::site::eventually;
use crate::gateway_outages::traffic::check_rule;
use anyhow::{Context as _, ensure};
use std::collections::BTreeMap;
use verbatim_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use verbatim_protocol::messages::create_topics_request::CreatableTopic;
use verbatim_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use verbatim_protocol::messages::delete_topics_request::DeleteTopicState;
use verbatim_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use verbatim_protocol::messages::metadata_request::MetadataRequestTopic;
use verbatim_protocol::messages::{
    AlterConfigsRequest, CreatePartitionsRequest, CreateTopicsRequest, DeleteRecordsRequest,
    DeleteTopicsRequest, IncrementalAlterConfigsRequest, MetadataRequest, MetadataResponse,
    alter_configs_request,
};
use verbatim_protocol::names::GATEWAYS_TOPIC;

const OTHER: &str = "other";
const BOTH: [&str; 2] = [GATEWAYS_TOPIC, OTHER];
/// The codes of the other topic, and of that of the gateways.
const REFUSED: [i16; 2] = [0, 29];
const UNKNOWN: i16 = 3;
const POLICY_VIOLATION: i16 = 44;
const TOPIC: i8 = 2;

pub(super) fn altering(topics: &[&'static str], policy: &'static str) -> IncrementalAlterConfigsRequest {
    let config =
        AlterableConfig::default().with_name("cleanup.policy".into()).with_value(Some(policy.into()));
    let resource = AlterConfigsResource::default().with_resource_type(TOPIC).with_configs(vec![config]);
    let resources = topics.iter().map(|topic| resource.clone().with_resource_name((*topic).into()));
    IncrementalAlterConfigsRequest::default().with_resources(resources.collect())
}

pub(super) fn clients_cannot_change_the_topic(site: &mut Site) -> anyhow::Result<()> {
    let wire = &mut Wire::connect(site.gateway.address())?;
    let direct = &mut client(&site.old)?;
    direct.create(OTHER)?;
    for version in 0..=1 {
        let response = wire.call(version, &altering(&BOTH, "delete"))?;
        ensure!(response.responses.iter().map(|one| one.error_code).eq(REFUSED), "{response:?}");
    }
    for (version, count) in (0..=2).zip(3..) {
        let resource = alter_configs_request::AlterConfigsResource::default().with_resource_type(TOPIC);
        let resources = BOTH.map(|topic| resource.clone().with_resource_name(topic.into()));
        let response =
            wire.call(version, &AlterConfigsRequest::default().with_resources(resources.into()))?;
        ensure!(response.responses.iter().map(|one| one.error_code).eq(REFUSED), "{response:?}");

        let all = vec![DeleteRecordsPartition::default().with_offset(LATEST)];
        let topics = BOTH
            .map(|topic| DeleteRecordsTopic::default().with_name(name(topic)).with_partitions(all.clone()));
        let response = wire.call(version, &DeleteRecordsRequest::default().with_topics(topics.into()))?;
        ensure!(
            response.topics.iter().flat_map(|one| &one.partitions).map(|one| one.error_code).eq(REFUSED),
            "{response:?}"
        );

        let grown = CreatePartitionsTopic::default().with_count(count).with_assignments(None);
        let request = CreatePartitionsRequest::default()
            .with_topics(BOTH.map(|topic| grown.clone().with_name(name(topic))).into());
        let response = wire.call(version, &request.with_timeout_ms(120_000))?;
        ensure!(response.results.iter().map(|one| one.error_code).eq(REFUSED), "{response:?}");
    }
    for version in 1..=5 {
        let request =
            DeleteTopicsRequest::default().with_topic_names(BOTH.map(name).into()).with_timeout_ms(120_000);
        let response = wire.call(version, &request)?;
        ensure!(response.responses.iter().map(|one| one.error_code).eq(REFUSED), "{response:?}");
        ensure!(create(wire, version + 2, &BOTH)? == REFUSED);
    }
    let id = describe(wire, &[GATEWAYS_TOPIC], false)?.topics.pop().context("no topic")?.topic_id;
    let by_id = DeleteTopicState::default().with_name(None).with_topic_id(id);
    let request = DeleteTopicsRequest::default()
        .with_topics(vec![by_id, DeleteTopicState::default().with_name(Some(name(OTHER)))]);
    let response = wire.call(6, &request.with_timeout_ms(120_000))?;
    ensure!(response.responses.iter().map(|one| one.error_code).eq(REFUSED), "{response:?}");
    // Brokers would ignore the byte after this request, which the gateway cannot decode.
    let request = DeleteTopicsRequest::default().with_topic_names(vec![name(GATEWAYS_TOPIC)]);
    wire.send_body::<DeleteTopicsRequest>(
        4,
        &[crate::gateway::wire::encoded(4, &request)?, vec![0]].concat(),
    )?;
    ensure!(wire.ends() && direct.offset(GATEWAYS_TOPIC, 0, EARLIEST)? == 0);
    site.gateway.stop().and_then(|()| site.gateway.start_again())?;
    check_rule(&site.gateway, RULED)
}

pub(super) fn a_topic_that_has_stayed_is_not_created(site: &mut Site) -> anyhow::Result<()> {
    site.migrate("--yes")?.end(0)?;
    let wire = &mut Wire::connect(site.gateway.address())?;
    let codes = |wire: &mut Wire, topics: &[&str], creates| {
        let topics = describe(wire, topics, creates)?.topics.into_iter();
        anyhow::Ok(BTreeMap::from_iter(
            topics.map(|one| (one.name.unwrap_or_default().to_string(), one.error_code)),
        ))
    };
    let expected = BTreeMap::from(
        [("fresh", 0), (RULED, 0), (STAYED, UNKNOWN)].map(|(topic, code)| (topic.to_owned(), code)),
    );
    eventually("creation of the other topic", || {
        let found = codes(wire, &[STAYED, "fresh", RULED], true)?;
        ensure!(found == expected, "{found:?}");
        Ok(())
    })?;
    ensure!(create(wire, 7, &[STAYED, OTHER])? == [0, POLICY_VIOLATION]);
    let direct = &mut Wire::connect(address(&site.new)?)?;
    ensure!(codes(direct, &[STAYED], false)?.into_values().eq([UNKNOWN]), "it was created");
    ensure!(site.gateway.get("/status.json")?.1.contains("has stayed at the cluster"));
    // The pattern for the new topic has outlasted the losses and the switch.
    [RULED, "fresh"].into_iter().try_for_each(|topic| check_rule(&site.gateway, topic))?;

    // A restarted gateway also learns of a topic that the former cluster has got since.
    client(&site.old)?.create("late")?;
    site.gateway.stop().and_then(|()| site.gateway.start_again())?;
    let wire = &mut Wire::connect(site.gateway.address())?;
    eventually("refusal of a later topic", || {
        let request = creation(&["late", STAYED]).with_validate_only(true);
        ensure!(wire.call(7, &request)?.topics.iter().map(|one| one.error_code).eq([POLICY_VIOLATION; 2]));
        Ok(())
    })?;
    client(&site.new)?.create(STAYED)?;
    ensure!(codes(wire, &[STAYED], true)?.into_values().eq([0]), "a topic that has moved later is hidden");
    Ok(())
}

fn describe(wire: &mut Wire, topics: &[&str], creates: bool) -> anyhow::Result<MetadataResponse> {
    let topics = topics.iter().map(|topic| MetadataRequestTopic::default().with_name(Some(name(topic))));
    wire.call(
        12,
        &MetadataRequest::default()
            .with_topics(Some(topics.collect()))
            .with_allow_auto_topic_creation(creates),
    )
}

fn creation(topics: &[&str]) -> CreateTopicsRequest {
    let new = CreatableTopic::default().with_num_partitions(1).with_replication_factor(1);
    CreateTopicsRequest::default()
        .with_topics(topics.iter().map(|topic| new.clone().with_name(name(topic))).collect())
}

fn create(wire: &mut Wire, version: i16, topics: &[&str]) -> anyhow::Result<Vec<i16>> {
    Ok(wire.call(version, &creation(topics))?.topics.iter().map(|one| one.error_code).collect())
}
