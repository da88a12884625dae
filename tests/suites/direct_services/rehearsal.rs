//! The scratch topics of commands that end, are killed or run at the same time. No other part may run meanwhile, because its
//! commands would delete them.

use super::scene::Scene;
use anyhow::ensure;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use verbatim_protocol::messages::MetadataRequest;
use verbatim_protocol::names::SCRATCH_PREFIX;
use verbatim_tests::client::Client;
use verbatim_tests::migration::Migrating;
use verbatim_tests::parts::Part;
use verbatim_tests::service::{Profile, Verdict};
use verbatim_tests::watch_for;

const PATIENCE: Duration = Duration::from_secs(180);
const TOPICS: &str = "--topics rehearsed.*";

/// True while the first relay keeps rehearsals from their last step.
static WAITS: AtomicBool = AtomicBool::new(true);

pub(super) fn parts(scene: &Scene) -> Vec<Part<'_>> {
    vec![("rehearsal", Box::new(|| only_scratch_topics_are_deleted_and_none_remains(scene)))]
}

fn only_scratch_topics_are_deleted_and_none_remains(scene: &Scene) -> anyhow::Result<()> {
    let slow = scene.relay(Profile { rule: waits, ..Profile::default() })?;
    let quick = scene.relay(Profile::default())?;
    let rehearse = format!("{TOPICS} --rehearse");
    let abort = format!("{TOPICS} --abort --yes");
    scene.old.run(
        "create rehearsed.a 1 1\ncreate rehearsed.b 2 1\ncreate rehearsed.c 1 1 cleanup.policy=compact",
    )?;
    scene.new.run(&format!("create {SCRATCH_PREFIX}notes 1 1"))?;
    expect(scene, 0)?;
    for next in [&rehearse, &abort] {
        let killed = scene.migrate(&slow, &rehearse)?;
        expect(scene, 2)?;
        drop(killed);
        let line = format!("migrate --direct --dry-run --topics {SCRATCH_PREFIX}[0-9a-f]+");
        Migrating::start(scene.command((scene.new.bootstrap(), scene.old.bootstrap()), &line)?)?
            .end(1)?
            .says(&["no topic of"])?;
        scene.migrate(&quick, &format!("{TOPICS} --dry-run"))?.end(0)?;
        expect(scene, 2)?;
        scene.migrate(&quick, next)?.end(0)?;
        expect(scene, 0)?;
    }
    let robbed = scene.migrate(&slow, &rehearse)?;
    expect(scene, 2)?;
    let second = scene.migrate(&quick, &rehearse)?.end(0)?;
    WAITS.store(false, Ordering::Relaxed);
    for ended in [second, robbed.end(0)?] {
        let steps = [
            "the creation",
            "temporary configs",
            "the log start",
            "markers",
            "chains",
            "fillers",
            "final configs",
            "the deletion",
        ];
        ensure!(ended.last("migration-plan")?["rehearsed"] == serde_json::json!(steps), "{ended}");
        ended.never_says(&["not rehearsed"])?;
    }
    expect(scene, 0)?;
    scene.new.run(&format!("delete {SCRATCH_PREFIX}notes"))?;
    scene.check_untouched("rehearsed.a")
}

fn waits(name: &str, value: Option<&str>, _: Option<&str>) -> Verdict {
    if (name, value) == ("retention.ms", None) {
        let _ = watch_for("the last step", PATIENCE, || Ok((!WAITS.load(Ordering::Relaxed)).then_some(())));
    }
    Verdict::Accept
}

/// Waits until all brokers have this many scratch topics, and the topic whose name only begins like theirs.
fn expect(scene: &Scene, count: usize) -> anyhow::Result<()> {
    for address in scene.new.kafka.addresses() {
        let client = Client::connect(address)?;
        watch_for(&format!("{count} scratch topics"), PATIENCE, || {
            let all = client.call(&MetadataRequest::default().with_topics(None))?.topics;
            let names =
                all.iter().flat_map(|topic| &topic.name).filter(|name| name.starts_with(SCRATCH_PREFIX));
            Ok((names.count() == count + 1).then_some(()))
        })?;
    }
    Ok(())
}
