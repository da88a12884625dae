//! Compacted topics whose copies need fillers after a broker of the target was down.

use super::logs::compacted_with_old_record;
use super::mirror::{Status, status};
use super::{Scene, wait_until_in_sync};
use anyhow::{Context as _, ensure};
use std::fs::{self, File};
use std::io::Write as _;
use verbatim_tests::client::Client;
use verbatim_tests::exact::batch;
use verbatim_tests::host::Home;
use verbatim_tests::kafka::Kafka;
use verbatim_tests::kafka::maker::Maker;
use verbatim_tests::kafka::target::User;
use verbatim_tests::script::Script;
use verbatim_tests::{responses, segments};

/// The topics with their log start offsets.
const TOPICS: [(&str, i64); 2] = [("absent-whole", 0), ("absent-trimmed", 1_000)];
const BROKER: usize = 3;

/// Copies idle logs whose only record after the gap is no later than the fillers.
pub(super) fn a_late_replica_loses_its_fillers(scene: &mut Scene) -> anyhow::Result<()> {
    let home = Home::new()?;
    let host = home.start()?;
    let client = Client::connect(host.address())?;
    let mut ends = Vec::new();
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

/// Truncates a follower's log. The follower keeps its former high watermark until the next write, which here is a filler.
pub(super) fn a_truncated_replica_delays_no_filler(scene: &mut Scene) -> anyhow::Result<()> {
    let name @ (topic, _) = ("truncated", 0);
    let home = Home::new()?;
    let host = home.start()?;
    let client = Client::connect(host.address())?;
    let mut script = compacted_with_old_record(&client, topic)?;
    script.send(&client)?;
    let mirror = scene.start(User::Admin, &host.bootstrap(), topic)?;
    mirror.until_end(name, 1)?;

    let copy = User::Admin.copy_of(topic);
    lose_the_leader_in_a_write(&mut scene.target.kafka, &copy, 1)?;
    wait_until_in_sync(&scene.target)?;
    let follower = Client::connect(*scene.target.kafka.addresses().get(BROKER - 1).context("no broker")?)?;
    let fetched = follower.fetch((&copy, 0), 0)?;
    ensure!(
        (fetched.error_code, fetched.high_watermark) == (0, 0),
        "the follower is not behind: {fetched:?}"
    );

    script.age_ms = 0;
    script.skip(3);
    script.add(2, 1, None)?;
    script.send(&client)?;
    mirror.until_end(name, script.range().1)?;
    scene.compare(&[host.address()], User::Admin, &[name])?;
    mirror.stop()
}

/// Restarts a leader that has not stored its high watermark, and has a batch at `end` which no follower has fetched.
fn lose_the_leader_in_a_write(kafka: &mut Kafka, topic: &str, end: i64) -> anyhow::Result<()> {
    let mut maker = Maker::start(&kafka.bootstrap(), 0)?.context("no program to move leaders")?;
    maker.run(&format!("lead {topic} 0 {BROKER},1,2"))?;
    let (_, epoch) = responses::leader(&kafka.addresses(), (topic, 0))?;
    kafka.kill(BROKER)?;
    let data = kafka.data_of(BROKER);
    let segment = segments::log_files(&data, topic, 0)?.pop().context("no segment")?;
    File::options().append(true).open(segment)?.write_all(&batch(end, epoch, &["unreplicated"])?)?;
    fs::write(data.join("replication-offset-checkpoint"), "0\n0\n")?;
    kafka.start_again(BROKER)
}
