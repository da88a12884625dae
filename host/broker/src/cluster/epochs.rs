//! Keeps the leader epochs of the cluster above those of the sources. The crate's README explains the spare broker and the boundary.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::MutexGuard;
use uuid::Uuid;
use verbatim_metadata::rules;
use verbatim_protocol::error::ErrorCode;

use super::Cluster;
use super::copy::SOURCE_EPOCH_MAX;
use super::placement::{Placement, Reassignment, Refused, unavailable};
use super::replicas::Place;
use crate::errors::ApiError;

/// The highest number by which a leader epoch is raised at once. Its cancellations must fit into one request.
pub(crate) const RAISE_MAX: i32 = 10_000;

/// The number of cancellations in a request for several partitions. The controller answers no heartbeats meanwhile.
const CANCELLATIONS_MAX: usize = 2_500;

/// The knowledge about leader epochs that this host has gathered since its start.
#[derive(Clone, Debug, Default)]
pub(crate) struct Epochs {
    /// The topics that this host has created and that no other broker has led since.
    pub(crate) untouched: BTreeSet<Uuid>,
    /// The highest source epochs that refused writes have named.
    pub(crate) named: BTreeMap<Uuid, i32>,
}

/// A partition whose leader epoch is to be raised.
pub(crate) struct Raise {
    pub(crate) place: Place,
    /// Its current replicas.
    pub(crate) replicas: Vec<i32>,
    pub(crate) by: i32,
}

impl Cluster {
    pub(crate) fn epochs(&self) -> MutexGuard<'_, Epochs> {
        self.epochs.lock()
    }

    /// Records that another broker leads a partition of this topic.
    pub(crate) fn touched(&self, topic: Uuid) {
        self.epochs().untouched.remove(&topic);
    }

    /// Checks whether a write with this source epoch is possible under the partition's leader epoch. Followers ignore batches
    /// whose epoch is above it, so the leader epochs are raised first if necessary.
    ///
    /// # Errors
    /// Returns a retriable error until they have been raised, and a permanent one if the epoch is too high.
    pub(crate) fn check_source_epoch(
        &self,
        topic: Uuid,
        epoch: i32,
        leader_epoch: i32,
    ) -> Result<(), ApiError> {
        let boundary = self.records.get(topic, |copy| copy.epoch_boundary).unwrap_or(0);
        if epoch < boundary && rules::may_append(&epoch, &leader_epoch) {
            return Ok(());
        }
        if epoch > SOURCE_EPOCH_MAX {
            let text = format!(
                "the leader epoch of a copy in a cluster must be at most {SOURCE_EPOCH_MAX}; copy this topic to a standalone host, \
                 epoch=`{epoch}`"
            );
            return Err(ApiError::new(ErrorCode::InvalidRecord, text));
        }
        let mut epochs = self.epochs();
        if epoch >= boundary && epochs.named.get(&topic) < Some(&epoch) {
            epochs.named.insert(topic, epoch);
            self.hurry.notify_one();
        }
        let text = format!(
            "the leader epochs of the copy are being raised above the source's, try again, epoch=`{epoch}`"
        );
        Err(ApiError::new(ErrorCode::NotLeaderOrFollower, text))
    }
}

impl Placement {
    /// Raises the leader epochs of partitions. Only one such call may be in progress.
    ///
    /// Kafka has no request for this. Every cancellation of a reassignment elects the leader again, and a request may contain
    /// the same cancellation many times. The reassignment adds a spare broker, which is never in sync.
    pub(crate) async fn raise(&self, raises: &[Raise]) -> Result<Refused, ApiError> {
        let spare = self.spare();
        self.member.register_spare(spare).await.map_err(|error| unavailable(&error))?;
        let raised = async {
            let add = |raise: &Raise| (raise.place.clone(), Some([&raise.replicas[..], &[spare]].concat()));
            let mut refused = self.assign(&raises.iter().map(add).collect::<Vec<_>>()).await?;
            for request in cancellations(raises, &refused) {
                refused.extend(self.assign_once(&request).await?);
            }
            Ok(refused)
        };
        let raised: Result<Refused, ApiError> = raised.await;
        // A registration that is left behind would delay upgrades of the cluster.
        let removed = self.remove_spare(spare).await;
        removed.and(raised)
    }

    /// Removes the registration of a spare broker.
    pub(crate) async fn remove_spare(&self, spare: i32) -> Result<(), ApiError> {
        if self.member.image().brokers.contains_key(&spare) {
            self.member.unregister(spare).await.map_err(|error| unavailable(&error))?;
        }
        self.shown(|image| !image.brokers.contains_key(&spare)).await
    }
}

/// Divides the cancellations into requests. Those of one partition stay together, because its move ends with the first request.
fn cancellations(raises: &[Raise], refused: &Refused) -> Vec<Vec<Reassignment>> {
    let mut requests: Vec<Vec<Reassignment>> = Vec::new();
    for raise in raises.iter().filter(|raise| !refused.contains_key(&raise.place)) {
        let by = usize::try_from(raise.by.min(RAISE_MAX)).unwrap_or(0);
        let cancelled = std::iter::repeat_n((raise.place.clone(), None), by);
        match requests.last_mut().filter(|request| request.len().saturating_add(by) <= CANCELLATIONS_MAX) {
            Some(request) => request.extend(cancelled),
            None => requests.push(cancelled.collect()),
        }
    }
    requests
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cancellations_of_a_partition_are_in_one_request() {
        let raise = |(index, by)| Raise { place: ("t".to_owned(), index), replicas: Vec::new(), by };
        let raises = [(0, 1_000), (1, 1_000), (2, 1_000), (3, i32::MAX), (4, 7)].map(raise);
        let refused = Refused::from([(("t".to_owned(), 4), ApiError::policy("no"))]);
        let lengths: Vec<usize> = cancellations(&raises, &refused).iter().map(Vec::len).collect();
        assert_eq!(lengths, [2_000, 1_000, 10_000]);
    }
}
