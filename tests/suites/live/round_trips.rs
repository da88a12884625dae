//! Applications of every kind move there and back between clusters of three brokers, and notice nothing but a pause.

use super::{ledger, raw};
use anyhow::{Context as _, ensure};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;
use verbatim_protocol::messages::{
    ConsumerGroupHeartbeatRequest, FindCoordinatorRequest, GroupId, ListGroupsRequest, TopicName,
};
use verbatim_tests::client::Client;
use verbatim_tests::kafka::STEADY;
use verbatim_tests::kafka::target::User;
use verbatim_tests::load::setting;
use verbatim_tests::migration::PATIENCE;
use verbatim_tests::migration::live::{Application, Family, Fleet, INPUT, Pace, Site};
use verbatim_tests::{announce, soak, tools, wait_for, workspace};

/// Each kind of application with some client.
pub(super) const SOME: [(Family, &str); 3] = [
    (Family::Java, "produce transact copy stream eager eager consumer consumer static"),
    (Family::Librdkafka, "produce copy cooperative cooperative static-consumer"),
    (Family::FranzGo, "produce copy cooperative consumer"),
];
const ALL: [(Family, &str); 3] = [
    (
        Family::Java,
        "produce transact copy stream eager eager cooperative cooperative consumer consumer static static static-consumer",
    ),
    (
        Family::Librdkafka,
        "produce copy eager cooperative cooperative consumer consumer static static static-consumer",
    ),
    (
        Family::FranzGo,
        "produce copy eager cooperative cooperative consumer consumer static static static-consumer",
    ),
];
/// The groups that get a further member for a while.
const GROWING: [(Family, &str); 4] = [
    (Family::Java, "eager"),
    (Family::Java, "consumer"),
    (Family::Librdkafka, "cooperative"),
    (Family::FranzGo, "cooperative"),
];
/// Saves most of the brokers' work in short runs. Leaders and coordinators are still spread over all of them.
pub(super) const UNREPLICATED: [&str; 4] = [
    "default.replication.factor=1",
    "min.insync.replicas=1",
    "offsets.topic.replication.factor=1",
    "transaction.state.log.replication.factor=1",
];

#[test]
fn running_applications_move_there_and_back() -> anyhow::Result<()> {
    let settings = [STEADY, if soak() { &[] } else { &UNREPLICATED }].concat();
    let Some(site) = Site::start(3, &settings, &settings)? else { return Ok(()) };
    let (trips, roles) = if soak() { (20, ALL) } else { (2, SOME) };
    site.run(|site| {
        let fleet = &mut Fleet::start(site, Pace { partitions: 3, interval_ms: 1_000 }, &roles)?;
        let rule = workspace().join("tests/modules/kept/has-id.wasm");
        site.gateways[0].module(&["deploy", &rule.to_string_lossy(), "--topics", INPUT])?.success()?;
        for trip in 0..setting("VERBATIM_TRIPS", trips)? {
            // In the other trips, members move again before they have learned their new ids.
            if trip % 4 == 1 {
                eventful_trip(site, fleet)?;
            } else {
                (0..2).try_for_each(|_| switch(site, fleet, ""))?;
            }
        }
        have_their_protocols(site, fleet)?;
        static_member_can_repeat_its_join(site)?;
        leave(site, fleet)?;
        ledger::check(site, fleet)
    })
}

/// Makes a round trip with fences, in which instances start at one cluster and stop at the other.
fn eventful_trip(site: &mut Site, fleet: &mut Fleet) -> anyhow::Result<()> {
    switch(site, fleet, "--fence")?;
    site.clusters.old.denies_writes(User::Limited, INPUT)?;
    let added = GROWING
        .into_iter()
        .chain([(Family::Java, "produce")])
        .map(|(family, role)| fleet.add(&Fleet::name(family, role)));
    let added = added.collect::<anyhow::Result<Vec<_>>>()?;
    fleet.wait_for_instances()?;
    fleet.wait_for_progress()?;
    switch(site, fleet, "--fence")?;
    fleet.stop(&added)?;
    fleet.wait_for_progress()
}

fn switch(site: &mut Site, fleet: &mut Fleet, options: &str) -> anyhow::Result<()> {
    let began = Instant::now();
    let before = classic_assignments(fleet);
    site.switch(options)?;
    fleet.wait_for_progress().with_context(|| format!("after switch {}", site.switches))?;
    let longest = |are_producers| {
        let all = fleet.applications.iter().filter(|(_, one)| one.is_producer() == are_producers);
        all.map(|(name, one)| (one.longest_pause(began), name.as_str())).max().unwrap_or_default()
    };
    let (writes, producer) = longest(true);
    let (reads, group) = longest(false);
    announce(&format!(
        "live: switch {} took {:.0?}; {producer} paused for {writes:.1?}, and {group} for {reads:.1?}",
        site.switches,
        began.elapsed()
    ));
    fleet.notices.drain(..).for_each(|notice| announce(&format!("live: {notice}")));
    let after = classic_assignments(fleet);
    ensure!(before == after, "a classic group has rebalanced: {before:?}, then {after:?}");
    rule_judges(site)
}

fn static_member_can_repeat_its_join(site: &Site) -> anyhow::Result<()> {
    const UNRELEASED_INSTANCE_ID: i16 = 111;
    let gateway = &site.gateways[0];
    let group = GroupId("limited-repeated".into());
    let found =
        raw::connect(gateway)?.call(3, &FindCoordinatorRequest::default().with_key(group.0.clone()))?;
    let mut wire = raw::connect_to(gateway, found.node_id.0)?;
    let request = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(group)
        .with_instance_id(Some("one".into()))
        .with_rack_id(None)
        .with_server_assignor(None)
        .with_subscribed_topic_regex(None)
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![TopicName(INPUT.into())]))
        .with_topic_partitions(Some(Vec::new()));
    for (member, epoch, code) in [("a", 0, 0), ("a", 0, 0), ("b", 0, UNRELEASED_INSTANCE_ID), ("a", -1, 0)] {
        let response =
            wire.call(1, &request.clone().with_member_id(member.into()).with_member_epoch(epoch))?;
        ensure!(response.error_code == code, "{member} in epoch {epoch}: {response:?}");
    }
    Ok(())
}

fn classic_assignments(fleet: &Fleet) -> BTreeMap<String, usize> {
    let classic = fleet.applications.iter().filter(|(_, one)| !one.role.ends_with("consumer"));
    classic.map(|(name, one)| (name.clone(), one.assignments)).collect()
}

pub(super) fn rule_judges(site: &Site) -> anyhow::Result<()> {
    let line = format!(
        "-P -b {} -t {INPUT} -X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN -X sasl.username=limited -X sasl.password=secret",
        site.balancer.address
    );
    let output =
        tools::find("kcat")?.context("no kcat")?.output(&Vec::from_iter(line.split(' ')), b"{}\n")?;
    ensure!(
        output.stderr.contains("failed to validate record"),
        "a record without an id was not refused: {output}"
    );
    Ok(())
}

/// Checks that no client has silently fallen back to the classic protocol.
fn have_their_protocols(site: &Site, fleet: &Fleet) -> anyhow::Result<()> {
    let mut listed = BTreeSet::new();
    for broker in site.active().kafka.addresses() {
        let groups = Client::connect(broker)?
            .call(&ListGroupsRequest::default().with_types_filter(vec!["consumer".into()]))?
            .groups;
        listed.extend(groups.iter().map(|group| group.group_id.to_string()));
    }
    ensure!(
        listed.iter().eq(fleet.applications.keys().filter(|name| name.ends_with("consumer"))),
        "{listed:?}"
    );
    Ok(())
}

/// Restarts a producer and two groups with the address of the cluster. The status pages show who is left.
fn leave(site: &Site, fleet: &mut Fleet) -> anyhow::Result<()> {
    const ROLES: [&str; 3] = ["produce", "copy", "eager"];
    let leaves = |one: &Application| one.family == Family::Java && ROLES.contains(&one.role);
    are_listed(site, fleet.instances(|_| true))?;
    fleet.bootstrap = site.active().bootstrap().to_owned();
    fleet.stop(&fleet.instances(leaves))?;
    ROLES.into_iter().try_for_each(|role| fleet.add(&Fleet::name(Family::Java, role)).map(drop))?;
    fleet.wait_for_progress()?;
    are_listed(site, fleet.instances(|one| !leaves(one)))
}

fn are_listed(site: &Site, instances: Vec<String>) -> anyhow::Result<()> {
    // Kafka Streams appends the names of its clients.
    let pattern = regex::Regex::new(r#""client_id":"(limited[^."]*\.\d+)"#)?;
    let mut pages = String::new();
    let expected = BTreeSet::from_iter(instances.iter().map(String::as_str));
    let listed = wait_for("list of the clients", PATIENCE, || {
        pages = Value::from(site.status("clients")?).to_string();
        let found = pattern.captures_iter(&pages).filter_map(|found| Some(found.get(1)?.as_str()));
        Ok((BTreeSet::from_iter(found) == expected).then_some(()))
    });
    listed.with_context(|| format!("{expected:?} in {pages}"))
}
