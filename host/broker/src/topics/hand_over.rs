//! Begins the promotion of a copy in a cluster. The steward completes it.

use verbatim_wire::error::ErrorCode;
use verbatim_wire::promotion::{BEHIND, Obstacle, UNRESPONSIVE_BROKERS};

use super::promotion::{accepts, refusal};
use super::{Change, Topics};
use crate::catalogue::Topic;
use crate::catalogue::properties::PROMOTION;
use crate::cluster::{Cluster, CopyRecord, check_uncordoned, has_settings_of_copies};
use crate::errors::ApiError;

/// The distance between the last leader epoch of the source and the first one of the promoted topic. The source may continue to raise
/// its own, and clients ignore a leader whose epoch is lower than one that they have seen.
const EPOCH_MARGIN: i32 = 250;

impl Topics {
    /// Promotes a copy in a cluster. `accepted` is the value of `produce.at.offset.promotion`.
    ///
    /// # Errors
    /// Returns REASSIGNMENT_IN_PROGRESS with the current step until the topic is an ordinary one.
    pub(crate) async fn hand_over(
        &self,
        cluster: &Cluster,
        change: Change<'_>,
        accepted: &str,
    ) -> Result<(), ApiError> {
        let _one_at_a_time = self.admin.lock().await;
        let (name, image) = (change.topic, cluster.member.image());
        let known = image.topic(name).ok_or_else(|| ApiError::unknown_topic(name))?;
        let Some(copy) = cluster.copy(known.id) else {
            if !has_settings_of_copies(&image, name) {
                return Ok(());
            }
            return Err(ApiError::policy(format!(
                "the topic has the settings of a copy, but no record in the topic __verbatim; try again, or delete it and mirror it \
                 again, topic=`{name}`"
            )));
        };
        if copy.promotion.is_none() {
            let snapshot = self.catalogue.snapshot();
            let leads = known.partitions.iter().all(|partition| partition.leader == cluster.member.node());
            let topic = snapshot.topic_by_id(known.id).filter(|_| leads && !cluster.is_leaving());
            let mut topic = Topic::clone(topic.ok_or_else(|| not_led(name))?);
            let partitions = known.partitions.iter().enumerate();
            check_uncordoned(&image, partitions.map(|(index, partition)| (name, index, &**partition)))?;
            topic.values.insert(PROMOTION.to_owned(), accepted.to_owned());
            let sealed = self.seal(cluster, &topic, copy, change.validate_only).await;
            if change.validate_only {
                return sealed;
            }
            if sealed.is_err() {
                // If the record was written nevertheless, it keeps writers away.
                return self.unseal(&topic).await.and(sealed);
            }
        }
        Err(ApiError::new(ErrorCode::ReassignmentInProgress, cluster.progress(known.id)))
    }

    /// Checks a copy, stops all writes to it, and records its promotion.
    async fn seal(
        &self,
        cluster: &Cluster,
        topic: &Topic,
        copy: CopyRecord,
        validate_only: bool,
    ) -> Result<(), ApiError> {
        if let Some(error) = cluster.restore_settings(&[&copy], true).await?.into_values().next() {
            return Err(ApiError::config(format!(
                "the cluster refuses the settings of the source: {}; change them at the source, topic=`{}`",
                error.text, topic.name
            )));
        }
        let partitions = self.check_all(topic, !validate_only).await?;
        check_stopped_brokers(
            cluster,
            topic,
            partitions.iter().filter_map(|one| one.highest_producer_id).max(),
        )?;
        if validate_only {
            return Ok(());
        }
        let epoch = partitions.iter().map(|one| one.epoch).fold(0, i32::max).saturating_add(EPOCH_MARGIN);
        let ends = (0..).zip(&partitions).filter(|(_, one)| one.gap > 0).map(|(index, one)| (index, one.end));
        let epoch = epoch.max(copy.epoch_boundary);
        let sealed = copy.sealed(epoch, ends.collect());
        tracing::debug!(topic = topic.name, "recording a promotion");
        cluster.store(&[(topic.id, Some(sealed))]).await.map_err(|error| {
            ApiError::new(
                error.code,
                format!("it is unknown whether the promotion has begun: {}; repeat it", error.text),
            )
        })?;
        tracing::info!(topic = topic.name, epoch, "a promotion has begun");
        Ok(())
    }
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
         it, or end its process and continue with {PROMOTION}={BEHIND}, topic=`{}`",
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
