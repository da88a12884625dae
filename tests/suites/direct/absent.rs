//! A compacted topic whose copy begins while a broker of the target is down.

use super::Scene;
use super::mirror::{Status, status};
use anyhow::Context;
use verbatim_tests::client::Client;
use verbatim_tests::host::Home;
use verbatim_tests::kafka::target::User;
use verbatim_tests::script::Script;

const TOPIC: &str = "absent";
const BROKER: usize = 3;

/// The source gets no further record, and the only one after its gap is no later than the fillers.
pub(super) fn a_late_replica_loses_its_fillers(scene: &mut Scene) -> anyhow::Result<()> {
    let (home, name) = (Home::new()?, (TOPIC, 0));
    let host = home.start()?;
    let client = Client::connect(host.address())?;
    let scripts = Script::create(&client, (TOPIC, 1), 0, &[("cleanup.policy", "compact")])?;
    let mut script = scripts.into_iter().next().context("no partition")?;
    let mirror = scene.start(User::Admin, &host.bootstrap(), TOPIC)?;
    mirror.until_end(name, 0)?;

    scene.target.kafka.kill(BROKER)?;
    script.age_ms = 60_000;
    script.add(1, 1, None)?;
    script.age_ms = 0;
    script.skip(3);
    script.add(2, 1, None)?;
    script.send(&client)?;
    let expected = format!("until broker {BROKER} of the target is in sync");
    let waits = |status: &Status| status.reason.as_ref().is_some_and(|reason| reason.contains(&expected));
    let waited = mirror.until("wait for the broker", |all| Ok(status(all, name).is_some_and(waits)));
    scene.target.kafka.start_again(BROKER)?;
    waited?;

    mirror.until_end(name, script.range().1)?;
    scene.compare(&[host.address()], User::Admin, &[name])?;
    mirror.stop()
}
