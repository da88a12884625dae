//! The segment sizes that stock brokers apply to copies.
//!
//! A stock follower gives up a partition until the next leader epoch if the batches of one response exceed its segment size.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::RwLock;
use tokio::sync::watch;
use verbatim_metadata::Image;
use verbatim_protocol::error::ErrorCode;

use super::reader::Reader;
use crate::errors::ApiError;

/// The configs of a topic in the order of their precedence. Kafka 4.1 has the first one for sizes below 1 MiB.
const OF_TOPICS: [&str; 2] = ["internal.segment.bytes", "segment.bytes"];
/// The default of a broker.
pub(crate) const OF_BROKERS: &str = "log.segment.bytes";

/// The size of a batch, and the segment size that it exceeds.
#[derive(Clone, Copy)]
pub(crate) struct Oversize {
    pub(crate) bytes: usize,
    pub(crate) limit: usize,
}

/// The segment sizes of all brokers. A standalone host has no others.
pub(crate) struct SegmentSizes {
    images: Option<watch::Receiver<Arc<Image>>>,
    /// The sizes with which brokers were started, each with the number of its registration. The metadata does not contain them.
    started: RwLock<BTreeMap<i32, (i64, usize)>>,
}

impl SegmentSizes {
    pub(super) fn new(images: Option<watch::Receiver<Arc<Image>>>) -> Self {
        Self { images, started: RwLock::default() }
    }

    fn image(&self) -> Option<Arc<Image>> {
        self.images.as_ref().map(|images| Arc::clone(&images.borrow()))
    }

    /// Records the size with which a broker was started.
    pub(crate) fn set_started(&self, node: i32, epoch: i64, bytes: usize) {
        self.started.write().insert(node, (epoch, bytes));
    }

    /// Returns the size with which a broker was last started, if it is known.
    pub(crate) fn started(&self, image: &Image, node: i32) -> Option<usize> {
        let (epoch, bytes) = *self.started.read().get(&node)?;
        (image.brokers.get(&node)?.epoch == epoch).then_some(bytes)
    }

    /// Returns the size that a topic sets.
    pub(crate) fn of_topic(image: &Image, topic: &str) -> Option<usize> {
        OF_TOPICS.iter().find_map(|name| image.topic_setting(topic, name)?.trim().parse().ok())
    }

    /// Returns the size that a broker applies to other topics, if it is known.
    pub(crate) fn of_broker(&self, image: &Image, node: i32) -> Option<usize> {
        let changed = image.broker_setting(node, OF_BROKERS).and_then(|value| value.trim().parse().ok());
        changed.or_else(|| self.started(image, node))
    }

    /// Returns the number of bytes that a replica can append at once, if it is known.
    pub(crate) fn of_replica(&self, reader: &Reader, node: i32) -> Option<usize> {
        self.limit(&*self.image()?, reader.topic_name(), node)
    }

    fn limit(&self, image: &Image, topic: &str, node: i32) -> Option<usize> {
        if image.brokers.get(&node)?.is_host {
            return Some(usize::MAX);
        }
        Self::of_topic(image, topic).or_else(|| self.of_broker(image, node))
    }

    /// Checks that all replicas of a partition can store a batch of this size. Before it has others, one stock broker must be able to.
    ///
    /// # Errors
    /// Returns an error after which a mirror tries again, because the size can be raised.
    pub(crate) fn check(&self, reader: &Reader, bytes: usize) -> Result<(), ApiError> {
        let (Some(assignment), Some(image)) = (reader.assignment(), self.image()) else { return Ok(()) };
        let limit =
            |node: &i32| (self.limit(&image, reader.topic_name(), *node).unwrap_or(usize::MAX), *node);
        let limit = if assignment.replicas.len() > 1 {
            assignment.replicas.iter().map(limit).min()
        } else {
            image.brokers.iter().filter(|(_, broker)| !broker.is_host).map(|(node, _)| limit(node)).max()
        };
        match limit.filter(|(limit, _)| bytes > *limit) {
            Some((limit, node)) => {
                Err(too_large(reader, ErrorCode::NotEnoughReplicas, node, Oversize { bytes, limit }))
            }
            None => Ok(()),
        }
    }
}

/// Logs that a batch exceeds the segment size of a broker, and returns the error.
pub(crate) fn too_large(
    reader: &Reader,
    code: ErrorCode,
    node: i32,
    Oversize { bytes, limit }: Oversize,
) -> ApiError {
    let text = format!(
        "broker {node} cannot store a batch of {bytes} bytes, because its segments have {limit}; raise segment.bytes of the copy"
    );
    reader.write_failed(&text);
    super::failures::report_unreplicated(reader, &text);
    ApiError::new(code, format!("{text}, topic=`{}`, partition=`{}`", reader.topic_name(), reader.id().index))
}
