//! Narrows a migration to the topics and groups of one wave. The remaining steps then treat it like any other.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::ensure;
use verbatim_switch::{CutOver, Movement, WaveRequest};

use crate::migration::clusters::{Clusters, patterns};
use crate::migration::config::{LiveOptions, MigrationConfig, Part};
use crate::migration::groups;
use crate::migration::order::ChosenWave;
use crate::migration::plan::Plan;
use crate::migration::wave_choice::WaveChoice;

/// Finds out what a live migration moves. Also returns its configuration, unless that is all applications at once.
pub(in crate::migration) async fn choose(
    config: &MigrationConfig,
    clusters: &Clusters,
    options: LiveOptions,
) -> anyhow::Result<(CutOver, Option<MigrationConfig>)> {
    let whole = &config.mirror;
    let mut cut_over = CutOver::new(&whole.source, &whole.target, options.hold);
    let request = WaveRequest {
        wave: config.wave.as_ref().map(WaveChoice::for_switch),
        is_back: config.is_back,
        mirror: whole,
    };
    let Some(movement) = cut_over.choose(&request).await? else { return Ok((cut_over, None)) };
    check(config, &movement)?;
    let Clusters { source, target } = clusters;
    let mut readers = source.with_address(groups::read(&source.cluster, &whole.groups, false).await)?;
    readers.retain(|_, group| group.reads(|topic| movement.topics.contains(topic)));
    let mut own = MigrationConfig { allows_split_groups: true, ..config.clone() };
    // A mirror respects the target's own commits. Here they are outdated, even if they are higher, so the hold replaces them.
    let present = target.with_address(groups::read(&target.cluster, &whole.groups, false).await)?;
    let is_mirrored =
        |id: &&String| movement.groups.contains(*id) && present.get(*id).is_none_or(|group| group.is_share);
    own.mirror.groups = patterns(readers.keys().filter(is_mirrored).map(String::as_str));
    verbatim_switch::respect_waves(&mut own.mirror);
    if movement.is_last() {
        // The last wave also takes the topics that are created until the cut-over.
        own.mirror.exclude.extend(patterns(movement.target_topics.iter().map(String::as_str)));
    } else {
        own.mirror.topics = patterns(movement.topics.iter().map(String::as_str));
        own.mirror.exclude = Vec::new();
    }
    own.accepts_standby |= movement.is_return() && movement.is_done;
    own.part =
        Some(Arc::new(Part { movement, whole: whole.clone(), readers: readers.into_keys().collect() }));
    Ok((cut_over, Some(own)))
}

fn check(config: &MigrationConfig, movement: &Movement) -> anyhow::Result<()> {
    ensure!(
        !config.accepts_standby || movement.is_last(),
        "--keep-standby works only with the last wave, because a mirror copies in the other direction until then; omit it"
    );
    let is_expected = |name: &&String| config.wave.iter().any(|wave| wave.expects_to_have_seen(name));
    let unknown = Vec::from_iter(movement.unseen.iter().filter(is_expected));
    ensure!(
        unknown.is_empty() || movement.is_done || movement.is_return(),
        "no gateway has seen the application {}; --dry-run without --wave lists the names; for one that has not run yet, write application:NAME",
        verbatim_protocol::names::all_of(&unknown)
    );
    Ok(())
}

/// Adds what the operator must know about the wave.
pub(in crate::migration) fn describe(movement: &Movement, plan: &mut Plan) {
    let listed =
        |names: &BTreeSet<String>| (!names.is_empty()).then(|| verbatim_protocol::names::all_of(names));
    let to = plan.target.clone();
    plan.left_behind.retain(|left| !left.has_source);
    plan.groups = Vec::from_iter(&movement.groups | &plan.groups.drain(..).collect());
    if let Some(live) = &mut plan.live {
        live.wave = Some(ChosenWave::new(movement));
    }
    if movement.is_done || movement.is_return() {
        return;
    }
    if let Some(names) = listed(&movement.unseen) {
        plan.warn(format!("no gateway has seen {names} read or write yet, so check the spelling; its new groups, topics and transactional ids will be at {to}"));
    }
}

/// Returns the operator's tasks while some applications use the old cluster.
pub(in crate::migration) fn tasks(movement: &Movement, plan: &Plan) -> Vec<String> {
    let old = if movement.is_return() { &plan.target } else { &plan.source };
    let number = movement.number;
    let mut tasks = Vec::new();
    if !movement.is_return() || number > 1 {
        tasks.push(format!(
            "Keep {old} running until the last wave, and keep all applications on the gateways."
        ));
    }
    tasks.push(match movement.is_return() {
        true => "To move the applications again, repeat the command without --back.".to_owned(),
        false => format!(
            "Move the next wave with --wave {}, or all the rest without --wave. With --back instead, the latest wave returns.",
            number + 1
        ),
    });
    tasks
}
