//! Rehearses the direct copies of a plan at the target, and those of its standby at the source.

use verbatim_mirror::mirror::{MirrorConfig, Rehearsal, rehearse};

use super::config::MigrationConfig;
use super::plan::{MOVED, Plan, Step};
use super::{enforcement, fixed_acls, strictness, trials};

/// What only a rehearsal shows.
const UNKNOWN: &str = "whether configs are stored as given and can be changed back, whether records and topics can be deleted, \
    and how many offsets a marker takes; --rehearse tries this";

/// Decides which clusters need a rehearsal. A standby has had its own before the move.
pub(super) fn foresee(config: &MigrationConfig, plan: &mut Plan) {
    let is_due = !plan.pending().is_empty() && !config.is_standby;
    plan.rehearses_target = is_due && plan.is_direct;
    plan.rehearses_source = is_due && config.accepts_standby;
    plan.unknown.extend(plan.needs_rehearsal().then(|| UNKNOWN.to_owned()));
    trials::foresee(plan);
}

/// Rehearses a plan, and adds the results to it.
pub(super) async fn complete(config: &MigrationConfig, plan: &mut Plan) {
    if !plan.problems.is_empty() || !plan.needs_rehearsal() {
        return;
    }
    let Rehearsal { steps, notes, dangers, problems, is_complete, .. } = run(config, plan).await;
    plan.unknown.retain(|text| text != UNKNOWN);
    plan.unknown.extend((!is_complete).then(|| "the steps that could not be rehearsed".to_owned()));
    plan.notes.extend(notes);
    plan.rehearsed = Some(steps);
    plan.problems = problems;
    plan.dangers.extend(dangers);
    enforcement::try_denials(config, plan).await;
    trials::complete(config, plan).await;
    fixed_acls::check(config, plan).await;
    strictness::judge_plan(config, plan);
}

pub(super) async fn run(config: &MigrationConfig, plan: &Plan) -> Rehearsal {
    let mut all = Rehearsal::default();
    all.is_complete = true;
    if plan.rehearses_target {
        let new = plan.with(&[Step::Create, Step::Replace]);
        let existing = plan.with(&[Step::Resume, Step::Continue]);
        all = rehearse(&plan.mirror(config, &MOVED), &new, &existing).await;
    }
    if plan.rehearses_source {
        let mut back = MirrorConfig::new(config.mirror.source.clone(), config.mirror.source.clone());
        back.target_config.set_direct(config.direct().cloned().unwrap_or_default());
        let standby = rehearse(&back, &[], &plan.pending()).await;
        let about = |text: &String| format!("with {} as the target of --keep-standby: {text}", plan.source);
        all.steps.extend((!standby.steps.is_empty()).then(|| about(&standby.steps.join(", "))));
        all.notes.extend(standby.notes.iter().map(about));
        all.dangers.extend(standby.dangers.iter().map(about));
        all.problems.extend(standby.problems.iter().map(about));
        all.is_complete &= standby.is_complete;
    }
    all
}
