//! `verbatim module test`: tests a module with the suites of the harness and with scenarios.

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use serde::Serialize;
use verbatim_engine::Inspection;
use verbatim_harness::{self as harness, DEFAULT_SEED, Report, Shipped, Subject, Suite};

use super::super::Usage;
use super::super::budgets::Budgets;
use super::super::output::Output;
use super::Broker;
use super::samples::{Samples, Verdicts};

/// A message in the function that prints for Rust's macros. It remains if the function is inlined.
const OF_PRINTING: &str = "failed printing to ";
/// A part of the names of the kit's functions. Python's runtime is written in Rust too, but lacks them.
const OF_KIT: &str = "verbatim_kit";

/// Test a module with suites and scenarios
///
/// The exit code is 0 if all tests pass, 1 if a test fails, and 2 if the arguments are invalid.
#[derive(Debug, Args)]
pub(crate) struct Test {
    /// Module to test: a WebAssembly component, or a bundled module such as bundled:redact
    file: PathBuf,
    /// Scenario files, or folders that contain them
    scenarios: Vec<PathBuf>,
    /// Bundled suite to run; can be repeated [default: contract, if no scenarios are given]
    #[arg(long = "suite", value_enum, value_name = "SUITE")]
    suites: Vec<Choice>,
    /// Also write the results to this file, in the JUnit XML format
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,
    /// Seed for the random requests of the suite contract
    #[arg(long, value_name = "N", default_value_t = DEFAULT_SEED)]
    seed: u64,
    #[command(flatten)]
    samples: Samples,
    #[command(flatten)]
    budgets: Budgets,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Choice {
    /// Requirements for every policy, whatever its rules are
    Contract,
    /// All rules: those of Apache Kafka for normal topics, and those for exact topics
    Kafka,
    /// The rules for leader epochs
    #[value(name = "kip-320")]
    Kip320,
    /// The three suites above
    All,
    /// Retries of stored batches, which must be acknowledged; the suite contract only warns of this
    Retries,
}

/// The results, for programs.
#[derive(Serialize)]
struct Tested<'a> {
    file: &'a Path,
    /// The description of the module; absent if the file cannot be used.
    name: Option<&'a str>,
    version: Option<&'a str>,
    sha256: Option<String>,
    passed: usize,
    failed: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    samples: Option<&'a Verdicts>,
    #[serde(flatten)]
    report: &'a Report,
}

impl Test {
    pub(super) fn run(self, budgets: Budgets, broker: Broker<'_>, output: Output) -> anyhow::Result<()> {
        let bytes = super::read(&self.file)?;
        let scenarios = self.scenarios()?;
        let budgets = self.budgets.or(budgets);
        let samples = self.samples.read(broker)?;
        let config = budgets.config_with(None, self.samples.registry_config.clone())?;
        let mut inspection = None;
        let mut verdicts = None;
        let mut report = match super::load_with(&self.file, &bytes, &config) {
            Ok(module) => {
                let subject = self.samples.subject(&module)?;
                inspection = Some(module.inspect().clone());
                if let Some(samples) = &samples {
                    verdicts = Some(Verdicts::of(samples, self.samples.observer(&subject)?)?);
                }
                self.judged(&subject, scenarios.as_ref())
            }
            // Continues the sentence "expected one that this host can use".
            Err(error) => Report::not_loaded(&format!("one that {error:#}")),
        };
        let warnings = verdicts.iter().flat_map(|verdicts| verdicts.warnings.clone());
        report.extend(Report {
            notes: warnings.chain(hint_at_printing(&self.file, &bytes)).collect(),
            ..Report::default()
        });
        if let Some(file) = &self.junit {
            let written = std::fs::write(file, harness::junit(&report));
            written.map_err(|error| {
                Usage(format!("cannot write the results, junit=`{}`: {error}", file.display()))
            })?;
        }
        let tested =
            Tested { samples: verdicts.as_ref(), ..Tested::new(&self.file, inspection.as_ref(), &report) };
        output.write("test", &tested, || {
            let title = inspection.as_ref().map(super::title);
            let report = report.to_string();
            let samples = verdicts.iter().flat_map(Verdicts::lines);
            title.into_iter().chain(report.lines().map(str::to_owned)).chain(samples).collect::<Vec<_>>()
        })?;
        let failed = tested.failed;
        let all = report.tests.len();
        anyhow::ensure!(failed == 0, "{failed} of {all} tests failed");
        anyhow::ensure!(report.is_success(), "no tests were run");
        let failures = verdicts.map_or(0, |verdicts| verdicts.failed);
        anyhow::ensure!(failures == 0, "the module failed on {failures} of the sample records");
        Ok(())
    }

    /// Loads the scenarios from all files and folders.
    fn scenarios(&self) -> Result<Option<Suite>, Usage> {
        let mut all: Option<Suite> = None;
        for path in &self.scenarios {
            let suite = harness::load(path).map_err(|error| Usage(error.to_string()))?;
            match &mut all {
                Some(all) => all.extend(suite),
                None => all = Some(suite),
            }
        }
        Ok(all)
    }

    fn judged(&self, subject: &Subject, scenarios: Option<&Suite>) -> Report {
        let mut report = Report::default();
        for suite in self.shipped() {
            report.extend(match suite {
                Shipped::Contract => harness::contract(subject, self.seed),
                Shipped::Kafka | Shipped::Kip320 => suite.run(subject),
            });
        }
        if self.suites.contains(&Choice::Retries) {
            report.extend(harness::retries(subject));
        }
        if let Some(scenarios) = scenarios {
            report.extend(harness::run_on(scenarios, subject));
        }
        report
    }

    /// Returns the selected suites without duplicates.
    fn shipped(&self) -> Vec<Shipped> {
        let mut suites = Shipped::ALL.to_vec();
        let unasked = self.suites.is_empty() && self.scenarios.is_empty();
        suites.retain(|suite| {
            let choice = match suite {
                Shipped::Contract => Choice::Contract,
                Shipped::Kafka => Choice::Kafka,
                Shipped::Kip320 => Choice::Kip320,
            };
            self.suites.contains(&choice)
                || self.suites.contains(&Choice::All)
                || (unasked && choice == Choice::Contract)
        });
        suites
    }
}

/// Returns a hint if an author's module in Rust has the code for printing, which writes nowhere in WebAssembly.
fn hint_at_printing(file: &Path, module: &[u8]) -> Option<String> {
    let has = |text| regex::bytes::Regex::new(text).is_ok_and(|sign| sign.is_match(module));
    let is_bundled = file.to_string_lossy().starts_with("bundled:");
    (!is_bundled && has(OF_KIT) && has(OF_PRINTING)).then(|| {
        "the module or one of its libraries has a `println!` or the like, whose output is discarded: log with `log.trace`, or in a rule with `verbatim_kit::rule::log`"
            .to_owned()
    })
}

impl<'a> Tested<'a> {
    fn new(file: &'a Path, inspection: Option<&'a Inspection>, report: &'a Report) -> Self {
        Self {
            file,
            name: inspection.map(|inspection| inspection.description.name.as_str()),
            version: inspection.map(|inspection| inspection.description.version.as_str()),
            sha256: inspection.map(|inspection| inspection.digest.to_string()),
            passed: report.passed(),
            failed: report.failed().count(),
            samples: None,
            report,
        }
    }
}
