//! Finds the partitions that a request names.

use std::sync::Arc;

use verbatim_protocol::error::ErrorCode;

use super::poll::TopicRef;
use crate::catalogue::{Snapshot, Topic};
use crate::errors::ApiError;
use crate::partition::{Partitions, Reader};

/// Finds partitions one after the other. Consecutive partitions of a topic need a single lookup in the
/// catalogue.
pub(crate) struct Finder<'a> {
    partitions: &'a Partitions,
    snapshot: Arc<Snapshot>,
    last: Option<(TopicRef, Option<Arc<Topic>>)>,
    name: Option<Arc<str>>,
}

impl<'a> Finder<'a> {
    pub(crate) fn new(snapshot: Arc<Snapshot>, partitions: &'a Partitions) -> Self {
        Self { partitions, snapshot, last: None, name: None }
    }

    /// Returns the topic if it is visible to clients.
    pub(crate) fn topic(&mut self, asked: &TopicRef) -> Option<&Arc<Topic>> {
        if self.last.as_ref().is_none_or(|(last, _)| last != asked) {
            let found = match asked {
                TopicRef::Name(name) => self.snapshot.topic(name),
                TopicRef::Id(id) => self.snapshot.topic_by_id(*id),
            };
            self.last = Some((asked.clone(), found.cloned()));
        }
        self.last.as_ref().and_then(|(_, found)| found.as_ref())
    }

    /// Returns the name of a topic that is identified by id. Consecutive partitions of the topic share the
    /// string.
    pub(crate) fn name(&mut self, asked: &TopicRef) -> Option<Arc<str>> {
        let topic = match asked {
            TopicRef::Name(_) => return None,
            TopicRef::Id(_) => Arc::clone(self.topic(asked)?),
        };
        if self.name.as_deref() != Some(topic.name.as_str()) {
            self.name = Some(Arc::from(topic.name.as_str()));
        }
        self.name.clone()
    }

    /// Returns a partition for reading.
    ///
    /// # Errors
    /// Returns 3, 100 or 56.
    pub(crate) fn partition(&mut self, asked: &TopicRef, index: i32) -> Result<Arc<Reader>, ApiError> {
        let partitions = self.partitions;
        match (self.topic(asked), asked) {
            (Some(topic), _) => partitions.find(topic, index),
            (None, TopicRef::Name(name)) => Err(partitions.missing(name)),
            (None, TopicRef::Id(id)) => Err(partitions.missing_id(*id)),
        }
    }

    /// Returns a partition of a topic whose name is known from an earlier request.
    ///
    /// # Errors
    /// Returns 3 if the topic was deleted, 103 if a new topic has its name, or 100 or 56.
    pub(crate) fn known_partition(
        &mut self,
        asked: &TopicRef,
        name: Option<&str>,
        index: i32,
    ) -> Result<Arc<Reader>, ApiError> {
        let gone = name.filter(|_| self.topic(asked).is_none());
        let Some(name) = gone else { return self.partition(asked, index) };
        let another = self.snapshot.topic(name).ok_or_else(|| self.partitions.missing(name))?;
        self.partitions.find(another, index)?;
        let text = format!("the topic was deleted and created again, topic=`{name}`");
        Err(ApiError::new(ErrorCode::InconsistentTopicId, text))
    }
}
