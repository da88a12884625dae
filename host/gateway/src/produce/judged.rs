//! Judges the batches of a request in turns, so that a large one does not keep a thread from other clients.

use std::sync::Arc;
use std::time::{Duration, Instant};

use verbatim_client::cluster::Partition;
use verbatim_modules::forwarded::{Admission, Refusal, Write};
use verbatim_protocol::ErrorCode;
use verbatim_protocol::messages::ProduceRequest;

use super::refused::{Answer, Refused};
use super::sequences::Sequences;
use crate::rules::Rules;

const TURN: Duration = Duration::from_millis(5);
/// The changed batches of a request may have this multiple of their received size, and these bytes.
const GROWTH_MAX: (usize, usize) = (4, 1 << 20);

/// A request as the modules have left it.
pub(crate) struct Judged {
    pub(crate) request: ProduceRequest,
    pub(crate) refused: Refused,
    pub(crate) sequences: Sequences,
    pub(super) accepted: usize,
    pub(super) changed: usize,
    /// The module of each batch that one has refused.
    pub(super) refused_by: Vec<String>,
    api_version: i16,
    pub(super) rules: Arc<Rules>,
    /// The places of the next topic and of its next partition.
    next: (usize, usize),
    /// The bytes that further changed batches may have.
    room: usize,
}

impl Judged {
    pub(super) fn new(
        request: ProduceRequest,
        api_version: i16,
        rules: Arc<Rules>,
        refused: Refused,
    ) -> Self {
        Self {
            sequences: Sequences::default(),
            request,
            refused,
            accepted: 0,
            changed: 0,
            refused_by: Vec::new(),
            api_version,
            rules,
            next: (0, 0),
            room: GROWTH_MAX.1,
        }
    }

    pub(crate) fn is_changed(&self) -> bool {
        self.changed > 0 || !self.refused.is_empty()
    }

    pub(super) fn is_complete(&self) -> bool {
        self.next.0 >= self.request.topic_data.len()
    }

    pub(super) fn advance(mut self, admission: &Admission) -> Self {
        let begun = Instant::now();
        while !self.is_complete() && begun.elapsed() < TURN {
            self.next = match self.judge_next(admission) {
                Some(()) => (self.next.0, self.next.1 + 1),
                None => (self.next.0 + 1, 0),
            };
        }
        self
    }

    /// Returns `None` if the topic has nothing more to judge.
    fn judge_next(&mut self, admission: &Admission) -> Option<()> {
        let topic = self.request.topic_data.get_mut(self.next.0)?;
        let (rules, data) =
            (self.rules.topics.get(topic.name.as_str())?, topic.partition_data.get_mut(self.next.1)?);
        if self.refused.batches.get(&data.index).is_some_and(|batch| batch.topic == topic.name) {
            return Some(());
        }
        let verdict = rules.selection.clone().and_then(|selection| {
            let partition = Partition { topic: topic.name.to_string(), index: data.index };
            let records = data.records.clone().unwrap_or_default();
            let room = self.room.saturating_add(records.len().saturating_mul(GROWTH_MAX.0));
            let changed = admission.judge(&Write {
                selection,
                partition,
                records,
                acks: self.request.acks,
                api_version: self.api_version,
            })?;
            let too_large = || {
                Refusal::new(
                    ErrorCode::MessageTooLarge,
                    "the changes of the modules make the request too large",
                )
            };
            self.room =
                room.checked_sub(changed.as_ref().map_or(0, |batch| batch.len())).ok_or_else(too_large)?;
            Ok(changed)
        });
        match verdict {
            Ok(None) => self.accepted += 1,
            Ok(changed) => (data.records, self.changed) = (changed, self.changed + 1),
            Err(mut refusal) => {
                self.refused_by.extend(refusal.module.take());
                rules.log(&topic.name, &refusal);
                self.refused.take(&topic.name, data, Answer::Refusal(refusal));
            }
        }
        Some(())
    }
}
