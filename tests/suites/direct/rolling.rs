//! A compacted copy that still has the config with which another partition has begun a segment.

use verbatim_tests::client::Client;
use verbatim_tests::host::Home;
use verbatim_tests::kafka::target::User;
use verbatim_tests::script::Script;

use super::Scene;
use super::logs::compacted_with_old_record;

/// Copies a gap whose fillers have the timestamp of the last record, which must begin the next segment.
pub(super) fn fillers_begin_no_segment(scene: &Scene) -> anyhow::Result<()> {
    let name @ (topic, _) = ("rolling", 0);
    let home = Home::new()?;
    let host = home.start()?;
    let client = Client::connect(host.address())?;
    let mut script = compacted_with_old_record(&client, topic)?;
    // After a first gap, the mirror has ended its own changes of the configs.
    script.age_ms = 30_000;
    add_gap(&mut script, &client)?;
    let mirror = scene.start(User::Admin, &host.bootstrap(), topic)?;
    mirror.until_end(name, script.range().1)?;

    scene.target.run(&format!("set {} segment.ms 1", User::Admin.copy_of(topic)))?;
    script.age_ms = 0;
    add_gap(&mut script, &client)?;
    mirror.until_end(name, script.range().1)?;
    scene.compare(&[host.address()], User::Admin, &[name])?;
    mirror.stop()
}

fn add_gap(script: &mut Script, client: &Client) -> anyhow::Result<()> {
    script.skip(3);
    script.add(2, 1, None)?;
    script.send(client)
}
