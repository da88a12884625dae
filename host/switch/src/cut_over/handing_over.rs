//! Gives the target everything that the gateways and their clients need there.

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};
use futures_util::future::try_join_all;
use tokio::time::Instant;
use uuid::Uuid;
use verbatim_client::BoxFuture;
use verbatim_client::cluster::Topics;
use verbatim_protocol::messages::{InitProducerIdRequest, TransactionalId};

use super::{CutOver, Scope, findings, next_handover};
use crate::era::{ERAS, Era};
use crate::gate::only_while;
use crate::handover::Identity;
use crate::lock;
use crate::route::Arrival;
use crate::standby::{difference, with_origin};
use crate::store::{PREFIX, REGISTRATIONS, number_after};
use crate::survey::Survey;
use crate::usage::USED;

impl CutOver {
    /// Writes the handover. It is valid if the source has the same ends before and after this.
    pub fn hand_over<'a>(&'a self, scope: &'a Scope) -> BoxFuture<'a, anyhow::Result<()>> {
        // After the limit, another command may have moved the producers that this one would fence.
        let is_held = || self.hold_time().is_some_and(|time| Instant::now() < time.end);
        Box::pin(async move {
            only_while(is_held, self.write_handover(scope)).await.context("the hold has ended")?
        })
    }

    async fn write_handover(&self, scope: &Scope) -> anyhow::Result<()> {
        let (Self { source, target, .. }, route) = (self, self.own_route().await?);
        let last = Era::of(source, &route)?;
        let survey = Survey::read(&last, scope).await?;
        let found = findings::of_clients(&survey, &last.handover, scope);
        let obstacles =
            [found.problems, found.waits, Vec::from_iter(findings::open_transactions(&survey.transactions))]
                .concat();
        ensure!(obstacles.is_empty(), obstacles.join("; "));

        let names = Vec::from_iter(scope.topics.iter().cloned());
        let copies = target.with_address(target.cluster.topics(Topics::Named(&names)).await)?;
        ensure!(copies.len() == names.len(), "{} does not list all copies", target.address());
        let (adopted, ()) = tokio::try_join!(self.adopt(&survey), self.copy_records())?;
        let topic_ids = copies.into_iter().map(|topic| (topic.name, topic.id.as_u128())).collect();
        let era = route.era.max(target.route()?.era).saturating_add(1);
        let prefix = format!("{ERAS}{era}/handover/{}/", Uuid::new_v4().simple());
        let next =
            next_handover::build(&last.handover, &survey, &adopted, &topic_ids, &lock(&self.progress).ends);
        let mut entries = next.entries(&prefix)?;
        let outdated = target
            .store
            .under(ERAS)
            .into_keys()
            .filter(|key| number_after(ERAS, key) < Some(route.era.into()));
        entries.extend(outdated.map(|key| (key, None)));
        target.store.write(&entries).await?;

        let addresses = self.reports(&route)?.into_iter().flat_map(|report| report.bootstrap).collect();
        let arrival = Arrival { source: source.id().await?.clone(), addresses, handover: prefix };
        let attempt = &mut lock(&self.progress).route.attempt;
        (attempt.topics, attempt.era, attempt.arrival) = (scope.topics.clone(), era, Some(arrival));
        Ok(())
    }

    /// Gives each transactional id a producer at the target. Any instance that starts there later fences it.
    async fn adopt(&self, survey: &Survey) -> anyhow::Result<BTreeMap<String, Identity>> {
        let (target, mut asked) = (&self.target, Vec::new());
        for (node, names) in
            target.by_coordinator(&Vec::from_iter(survey.transactions.keys().cloned())).await?
        {
            asked.extend(names.into_iter().map(|name| async move {
                let request = InitProducerIdRequest::default()
                    .with_transactional_id(Some(TransactionalId(name.clone().into())))
                    .with_transaction_timeout_ms(
                        survey.transactions.get(&name).map_or(0, |found| found.timeout_ms),
                    );
                let response = target.with_address(
                    target
                        .cluster
                        .call_broker(node, "InitProducerId", 0, &request, |response| response.error_code)
                        .await,
                )?;
                target.accepted(response.error_code, "transactional id", &name)?;
                anyhow::Ok((name, Identity { id: response.producer_id.0, epoch: response.producer_epoch }))
            }));
        }
        Ok(try_join_all(asked).await?.into_iter().collect())
    }

    /// Makes the target's rules, ports and uses equal to the source's.
    pub(super) async fn copy_records(&self) -> anyhow::Result<()> {
        self.target.store.sync().await?;
        let theirs = self.target.store.under("");
        // In this order, the changes are based on a target that no gateway serves.
        self.own_route().await?;
        let [ours, theirs] = [self.source.store.under(""), theirs].map(|mut all| {
            all.retain(|key, _| {
                key.starts_with(USED) || !key.starts_with(PREFIX) && !key.starts_with(REGISTRATIONS)
            });
            all
        });
        self.target.store.write(&with_origin(self.source.id().await?, difference(theirs, ours))).await
    }
}
