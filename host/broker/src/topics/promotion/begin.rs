//! Checks and records the promotions of copies in a cluster. The reconciler completes them.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use verbatim_metadata::Image;
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::promotion::{BEHIND, Obstacle, UNRESPONSIVE_BROKERS};

use super::checks::{accepts, refusal};
use super::steps::TOPICS_MAX;
use crate::catalogue::Topic;
use crate::catalogue::properties::PROMOTION;
use crate::cluster::replicas::check_uncordoned;
use crate::cluster::{Cluster, CopyRecord, PROMOTION_MARGIN, has_configs_of_copies};
use crate::errors::ApiError;
use crate::topics::Topics;

/// A requested promotion.
#[derive(Clone, Copy)]
pub(crate) struct Requested<'a> {
    pub(crate) topic: &'a str,
    /// The value of `produce.at.offset.promotion`.
    pub(crate) accepted: &'a str,
}

/// A copy whose promotion has not begun. Its configs contain what the operator accepts.
type Unsealed = (Topic, CopyRecord);

impl Topics {
    /// Promotes copies in a cluster, and returns their results in the same order.
    ///
    /// The result is REASSIGNMENT_IN_PROGRESS with the current step until a topic is an ordinary one.
    pub(crate) async fn promote_in_cluster(
        &self,
        cluster: &Cluster,
        requested: &[Requested<'_>],
        validate_only: bool,
    ) -> Vec<Result<(), ApiError>> {
        let mut results = Vec::new();
        for requested in requested.chunks(TOPICS_MAX) {
            // A request that only asks for the progress must not hold up the steps.
            let image = cluster.member.image();
            let is_due = |one: &&Requested| matches!(self.unsealed(cluster, &image, **one), Ok(Some(_)));
            let due: Vec<Requested> = requested.iter().filter(is_due).copied().collect();
            let mut ended = self.seal_all(cluster, &due, validate_only).await;
            let image = cluster.member.image();
            results.extend(requested.iter().map(|one| match ended.remove(one.topic) {
                Some(result) => result,
                None => self.unsealed(cluster, &image, *one)?.map_or(Ok(()), |_| Err(not_led(one.topic))),
            }));
        }
        results
    }

    /// Returns a copy whose promotion this host can begin, or `None` for an ordinary topic.
    fn unsealed(
        &self,
        cluster: &Cluster,
        image: &Image,
        one: Requested,
    ) -> Result<Option<Unsealed>, ApiError> {
        let name = one.topic;
        let known = image.topic(name).ok_or_else(|| ApiError::unknown_topic(name))?;
        let Some(copy) = cluster.copy(known.id) else {
            if cluster.last_record(known.id).is_some() || !has_configs_of_copies(image, name) {
                return Ok(None);
            }
            return Err(ApiError::policy(format!(
                "the topic has the settings of a copy, but no record in the topic __verbatim; try again, or delete it and mirror it \
                 again, topic=`{name}`"
            )));
        };
        if copy.promotion.is_some() {
            return Err(ApiError::new(ErrorCode::ReassignmentInProgress, self.progress.get(known.id)));
        }
        let snapshot = self.catalogue.snapshot();
        let leads = known.partitions.iter().all(|partition| partition.leader == cluster.member.node());
        let is_whole = |topic: &Topic| usize::try_from(topic.partitions) == Ok(known.partitions.len());
        let topic =
            snapshot.topic_by_id(known.id).filter(|topic| leads && is_whole(topic) && !cluster.is_leaving());
        let mut topic = Topic::clone(topic.ok_or_else(|| not_led(name))?);
        let partitions = known.partitions.iter().enumerate();
        check_uncordoned(image, partitions.map(|(index, partition)| (name, index, &**partition)))?;
        topic.values.insert(PROMOTION.to_owned(), one.accepted.to_owned());
        Ok(Some((topic, copy)))
    }

    /// Checks copies, stops all writes to them, and records their promotions. Returns the results of those that are not being promoted
    /// afterwards.
    async fn seal_all(
        &self,
        cluster: &Cluster,
        due: &[Requested<'_>],
        validate_only: bool,
    ) -> BTreeMap<String, Result<(), ApiError>> {
        let mut ended = BTreeMap::new();
        let mut copies = Vec::new();
        let locks = self.lock_all(due.iter().map(|one| one.topic).collect()).await;
        // A promotion needs the records, so a validation fails without them, too.
        let refreshed = match cluster.check_records() {
            Ok(()) if !due.is_empty() => cluster.refresh().await,
            checked => checked,
        };
        let image = cluster.member.image();
        for (one, lock) in due.iter().zip(&locks) {
            match lock.as_ref().map(drop).and(refreshed.as_ref().map(drop)) {
                Ok(()) => copies.extend(self.unsealed(cluster, &image, *one).ok().flatten()),
                Err(error) => drop(ended.insert(one.topic.to_owned(), Err(error.clone()))),
            }
        }
        if copies.is_empty() {
            return ended;
        }
        let refused =
            cluster.restore_configs(&copies.iter().map(|(_, copy)| copy).collect::<Vec<_>>(), true).await;
        let sealed = copies.iter().map(|(topic, copy)| async {
            refused
                .as_ref()
                .map_err(Clone::clone)?
                .get(&topic.name)
                .map_or(Ok(()), |error| Err(refused_configs(topic, error)))?;
            self.seal(cluster, topic, copy.clone(), validate_only).await
        });
        let sealed = join_all(sealed).await;
        let recorded = if validate_only { Ok(()) } else { record(cluster, &copies, &sealed).await };
        for ((topic, _), sealed) in copies.iter().zip(sealed) {
            let result = match sealed.and(recorded.clone()) {
                result if validate_only => result,
                Ok(()) => continue,
                // If the record was written nevertheless, it keeps writers away.
                Err(error) => self.unseal(topic).await.and(Err(error)),
            };
            ended.insert(topic.name.clone(), result);
        }
        ended
    }

    /// Checks a copy, and stops all writes to it. Returns the record of its promotion.
    async fn seal(
        &self,
        cluster: &Cluster,
        topic: &Topic,
        copy: CopyRecord,
        validate_only: bool,
    ) -> Result<CopyRecord, ApiError> {
        let partitions = self.check_all(topic, !validate_only).await?;
        let highest = partitions.iter().filter_map(|one| one.highest_producer_id).max();
        check_stopped_brokers(cluster, topic, highest)?;
        let epoch = partitions.iter().map(|one| one.epoch).fold(0, i32::max).saturating_add(PROMOTION_MARGIN);
        let ends = (0..).zip(&partitions).filter(|(_, one)| one.gap > 0).map(|(index, one)| (index, one.end));
        let epoch = epoch.max(copy.epoch_boundary);
        Ok(copy.sealed(epoch, ends.collect()))
    }
}

/// Records the promotions of the copies that were sealed.
async fn record(
    cluster: &Cluster,
    copies: &[Unsealed],
    sealed: &[Result<CopyRecord, ApiError>],
) -> Result<(), ApiError> {
    let sealed =
        || copies.iter().zip(sealed).filter_map(|((topic, _), copy)| Some((topic, copy.as_ref().ok()?)));
    sealed().for_each(|(topic, _)| tracing::debug!(topic = topic.name, "recording a promotion"));
    let changes: Vec<_> = sealed().map(|(topic, copy)| (topic.id, Some(copy.clone()))).collect();
    cluster.store(&changes).await.map_err(|error| {
        let text = format!("it is unknown whether the promotion has begun: {}; repeat it", error.text);
        ApiError::new(error.code, text)
    })?;
    for (topic, copy) in sealed() {
        let epoch = copy.promotion.as_ref().map(|promotion| promotion.epoch);
        tracing::info!(topic = topic.name, epoch, "a promotion has begun");
    }
    Ok(())
}

fn refused_configs(topic: &Topic, error: &ApiError) -> ApiError {
    if error.code.is_retriable() {
        return error.clone();
    }
    ApiError::config(format!(
        "the cluster refuses the settings of the source: {}; change them at the source, topic=`{}`",
        error.text, topic.name
    ))
}

/// Checks that no broker can return from a pause with a block that contains copied producer ids.
fn check_stopped_brokers(cluster: &Cluster, topic: &Topic, highest: Option<i64>) -> Result<(), ApiError> {
    let image = cluster.member.image();
    let mut silent =
        image.brokers.iter().filter(|(_, broker)| !broker.is_host && broker.fenced && !broker.shutting_down);
    let unchecked = silent.find(|(node, _)| highest >= Some(cluster.reserved.at(**node)));
    let Some((node, _)) = unchecked.filter(|_| !accepts(topic, UNRESPONSIVE_BROKERS)) else { return Ok(()) };
    let text = format!(
        "broker {node} does not answer, and could give copied producer ids to new producers if it returns without a restart; wait for \
         it, remove it for good with `kafka-cluster.sh unregister --id {node}`, or end its process and continue with \
         {PROMOTION}={BEHIND}, topic=`{}`",
        topic.name
    );
    Err(refusal(Obstacle::UnresponsiveBroker, text))
}

fn not_led(topic: &str) -> ApiError {
    let text = format!(
        "this host does not lead all partitions of the copy; wait until `verbatim cluster status` shows a host as their leader, \
         topic=`{topic}`"
    );
    ApiError::new(ErrorCode::NotLeaderOrFollower, text)
}
