//! Two mirrors share the partitions of a job, and each takes over from the other one.

use super::Scene;
use super::logs::Logs;
use super::mirror::{Mirror, Status, status};
use anyhow::{Context, ensure};
use rustix::process::Signal;
use verbatim_tests::kafka::target::User;

const USER: User = User::Admin;

pub(super) fn mirrors_share_a_job(scene: &Scene, seed: u64) -> anyhow::Result<()> {
    let mut logs = Logs::start("shared", seed)?;
    let source = logs.host.bootstrap();
    let topics = logs.topics.clone();
    let start = || scene.start(USER, &source, &topics);
    let first = start()?;
    let second = start()?;
    share(&mut logs, [&first, &second]).context("at the start")?;

    first.stop()?;
    catch_up(&mut logs, &second).context("after SIGTERM")?;
    let third = start()?;
    share(&mut logs, [&second, &third])?;

    // The frozen mirror has requests for the new records in flight, and gets their responses when it continues.
    second.signal(Signal::STOP)?;
    catch_up(&mut logs, &third).context("after SIGSTOP")?;
    second.signal(Signal::CONT)?;
    share(&mut logs, [&second, &third]).context("after SIGCONT")?;

    third.signal(Signal::KILL)?;
    catch_up(&mut logs, &second).context("after SIGKILL")?;
    second.stop()?;
    let ranges = logs.ranges();
    let names: Vec<_> = ranges.iter().map(|(_, range)| range.name()).collect();
    scene.compare(&[logs.host.address()], USER, &names).map(drop)
}

/// Writes to the source, and waits until a mirror reports that all of it is copied.
fn catch_up(logs: &mut Logs, mirror: &Mirror) -> anyhow::Result<Vec<Status>> {
    logs.grow()?;
    caught_up(logs, mirror)
}

fn caught_up(logs: &Logs, mirror: &Mirror) -> anyhow::Result<Vec<Status>> {
    logs.ranges().iter().try_fold(Vec::new(), |_, (_, range)| mirror.until_end(range.name(), range.end))
}

/// Writes to the source until both mirrors have copied some of the same writes, and checks that none was copied by both.
fn share(logs: &mut Logs, [one, other]: [&Mirror; 2]) -> anyhow::Result<()> {
    let mut before = [caught_up(logs, one)?, caught_up(logs, other)?];
    let shared = one.until("share for both mirrors", |_| {
        let after = [catch_up(logs, one)?, caught_up(logs, other)?];
        let [ours, theirs] = [(&before[0], &after[0]), (&before[1], &after[1])].map(|(before, after)| {
            let has_grown =
                |now: &&Status| status(before, now.name()).is_some_and(|old| old.records < now.records);
            after.iter().filter(has_grown).map(Status::name).collect::<Vec<_>>()
        });
        ensure!(
            !ours.iter().any(|name| theirs.contains(name)),
            "one has copied {ours:?}, the other {theirs:?}"
        );
        let is_shared = !ours.is_empty() && !theirs.is_empty();
        before = after;
        Ok(is_shared)
    });
    shared.map(drop).with_context(|| other.log())
}
