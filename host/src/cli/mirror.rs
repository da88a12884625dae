//! `verbatim mirror`: copies topics from any Kafka cluster into a host, byte for byte, until it is stopped or, with
//! `--once`, everything is copied.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use clap::Args;
use tokio::time::{Interval, MissedTickBehavior, timeout};
use verbatim::broker::metrics::Endpoint;
use verbatim::mirror::mirror as library;
use verbatim::mirror::mirror::state::{Event, PartitionStatus, Snapshot, State};
use verbatim::wire::server::Protection;

use super::client::Bootstrap;
use super::output::Output;
use super::signals::Signals;
use super::terminal;

mod bars;
mod figures;
mod filter;
mod json;
mod lines;
mod metrics;
mod plan;
mod replicas;
mod settings;
mod status;

pub(super) use filter::StateFilter;
pub(super) use metrics::{Figures, Place};
use settings::Settings;
pub(super) use settings::{EmbeddedMirror, MirrorOptions, cluster};

/// The interval between updates of the metrics.
pub(super) const MEASURE_INTERVAL: Duration = Duration::from_secs(1);
/// The label of a mirror without a name.
const METRICS_NAME: &str = "verbatim-mirror";
/// The interval between updates of the progress bars.
const DRAW_INTERVAL: Duration = Duration::from_millis(500);
/// The time that writes in flight may take after a signal.
const STOP_MAX: Duration = Duration::from_secs(15);
/// The minimum interval between two deliberate signals.
const SIGNALS_APART: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
pub(super) struct Mirror {
    #[command(flatten)]
    options: MirrorOptions,
}

impl Mirror {
    pub(super) fn run(
        self,
        file: MirrorOptions,
        bootstrap: &Bootstrap,
        output: Output,
    ) -> anyhow::Result<()> {
        let mut settings = self.options.or(file).settings(&bootstrap.address)?;
        settings.config.target.client.security = bootstrap.security.clone();
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
        let runtime = runtime.context("cannot start the runtime")?;
        let ended = runtime.block_on(async {
            if settings.dry_run {
                plan::show(&settings.config, output).await
            } else {
                copy(settings, output).await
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
    fn update(&mut self, snapshot: &Snapshot) -> anyhow::Result<()>;
    /// Shows the final state.
    fn end(&mut self, snapshot: &Snapshot) -> anyhow::Result<()>;
}

/// The reason for which a mirror ended.
enum End {
    ByItself,
    Requested,
}

async fn copy(settings: Settings, output: Output) -> anyhow::Result<()> {
    let mut signals = Signals::new()?;
    let is_terminal = terminal::shows_results();
    let (mut view, interval): (Box<dyn View>, _) = match output {
        Output::Json => (Box::new(json::Json::new()), settings.report_interval),
        Output::Text if is_terminal => (Box::new(bars::Bars::new()), DRAW_INTERVAL),
        Output::Text => (Box::new(lines::Lines::new()), settings.report_interval),
    };
    let figures = Arc::<Figures>::default();
    let endpoint = match settings.metrics_listen {
        Some(address) => {
            Some(serve_metrics(address, settings.metrics_protection, Arc::clone(&figures)).await?)
        }
        None => None,
    };
    let once = settings.config.once;
    let target = Bootstrap {
        address: settings.config.target.bootstrap.join(","),
        security: settings.config.target.client.security.clone(),
    };
    let mut mirror = library::Mirror::start(settings.config);
    let mut updates = every(interval);
    updates.reset();
    let mut measures = every(MEASURE_INTERVAL);
    let end = loop {
        tokio::select! {
            event = mirror.event() => match event {
                Some(event) => view.event(&event)?,
                None => break End::ByItself,
            },
            _ = updates.tick() => view.update(&mirror.snapshot())?,
            _ = measures.tick(), if endpoint.is_some() => figures.set(METRICS_NAME, mirror.snapshot()),
            name = signals.next() => {
                tracing::info!("{name}: stopping gracefully; send a second signal to stop immediately");
                break End::Requested;
            }
        }
    };
    let snapshot = match end {
        End::ByItself => mirror.ended().await?,
        End::Requested => tokio::select! {
            stopped = timeout(STOP_MAX, mirror.stop()) => stopped.ok().context(
                "the destination does not answer; writes in flight may or may not have been applied",
            )?,
            name = another(&mut signals) => {
                anyhow::bail!("{name}: stopped immediately; writes in flight may or may not have been applied")
            }
        },
    };
    view.end(&snapshot)?;
    let is_whole = once && matches!(end, End::ByItself);
    judge(&snapshot, is_whole)?;
    if !is_whole {
        return Ok(());
    }
    tokio::select! {
        replicated = replicas::in_sync(&target, &snapshot) => replicated,
        name = signals.next() => {
            tracing::info!("{name}: stopped before all replicas were in sync");
            Ok(())
        }
    }
}

/// Returns the next deliberate signal. Some programs send the first one twice.
async fn another(signals: &mut Signals) -> &'static str {
    let begun = Instant::now();
    loop {
        let name = signals.next().await;
        if begun.elapsed() >= SIGNALS_APART {
            return name;
        }
    }
}

async fn serve_metrics(
    address: SocketAddr,
    protection: Protection,
    figures: Arc<Figures>,
) -> anyhow::Result<Endpoint> {
    let endpoint = Endpoint::bind(address, protection, figures).await;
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

/// Returns an error if a partition requires an operator. If everything was to be copied, also returns an error if a
/// partition is not.
fn judge(snapshot: &Snapshot, whole: bool) -> anyhow::Result<()> {
    let is_bad = |status: &&PartitionStatus| {
        status.state.is_stopped() || (whole && !matches!(status.state, State::CaughtUp | State::Paused))
    };
    let bad: Vec<&PartitionStatus> = snapshot.partitions.iter().filter(is_bad).collect();
    if let Some(first) = bad.first() {
        let (count, all) = (bad.len(), snapshot.partitions.len());
        anyhow::bail!("{count} of {all} partitions are not copied; {}", lines::state(first));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::figures::tests::status;
    use super::*;

    #[test]
    fn partitions_that_are_not_copied_cause_a_failure() {
        let of = |states: &[State]| Snapshot {
            partitions: (0..).zip(states).map(|(index, state)| status("a", index, *state)).collect(),
            ..Snapshot::default()
        };
        let good = of(&[State::CaughtUp, State::Paused]);
        let midway = of(&[State::CaughtUp, State::Mirroring, State::Waiting]);
        let stopped = of(&[State::CaughtUp, State::SourceDataLost]);
        assert!(judge(&good, true).is_ok() && judge(&good, false).is_ok() && judge(&midway, false).is_ok());
        for (snapshot, whole, expected) in [
            (&midway, true, "2 of 3 partitions are not copied; a-1 is mirroring at 90"),
            (&stopped, true, "1 of 2 partitions are not copied; a-1 is source-data-lost"),
            (&stopped, false, "1 of 2"),
        ] {
            let error = judge(snapshot, whole).err().map(|error| error.to_string()).unwrap_or_default();
            assert!(error.contains(expected), "{error}");
        }
    }
}
