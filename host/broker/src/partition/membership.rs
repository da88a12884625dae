//! Asks a partition's module which replicas may join the in-sync ones.

use std::sync::Arc;

use verbatim_contract::Replica;

use super::worker::Worker;
use crate::catalogue::PartitionId;

impl Worker {
    /// Asks whether a replica whose log ends at `end` may join the in-sync replicas of a partition.
    ///
    /// # Errors
    /// Returns the reason if it may not, or if the module has failed.
    pub(crate) fn may_join(&mut self, id: PartitionId, replica: &Replica, end: i64) -> Result<(), String> {
        let partition = self.partitions.get(&id).ok_or("the partition was removed")?;
        let (topic, position) = (Arc::clone(partition.topic()), partition.log().position());
        self.start_judges(std::iter::once(&topic.config.module)).map_err(|failure| failure.to_string())?;
        let judge = self.judges.get_mut(&topic.config.module).ok_or("the module is unknown")?;
        judge.follow();
        judge.may_join(replica, end, &position).map_err(|error| error.to_string())
    }
}
