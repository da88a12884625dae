//! Where a broker's response has an address, the gateway's response has its own. The bytes are searched, so that no field is missed.

use super::scene::{PATIENCE, Scene};
use super::wire::{Wire, decoded, encoded, fetch, name, produce};
use anyhow::{Context, ensure};
use bytes::{Buf as _, Bytes};
use regex::bytes::Regex;
use std::collections::BTreeSet;
use verbatim_protocol::messages::describe_configs_request::DescribeConfigsResource;
use verbatim_protocol::messages::{
    ApiVersionsRequest, DescribeClusterRequest, DescribeConfigsRequest, DescribeQuorumRequest,
    FindCoordinatorRequest, GroupId, MetadataRequest, ShareAcknowledgeRequest, ShareFetchRequest,
    describe_quorum_request, share_acknowledge_request, share_fetch_request,
};
use verbatim_protocol::protocol::Request;
use verbatim_tests::gateway::Gateway;
use verbatim_tests::wait_for;

const REAL: &str = "127.0.0.1";
/// Nothing connects to this host. Its length differs from that of the real one.
const ADVERTISED: &str = "gateway.invalid";
const PORT: i32 = 7_000;
const TOPIC: &str = "addresses";
/// The broker that is asked, which has no replica of the topic.
const ASKED: i32 = 3;

/// Two connections to the same broker.
struct Both {
    direct: Wire,
    forwarded: Wire,
}

pub(super) fn no_response_has_one_of_a_broker(scene: &Scene) -> anyhow::Result<()> {
    scene.create(TOPIC, &[1, 1])?;
    let mut gateway =
        Gateway::start_fixed(&scene.kafka.bootstrap(), &["--advertise", &format!("{ADVERTISED}:{PORT}")])?;
    let first = gateway.address().port();
    ensure!(*gateway.ports() == [(1, first + 1), (2, first + 2), (3, first + 3)].into());
    let both = &mut Both {
        direct: Wire::connect(scene.broker(ASKED)?)?,
        forwarded: Wire::connect(gateway.broker(ASKED)?)?,
    };
    for version in 0..=13 {
        both.replace(version, &MetadataRequest::default().with_topics((version == 0).then(Vec::new)), 3)?;
    }
    (0..=2).try_for_each(|version| both.replace(version, &DescribeClusterRequest::default(), 3))?;
    coordinators(both)?;
    for version in 9..=12 {
        both.replace(version, &produce(TOPIC, &["a"])?, usize::from(version >= 10))?;
    }
    // The response to a request with a refused batch is encoded anew.
    scene.deploy_suffix(TOPIC)?.success()?;
    both.replace(12, &produce(TOPIC, &["a", "boom"])?, 1)?;
    let id = scene.topic_id(ASKED, TOPIC)?;
    shares(both, id)?;
    latest_versions(both, id)?;
    configs(both)?;
    gateway.stop()
}

fn coordinators(both: &mut Both) -> anyhow::Result<()> {
    // Version 0 knows only groups, and no transactions.
    for (kind, first) in [(0, 0), (1, 1)] {
        let request = FindCoordinatorRequest::default().with_key_type(kind);
        let one = request.clone().with_key("a".into());
        wait_for("coordinator", PATIENCE, || {
            Ok((both.forwarded.call(3, &one)?.error_code == 0).then_some(()))
        })?;
        (first..=3).try_for_each(|version| both.replace(version, &one, 1))?;
        let several = request.with_coordinator_keys(vec!["a".into(), "b".into()]);
        (4..=6).try_for_each(|version| both.replace(version, &several, 1))?;
    }
    Ok(())
}

fn shares(both: &mut Both, id: uuid::Uuid) -> anyhow::Result<()> {
    use share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch};
    use share_fetch_request::{FetchPartition, FetchTopic};
    const MEMBER: &str = "c2hhcmluZy1tZW1iZXItMQ";
    let group = Some(GroupId(TOPIC.into()));
    let member = Some(MEMBER.into());
    let topic = FetchTopic::default().with_topic_id(id).with_partitions(vec![FetchPartition::default()]);
    let fetch = ShareFetchRequest::default().with_group_id(group.clone()).with_member_id(member.clone());
    let fetch = fetch.with_max_records(1).with_batch_size(1).with_topics(vec![topic]);
    let batch = AcknowledgementBatch::default().with_acknowledge_types(vec![1]);
    let partition = AcknowledgePartition::default().with_acknowledgement_batches(vec![batch]);
    let topic = AcknowledgeTopic::default().with_topic_id(id).with_partitions(vec![partition]);
    let acknowledge = ShareAcknowledgeRequest::default().with_group_id(group).with_member_id(member);
    let acknowledge = acknowledge.with_share_session_epoch(1).with_topics(vec![topic]);
    both.replace(1, &fetch, 1)?;

    // The library lacks version 2, which adds flags before the topics.
    let after_epoch = TOPIC.len() + MEMBER.len() + 6;
    let mut fetch = encoded(1, &fetch)?;
    let old = encoded(1, &acknowledge)?;
    let mut new = old.clone();
    (0..2).for_each(|_| fetch.insert(after_epoch + 20, 0));
    new.insert(after_epoch, 0);
    both.replace_in::<ShareFetchRequest>(2, &fetch, 1)?;
    // A broker names the leader in these responses only if it loses the partition during the request.
    for (version, body) in [(1, old), (2, new)] {
        let [direct, forwarded] = [&mut both.direct, &mut both.forwarded].map(|wire| {
            ask::<ShareFetchRequest>(wire, 2, &fetch)?;
            ask::<ShareAcknowledgeRequest>(wire, version, &body)
        });
        let forwarded = forwarded?;
        ensure!(direct? == forwarded && !has_real(&forwarded), "ShareAcknowledge {version}: {forwarded:?}");
    }
    Ok(())
}

/// Checks the APIs whose addresses are left out instead of replaced.
fn latest_versions(both: &mut Both, id: uuid::Uuid) -> anyhow::Result<()> {
    use describe_quorum_request::{PartitionData, TopicData};
    let topic = TopicData::default().with_topic_name(name("__cluster_metadata"));
    let topics = vec![topic.with_partitions(vec![PartitionData::default()])];
    let quorum = both.hide(2, &DescribeQuorumRequest::default().with_topics(topics))?;
    ensure!(
        quorum.topics.iter().flat_map(|topic| &topic.partitions).any(|one| one.leader_id.0 == 1),
        "{quorum:?}"
    );
    let mut fetch = fetch(TOPIC);
    for topic in &mut fetch.topics {
        topic.topic_id = id;
    }
    both.hide(16, &fetch).map(drop)
}

fn configs(both: &mut Both) -> anyhow::Result<()> {
    let broker = DescribeConfigsResource::default().with_resource_type(4).with_configuration_keys(None);
    let resources = vec![broker.with_resource_name(ASKED.to_string().into())];
    let request = DescribeConfigsRequest::default().with_resources(resources).with_include_synonyms(true);
    both.hide(4, &request)?;
    for version in 1..=4 {
        let response = both.forwarded.call(version, &request)?;
        ensure!(!has_real(&encoded(version, &response)?), "version {version}");
        let configs = &response.results.first().context("no broker")?.configs;
        let find =
            |name: &str| configs.iter().find(|config| config.name.as_str() == name).context("no config");
        ensure!(
            find("advertised.listeners")?.value.is_none()
                && find("broker.rack")?.value.as_deref() == Some("third")
        );
    }
    Ok(())
}

impl Both {
    /// Checks that a response names this number of brokers, each with its address at the gateway.
    fn replace<R: Request>(&mut self, version: i16, request: &R, brokers: usize) -> anyhow::Result<()> {
        decoded::<R::Response>(version, self.replace_in::<R>(version, &encoded(version, request)?, brokers)?)
            .map(drop)
    }

    fn replace_in<R: Request>(&mut self, version: i16, body: &[u8], brokers: usize) -> anyhow::Result<Bytes> {
        let direct = ask::<R>(&mut self.direct, version, body)?;
        let forwarded = ask::<R>(&mut self.forwarded, version, body)?;
        let is_flexible = R::header_version(version) == 2;
        let expected = BTreeSet::from_iter(
            endpoints(&direct, REAL, is_flexible)?.into_iter().map(|(id, _)| (id, PORT + id)),
        );
        ensure!(
            expected.len() == brokers
                && endpoints(&forwarded, ADVERTISED, is_flexible)? == expected
                && !has_real(&forwarded),
            "API {}, version {version}: {direct:?} became {forwarded:?}",
            R::KEY
        );
        Ok(forwarded)
    }

    /// Checks that the broker reveals an address in this version, but the gateway does not in its latest one.
    fn hide<R: Request>(&mut self, revealing: i16, request: &R) -> anyhow::Result<R::Response> {
        let direct = ask::<R>(&mut self.direct, revealing, &encoded(revealing, request)?)?;
        ensure!(has_real(&direct), "API {}: nothing to hide in {direct:?}", R::KEY);
        let offered = self.forwarded.call(0, &ApiVersionsRequest::default())?.api_keys;
        let version = offered.iter().find(|api| api.api_key == R::KEY).context("not offered")?.max_version;
        let forwarded = ask::<R>(&mut self.forwarded, version, &encoded(version, request)?)?;
        ensure!(!has_real(&forwarded), "API {}: {forwarded:?}", R::KEY);
        decoded(version, forwarded)
    }
}

fn ask<R: Request>(wire: &mut Wire, version: i16, body: &[u8]) -> anyhow::Result<Bytes> {
    let id = wire.send_body::<R>(version, body)?;
    wire.receive_body::<R>(version, id).with_context(|| format!("API {}, version {version}", R::KEY))
}

fn has_real(body: &[u8]) -> bool {
    String::from_utf8_lossy(body).contains(REAL)
}

/// Returns the node id before each occurrence of a host, and the port after it.
fn endpoints(body: &[u8], host: &str, is_flexible: bool) -> anyhow::Result<BTreeSet<(i32, i32)>> {
    let length = if is_flexible { "." } else { ".." };
    let pattern = Regex::new(&format!("(?s-u)(....){length}{}(....)", regex::escape(host)))?;
    let found = pattern.captures_iter(body).map(|found| found.extract().1);
    Ok(found.map(|[mut id, mut port]| (id.get_i32(), port.get_i32())).collect())
}
