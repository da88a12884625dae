//! `verbatim migrate`: moves topics and groups to another cluster, or back, in one terminal.

mod ending;
mod options;
mod page;
mod progress;
mod results;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use tokio::sync::mpsc::{Receiver, channel};
use verbatim_admin::migration::{Migration, MigrationConfig, Phase, Plan, Report, Stopped};
use verbatim_monitor::Endpoint;
use verbatim_net::server::Protection;
use verbatim_protocol::files::lines_within;

use super::client::{FurtherNames, GlobalOptions, NamedProperties};
use super::mirror::{another, every, serve_metrics};
use super::output::Output;
use super::progress::of_plan;
use super::remedies::Invocation;
use super::serve::raise_open_files;
use super::signals::Signals;
use super::suspension::{self, Then};
use ending::Consent;
use options::MigrateOptions;
use page::Page;
use progress::{Progress, Role};

/// The interval between two updates of the progress.
const INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, Args)]
pub(super) struct Migrate {
    /// Confirm the cut-over or --finish in advance; the cut-over begins when the copies are ready
    #[arg(long)]
    yes: bool,
    /// Only check everything, and show the plan; changes nothing
    #[arg(long, conflicts_with = "abort")]
    dry_run: bool,
    /// Also try every step of direct copies on scratch topics, and end after that
    #[arg(long, conflicts_with_all = ["abort", "dry_run"])]
    rehearse: bool,
    /// Undo a migration that was interrupted before the promotion
    #[arg(long, conflicts_with_all = ["save_stranded", "replace", "wave"])]
    abort: bool,
    /// End a complete migration: remove Verbatim's topics and groups from both clusters, and keep the rules
    #[arg(long, conflicts_with_all = ["abort", "rehearse", "keep_standby", "save_stranded", "replace", "wave"])]
    finish: bool,
    /// After the cut-over, keep running and copy all new records back, so that returning takes seconds
    #[arg(long)]
    keep_standby: bool,
    #[command(flatten)]
    options: MigrateOptions,
}

/// The resources of the command that outlast one migration.
struct Terminal {
    output: Output,
    page: Arc<Page>,
    signals: Signals,
}

impl Migrate {
    /// Returns the options that have the meaning of the global ones here.
    pub(super) fn further_names(&self) -> FurtherNames {
        let properties = self.options.target_command_config.clone();
        FurtherNames { source: None, properties: NamedProperties::new("target-command-config", properties) }
    }

    pub(super) fn run(self, target: GlobalOptions<'_>, output: Output) -> anyhow::Result<()> {
        let mut config = self.options.config(target)?;
        let metrics = self.options.metrics()?;
        config.accepts_standby = self.keep_standby;
        raise_open_files();
        let _watch = suspension::watch(Then::End, self.dry_run)?;
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .enable_all()
            .build()
            .context("cannot start the runtime")?;
        let ended = runtime.block_on(async {
            let mut terminal = Terminal { output, page: Arc::default(), signals: Signals::new()? };
            let ends_early = self.dry_run || self.rehearse || self.abort || self.finish;
            let _endpoint = match metrics.filter(|_| !ends_early) {
                Some((address, protection)) => Some(terminal.serve(address, protection).await?),
                None => None,
            };
            self.migrate(config, &mut terminal).await
        });
        // Requests to brokers that do not answer are abandoned.
        runtime.shutdown_background();
        ended.map_err(|error| Invocation::own().fail(error, output))
    }

    async fn migrate(&self, config: MigrationConfig, terminal: &mut Terminal) -> anyhow::Result<()> {
        let migration = Migration::new(config.clone());
        if self.finish {
            return self.end(&migration, terminal).await;
        } else if self.abort {
            let mut report = terminal.unless_stopped(migration.abort()).await??;
            report.notes.extend(self.options.unused_page("--abort"));
            return results::report(&report, false, terminal.output);
        }
        let mut plan = terminal.unless_stopped(of_plan(migration.check())).await?;
        if !self.dry_run {
            terminal.unless_stopped(of_plan(migration.rehearse(&mut plan))).await?;
        }
        plan.notes.extend(self.unused(&plan));
        if self.rehearse && plan.rehearsed.is_some() && !plan.unknown.is_empty() {
            plan.problems.push("the rehearsal is incomplete; remove the cause that the notes name, or migrate without knowing".to_owned());
        }
        if config.is_back && plan.problems.iter().any(|problem| problem.contains("--target-config")) {
            plan.notes.push(format!(
                "warning: --back ignores --target-config, so set such values on the topics at {}",
                plan.source
            ));
        }
        results::plan(&plan, terminal.output)?;
        let role = if self.yes || !plan.has_cut_over() { Role::Confirmed } else { Role::Asking };
        if self.dry_run || self.rehearse {
            // The command would complete an earlier cut-over, and then fail.
            ensure!(
                !config.is_strict || plan.dangers.is_empty(),
                "--strict does not accept this: {}",
                plan.dangers.join("; ")
            );
            return Ok(());
        } else if role == Role::Confirmed {
            migration.confirm();
        }
        let had_moved = plan.live.iter().flat_map(|live| &live.wave).any(|wave| wave.has_moved);
        let report = terminal.follow(&migration, plan, role).await?;
        results::report(&report, had_moved, terminal.output)?;
        if self.keep_standby { standby(config, terminal).await } else { Ok(()) }
    }

    async fn end(&self, migration: &Migration, terminal: &mut Terminal) -> anyhow::Result<()> {
        let consent = match (self.dry_run, self.yes) {
            (true, _) => Consent::DryRun,
            (false, true) => Consent::Confirmed,
            (false, false) => Consent::Asking,
        };
        let response = async { responses().recv().await };
        let finished = ending::finish(migration, consent, response, terminal.output);
        terminal.unless_stopped(finished).await?
    }

    /// Returns a warning for the options that have no effect with this plan.
    fn unused(&self, plan: &Plan) -> Vec<String> {
        if !plan.problems.is_empty() {
            return Vec::new();
        }
        let mut all = self.options.unused(plan, self.keep_standby);
        if self.dry_run || self.rehearse {
            all.extend(self.options.unused_page(if self.rehearse { "--rehearse" } else { "--dry-run" }));
        }
        if self.rehearse && plan.rehearsed.is_none() {
            all.push(
                "warning: --rehearse only shows the plan, because no direct copy remains to be made"
                    .to_owned(),
            );
        }
        all
    }
}

/// Runs the migration in the other direction without ever confirming it.
async fn standby(config: MigrationConfig, terminal: &mut Terminal) -> anyhow::Result<()> {
    let migration = Migration::new(config.into_standby());
    let plan = terminal.unless_stopped(migration.check()).await?;
    ensure!(
        plan.problems.is_empty(),
        "the topics have moved, but {} cannot follow them: {}",
        plan.target,
        plan.problems.join("; ")
    );
    match terminal.follow(&migration, plan, Role::Standby).await {
        Err(error) if !error.is::<Stopped>() => {
            Err(error.context("the topics have moved, but the standby has ended"))
        }
        _ => Ok(()),
    }
}

impl Terminal {
    async fn serve(&self, address: SocketAddr, protection: Protection) -> anyhow::Result<Endpoint> {
        let endpoint = serve_metrics(address, protection, self.page.clone()).await?;
        let address = endpoint.address();
        self.output.write("status-page", &serde_json::json!({ "address": address }), || {
            format!("The status page is at {address}.")
        })?;
        Ok(endpoint)
    }

    async fn unless_stopped<T>(&mut self, work: impl Future<Output = T>) -> anyhow::Result<T> {
        tokio::select! {
            done = work => Ok(done),
            name = self.signals.next() => bail!("{name}: stopped; the same command continues"),
        }
    }

    /// Shows the progress of a migration, and passes on signals and the operator's confirmation.
    async fn follow(&mut self, migration: &Migration, plan: Plan, role: Role) -> anyhow::Result<Report> {
        let mut progress = Progress::new(self.output, role, &plan);
        let mut responses = (role == Role::Asking).then(responses);
        let mut run = migration.run(plan);
        let mut status = migration.status();
        let mut ticks = every(INTERVAL);
        let mut is_stopping = false;
        let mut phase = Phase::Checking;
        loop {
            let signal = async {
                if is_stopping { another(&mut self.signals).await } else { self.signals.next().await }
            };
            let response = async { responses.as_mut()?.recv().await };
            let has_responses = progress.asks();
            tokio::select! {
                ended = &mut run => {
                    // The last phase may have been shorter than the interval.
                    let last = status.borrow().clone();
                    return if ended.is_ok() { progress.show(&last).and(ended) } else { ended };
                }
                name = signal => {
                    ensure!(!is_stopping, "{name}: stopped immediately; the same command continues");
                    is_stopping = true;
                    migration.stop();
                    continue;
                }
                response = response, if has_responses => if progress.answered(response.as_deref()) {
                    migration.confirm();
                },
                _ = ticks.tick() => {}
                () = async { drop(status.wait_for(|status| status.phase != phase).await) } => {}
            }
            let current = status.borrow().clone();
            phase = current.phase;
            self.page.set(&current, role);
            if let Err(error) = progress.show(&current) {
                // The migration must still lift its fence.
                migration.stop();
                return run.await.and(Err(error));
            }
        }
    }
}

/// Returns the lines that the operator types.
fn responses() -> Receiver<String> {
    let (sender, receiver) = channel(1);
    // A thread that waits for input does not keep the process alive.
    std::thread::spawn(move || {
        let mut lines =
            lines_within(std::io::stdin().lock(), 1).map_while(|line| String::from_utf8(line.ok()?).ok());
        lines.try_for_each(|line| sender.blocking_send(line))
    });
    receiver
}
