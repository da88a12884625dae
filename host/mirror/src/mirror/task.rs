//! The resources of the task that copies one partition.

use std::sync::Arc;

use tokio_util::sync::CancellationToken;

use super::links::Links;
use super::status::Cell;
use super::target::Writers;
use super::topic::Topic;
use super::trouble::{Halt, Pass, Side, Trouble};
use crate::cluster::{Partition, Topics};

/// The task of one partition.
#[derive(Debug)]
pub(super) struct Task {
    pub(super) links: Arc<Links>,
    pub(super) topic: Arc<Topic>,
    /// The source's partition.
    pub(super) partition: Partition,
    /// The destination's partition, whose topic may have another name.
    pub(super) copy: Partition,
    pub(super) cell: Arc<Cell>,
    pub(super) writers: Writers,
    pub(super) stop: CancellationToken,
}

impl Task {
    /// Determines why the source does not know a partition: its topic was deleted or re-created, or the error
    /// is temporary.
    pub(super) async fn gone(&self, said: Pass) -> Trouble {
        let named = [self.topic.name.clone()];
        let found = match self.links.source.topics(Topics::Named(&named)).await {
            Ok(found) => found,
            Err(error) => return Trouble::of_cluster(Side::Source, &error),
        };
        match found.iter().find(|found| found.name == self.topic.name) {
            None => Trouble::Halt(Halt::deleted(self.topic.id)),
            Some(found) if found.id != self.topic.id => {
                Trouble::Halt(Halt::recreated(self.topic.id, found.id))
            }
            Some(_) => Trouble::Pass(said),
        }
    }
}
