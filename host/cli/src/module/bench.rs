//! `verbatim module bench`: measures the cost of judging with a module.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use clap::{Args, value_parser};
use serde::Serialize;
use verbatim_engine::Inspection;
use verbatim_harness::{self as harness, Fate, Measured, Sample, Subject, Timing};

use super::super::budgets::Budgets;
use super::super::output::{Output, table};
use super::super::values::Millis;
use super::Broker;
use super::samples::Samples;

/// The maximum number of sample records that are measured.
const SAMPLES_MAX: usize = 1_000;
/// The possible times of a measurement.
const TIMES: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(3_600);

/// Measure the cost of judging with a module, compared with the built-in rules
#[derive(Debug, Args)]
pub(crate) struct Bench {
    /// Module to measure: a WebAssembly component, or a bundled module such as bundled:redact
    file: PathBuf,
    /// Number of rounds to measure, after one warm-up round
    #[arg(long, value_name = "N", default_value_t = 11, value_parser = value_parser!(u32).range(1..=1000))]
    rounds: u32,
    /// Total time to spend judging; preparing the calls takes about the same time again [default: 4s]
    #[arg(long, value_name = "MS", value_parser = millis)]
    time_ms: Option<Duration>,
    /// The same in seconds
    #[arg(long, value_name = "N", default_value = "4", value_parser = seconds, conflicts_with = "time_ms")]
    seconds: Duration,
    #[command(flatten)]
    samples: Samples,
    #[command(flatten)]
    budgets: Budgets,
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
    /// The median time for each of the sample records.
    #[serde(skip_serializing_if = "Option::is_none")]
    record_ns: Option<u64>,
    /// The median time to start an instance and judge a first record.
    start_us: u64,
    /// The memory of an instance after the sample records, or else after its start.
    memory_bytes: usize,
    file_bytes: usize,
}

fn seconds(text: &str) -> Result<Duration, &'static str> {
    let time = text.parse().map(Duration::from_secs).or_else(|_| text.parse().map(Millis::duration));
    time.ok().filter(|time| TIMES.contains(time)).ok_or("expected 1 to 3600 seconds, such as 30, 30s or 5m")
}

fn millis(text: &str) -> Result<Duration, &'static str> {
    let time = text.parse().map(Millis::duration);
    time.ok().filter(|time| TIMES.contains(time)).ok_or("expected 1s to 1h, such as 1500, 30s or 5m")
}

impl Bench {
    pub(super) fn run(self, budgets: Budgets, broker: Broker<'_>, output: Output) -> anyhow::Result<()> {
        let bytes = super::read(&self.file)?;
        let samples = self.samples.read(broker)?;
        let config = self.budgets.or(budgets).config_with(None, self.samples.registry_config.clone())?;
        let module = super::load_with(&self.file, &bytes, &config)?;
        let subject = self.samples.subject(&module)?;
        let mut judge = self.samples.judge(&subject)?;
        let mut native = Subject::built_in().judge()?;
        // A refusal would end each request early.
        let is_stored =
            |sample: &Sample| !matches!(sample.fate(judge.as_mut()), Fate::Refused(_) | Fate::Failed(_));
        let samples: Option<Vec<Sample>> = samples
            .map(|all| all.iter().map(|(_, sample)| sample).filter(is_stored).take(SAMPLES_MAX).collect());
        let total_time = self.time_ms.unwrap_or(self.seconds);
        let cases = match &samples {
            None => harness::bench(judge.as_mut(), native.as_mut(), self.rounds, total_time),
            Some(samples) => {
                let measured = harness::bench_samples(
                    judge.as_mut(),
                    native.as_mut(),
                    samples,
                    (self.rounds, total_time),
                );
                vec![measured.context(
                    "the module accepts none of the sample records: `verbatim module test` shows why",
                )?]
            }
        };
        let of_batch = cases.first().and_then(|case| case.judge).filter(|_| samples.is_some());
        let first =
            samples.and_then(|samples| samples.into_iter().next()).unwrap_or_else(|| Sample::new(None));
        let inspection = module.inspect();
        let benched = Benched {
            name: &inspection.description.name,
            version: &inspection.description.version,
            sha256: inspection.digest.to_string(),
            beside: "exact-mirroring, native",
            rounds: self.rounds,
            cases,
            record_ns: of_batch
                .and_then(|timing| timing.median_ns.checked_div(harness::BENCH_RECORDS.try_into().ok()?)),
            start_us: u64::try_from(start(&subject, &first, self.rounds)?.as_micros())?,
            memory_bytes: judge.memory_bytes(),
            file_bytes: bytes.len(),
        };
        output.write("benchmark", &benched, || benched.text(inspection))
    }
}

/// Returns the median time in which a new instance judges its first record.
fn start(subject: &Subject, sample: &Sample, rounds: u32) -> anyhow::Result<Duration> {
    let mut times = Vec::new();
    for _ in 0..rounds {
        let begun = Instant::now();
        let mut judge = subject.judge()?;
        sample.fate(judge.as_mut());
        times.push(begun.elapsed());
    }
    times.sort();
    Ok(times.get(times.len() / 2).copied().unwrap_or_default())
}

impl Benched<'_> {
    fn text(&self, inspection: &Inspection) -> Vec<String> {
        let heading = ["TOPIC", "JUDGED", "BATCHES", "MODULE", "NATIVE", "RATIO"].map(str::to_owned);
        let rows = self.cases.iter().map(|case| {
            let ratio = case.ratio.map_or_else(|| "-".to_owned(), |ratio| format!("{ratio:.2}"));
            let mode = case.mode.to_string();
            let batches = case.batches.to_string();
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
        let is_refused = self.cases.iter().all(|case| case.denied.is_some());
        let hint = is_refused
            .then(|| "measure it with records that it accepts: --records FILE or --topic NAME".to_owned());
        let record = self.record_ns.map(|ns| format!("{ns} ns per record, ")).unwrap_or_default();
        let memory = self.memory_bytes >> 10;
        let file = self.file_bytes >> 10;
        let sizes =
            format!("{record}{} us to start, {memory} KiB of memory, a file of {file} KiB", self.start_us);
        [super::title(inspection), what]
            .into_iter()
            .chain(table(&rows))
            .chain(denied)
            .chain(hint)
            .chain([sizes])
            .collect()
    }
}

fn cell(timing: Option<Timing>) -> String {
    match timing {
        Some(Timing { median_ns, min_ns, max_ns }) => format!("{median_ns} ({min_ns} to {max_ns})"),
        None => "-".to_owned(),
    }
}
