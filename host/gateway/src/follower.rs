//! Keeps a gateway in line with the deployments and the brokers.

mod loader;

use std::sync::Arc;
use std::time::Duration;

use anyhow::anyhow;
use tokio::time::sleep;
use verbatim_protocol::names::GATEWAYS_TOPIC;
use verbatim_switch::{Applied, timings};

use self::loader::Loader;
use crate::rules::Rules;
use crate::shared::Shared;
use crate::table::{LEVEL, Missing, Report, Table};

const INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Follower {
    loader: Loader,
    /// The era and the revision of the rules in force, and what deployments are told about them.
    applied: Option<(u16, i64, Report)>,
}

impl Follower {
    /// Puts the rules that were read last into force, unless their modules are being compiled. Returns those in force.
    pub(crate) fn apply(&mut self, shared: &Shared) -> anyhow::Result<Option<Applied>> {
        let era = shared.switch.gate.era();
        let table = shared.side(&era).known_table()?;
        let missing = self.loader.advance(&shared.modules, &table);
        let is_loading = missing.values().any(|state| *state == Missing::Loading);
        let can_wait = |(_, revision, _): &(_, i64, _)| {
            *revision != table.revision && shared.switch.gate.lease_left() > timings().lease / 3
        };
        if !(is_loading && self.applied.as_ref().is_none_or(can_wait)) {
            let report = Report { address: shared.address.clone(), missing, format: LEVEL };
            let due = (era.number, table.revision, report);
            if self.applied.as_ref() != Some(&due) {
                shared.rules.send_replace(Arc::new(Rules::new(
                    &table,
                    &due.2.missing,
                    shared.modules.described_names(),
                )));
                self.applied = Some(due);
            }
            self.applied.iter().for_each(|(.., report)| report_failure(shared, report));
            loader::remove_withdrawn(&shared.modules, &table).map_err(|error| anyhow!(error))?;
        }
        let Some((_, revision, report)) = &self.applied else { return Ok(None) };
        Ok(Some(Applied { revision: *revision, report: serde_json::to_vec(report)?.into() }))
    }
}

fn report_failure(shared: &Shared, report: &Report) {
    let unloadable = shared.rules.borrow().unloadable.clone();
    let failures = report.missing.iter().filter_map(|(name, state)| match state {
        Missing::Failed(error) => Some((unloadable.contains(name), name, error)),
        Missing::Loading => None,
    });
    let failed = failures.max_by_key(|(is_enforced, ..)| *is_enforced).map(|(is_enforced, name, error)| {
        match is_enforced {
            true => format!(
                "the topics that enforce {name} accept no writes, because it cannot be loaded: {error}"
            ),
            false => format!("{name} watches no records, because it cannot be loaded: {error}"),
        }
    });
    shared.problems.set(
        "modules",
        failed,
        "Deploy it again, deploy another version, or raise this gateway's budgets.",
    );
}

/// Gives each broker of the cluster its port.
pub(crate) async fn follow_brokers(shared: &Shared) -> anyhow::Result<()> {
    let side = shared.active();
    let running = side
        .cluster
        .brokers()
        .await
        .map_err(|error| anyhow!("the cluster does not name its brokers: {}", error.cause()))?;
    let few = side.link.too_few_replicas(running.len()).map(|replicas| {
        format!("the topic {GATEWAYS_TOPIC} has a replication factor of {replicas}, and all writes stop while it is offline")
    });
    shared.problems.set("replicas", few, "Add replicas with kafka-reassign-partitions.sh.");
    shared.brokers.update(side.role, running);
    let away = shared
        .switch
        .gate
        .next_away()
        .and_then(|is_active| shared.sides().find(|one| (one.role == side.role) == is_active));
    shared.brokers.give_aliases(away.map(|away| away.role));
    shared.brokers.assign(&side.table().slots());
    shared.brokers.open_ports(side.role)
}

pub(crate) async fn keep_following_brokers(shared: Arc<Shared>) {
    loop {
        sleep(INTERVAL).await;
        shared.problems.set(
            "brokers",
            follow_brokers(&shared).await.err(),
            "Check that the cluster runs, and that the ports are free. The gateway keeps trying.",
        );
    }
}

/// Stores the ports of new brokers. Until then, each gateway chooses the same ones by itself.
pub(crate) async fn keep_storing_ports(shared: Arc<Shared>) {
    loop {
        let side = shared.active();
        let changes = |table: Arc<Table>| table.changing_slots(&shared.brokers.assign(&table.slots()));
        // Another gateway may have been faster. After a loss, these records would hide it.
        if !changes(side.table()).is_empty()
            && let Ok(table) = side.read_table().await
            && shared.switch.gate.has_lease()
            && shared.switch.task_errors().failure.is_none()
        {
            // The registration reports the same errors.
            _ = side.link.write(&changes(table)).await;
        }
        sleep(INTERVAL).await;
    }
}
