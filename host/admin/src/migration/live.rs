//! The parts of a plan and of a report that concern the gateways and their running clients.

use std::collections::BTreeSet;

use anyhow::Context as _;
use verbatim_mirror::selection::Selection;
use verbatim_protocol::names::GATEWAYS_TOPIC;
use verbatim_switch::{Client, CutOver, Scope};

use super::clusters::named;
use super::config::{LiveOptions, MigrationConfig};
use super::plan::{Change, ChangeKind, GatewayClient, LivePlan, Plan, Step};
use super::report::Report;
use super::roles::Roles;
use super::waves::Wave;
use crate::patience::Patience;

pub(super) fn scope(config: &MigrationConfig, topics: BTreeSet<String>, readers: BTreeSet<String>) -> Scope {
    Scope {
        topics,
        readers,
        excluded: Selection::new(&config.mirror.exclude, &[]),
        groups: Selection::new(&config.mirror.groups, &[]),
    }
}

pub(super) async fn check(config: &MigrationConfig, roles: &Roles, plan: &mut Plan) -> anyhow::Result<()> {
    let pending = BTreeSet::from_iter(plan.pending().into_iter().map(str::to_owned));
    let Some(options) = config.live else {
        if roles.unselected.contains(GATEWAYS_TOPIC) && !pending.is_empty() && !config.is_standby {
            let gateways =
                CutOver::new(&config.mirror.source, &config.mirror.target, LiveOptions::default().hold);
            let awaiting = gateways.awaiting_switch().await.context(
                "it is unknown whether clients of gateways use these topics; remove the cause, and repeat the command",
            )?;
            let used = Vec::from_iter(&awaiting & &pending);
            anyhow::ensure!(
                used.is_empty(),
                "the clients of gateways would go on using {} at {}; add --direct --live, or stop the gateways",
                named(&used),
                plan.source
            );
            plan.warn(format!("without --live, any gateways of {} go on forwarding to it", plan.source));
        }
        return Ok(());
    };
    anyhow::ensure!(
        plan.is_direct && LiveOptions::HOLDS.contains(&options.hold),
        "a live migration needs direct copies, and a hold of 1 to 25 seconds"
    );
    if pending.is_empty() && !plan.problems.is_empty() {
        return Ok(());
    }
    let cut_over = CutOver::new(&config.mirror.source, &config.mirror.target, options.hold);
    // A topic with another problem is not missing from the selection.
    let refused = plan.with(&[Step::Refuse]).into_iter().map(str::to_owned);
    let scope =
        scope(config, pending.into_iter().chain(refused).collect(), plan.groups.iter().cloned().collect());
    let found = cut_over.plan(&scope).await?;
    let clients = found.clients.into_iter().map(|Client { principal, client_id, host }| GatewayClient {
        principal,
        client_id,
        host,
    });
    let (clients, pause_ms) =
        (clients.collect(), found.pause.and_then(|pause| pause.as_millis().try_into().ok()));
    plan.live = Some(LivePlan {
        gateways: found.gateways,
        clients,
        bypassing: found.bypassing,
        pause_ms,
        waves: found.waves.waves.into_iter().map(Wave::new).collect(),
        observed_ms: found.waves.observed_ms,
    });
    // A job that uses the times of its events writes old timestamps in a healthy transaction.
    plan.positions
        .hanging
        .retain(|(of, open)| found.foreign_transactions.contains(&(of.clone(), open.first_offset)));
    plan.problems.extend(found.problems);
    plan.waits_for.extend(found.waits);
    plan.notes.extend(found.notes);
    plan.cut_over = Some(cut_over);
    if !scope.topics.is_empty() {
        if !config.mirror.acls && !config.is_back && !config.mirror.target.client.security.is_anonymous() {
            plan.notes.push(format!("warning: the cut-over is refused if the clients lack permissions at {} by then; --acls copies them", plan.target));
        }
        let text = format!(
            "hold the clients of the gateways for up to {:?}, switch them, and remove their members from the groups",
            options.hold
        );
        plan.changes.push(Change { cluster: plan.source.clone(), kind: ChangeKind::Switch, text });
        plan.change_target(ChangeKind::Switch, format!("take over the transactional ids of the clients, and replace the rules in {GATEWAYS_TOPIC} by theirs"));
    }
    Ok(())
}

/// Waits until the groups have arrived.
pub(super) async fn finish(cut_over: &CutOver, report: &mut Report) {
    let mut patience = Patience::default();
    let error = loop {
        match cut_over.follow_groups().await {
            Ok(problems) => return report.problems.extend(problems),
            Err(error) => {
                if let Err(error) = patience.wait(error).await {
                    break error;
                }
            }
        }
    };
    report
        .problems
        .push(format!("it is unknown whether all clients have moved: {error:#}; repeat the command"));
}
