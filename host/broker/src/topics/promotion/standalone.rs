//! Promotes an exact topic of a standalone host to a normal one after `produce.at.offset` is removed.
//!
//! 1. Every partition is *sealed* and refuses writes.
//! 2. The promotion is refused with 44, and the partitions are unsealed, in these cases: a transaction is
//!    open or the source has records that are not copied yet, unless the topic's
//!    `produce.at.offset.promotion` accepts this; a mirrored producer id has this host's prefix; or the
//!    leader epoch is so high that later starts could not increase it.
//! 3. The topic's state in the catalogue becomes `promoting`. From now on the promotion cannot be undone.
//!    After a crash, the next start continues it.
//! 4. Each partition discards the declared position of its source. Its new leader epoch is one above the
//!    highest epoch that was shown to clients or committed with an offset, and an entry for it is added at
//!    the end of the log. The log records the promotion, so repeating it has no effect. Open transactions are
//!    ended with ABORT markers under the new epoch.
//! 5. The topic's state becomes `live`, and the partitions accept normal writes.

use crate::catalogue::properties::{PROMOTION, REPORT};
use crate::catalogue::{PartitionId, State, Topic};
use crate::errors::ApiError;
use crate::topics::Topics;

/// Epochs of committed offsets at or above this value are ignored.
const EPOCHS_KEPT: i32 = i32::MAX / 2;

impl Topics {
    /// Promotes a topic. `target` is the topic without the config. The caller must hold its lock.
    pub(crate) async fn promote(&self, target: Topic, validate_only: bool) -> Result<(), ApiError> {
        if target.state != State::Promoting {
            let checked = self.check_all(&target, !validate_only).await.map(drop);
            if validate_only {
                return checked;
            }
            if checked.is_err() {
                self.unseal(&target).await?;
                return checked;
            }
        } else if validate_only {
            let text = "the promotion of the topic was interrupted: promote it again to complete it";
            return Err(ApiError::policy(format!("{text}, topic=`{}`", target.name)));
        }
        let promoting = Topic { state: State::Promoting, ..target };
        if let Err(error) = self.put(&promoting) {
            self.unseal(&promoting).await?;
            return Err(error);
        }
        self.resume(promoting).await
    }

    /// Performs steps 4 and 5. Continues an interrupted promotion.
    pub(crate) async fn resume(&self, topic: Topic) -> Result<(), ApiError> {
        for index in 0..topic.partitions {
            let id = PartitionId { topic: topic.id, index };
            let floor = self.epoch_floor(id);
            let (epoch, aborted) =
                self.partitions.appender(id).call(move |worker| worker.promote(id, floor)).await??;
            tracing::info!(topic = topic.name, partition = index, epoch, aborted, "partition promoted");
        }
        let mut live = Topic { state: State::Live, ..topic };
        // These configs only apply to a copy.
        live.values.remove(PROMOTION);
        live.values.remove(REPORT);
        tracing::info!(topic = live.name, "topic promoted; it accepts normal writes");
        self.apply(live.clone()).await?;
        self.unseal(&live).await
    }

    /// Returns the highest epoch of a committed offset, so that the epochs of consumers are not above those of
    /// later records. Clients can commit any epoch, so extreme values are ignored. Otherwise none would remain
    /// for later starts.
    fn epoch_floor(&self, id: PartitionId) -> i32 {
        let highest = self.groups.offset_store().offsets().highest_epoch(id);
        if highest < EPOCHS_KEPT { highest } else { -1 }
    }
}
