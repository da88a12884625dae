//! Makes the topics that a returning wave leaves behind copies again, so that a running mirror resumes them.

use std::time::Duration;

use anyhow::{anyhow, bail};
use tokio::time::{Instant, sleep};
use verbatim_mirror::mirror::{Mirror, MirrorConfig};
use verbatim_switch::{CutOver, Movement};

use crate::migration::clusters::{Client, Clusters, named, patterns};
use crate::migration::config::MigrationConfig;
use crate::migration::report::Report;

const INTERVAL: Duration = Duration::from_millis(200);
const PATIENCE: Duration = Duration::from_secs(60);

/// After a return, turns the topics that the wave has left into copies. Returns the problem if that fails.
pub(in crate::migration) async fn resume_copies(
    config: &MigrationConfig,
    Clusters { source, .. }: &Clusters,
) -> Option<String> {
    let movement = returned(config)?;
    if movement.topics.is_empty() || !source.copies.has_mirror().await {
        return None;
    }
    let error = convert(config, source, movement).await.err()?;
    Some(format!(
        "the wave has returned, but the mirror does not copy its topics to {}: {error:#}; repeat the command",
        source.address()
    ))
}

/// Lets the next `--back` return the wave before this one. While there are problems, it repeats this return instead.
pub(in crate::migration) async fn complete(
    config: &MigrationConfig,
    cut_over: &CutOver,
    report: &mut Report,
) {
    let Some(movement) = returned(config) else { return };
    if report.problems.is_empty()
        && let Err(error) = cut_over.complete_return().await
    {
        report.problems.push(format!(
            "the wave has returned, but this may not be recorded: {error:#}; repeat the command with --wave {}",
            movement.number
        ));
    }
}

fn returned(config: &MigrationConfig) -> Option<&Movement> {
    config.part.as_ref().map(|part| &part.movement).filter(|movement| movement.is_return())
}

async fn convert(config: &MigrationConfig, left: &Client, movement: &Movement) -> anyhow::Result<()> {
    let topics = Vec::from_iter(movement.topics.iter().map(String::as_str));
    let mut forward = MirrorConfig::new(config.mirror.target.clone(), config.mirror.source.clone());
    let mut direct = config.direct().cloned().unwrap_or_default();
    direct.continues_existing = true;
    direct.skips_purged = true;
    forward.topics = patterns(topics.iter().copied());
    forward.target_config.set_direct(direct);
    let mirror = Mirror::start(forward);
    let begun = Instant::now();
    let converted = async {
        loop {
            let described = left.with_address(left.copies.describe(&topics).await)?;
            let is_copy = |topic: &&str| described.get(*topic).is_some_and(|copy| copy.promoted_at.is_none());
            let rest = Vec::from_iter(topics.iter().copied().filter(|topic| !is_copy(topic)));
            let stopped = mirror.snapshot().problems().into_iter().find(|one| one.state.is_stopped());
            if rest.is_empty() {
                return Ok(());
            } else if let Some(problem) = stopped {
                return Err(anyhow!("{problem}"));
            } else if begun.elapsed() > PATIENCE {
                bail!("{} has not become a copy again", named(&rest));
            }
            sleep(INTERVAL).await;
        }
    };
    let converted = converted.await;
    mirror.stop().await;
    converted
}
