//! Changes at the source: a copy follows its log start, and stops if the source's history is replaced.

use super::Scene;
use super::compare::{COMMITTED, Range};
use super::mirror::Mirror;
use anyhow::ensure;
use verbatim_mirror::mirror::state::State;
use verbatim_tests::kafka::Kafka;
use verbatim_tests::kafka::maker::Maker;
use verbatim_tests::kafka::sources::EveryKind;
use verbatim_tests::kafka::target::User;

const USER: User = User::Limited;

pub(super) fn are_followed_or_stop_the_copy(
    scene: &Scene,
    source: &Kafka,
    maker: &mut Maker,
) -> anyhow::Result<()> {
    let followed = ("followed", 0);
    let replaced = ("replaced", 0);
    maker.run_all(
        "create followed 1 1
         create replaced 1 1
         write followed 0 1 3 10
         write replaced 0 1 3 10",
    )?;
    let mirror = scene.start(USER, &source.bootstrap(), "followed,replaced")?;
    mirror.until_end(followed, 30).and(mirror.until_end(replaced, 30))?;
    maker.run_all(
        "trim followed 0 15
         delete replaced
         create replaced 1 1
         write replaced 0 2 5 10 client.id=second",
    )?;
    let target = scene.target.kafka.addresses();
    let copy = USER.copy_of(followed.0);
    mirror.until("log start 15", |_| Ok(Range::of(&target, (&copy, 0), COMMITTED)?.start == 15))?;
    maker.run("transact followed 0 2 4 commit sixth")?;
    mirror.until_end(followed, 35)?;
    scene.compare(&source.addresses(), USER, &[followed])?;
    stays_stopped(scene, source, mirror, replaced.0, State::SourceRecreated)
}

pub(super) fn truncation_stops_the_copy(scene: &Scene, source: &mut EveryKind) -> anyhow::Result<()> {
    source.maker.run_all("create truncated 1 1\nwrite truncated 0 1 3 10 enable.idempotence=false")?;
    let mirror = scene.start(USER, &source.kafka.bootstrap(), "truncated")?;
    mirror.until_end(("truncated", 0), 30)?;
    source.kafka.lose_files("truncated", 0)?;
    source.maker.run("write truncated 0 2 5 10 enable.idempotence=false")?;
    stays_stopped(scene, &source.kafka, mirror, "truncated", State::SourceTruncated)
}

/// Checks that neither this mirror nor the next one continues a copy of 30 records, although the source now has more.
fn stays_stopped(
    scene: &Scene,
    source: &Kafka,
    mirror: Mirror,
    topic: &str,
    state: State,
) -> anyhow::Result<()> {
    mirror.until_stopped((topic, 0), state)?;
    mirror.stop()?;
    let next = scene.once(USER, &source.bootstrap(), &format!("--topics {topic}"))?;
    ensure!(next.stopped(topic)?.is(state), "not {state}: {next}");
    Range { topic: USER.copy_of(topic), index: 0, start: 0, end: 30 }
        .check_in(&scene.target.kafka.addresses())
}
