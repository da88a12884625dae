//! The interface through which modules judge the batches of a direct copy.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use bytes::Bytes;
use uuid::Uuid;
use verbatim_client::BoxFuture;
use verbatim_client::cluster::Partition;
use verbatim_client::exact_producer::SourcePosition;

/// Decides what a mirror appends to a partition of another cluster.
pub trait Admission: Debug + Send + Sync {
    /// Checks the [configs](Remote::properties) of a topic before it is created or continued.
    ///
    /// # Errors
    /// The config that is unknown or invalid, with the remedy.
    fn check(&self, properties: &BTreeMap<String, String>) -> Result<(), String>;

    /// Learns of a copy that the mirror continues, also if it gets no batches. By default, does nothing.
    fn follow(&self, _copy: &str, _properties: &Arc<BTreeMap<String, String>>) {}

    /// Tries the modules of a copy before a mirror continues it. Returns lines that begin with `warning: ` or `note: `.
    #[doc(hidden)]
    fn try_copy(&self, _tried: Tried) -> BoxFuture<'_, Vec<String>> {
        Box::pin(async { Vec::new() })
    }

    /// Judges consecutive batches of the source, including markers and aborted ones. The first may begin below the end of the
    /// copy. Returns the batches to store, with the same offsets; their records may be changed or dropped.
    fn judge<'a>(&'a self, remote: &'a Remote, batches: Bytes) -> BoxFuture<'a, Result<Bytes, Refusal>>;
}

/// A partition of a direct copy.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Remote {
    /// The partition at the target.
    pub partition: Partition,
    /// The id of the copy, which a new topic with the same name does not have.
    pub copy_id: Uuid,
    /// The topic's configs that Kafka does not have, such as `produce.module` and the keys of that module.
    pub properties: Arc<BTreeMap<String, String>>,
    /// True if the source is compacted.
    pub is_compacted: bool,
    /// The log end offset.
    pub end: i64,
    /// The state of the source.
    pub source: SourcePosition,
    /// The topic's name at the source, if it is known.
    #[doc(hidden)]
    pub source_topic: Option<String>,
    /// The aborted transactions among the batches, each with its producer id and its first offset.
    #[doc(hidden)]
    pub aborted: Vec<(i64, i64)>,
}

/// A copy with some committed batches of its source.
#[doc(hidden)]
#[derive(Debug)]
pub struct Tried {
    pub topic: String,
    pub copy: String,
    pub properties: Arc<BTreeMap<String, String>>,
    pub batches: Vec<Bytes>,
}

impl Remote {
    /// Describes an empty partition of a topic without configs.
    pub fn new(partition: Partition, copy_id: Uuid) -> Self {
        let source = SourcePosition { start: 0, end: 0, epoch: -1 };
        Self {
            partition,
            copy_id,
            properties: Arc::default(),
            is_compacted: false,
            end: 0,
            source,
            source_topic: None,
            aborted: Vec::new(),
        }
    }
}

/// The reason why batches are not stored.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Refusal {
    /// The partition stops with this reason.
    Final(String),
    /// The batches are judged again after a pause.
    Temporary(String),
}
