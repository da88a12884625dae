//! `verbatim module bench`: measures the cost of judging with a module.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, value_parser};
use serde::Serialize;
use verbatim::engine::Inspection;
use verbatim::harness::{self, Measured, Subject, Timing};

use super::super::output::{Output, table};
use super::super::values::Millis;

/// Measure the cost of judging with a module, compared with the built-in rules
#[derive(Debug, Args)]
pub(in super::super) struct Bench {
    /// Module to measure: a WebAssembly component, bundled:exact-mirroring or bundled:redact
    file: PathBuf,
    /// Number of rounds to measure, after one warm-up round
    #[arg(long, value_name = "N", default_value_t = 11, value_parser = value_parser!(u32).range(1..=1000))]
    rounds: u32,
    /// Total time to spend judging, in seconds or with a unit; preparing the calls takes about the same time again
    #[arg(long, value_name = "N", default_value = "4", value_parser = seconds)]
    seconds: Duration,
}

/// The measurements and their conditions, for programs.
#[derive(Serialize)]
struct Benched<'a> {
    name: &'a str,
    version: &'a str,
    sha256: String,
    /// The policy that the module is compared with.
    beside: &'static str,
    rounds: u32,
    cases: Vec<Measured>,
}

fn seconds(text: &str) -> Result<Duration, &'static str> {
    let time = text.parse().map(Duration::from_secs).or_else(|_| text.parse().map(Millis::duration));
    let allowed = Duration::from_secs(1)..=Duration::from_secs(3_600);
    time.ok().filter(|time| allowed.contains(time)).ok_or("expected 1 to 3600 seconds, such as 30, 30s or 5m")
}

impl Bench {
    pub(super) fn run(self, output: Output) -> anyhow::Result<()> {
        let module = super::load(&self.file, &super::read(&self.file)?)?;
        let (mut judge, mut native) = (Subject::module(&module).judge()?, Subject::built_in().judge()?);
        let cases = harness::bench(judge.as_mut(), native.as_mut(), self.rounds, self.seconds);
        let inspection = module.inspect();
        let benched = Benched {
            name: &inspection.description.name,
            version: &inspection.description.version,
            sha256: inspection.digest.to_string(),
            beside: "exact-mirroring, native",
            rounds: self.rounds,
            cases,
        };
        output.write("benchmark", &benched, || benched.text(inspection))
    }
}

impl Benched<'_> {
    fn text(&self, inspection: &Inspection) -> Vec<String> {
        let heading = ["TOPIC", "JUDGED", "BATCHES", "MODULE", "NATIVE", "RATIO"].map(str::to_owned);
        let rows = self.cases.iter().map(|case| {
            let ratio = case.ratio.map_or_else(|| "-".to_owned(), |ratio| format!("{ratio:.2}"));
            let (mode, batches) = (case.mode.to_string(), case.batches.to_string());
            vec![mode, case.name.to_owned(), batches, cell(case.judge), cell(case.beside), ratio]
        });
        let rows: Vec<_> = [heading.to_vec()].into_iter().chain(rows).collect();
        let denied = self.cases.iter().filter_map(|case| {
            let Measured { mode, name, batches, denied, .. } = case;
            Some(format!("{mode}, {name}, {batches}: {}", denied.as_ref()?))
        });
        let what = format!(
            "nanoseconds per batch of {} records: median (minimum to maximum) of {} rounds; native is {}",
            harness::BENCH_RECORDS,
            self.rounds,
            "exact-mirroring without WebAssembly"
        );
        [super::title(inspection), what].into_iter().chain(table(&rows)).chain(denied).collect()
    }
}

fn cell(timing: Option<Timing>) -> String {
    match timing {
        Some(Timing { median_ns, min_ns, max_ns }) => format!("{median_ns} ({min_ns} to {max_ns})"),
        None => "-".to_owned(),
    }
}
