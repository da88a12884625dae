//! `verbatim mirror`: copies topics from any Kafka cluster into a host, byte for byte, until it is stopped or, with
//! `--once`, everything is copied.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use clap::Args;
use tokio::time::{Interval, MissedTickBehavior, timeout};
use verbatim_admin::connect::{Bootstrap, Side};
use verbatim_mirror::inventory::Inventory;
use verbatim_mirror::metrics::MirrorMetrics;
use verbatim_mirror::mirror::state::{Event, Snapshot};
use verbatim_mirror::mirror::{self as library, MirrorError};
use verbatim_modules::Modules;
use verbatim_monitor::{Endpoint, MetricsSource};
use verbatim_net::server::Protection;

use super::budgets::Budgets;
use super::client::GlobalOptions;
use super::output::Output;
use super::signals::Signals;
use super::suspension::{self, Then};
use super::terminal;

mod bars;
pub(super) mod figures;
mod filter;
mod json;
mod lines;
mod modules;
mod plan;
mod replicas;
mod result;
mod settings;
mod strictness;

pub(super) use filter::StateFilter;
pub(super) use lines::counts;
use modules::Measured;
use settings::Settings;
pub(super) use settings::{EmbeddedMirror, MirrorOptions};

/// The interval between updates of the metrics.
pub(super) const MEASURE_INTERVAL: Duration = Duration::from_secs(1);
/// The label of a mirror without a name.
const METRICS_NAME: &str = "verbatim-mirror";
/// The interval between updates of the progress bars.
const DRAW_INTERVAL: Duration = Duration::from_millis(500);
/// The time that the last look and writes in flight may take after a signal.
const STOP_MAX: Duration = Duration::from_secs(20);
/// The minimum interval between two deliberate signals.
const SIGNALS_APART: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
pub(super) struct Mirror {
    #[command(flatten)]
    options: MirrorOptions,
    #[command(flatten)]
    budgets: Budgets,
}

impl Mirror {
    pub(super) fn run(
        self,
        file: MirrorOptions,
        budgets: Budgets,
        target: GlobalOptions<'_>,
        output: Output,
    ) -> anyhow::Result<()> {
        let mut settings = self.options.or(file).settings(target)?;
        let modules = std::mem::take(&mut settings.modules).load(
            &mut settings.config.target_config,
            self.budgets.or(budgets),
            settings.dry_run,
        )?;
        // A host refuses the outdated writes to exact copies itself.
        let is_direct = settings.config.target_config.direct().is_some();
        let _watch = is_direct.then(|| suspension::watch(Then::Reconnect, settings.dry_run)).transpose()?;
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
        let runtime = runtime.context("cannot start the runtime")?;
        let ended = runtime.block_on(async {
            if settings.dry_run {
                return plan::show(&settings.config, settings.is_strict, output).await;
            } else if settings.is_strict {
                strictness::check_start(&settings.config).await?;
            }
            match modules {
                Some(loaded) => loaded.control(|modules| copy(settings, Some(modules), output)).await,
                None => copy(settings, None, output).await,
            }
        });
        // Operations that are still in progress are abandoned.
        runtime.shutdown_background();
        ended
    }
}

/// A presentation of a mirror's events and progress.
trait View {
    /// Shows an event.
    fn event(&mut self, event: &Event) -> anyhow::Result<()>;
    /// Shows the progress; called periodically.
    fn update(&mut self, snapshot: &Snapshot, inventory: &Inventory) -> anyhow::Result<()>;
    /// Shows the final state.
    fn end(&mut self, snapshot: &Snapshot, inventory: &Inventory) -> anyhow::Result<()>;
}

async fn copy(settings: Settings, modules: Option<Arc<Modules>>, output: Output) -> anyhow::Result<()> {
    let mut signals = Signals::new()?;
    let is_terminal = terminal::shows_results();
    let (mut view, interval): (Box<dyn View>, _) = match output {
        Output::Json => (Box::new(json::Json::new()), settings.report_interval),
        Output::Text if is_terminal => (Box::new(bars::Bars::new()), DRAW_INTERVAL),
        Output::Text => (Box::new(lines::Lines::new()), settings.report_interval),
    };
    let figures = Arc::<MirrorMetrics>::default();
    let endpoint = match settings.metrics_listen {
        Some(address) => Some(
            serve_metrics(
                address,
                settings.metrics_protection,
                Arc::new(Measured(Arc::clone(&figures), modules)),
            )
            .await?,
        ),
        None => None,
    };
    let once = settings.config.once;
    let is_direct = settings.config.target_config.direct().is_some();
    let target = Bootstrap::of(&settings.config.target, Side::TARGET);
    let mut mirror = library::Mirror::start(settings.config);
    let measured = endpoint.is_some().then_some(&*figures);
    let is_interrupted = follow(&mut mirror, &mut *view, interval, measured, &mut signals).await?;
    let ended = mirror.ended().await;
    let snapshot = mirror.snapshot();
    let inventory = mirror.inventory();
    // Other errors end a mirror before it has anything to show.
    if matches!(ended, Ok(_) | Err(MirrorError::Security { .. }))
        && (ended.is_ok() || !snapshot.partitions.is_empty())
    {
        view.end(&snapshot, &inventory)?;
    }
    ended.map_err(|error| anyhow::anyhow!(Side::explain_mirror(&error)))?;
    result::judge(&snapshot, &inventory, once)?;
    if !once {
        return Ok(());
    }
    if settings.is_strict {
        strictness::check_end(&inventory.dangers())?;
    }
    anyhow::ensure!(!is_interrupted, "stopped before all replicas were checked; run the command again");
    if is_direct {
        // The brokers have replicated each write before they acknowledged it.
        return Ok(());
    }
    if let Some(text) = result::waiting_consumers(&snapshot) {
        terminal::print_message(&text);
    }
    tokio::select! {
        replicated = replicas::in_sync(&target, &snapshot) => replicated,
        name = signals.next() => anyhow::bail!("{name}: stopped before all replicas were in sync; see `verbatim cluster status`"),
    }
}

/// Shows the events and the progress of a mirror until it has ended. Returns true if a signal has ended it.
async fn follow(
    mirror: &mut library::Mirror,
    view: &mut dyn View,
    interval: Duration,
    figures: Option<&MirrorMetrics>,
    signals: &mut Signals,
) -> anyhow::Result<bool> {
    let mut updates = every(interval);
    let mut measures = every(MEASURE_INTERVAL);
    updates.reset();
    loop {
        tokio::select! {
            event = mirror.event() => match event {
                Some(event) => view.event(&event)?,
                None => return Ok(false),
            },
            _ = updates.tick() => view.update(&mirror.snapshot(), &mirror.inventory())?,
            _ = measures.tick(), if figures.is_some() => figures.iter().for_each(|figures| figures.set(METRICS_NAME, mirror)),
            name = signals.next() => {
                tracing::info!("{name}: stopping gracefully; send a second signal to stop immediately");
                break;
            }
        }
    }
    mirror.finish();
    let rest = async {
        while let Some(event) = mirror.event().await {
            view.event(&event)?;
        }
        Ok(true)
    };
    tokio::select! {
        ended = timeout(STOP_MAX, rest) => ended.ok().context(
            "the target does not answer; writes in flight may or may not have been applied",
        )?,
        name = another(signals) => anyhow::bail!("{name}: stopped immediately; writes in flight may or may not have been applied"),
    }
}

/// Returns the next deliberate signal. Some programs send the first one twice.
pub(super) async fn another(signals: &mut Signals) -> &'static str {
    let begun = Instant::now();
    loop {
        let name = signals.next().await;
        if begun.elapsed() >= SIGNALS_APART {
            return name;
        }
    }
}

pub(super) async fn serve_metrics(
    address: SocketAddr,
    protection: Protection,
    measured: Arc<dyn MetricsSource>,
) -> anyhow::Result<Endpoint> {
    let endpoint = Endpoint::bind(address, protection, measured).await;
    let endpoint = endpoint
        .with_context(|| format!("cannot listen on the metrics address, metrics-listen=`{address}`"))?;
    tracing::info!(address = %endpoint.address(), "serving metrics");
    Ok(endpoint)
}

/// Returns ticks that start immediately and skip missed ones.
pub(super) fn every(interval: Duration) -> Interval {
    let mut ticks = tokio::time::interval(interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    ticks
}
