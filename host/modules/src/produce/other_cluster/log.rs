//! A partition in another cluster, as a module sees it during one call.
//!
//! It decompresses and compresses records for the module, gives it the topic's keys, and logs its traces and problems.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use verbatim_batch::{Attributes, Codec, HEADER_LEN};
use verbatim_client::cluster;
use verbatim_compression::{DEFAULT_LIMIT_BYTES, InflateError, Inflater, deflate};
use verbatim_engine::contract::{Comparison, CutPreview, ProducerState, Replica, Unreadable};
use verbatim_engine::{Incoming, Inflated, Partition, keys_of};

use super::rules::Rules;

pub(crate) struct RemoteLog {
    rules: Arc<Rules>,
    partition: cluster::Partition,
    client: Arc<str>,
    /// Whether the caller waits for the schemas of a watched rule.
    pub(crate) may_wait: bool,
    reading: BTreeMap<u32, Reading>,
    /// The last compressed records and their content, because each rule reads them again.
    last: Option<(Attributes, Bytes, Inflated)>,
}

/// How far the records of a batch have been read.
enum Reading {
    Open(Box<Inflater>),
    Rest(Inflated),
    /// The inflater is dropped, because a call may have thousands of batches.
    Ended {
        has_hidden_bytes: bool,
    },
    Failed(Unreadable),
}

impl RemoteLog {
    pub(crate) fn new(rules: &Arc<Rules>, partition: &cluster::Partition, client: &Arc<str>) -> Self {
        Self {
            rules: Arc::clone(rules),
            partition: partition.clone(),
            client: Arc::clone(client),
            may_wait: false,
            reading: BTreeMap::new(),
            last: None,
        }
    }

    fn whole(&mut self, batch: &Incoming) -> Result<Inflated, Unreadable> {
        let attributes = batch.facts.header.attributes;
        let payload = batch.bytes.slice(HEADER_LEN.min(batch.bytes.len())..);
        if let Some((.., known)) = self.last.as_ref().filter(|last| last.0 == attributes && last.1 == payload)
        {
            return Ok(known.clone());
        }
        let mut inflater = inflater(batch)?;
        let inflated = Inflated {
            records: inflater.rest().map_err(unreadable)?,
            has_hidden_bytes: inflater.has_hidden_bytes(),
        };
        self.last = Some((attributes, payload, inflated.clone()));
        Ok(inflated)
    }
}

impl Partition for RemoteLog {
    fn compare(&mut self, _: &Incoming, _: i64) -> Comparison {
        Comparison::Absent
    }

    fn cut(&mut self, _: i64) -> CutPreview {
        CutPreview { at_boundary: false, last_entry: None, highest_epoch_cut: None }
    }

    fn producer(&mut self, _: i64) -> Option<ProducerState> {
        None
    }

    /// Returns the mirror as the only replica. The target enforces its own minimum.
    fn replicas(&mut self) -> Vec<Replica> {
        vec![Replica { id: 0, in_sync: true, online: true }]
    }

    fn records(&mut self, index: u32, batch: &Incoming, max: u32) -> Result<Vec<u8>, Unreadable> {
        if !self.rules.rules.is_empty() && !self.reading.contains_key(&index) {
            let whole = self.whole(batch).map_or_else(Reading::Failed, Reading::Rest);
            self.reading.insert(index, whole);
        }
        let open =
            || inflater(batch).map_or_else(Reading::Failed, |inflater| Reading::Open(Box::new(inflater)));
        let reading = self.reading.entry(index).or_insert_with(open);
        let max = usize::try_from(max).unwrap_or(usize::MAX);
        let (piece, has_hidden_bytes) = match reading {
            Reading::Open(inflater) => {
                (inflater.next_piece(max).map_err(unreadable)?, inflater.has_hidden_bytes())
            }
            Reading::Rest(rest) => {
                (rest.records.split_to(max.min(rest.records.len())), rest.has_hidden_bytes)
            }
            Reading::Ended { .. } => return Ok(Vec::new()),
            Reading::Failed(error) => return Err(*error),
        };
        if piece.is_empty() && max > 0 {
            *reading = Reading::Ended { has_hidden_bytes };
        }
        Ok(piece.into())
    }

    fn inflated(&mut self, _: u32, batch: &Incoming) -> Result<Bytes, Unreadable> {
        self.whole(batch).map(|inflated| inflated.records)
    }

    fn has_hidden_bytes(&mut self, index: u32, _: &Incoming) -> bool {
        !matches!(self.reading.get(&index), Some(Reading::Ended { has_hidden_bytes: false }))
    }

    fn compress(&mut self, codec: Codec, plain: &[u8]) -> Result<Vec<u8>, String> {
        deflate(codec, plain).map_err(|error| error.to_string())
    }

    fn start_over(&mut self) {
        self.reading.clear();
    }

    fn config(&mut self, key: &str) -> Option<String> {
        self.rules.key(key).cloned()
    }

    fn keys(&mut self, module: &str) -> Vec<(String, String)> {
        keys_of(module, self.rules.properties.iter().filter(|(name, _)| self.rules.key(name).is_some()))
    }

    fn client(&mut self) -> String {
        self.client.to_string()
    }

    fn topic(&mut self) -> Option<String> {
        Some(self.partition.topic.clone())
    }

    fn may_wait(&mut self) -> bool {
        self.may_wait
    }

    fn is_direct_copy(&mut self) -> bool {
        self.rules.is_exact
    }

    fn warn(&mut self, problem: &str) {
        tracing::warn!(topic = self.partition.topic, problem, "a problem has begun");
    }

    fn trace(&mut self, line: &str) {
        tracing::info!(topic = self.partition.topic, partition = self.partition.index, line, "module");
    }
}

fn inflater(batch: &Incoming) -> Result<Inflater, Unreadable> {
    let payload = batch.bytes.slice(HEADER_LEN.min(batch.bytes.len())..);
    Inflater::new(batch.facts.header.attributes, payload, DEFAULT_LIMIT_BYTES).map_err(unreadable)
}

fn unreadable(error: InflateError) -> Unreadable {
    match error {
        InflateError::Corrupt { .. } => Unreadable::Corrupt,
        InflateError::TooLarge { .. } => Unreadable::TooLarge,
        InflateError::UnknownCodec { .. } => Unreadable::UnknownCodec,
    }
}
