//! A copy whose `min.insync.replicas` is lowered for chains, while the final value is the default of its cluster.

use super::{PATIENCE, Scene};
use anyhow::{Context as _, ensure};
use verbatim_protocol::messages::IncrementalAlterConfigsRequest;
use verbatim_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use verbatim_tests::bench::{self, Topic};
use verbatim_tests::exact::batch;
use verbatim_tests::kafka::Kafka;
use verbatim_tests::kafka::target::{OWN, Target, User, at_leader};
use verbatim_tests::{run, wait_for};

const TOPIC: &str = "lowered";
const MIN_INSYNC: &str = "min.insync.replicas";
const BROKER: i8 = 4;

/// Checks that the mirror follows the default, and that an abort which has to keep the copy restores it.
pub(super) fn a_kept_copy_gets_its_config(scene: &Scene) -> anyhow::Result<()> {
    let target = &scene.target;
    let addresses = target.kafka.addresses();
    let source = Kafka::start()?.context("Kafka is missing")?;
    let topic = Topic { name: TOPIC, partitions: 1, records: 200, transaction: 1, ..Topic::UNCOMPRESSED };
    topic.fill(&source)?;
    let mirror = scene.start(User::Admin, &source.bootstrap(), TOPIC)?;
    mirror.until_end((TOPIC, 0), 400)?;
    let has =
        |value: &str| Ok((target.run(&format!("setting {TOPIC} {MIN_INSYNC}"))? == value).then_some(()));
    wait_for("a lowered config", PATIENCE, || has("1"))?;

    set_default(target, "3")?;
    let followed = wait_for("the new default in the state of the copy", PATIENCE, || {
        let state = at_leader(&addresses, (OWN, 0), |leader| leader.fetch_all((OWN, 0), 0))?;
        Ok(String::from_utf8_lossy(&state).contains(&format!(r#""{MIN_INSYNC}":"3""#)).then_some(()))
    });
    set_default(target, "2").and(followed)?;
    mirror.stop()?;

    at_leader(&addresses, (TOPIC, 0), |leader| {
        let response = leader.produce((TOPIC, 0), None, &batch(0, 0, &["foreign"])?)?;
        ensure!(response.error_code == 0, "{response:?}");
        Ok(())
    })?;
    let abort = format!("migrate --direct --source {} --topics {TOPIC} --abort --yes", source.bootstrap());
    let output = run::run_within(&mut target.verbatim(User::Admin, &abort)?, b"", PATIENCE)?;
    ensure!(output.stderr.contains("another client has written"), "{output}");
    wait_for("the final config", PATIENCE, || has("2"))
}

fn set_default(target: &Target, value: &'static str) -> anyhow::Result<()> {
    let config = AlterableConfig::default().with_name(MIN_INSYNC.into()).with_value(Some(value.into()));
    let cluster = AlterConfigsResource::default().with_resource_type(BROKER).with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![cluster]);
    let response = bench::client(&target.kafka)?.call(&request)?;
    ensure!(response.responses.iter().all(|one| one.error_code == 0), "{response:?}");
    Ok(())
}
