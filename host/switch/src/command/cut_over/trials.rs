//! Tries before the copy what the cut-over and the running producers will need of both clusters.
//!
//! A plan sends only requests that leave nothing behind. The others belong to the rehearsal.
//!
//! It checks that producers can continue at the target, that producer ids leave room for the era, and that the transactional ids are free
//! there. It also warns of groups whose regular expression matches further topics there.

mod affected;

use std::collections::BTreeSet;
use std::time::Duration;

use verbatim_client::BoxFuture;
use verbatim_client::cluster::{ClusterError, Partition, Topics};
use verbatim_mirror::direct::Stranger;
use verbatim_net::backoff::{Patience, repeat};
use verbatim_protocol::ErrorCode;
use verbatim_protocol::error::describe;
use verbatim_protocol::messages::InitProducerIdRequest;
use verbatim_protocol::names::GATEWAYS_TOPIC;

pub(super) use self::affected::Affected;
use super::{CutOver, Findings, PAUSE};
use crate::cluster::coordinators::{KeyType, find_coordinators};
use crate::cluster::link::{ClusterLink, of_applications};
use crate::command::leaving::Leaving;
use crate::command::survey::Survey;
use crate::gateway::producer_ids::{ASSIGNED_MAX, at_cluster};
use crate::ignored::Ignored as _;
use crate::records::accesses::Observation;
use crate::records::report::Report;
use crate::records::usage::Resource;
use crate::verdicts::Verdict;
use crate::{listed, named};

const TRANSACTIONS_TOPIC: &str = "__transaction_state";
/// The time in which a healthy cluster answers despite an election.
const ANSWER_MAX: Duration = Duration::from_secs(5);
const RESTART: &str = "stop it for the cut-over, and start it again afterwards";

/// The results of the rehearsal of a switch.
#[derive(Debug, Default)]
pub struct Tried {
    /// The steps that have worked.
    pub steps: Vec<String>,
    /// False if the producers' first writes could not be tried.
    pub is_complete: bool,
    pub found: Findings,
}

impl CutOver {
    /// Adds what the preparation would find, and what requests that change nothing reveal.
    pub(super) async fn foresee(
        &self,
        leaving: &Leaving<'_>,
        (survey, reports): (&Survey, &[Report]),
        found: &mut Findings,
    ) -> anyhow::Result<()> {
        let observation = self.home.observation();
        let idempotent =
            affected::idempotent(survey, &observation, |topic| leaving.number_of(Resource::Topic, topic));
        found.problems.extend(self.unfit_producer_ids().await?);
        if let Some(cause) = self.target.refusal_to_describe_producers().await {
            let lack =
                format!("{} offers DescribeProducers, but refuses it ({cause})", self.target.address());
            let effect = "can wait for ever if it repeats a batch after the switch, or changes its gateway";
            idempotent.warn(found, Verdict::Unknown, &lack, effect, RESTART);
        }
        self.progress.lock().idempotent = idempotent;
        found.concerns.extend(self.concerns_of_transactions(&observation, reports));
        found.concerns.extend(self.concerns_of_monitors(&observation)?);
        let hold = found.hold(self.hold);
        self.throttled().add_to(found, hold);
        // Asking for a coordinator would create this topic. The preparation reports any error.
        if self.target.has_topic(TRANSACTIONS_TOPIC).await {
            found.waits.extend(
                self.occupied_transactional_ids()
                    .await
                    .ignored("it is not known yet whether the transactional ids are free at the target")
                    .unwrap_or_default(),
            );
        }
        if self.movement.is_some() {
            found.waits.extend(self.occupied_groups().await?);
        }
        self.foresee_subscriptions(survey, &observation, found).await
    }

    /// Tries what leaves traces at the target, after [`Self::plan`].
    pub fn rehearse(&self) -> BoxFuture<'_, Tried> {
        Box::pin(async {
            let mut tried = Tried::default();
            self.try_continued_producers(&mut tried).await;
            if let Err(error) = self.try_coordinators(&mut tried).await {
                tried.found.problems.push(format!(
                    "the target cannot take over the transactional ids: {error:#}; let it allow transactions, or migrate without --live"
                ));
            }
            tried
        })
    }

    async fn try_continued_producers(&self, tried: &mut Tried) {
        let target = &self.target;
        let found = &mut tried.found;
        let idempotent = self.progress.lock().idempotent.clone();
        let ids = [0, 1].map(|id| at_cluster(id, 1));
        let result = target.copies.try_stranger(ids, target.cluster.replication_factor(GATEWAYS_TOPIC)).await;
        let refuses = |what, code| format!("{} refuses {what} with {}", target.address(), describe(code));
        tried.is_complete = result.is_ok();
        match result {
            Ok(Stranger::Accepted) => tried.steps.push("a producer that continues".to_owned()),
            Ok(Stranger::RefusedId(code)) => {
                let lack = refuses("producer ids of another cluster", code);
                idempotent.warn(found, Verdict::WillFail, &lack, "cannot write after the switch", RESTART);
            }
            Ok(Stranger::RefusedSequence(code)) => {
                let lack = refuses("a first sequence number above 0", code);
                let effect = "fails at the switch unless its library begins again with a new epoch";
                idempotent.warn(found, Verdict::Unknown, &lack, effect, RESTART);
            }
            Err(why) => {
                let reason = "it is unknown whether the target lets an idempotent producer continue";
                found.notes.push(format!("not rehearsed, so {reason}: {why}"));
                found.concerns.extend(idempotent.concerns(Verdict::Unknown, reason, "allow the rehearsal"));
            }
        }
    }

    /// Asks the coordinators of all transactional ids. A new cluster first creates their topic.
    async fn try_coordinators(&self, tried: &mut Tried) -> anyhow::Result<()> {
        let target = &self.target;
        let ids = self.moving_ids();
        let found =
            target.with_address(find_coordinators(&target.cluster, KeyType::Transaction, &ids).await)?;
        let denied = found
            .iter()
            .filter(|one| one.error_code == ErrorCode::TransactionalIdAuthorizationFailed.number());
        if let Some(denied) = named(denied.map(|one| one.key.as_str())) {
            tried.found.notes.push(format!(
                "warning: the cut-over needs Write on the transactional id {denied} at {}; grant it to the command's user, unless --acls does",
                target.address()
            ));
        } else if !ids.is_empty() {
            let mut patience = Patience::default();
            while let Err(error) = target.transactions(&ids).await {
                patience.wait(error).await?;
            }
            tried.steps.push("transaction coordinators".to_owned());
        }
        Ok(())
    }

    /// Describes a cluster whose producer ids leave no room for the era.
    pub(super) async fn unfit_producer_ids(&self) -> anyhow::Result<Option<String>> {
        let ids: [_; 2] =
            tokio::try_join!(self.source.new_producer_id(), self.target.new_producer_id())?.into();
        let unfit =
            [&self.source, &self.target].into_iter().zip(ids).filter(|(_, id)| *id > ASSIGNED_MAX / 2);
        Ok(listed(unfit.map(|(link, _)| link.address()))
            .map(|address| format!("{address} assigns producer ids above 2^39; migrate without --live")))
    }

    pub(super) async fn occupied_transactional_ids(&self) -> anyhow::Result<Option<String>> {
        let there = self.target.transactions(&self.moving_ids()).await?;
        let open = listed(there.iter().filter(|(_, found)| found.is_open()).map(|(id, _)| id));
        Ok(open.map(|ids| {
            format!("another producer uses the transactional id {ids} at {}; stop it", self.target.address())
        }))
    }

    /// Warns of the groups whose regular expression matches further topics at the target.
    async fn foresee_subscriptions(
        &self,
        survey: &Survey,
        observation: &Observation,
        found: &mut Findings,
    ) -> anyhow::Result<()> {
        if survey.groups.iter().all(|one| one.patterns.is_empty()) {
            return Ok(());
        }
        let (ours, theirs) = tokio::try_join!(self.source.topic_names(), self.target.topic_names())?;
        let further = &theirs - &ours;
        for one in &survey.groups {
            let Some(topics) = listed(affected::matching(&one.patterns, &further)) else { continue };
            let reason = format!(
                "the group {} subscribes by a regular expression, and will also get {topics} at {}",
                one.group.id,
                self.target.address()
            );
            let remedy = "narrow the expression, unless that is intended";
            found.notes.push(format!("warning: {reason}; {remedy}"));
            found.concerns.extend(affected::members(observation, &one.group.id).concerns(
                Verdict::Unknown,
                &reason,
                remedy,
            ));
        }
        Ok(())
    }
}

impl ClusterLink {
    /// Returns -1 if this user may not have one. A broker that has just started is still waiting for its first ids.
    async fn new_producer_id(&self) -> anyhow::Result<i64> {
        let request = InitProducerIdRequest::default().with_transactional_id(None);
        let mut patience = Patience::default();
        loop {
            match self.cluster.call_any("InitProducerId", 0, &request, |response| response.error_code).await {
                Err(error) if error.is_temporary() && patience.waits().await => {}
                result => return Ok(self.with_address(result)?.producer_id.0),
            }
        }
    }

    /// Asks about the topic of the gateways, which exists before any copy, and which this user may read.
    async fn refusal_to_describe_producers(&self) -> Option<String> {
        if !self.has_topic(GATEWAYS_TOPIC).await {
            return None;
        }
        let partition = Partition { topic: GATEWAYS_TOPIC.to_owned(), index: 0 };
        let asked = repeat(
            PAUSE,
            || self.cluster.producers(&partition),
            |result, waited| waited < ANSWER_MAX && result.as_ref().is_err_and(ClusterError::is_temporary),
        );
        asked.await.err().map(|error| error.code().map_or_else(|| error.cause(), describe))
    }

    async fn has_topic(&self, name: &str) -> bool {
        self.cluster.topics(Topics::Named(&[name.to_owned()])).await.is_ok_and(|found| !found.is_empty())
    }

    async fn topic_names(&self) -> anyhow::Result<BTreeSet<String>> {
        Ok(of_applications(&self.with_address(self.cluster.topics(Topics::All).await)?))
    }
}
