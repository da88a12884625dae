//! `verbatim verify`: compares topics of two clusters batch by batch, and reports the first difference.

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::Context as _;
use clap::Args;
use regex::Regex;
use verbatim_admin::connect::{Side, brokers, reach};
use verbatim_mirror::verify::{Options, Verification, Verifier};
use verbatim_modules::{DirectAdmission, Modules};

use super::budgets::Budgets;
use super::client::GlobalOptions;
use super::output::{Output, print_error};
use super::progress::{self, Line};
use super::text;

mod report;
mod settings;

pub(super) use settings::VerifyOptions;

/// The exit code if the comparison could not be completed.
const UNDECIDED: u8 = 2;
/// The attempts of a request in a cluster with several brokers. They take 30 seconds, in which a failed leader is replaced.
const FAILOVER_ATTEMPTS: u32 = 20;

#[derive(Debug, Args)]
pub(super) struct Verify {
    #[command(flatten)]
    options: VerifyOptions,
}

impl Verify {
    /// Returns exit code 0 if nothing is missing, 1 if something is, 2 if this could not be determined.
    pub(super) fn run(
        self,
        file: VerifyOptions,
        of_target: GlobalOptions<'_>,
        output: Output,
    ) -> anyhow::Result<ExitCode> {
        let options = self.options.or(file);
        let by_records = options.records;
        let masks = options.require_masked.then(|| masks(options.registry_config.clone())).transpose()?;
        let exclude = options.exclude()?;
        let (options, first) = options.options(of_target)?;
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
        let runtime = runtime.context("cannot start the runtime")?;
        let found = runtime.block_on(verify(options, first, &exclude, by_records, masks.as_ref()));
        // Fetches that are still in progress are abandoned.
        runtime.shutdown_background();
        match found {
            Ok(found) => {
                output.write("comparison", &report::Json::of(&found), || report::text(&found))?;
                Ok(ExitCode::from(found.exit_code()))
            }
            Err(error) => {
                print_error(&error);
                Ok(ExitCode::from(UNDECIDED))
            }
        }
    }
}

/// Loads the bundled modules that mask.
fn masks(login: Option<PathBuf>) -> anyhow::Result<DirectAdmission> {
    let mut modules = Modules::open(&Budgets::default().config_with(None, login)?)?;
    for name in ["redact", "schema-registry"] {
        modules.add_file(name, format!("bundled:{name}").as_ref())?;
    }
    Ok(DirectAdmission::new(Arc::new(modules)))
}

async fn verify(
    mut options: Options,
    first: Side,
    exclude: &[Regex],
    by_records: bool,
    masks: Option<&DirectAdmission>,
) -> anyhow::Result<Verification> {
    // Invalid options are reported before any connection.
    Verifier::new(options.clone())?;
    let clusters = [Some(&mut options.source), options.target.as_mut()].into_iter().flatten();
    for (cluster, side) in clusters.zip([first, Side::TARGET]) {
        let listed = brokers(&reach(cluster, side).await?).await;
        if listed.is_ok_and(|listed| listed.brokers.len() > 1) {
            cluster.attempts_max = cluster.attempts_max.max(FAILOVER_ATTEMPTS);
        }
    }
    let verifier = Verifier::new(options)?.exclude(exclude);
    let verifier = if by_records { verifier.by_records() } else { verifier };
    let verifying =
        masks.map_or_else(|| verifier.verification(), |masks| verifier.verification_of_masks(masks));
    Ok(progress::beside(verifying, || describe(&verifier)).await?)
}

fn describe(verifier: &Verifier) -> Line {
    let progress = verifier.progress();
    let text = format!(
        "partitions {} of {}, {} read",
        progress.partitions_done,
        progress.partitions,
        text::bytes(progress.bytes)
    );
    Line { percent: Some(text::percent(progress.offsets, progress.offsets_total)), text }
}
