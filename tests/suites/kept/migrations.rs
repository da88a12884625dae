//! Direct migrations in which a release was killed. Each has the topics `PHASE.events` and `PHASE.table`, and the group `PHASE`.

mod cluster;

use super::archive::start_migrations;
use anyhow::ensure;
use cluster::Cluster;
use std::process::Command;
use verbatim_tests::migration::{Ended, Migrating};
use verbatim_tests::parts::{Part, together};
use verbatim_tests::{programs, run, tools};

/// The releases that have introduced the formats of `__verbatim_direct`.
const FORMAT_1: &str = "329cb8dd";
const FORMAT_2: &str = "b0127c61";
/// The phases in which the applications still use the source.
const COPYING: [&str; 7] = ["created", "starting", "copying", "filling", "rolling", "cleaning", "ready"];
/// The phases of the cut-over that can be undone, and those that cannot.
const FENCED: [&str; 2] = ["fenced", "sealed"];
const DECIDED: [&str; 4] = ["decided", "restored", "opened", "complete"];

#[test]
fn each_phase_of_format_1_is_continued_to_an_equal_copy() -> anyhow::Result<()> {
    continues(FORMAT_1)
}

#[test]
fn each_phase_of_format_2_is_continued_to_an_equal_copy() -> anyhow::Result<()> {
    continues(FORMAT_2)
}

#[test]
fn old_copies_are_verified_and_aborted_unless_their_promotion_is_decided() -> anyhow::Result<()> {
    let Some(pair) = Pair::start(FORMAT_1)? else { return Ok(()) };
    let verified = pair.names_flaws();
    aborts(&pair).and(verified)
}

#[test]
#[ignore = "long: the short run only continues these migrations"]
fn copies_of_format_2_are_aborted_unless_their_promotion_is_decided() -> anyhow::Result<()> {
    Pair::start(FORMAT_2)?.map_or(Ok(()), |pair| aborts(&pair))
}

fn continues(release: &str) -> anyhow::Result<()> {
    let Some(pair) = Pair::start(release)? else { return Ok(()) };
    in_each_phase("kept, continued", &|phase| {
        if COPYING.contains(&phase) {
            pair.source.advance(phase)?;
        }
        let ended = pair.moves(phase, "", (&pair.source, &pair.target))?;
        if release == FORMAT_1 && ["starting", "ready"].contains(&phase) {
            // The plan warns that the old fillers can mislead searches by time.
            ended.says(&["release 0.3.0"])?;
        }
        if ["ready", "decided"].contains(&phase) { pair.returns(phase) } else { Ok(()) }
    })
}

fn aborts(pair: &Pair) -> anyhow::Result<()> {
    in_each_phase("kept, aborted", &|phase| match phase {
        "complete" => pair.refuses_abort(phase).and_then(|()| pair.returns(phase)),
        _ if DECIDED.contains(&phase) => pair.refuses_abort(phase),
        _ => pair.aborts(phase),
    })
}

fn in_each_phase(suite: &str, test: &(dyn Fn(&str) -> anyhow::Result<()> + Sync)) -> anyhow::Result<()> {
    let phases = COPYING.into_iter().chain(FENCED).chain(DECIDED);
    together(suite, phases.map(|phase| -> Part<'_> { (phase, Box::new(move || test(phase))) }).collect())
}

struct Pair {
    source: Cluster,
    target: Cluster,
}

impl Pair {
    fn start(release: &str) -> anyhow::Result<Option<Self>> {
        let Some(consumer) = tools::python("sequence.py")? else { return Ok(None) };
        let Some((source, target)) = start_migrations(release)? else { return Ok(None) };
        Ok(Some(Self {
            source: Cluster::new(source, consumer.clone())?,
            target: Cluster::new(target, consumer)?,
        }))
    }

    /// Starts the command line of the release with today's program.
    fn migrate(&self, phase: &str, options: &str) -> anyhow::Result<Migrating> {
        let source = self.source.kafka.bootstrap();
        let target = self.target.kafka.bootstrap();
        let line = format!(
            "migrate --direct --source {source} --target {target} --topics {phase}[.].* --groups {phase} \
             --acls --fence --markers-max 100 --quiet-ms 500 --yes {options}"
        );
        let mut command = Command::new(programs::verbatim()?);
        command.args(line.split_whitespace());
        Migrating::start(command)
    }

    /// Completes a migration, after which both sides must be equal, and only the new one may be open for producers.
    fn moves(&self, phase: &str, options: &str, (from, to): (&Cluster, &Cluster)) -> anyhow::Result<Ended> {
        let expected = from.facts(phase)?;
        let ended = self.migrate(phase, options)?.end(0)?;
        to.has(phase, &expected)?;
        ensure!(
            to.is_open(phase)? && from.is_fenced(phase)?,
            "{:?}, {:?}",
            to.acls(phase)?,
            from.acls(phase)?
        );
        Ok(ended)
    }

    /// Checks that `verify` reports what the release did wrong in complete copies.
    fn names_flaws(&self) -> anyhow::Result<()> {
        let source = self.source.kafka.bootstrap();
        let target = self.target.kafka.bootstrap();
        for (topic, code, text) in [
            ("history.events", 1, "skips the record"),
            ("history.table", 0, "only the target has transaction markers"),
            ("complete.events", 0, "release 0.3.0 gave the fillers below offset"),
            ("complete.table", 0, "only the target has batches in zstd"),
        ] {
            let mut command = Command::new(programs::verbatim()?);
            command.args(["verify", "--source", &source, "--target", &target, "--topics", topic]);
            let output = run::run(command.args(["--output", "json"]), b"")?;
            ensure!(output.status.code() == Some(code) && output.stdout.contains(text), "{output}");
        }
        Ok(())
    }

    fn returns(&self, phase: &str) -> anyhow::Result<()> {
        self.target.advance(phase)?;
        self.moves(phase, "--back", (&self.target, &self.source)).map(drop)
    }

    fn aborts(&self, phase: &str) -> anyhow::Result<()> {
        let Self { source, target } = self;
        let before = source.facts(phase)?;
        ensure!(source.is_fenced(phase)? == FENCED.contains(&phase) && !target.traces(phase)?.is_empty());
        let ended = self.migrate(phase, "--abort")?.end(0)?;
        let left = target.traces(phase)?;
        ensure!(left.is_empty(), "the target still has {left:?}: {ended}");
        ensure!(source.is_open(phase)?, "the source still has {:?}: {ended}", source.acls(phase)?);
        source.has(phase, &before)
    }

    fn refuses_abort(&self, phase: &str) -> anyhow::Result<()> {
        let before = self.target.facts(phase)?;
        self.migrate(phase, "--abort")?.end(1)?.says(&["cannot be undone"])?;
        ensure!(self.source.is_fenced(phase)?, "the fence was lifted");
        self.target.has(phase, &before)
    }
}
