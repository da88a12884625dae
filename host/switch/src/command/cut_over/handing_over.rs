//! Writes the handover during the hold, after a last check of the clients. `next_handover` derives its content.
//!
//! If the route moves, it also copies the rules, the ports and the usage records to the target.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use uuid::Uuid;
use verbatim_client::BoxFuture;
use verbatim_client::cluster::Topics;

use super::{CutOver, Scope, findings, next_handover};
use crate::cluster::store::{Content, Pace, REGISTRATIONS};
use crate::cluster::stored::standby::{difference, with_origin};
use crate::command::survey::Survey;
use crate::records::encoding::pieces;
use crate::records::handover::{ERAS, Handover};
use crate::records::placement::MovedSet;
use crate::records::route::{Arrival, Route};
use crate::records::usage::USED;

impl CutOver {
    /// Writes the handover. It is valid only if the source's end offsets do not change meanwhile.
    pub fn hand_over<'a>(&'a self, scope: &'a Scope) -> BoxFuture<'a, anyhow::Result<()>> {
        Box::pin(self.while_held(self.write_handover(scope)))
    }

    async fn write_handover(&self, scope: &Scope) -> anyhow::Result<()> {
        let Self { source, target, .. } = self;
        let route = self.own_route().await?;
        let leaving = self.leaving(&route)?;
        let ids = self.active_ids(&route);
        self.immovable_producers(&route).map_or(Ok(()), |reason| Err(anyhow::Error::msg(reason)))?;
        let names = Vec::from_iter(scope.topics.iter().cloned());
        let copies = async { target.with_address(target.cluster.topics(Topics::Named(&names)).await) };
        let (mut survey, copies, needs, ()) = tokio::try_join!(
            Survey::read(&leaving, scope, &ids, self.movement.is_some()),
            copies,
            self.needs(&route, scope),
            self.copy_records()
        )?;
        ensure!(copies.len() == names.len(), "{} does not list all copies", target.address());
        let idle = self.omit_idle(&mut survey)?;
        let mut obstacles = Vec::from_iter(findings::open_transactions(&survey.transactions));
        if let Some(needs) = &needs {
            needs.restrict(&mut survey, scope);
            obstacles.extend(needs.problem.iter().map(ToString::to_string));
        }
        let found = findings::of_clients(&survey, &leaving, scope);
        let obstacles = [found.problems, found.waits, obstacles].concat();
        ensure!(obstacles.is_empty(), obstacles.join("; "));

        self.adopt(&survey.transactions).await?;
        let era = self.next_era(&route)?;
        let prefix = format!("{ERAS}{era}/handover/{}/", Uuid::new_v4().simple());
        let transactors = next_handover::transactors(&leaving, &survey, &self.adoption.lock().adopted);
        let target_id = target.id().await?;
        let rest = next_handover::build(&leaving, &survey, target_id, &copies, &self.progress.lock().ends);
        let handover = pieces(&prefix, &Handover { transactors, idle: Some(idle), ..rest })?;
        let addresses = self.reports(&route)?.into_iter().flat_map(|report| report.bootstrap).collect();
        let arrival =
            Arrival { source: source.id().await?.clone(), addresses, handover: prefix, is_forced: false };
        let placed = async {
            match &needs {
                Some(needs) => self.place(&needs.look, &route, MovedSet::new(era, arrival.clone())).await,
                None => Ok(None),
            }
        };
        let ((), placed) = tokio::try_join!(target.store.write(&handover), placed)?;
        tracing::info!(
            era,
            topics = names.len(),
            groups = survey.groups.len(),
            "the target has the handover"
        );
        let attempt = &mut self.progress.lock().route.attempt;
        attempt.topics = scope.topics.clone();
        attempt.era = era;
        attempt.arrival = Some(arrival);
        attempt.placed = placed;
        Ok(())
    }

    /// Removes the producers that were handed over before the hold, and returns the beginning of their keys.
    fn omit_idle(&self, survey: &mut Survey) -> anyhow::Result<String> {
        let adoption = self.adoption.lock();
        let idle = adoption.idle.as_ref().context("the transactional ids have not been handed over")?;
        let active = BTreeSet::from_iter(survey.transactions.values().map(|found| found.producer.id));
        survey.producers.retain(|(_, one)| active.contains(&one.id) || !idle.producers.contains(&one.id));
        Ok(idle.prefix.clone())
    }

    pub(super) fn next_era(&self, route: &Route) -> anyhow::Result<u16> {
        Ok(route.latest_era().max(self.other().route()?.era).saturating_add(1))
    }

    /// Copies the rules, ports and usage records to the target, if the route moves there. Later calls skip the usage
    /// records that are copied already.
    pub(super) async fn copy_records(&self) -> anyhow::Result<()> {
        if !self.moving_set.moves_route() {
            return Ok(());
        }
        let copied = self.progress.lock().copied;
        self.target.store.sync_in(Pace::Hurried).await?;
        let theirs = shared_records(&self.target.store.content(), if copied == 0 { 0 } else { i64::MAX });
        // Check the route after reading the target: this proves that no gateway served the target during the read.
        self.own_route().await?;
        let (ours, end) = {
            let content = self.source.store.content();
            (shared_records(&content, copied), content.end())
        };
        self.target.store.write(&with_origin(self.source.id().await?, difference(theirs, ours))).await?;
        self.progress.lock().copied = end;
        Ok(())
    }
}

/// Returns the rules and ports, and the uses from an offset on.
fn shared_records(content: &Content, from: i64) -> BTreeMap<String, Bytes> {
    let settings = content.settings().filter(|(key, _)| !key.starts_with(REGISTRATIONS));
    let uses =
        (from < content.end()).then(|| content.under(USED).filter(|(_, record)| record.offset >= from));
    settings
        .chain(uses.into_iter().flatten())
        .map(|(key, record)| (key.clone(), record.value.clone()))
        .collect()
}
