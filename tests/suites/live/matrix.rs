//! Real clients move between unlike clusters, and show whether the plan's verdicts were right.

mod clients;
mod oracle;
mod restrictions;
mod site;

use anyhow::{Context as _, ensure};
use verbatim_fakes::{Random, seeds};
use verbatim_protocol::ApiKey;
use verbatim_tests::announce;
use verbatim_tests::service::Profile;

use self::clients::{CONSUMER_PROTOCOL, CURRENT, Kind, LARGE, OLD, SARAMA_1_38, TRANSACTIONS};
use self::oracle::{Outcome, Trial, Verdict};
use self::restrictions::Restrictions;
use self::site::{Cluster, Version};

#[test]
fn the_plan_names_old_sarama_before_it_fails_at_kafka_4() -> anyhow::Result<()> {
    let kinds = [SARAMA_1_38, Kind::plain("sarama"), Kind::plain("kafka-go"), Kind::plain("kafkajs")];
    let Some(mut trial) = start([Version::V3_7, Version::V4_4], &kinds)? else { return Ok(()) };
    for row in trial.switch()? {
        let is_old = row.kind == SARAMA_1_38;
        let expected =
            if is_old { (Verdict::WillFail, Outcome::Fails) } else { (Verdict::Works, Outcome::Works) };
        ensure!((row.verdict, row.outcome) == expected, "{row}");
    }
    Ok(())
}

/// The start shows that all of them work through a gateway whose target lacks their versions, or their group protocol.
#[test]
fn current_clients_get_the_versions_of_the_cluster_that_they_use() -> anyhow::Result<()> {
    let kinds =
        [Kind::plain("java"), Kind::plain("librdkafka"), Kind::plain("franz-go"), CONSUMER_PROTOCOL[1]];
    let Some(mut trial) = start([Version::V4_4, Version::V2_8], &kinds)? else { return Ok(()) };
    for row in trial.switch()? {
        let expected = if CONSUMER_PROTOCOL.contains(&row.kind) { Verdict::WillFail } else { Verdict::Works };
        ensure!(row.verdict == expected, "{row}");
    }
    Ok(())
}

/// A proxy or a service can lower single APIs, so that their versions never occur together in Kafka.
#[test]
fn clients_move_to_a_target_whose_versions_are_of_different_releases() -> anyhow::Result<()> {
    let versions = &[(ApiKey::Metadata, 9), (ApiKey::OffsetFetch, 7), (ApiKey::JoinGroup, 6)];
    let clusters = start_restricted(Profile { versions, ..Profile::default() }, &[])?;
    let Some(mut trial) = Trial::start(clusters, &[Kind::plain("librdkafka")])? else { return Ok(()) };
    for row in trial.switch()? {
        ensure!((row.verdict, row.outcome) == (Verdict::Works, Outcome::Works), "{row}");
    }
    Ok(())
}

#[test]
#[ignore = "long: all releases of all clients"]
fn all_clients_move_from_kafka_2_8_to_4_4_and_back() -> anyhow::Result<()> {
    round_trip([Version::V2_8, Version::V4_4], &[SARAMA_1_38])
}

#[test]
#[ignore = "long: all releases of all clients"]
fn all_clients_move_from_kafka_3_7_to_4_4_and_back() -> anyhow::Result<()> {
    round_trip([Version::V3_7, Version::V4_4], &[SARAMA_1_38, TRANSACTIONS])
}

#[test]
#[ignore = "long: all releases of all clients"]
fn all_clients_move_from_kafka_4_4_to_2_8_and_back() -> anyhow::Result<()> {
    round_trip([Version::V4_4, Version::V2_8], &CONSUMER_PROTOCOL)
}

#[test]
#[ignore = "long: all releases of all clients"]
fn all_clients_move_from_kafka_4_4_to_3_7_and_back() -> anyhow::Result<()> {
    round_trip([Version::V4_4, Version::V3_7], &[&CONSUMER_PROTOCOL[..], &[TRANSACTIONS]].concat())
}

#[test]
#[ignore = "long: all releases of all clients, for several seeds"]
fn all_clients_move_to_a_target_with_random_restrictions() -> anyhow::Result<()> {
    for seed in seeds(8) {
        let Restrictions { profile, settings, description } = Restrictions::draw(&mut Random::new(seed));
        announce(&format!("matrix: replay with VERBATIM_SEED={seed}; the target has {description}"));
        let clusters = start_restricted(profile, &settings)?;
        let kinds = all_at(Version::V4_4, &[&CONSUMER_PROTOCOL[..], &[TRANSACTIONS, LARGE]].concat());
        let Some(mut trial) = Trial::start(clusters, &kinds)? else { return Ok(()) };
        trial.switch().with_context(|| format!("VERBATIM_SEED={seed}"))?;
    }
    Ok(())
}

fn start([old, new]: [Version; 2], kinds: &[Kind]) -> anyhow::Result<Option<Trial>> {
    Trial::start(site::start_both(|id| Cluster::start(old, &[id]), |id| Cluster::start(new, &[id]))?, kinds)
}

fn start_restricted(profile: Profile, settings: &[&str]) -> anyhow::Result<Option<[Cluster; 2]>> {
    site::start_both(
        |id| Cluster::start(Version::V4_4, &[id]),
        |id| {
            let cluster = Cluster::start(Version::V4_4, &[settings, &[id]].concat())?;
            cluster.map(|cluster| cluster.behind(profile)).transpose()
        },
    )
}

fn round_trip(versions: [Version; 2], further: &[Kind]) -> anyhow::Result<()> {
    let kinds = all_at(versions[0], further);
    let Some(mut trial) = start(versions, &kinds)? else { return Ok(()) };
    for version in versions.into_iter().rev() {
        for row in trial.switch()? {
            let is_as_documented =
                row.kind.works_at(version) == matches!(row.outcome, Outcome::Works | Outcome::NeedsRestart);
            ensure!(is_as_documented, "docs/reference/clients.md says otherwise for {version:?}: {row}");
        }
    }
    Ok(())
}

/// Returns all releases and these further kinds, except those that cannot even start at this version.
fn all_at(version: Version, further: &[Kind]) -> Vec<Kind> {
    let all = CURRENT.into_iter().chain(OLD).map(Kind::plain).chain(further.iter().copied());
    all.filter(|kind| kind.works_at(version)).collect()
}
