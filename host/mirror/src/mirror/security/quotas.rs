//! Copies quotas. A value that this mirror did not set is never changed.

use std::collections::BTreeMap;

use verbatim_client::cluster::Quota;

use super::{CHANGES_MAX, Failure, Findings, Round, SecurityAction, SecurityChange, failed};
use crate::mirror::partition_error::Side;

const KIND: &str = "quota";
const OPTION: &str = "--quotas";

/// Sets the missing quotas, and updates or removes those in `own`.
pub(super) async fn copy(
    round: &Round<'_>,
    own: &mut BTreeMap<Quota, f64>,
    findings: &mut Findings,
) -> Result<(), Failure> {
    let wanted = round.source.quotas().await.map_err(failed(OPTION, Side::Source, "DescribeConfigs"))?;
    let found = round.target.quotas().await.map_err(failed(OPTION, Side::Target, "DescribeConfigs"))?;
    let same = wanted.iter().filter(|(quota, value)| found.get(*quota) == Some(*value));
    findings.same.extend(same.map(|(quota, value)| change(quota, Some(*value), SecurityAction::Copy).entry));
    let changes = &mut findings.changes;
    own.retain(|quota, _| wanted.contains_key(quota) || found.contains_key(quota));
    // A different value may be the operator's, or the previous one at a broker that lags behind.
    let is_own = |quota: &Quota| own.get(quota) == found.get(quota);
    let gone = own.keys().filter(|quota| !wanted.contains_key(*quota) && is_own(quota));
    let mut due: Vec<_> = gone.map(|quota| (quota.clone(), None)).collect();
    for (quota, value) in wanted.iter().filter(|(quota, value)| found.get(*quota) != Some(*value)) {
        if let Some(other) = found.get(quota).filter(|_| !is_own(quota)) {
            let reason = format!(
                "the target has the value {other}, which this mirror did not set; remedy: delete it there \
                 with kafka-configs.sh"
            );
            changes.push(change(quota, Some(*value), SecurityAction::Skip(reason)));
        } else {
            due.push((quota.clone(), Some(*value)));
        }
    }
    // Each request has only one key, so that an unsupported key does not affect the others of its entity.
    for part in due.chunk_by(|a, b| a.0.key == b.0.key).flat_map(|same| same.chunks(CHANGES_MAX)) {
        let outcomes = round.target.alter_quotas(part, round.only_check).await;
        let outcomes = outcomes.map_err(failed(OPTION, Side::Target, "AlterConfigs"))?;
        for ((quota, value), outcome) in part.iter().zip(outcomes) {
            if outcome.is_ok() {
                own.remove(quota);
                own.extend(value.map(|value| (quota.clone(), value)));
            }
            changes.push(change(quota, *value, SecurityAction::of(value.is_some(), outcome)));
        }
    }
    Ok(())
}

fn change(quota: &Quota, value: Option<f64>, action: SecurityAction) -> SecurityChange {
    let parts = quota.entity.iter().rev().map(|(kind, name)| match name {
        Some(name) => format!("{kind} {name}"),
        None => format!("the default {kind}"),
    });
    let value = value.map(|value| format!("={value}")).unwrap_or_default();
    let entry = format!("{}{value} for {}", quota.key, parts.collect::<Vec<_>>().join(" with "));
    SecurityChange { kind: KIND, entry, action }
}
