//! Judges made-up ledgers with one partition, in which the record of each round has that offset.

use super::permitted::KILL_CLUSTER;
use super::records::{self, Stored};
use super::windows::{Judge, Verdict};
use anyhow::{Context as _, ensure};
use std::collections::BTreeMap;
use std::time::Instant;
use verbatim_tests::migration::live::{Application, Family, Seen};

const PAUSE: Option<&str> = Some("pause-gateway");
const LOST: &str = "reader.2 error lost [limited-input-0]";

struct Run {
    input: Vec<Stored>,
    applications: BTreeMap<String, Application>,
    judge: Judge,
}

fn stored(rounds: &[u64]) -> Vec<Stored> {
    let value = |round| format!(r#"{{"id":"writer.1","round":{round}}}"#);
    Vec::from_iter((0..).zip(rounds).map(|(offset, round)| Stored { key: 0, offset, value: value(round) }))
}

impl Run {
    /// Returns a run whose first fault has excused an error and a repeated read. The rounds 0 and 1 are judged, and 2 and 3 stored.
    fn after_an_excuse() -> anyhow::Result<Self> {
        let application = |(name, family, role): (&str, _, _)| {
            let instances = BTreeMap::from([(format!("{name}.1"), true)]);
            (name.to_owned(), Application { family, role, records: Vec::new(), assignments: 0, instances })
        };
        let applications = [
            ("writer", Family::Java, "produce"),
            ("reader", Family::Java, "consumer"),
            ("other", Family::Librdkafka, "cooperative"),
            ("copier", Family::FranzGo, "copy"),
        ];
        let applications = applications.map(application).into();
        let mut run = Self { input: stored(&[0, 1, 2, 3]), applications, judge: Judge::default() };
        for name in ["writer", "other", "copier"] {
            run.reports(name, &[0, 1])?;
        }
        let verdict = run.reports("reader", &[0, 1, 0, 1])?.close(PAUSE, &[LOST])?;
        ensure!(verdict.offences.is_empty() && verdict.excused.len() == 2, "{verdict:?}");
        Ok(run)
    }

    fn application(&mut self, name: &str) -> anyhow::Result<&mut Application> {
        self.applications.get_mut(name).context("no such application")
    }

    fn reports(&mut self, name: &str, rounds: &[u64]) -> anyhow::Result<&mut Self> {
        let seen = stored(rounds).into_iter().zip(rounds).map(|(Stored { value, .. }, round)| Seen {
            at: Instant::now(),
            partition: 0,
            offset: Some(*round),
            value,
        });
        self.application(name)?.records.extend(seen);
        Ok(self)
    }

    fn close(&mut self, fault: Option<&str>, errors: &[&str]) -> anyhow::Result<Verdict> {
        records::check_input(&self.input, &self.applications)?;
        let errors = Vec::from_iter(errors.iter().map(|error| (*error).to_owned()));
        self.judge.close_window(fault, &self.input, &self.applications, &errors)
    }

    /// Checks that the next window has exactly one offence, which contains this text.
    fn fails(&mut self, fault: Option<&str>, errors: &[&str], text: &str) -> anyhow::Result<()> {
        let found =
            self.close(fault, errors).map_or_else(|error| vec![format!("{error:#}")], |one| one.offences);
        ensure!(matches!(&found[..], [one] if one.contains(text)), "{found:?} instead of {text}");
        Ok(())
    }

    fn passes(&mut self, fault: Option<&str>, errors: &[&str]) -> anyhow::Result<()> {
        let verdict = self.close(fault, errors)?;
        ensure!(verdict.offences.is_empty(), "{verdict:?}");
        Ok(())
    }
}

#[test]
fn an_excused_window_does_not_burden_the_next() -> anyhow::Result<()> {
    Run::after_an_excuse()?.reports("writer", &[2, 3])?.reports("reader", &[2])?.passes(None, &[])
}

#[test]
fn no_fault_excuses_a_damaged_input() -> anyhow::Result<()> {
    for (rounds, text) in [
        (&[0, 1, 3][..], "writer: lost"),
        (&[0, 2, 3], "copier: lost"),
        (&[0, 1, 2, 2], "follows the round Some(2)"),
        (&[0, 1, 2, 4, 3], "follows the round Some(4)"),
    ] {
        let mut run = Run::after_an_excuse()?;
        run.input = stored(rounds);
        run.reports("writer", &[2])?.fails(PAUSE, &[LOST], text)?;
    }
    let mut run = Run::after_an_excuse()?;
    run.input.iter_mut().for_each(|one| one.offset += 1);
    run.fails(PAUSE, &[LOST], "is stored at 1")?;
    let mut run = Run::after_an_excuse()?;
    run.input.push(Stored { key: 0, offset: 4, value: r#"{"id":"aborted","round":4}"#.to_owned() });
    run.fails(PAUSE, &[LOST], "is committed at 4")
}

#[test]
fn each_stored_record_is_acknowledged_once() -> anyhow::Result<()> {
    Run::after_an_excuse()?.reports("writer", &[3, 2])?.passes(None, &[])?;
    Run::after_an_excuse()?.reports("writer", &[3])?.fails(PAUSE, &[LOST], "writer: Unreported")?;
    Run::after_an_excuse()?.reports("writer", &[2, 2])?.fails(PAUSE, &[LOST], "writer: Repeated")?;
    let mut run = Run::after_an_excuse()?;
    run.reports("writer", &[2])?.passes(None, &[])?;
    run.application("writer")?.instances.clear();
    run.fails(None, &[], "writer: Unreported")
}

#[test]
fn a_repeated_read_needs_its_own_error_in_its_own_window() -> anyhow::Result<()> {
    let mut run = Run::after_an_excuse()?;
    for fault in [None, Some("kill-gateway"), PAUSE] {
        run.reports("reader", &[1])?.fails(fault, &[], "reader: Repeated")?;
    }
    run.reports("other", &[1])?.fails(PAUSE, &[LOST], "other: Repeated")?;
    run.reports("copier", &[1])?.fails(PAUSE, &[r#"copier.1 error "lost map[]""#], "copier: Repeated")?;
    run.reports("reader", &[1])?.passes(PAUSE, &[LOST])
}

#[test]
fn lost_partitions_excuse_no_skipped_record() -> anyhow::Result<()> {
    Run::after_an_excuse()?.reports("reader", &[3])?.fails(PAUSE, &[LOST], "reader: Unreported")?;
    Run::after_an_excuse()?.reports("reader", &[3, 2])?.fails(PAUSE, &[LOST], "reader: Reordered")
}

#[test]
fn an_error_must_be_listed_for_its_fault_and_its_client() -> anyhow::Result<()> {
    let mut run = Run::after_an_excuse()?;
    for (fault, error) in [
        (None, LOST),
        (Some("kill-gateway"), LOST),
        (Some("pause-command"), LOST),
        (Some(KILL_CLUSTER), LOST),
        (Some("kill-source"), "other.1 error lost 1 partitions"),
        (Some("kill-source"), "copier.1 error TimeoutError()"),
        (PAUSE, r#"copier.1 error "the transaction was not committed\nINVALID_TXN_STATE""#),
        (PAUSE, "reader.2 error org.apache.kafka.clients.consumer.OffsetOutOfRangeException"),
        (PAUSE, "reader.2 error i/o timeout"),
        (PAUSE, "writer.1 error lost [limited-input-0]"),
        (PAUSE, "reader has continued at its last commits, and may have read records twice"),
    ] {
        run.fails(fault, &[error], error)?;
    }
    run.passes(Some(KILL_CLUSTER), &["other.1 error lost 1 partitions"])
}

#[test]
fn an_output_has_each_reported_record_once() -> anyhow::Result<()> {
    let run = Run::after_an_excuse()?;
    let copier = run.applications.get("copier").context("no copier")?;
    let is_right = |rounds: &[u64]| {
        let output = stored(rounds);
        records::check_reported(&output, copier)
            .and(records::check_output(&run.input, &output, copier))
            .is_ok()
    };
    ensure!(is_right(&[0, 1]) && is_right(&[0, 1, 2]));
    for wrong in [&[0][..], &[0, 1, 1], &[1, 0], &[0, 1, 3], &[0, 1, 2, 3, 4]] {
        ensure!(!is_right(wrong), "{wrong:?} passes");
    }
    Ok(())
}
