//! Compacted topics whose copies begin while a broker of the target is down.

use super::Scene;
use super::mirror::{Status, status};
use verbatim_tests::client::Client;
use verbatim_tests::host::Home;
use verbatim_tests::kafka::target::User;
use verbatim_tests::script::Script;

/// The topics with their log start offsets.
const TOPICS: [(&str, i64); 2] = [("absent-whole", 0), ("absent-trimmed", 1_000)];
const BROKER: usize = 3;

/// Copies idle logs whose only record after the gap is no later than the fillers.
pub(super) fn a_late_replica_loses_its_fillers(scene: &mut Scene) -> anyhow::Result<()> {
    let home = Home::new()?;
    let host = home.start()?;
    let (client, mut ends) = (Client::connect(host.address())?, Vec::new());
    for (topic, start) in TOPICS {
        for mut script in Script::create(&client, (topic, 1), start, &[("cleanup.policy", "compact")])? {
            script.age_ms = 60_000;
            script.add(1, 1, None)?;
            script.age_ms = 0;
            script.skip(3);
            script.add(2, 1, None)?;
            script.send(&client)?;
            ends.push(((topic, 0), script.range().1));
        }
    }
    let names = TOPICS.map(|(topic, _)| (topic, 0));

    scene.target.kafka.kill(BROKER)?;
    let mirror = scene.start(User::Admin, &host.bootstrap(), "absent-.*")?;
    let expected = format!("until broker {BROKER} of the target is in sync");
    let waits = |status: &Status| status.reason.as_ref().is_some_and(|reason| reason.contains(&expected));
    let waited = mirror.until("wait for the broker", |all| {
        Ok(names.iter().all(|name| status(all, *name).is_some_and(waits)))
    });
    scene.target.kafka.start_again(BROKER)?;
    waited?;

    for (name, end) in ends {
        mirror.until_end(name, end)?;
    }
    scene.compare(&[host.address()], User::Admin, &names)?;
    mirror.stop()
}
