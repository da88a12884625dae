//! Judges the batches of a request in turns, so that a large one does not keep a thread from other clients.
//!
//! It waits for the schemas that modules need, and refuses a batch whose changes would make the request grow too much.

use std::sync::Arc;
use std::time::{Duration, Instant};

use verbatim_client::cluster::Partition;
use verbatim_engine::registry::Awaited;
use verbatim_modules::gateway::{Changed, Refusal, Verdict, Write};
use verbatim_protocol::ErrorCode;
use verbatim_protocol::clock::now_ms;
use verbatim_protocol::messages::ProduceRequest;

use super::enlarged::{Enlarged, Growth};
use super::refused_batches::{Answer, RefusedBatches};
use super::sequences::Sequences;
use crate::rules::Rules;

/// The changed batches of a request may grow to this multiple of their received size, plus this number of bytes.
const GROWTH_MAX: (usize, usize) = (4, 1 << 20);

/// A request as the modules have left it.
pub(crate) struct Judged {
    pub(crate) request: ProduceRequest,
    pub(crate) refused: RefusedBatches,
    pub(crate) sequences: Sequences,
    pub(crate) enlarged: Enlarged,
    pub(super) accepted: usize,
    pub(super) changed: usize,
    /// The module of each batch that one has refused.
    pub(super) refused_by: Vec<String>,
    /// The modules that have failed on a batch, each with the cause.
    pub(super) failures: Vec<(String, String)>,
    api_version: i16,
    client: Arc<str>,
    pub(super) rules: Arc<Rules>,
    /// The indexes of the next topic and of its next partition.
    next: (usize, usize),
    /// The bytes that further changed batches may have.
    room: usize,
    arrival: (Instant, i64),
    /// The schema that the next batch needs, and the reason why the last wait for it has failed.
    awaited: Option<Box<Awaited>>,
    unfetched: Option<String>,
}

impl Judged {
    pub(crate) fn new(
        request: ProduceRequest,
        api_version: i16,
        client: Arc<str>,
        rules: Arc<Rules>,
        refused: RefusedBatches,
    ) -> Self {
        Self {
            sequences: Sequences::default(),
            request,
            refused,
            accepted: 0,
            changed: 0,
            refused_by: Vec::new(),
            failures: Vec::new(),
            api_version,
            client,
            rules,
            next: (0, 0),
            room: GROWTH_MAX.1,
            enlarged: Enlarged::default(),
            arrival: (Instant::now(), now_ms()),
            awaited: None,
            unfetched: None,
        }
    }

    pub(crate) fn is_changed(&self) -> bool {
        self.changed > 0 || !self.refused.is_empty()
    }

    pub(super) fn is_complete(&self) -> bool {
        self.next.0 >= self.request.topic_data.len()
    }

    /// Goes on until the turn is over, a schema is missing, or `judge` declines a batch.
    pub(super) fn advance(mut self, turn: Duration, judge: impl Fn(&Write) -> Option<Verdict>) -> Self {
        let begun = Instant::now();
        while !self.is_complete() && begun.elapsed() < turn {
            self.next = match self.judge_next(&judge) {
                Some(false) => break,
                Some(true) => (self.next.0, self.next.1 + 1),
                None => (self.next.0 + 1, 0),
            };
        }
        self
    }

    /// Waits for the schema that has ended the last turn, if any. Only this connection waits, and no thread.
    pub(super) async fn wait_for_schema(&mut self) {
        if let Some(awaited) = self.awaited.take() {
            self.unfetched = awaited.wait(self.arrival.0).await.err();
        }
    }

    /// Returns `None` if the topic has nothing more to judge, and false if the batch is left to the next turn.
    fn judge_next(&mut self, judge: impl Fn(&Write) -> Option<Verdict>) -> Option<bool> {
        let topic = self.request.topic_data.get_mut(self.next.0)?;
        let rules = self.rules.topics.get(topic.name.as_str())?;
        let data = topic.partition_data.get_mut(self.next.1)?;
        if self.refused.batches.get(&data.index).is_some_and(|batch| batch.topic == topic.name) {
            return Some(true);
        }
        let partition = Partition { topic: topic.name.to_string(), index: data.index };
        let records = data.records.clone().unwrap_or_default();
        let received_len = records.len();
        let unfetched = self.unfetched.take();
        let asked = rules.selection.clone().map(|selection| {
            let acks = self.request.acks;
            let api_version = self.api_version;
            let arrival_ms = self.arrival.1;
            judge(&Write {
                selection,
                partition: partition.clone(),
                client: Arc::clone(&self.client),
                records,
                acks,
                api_version,
                arrival_ms,
            })
        });
        let Some(verdict) = asked.transpose() else { return Some(false) };
        let verdict = verdict.flatten().and_then(|changed| {
            let room = self.room.saturating_add(received_len.saturating_mul(GROWTH_MAX.0));
            self.room = changed.as_ref().map_or(Ok(room), |changed| room_after(changed, room))?;
            Ok(changed)
        });
        let verdict = verdict.map_err(|refusal| match unfetched.filter(|_| refusal.awaited.is_some()) {
            Some(text) => Refusal { module: refusal.module, ..Refusal::retriable(text) },
            None => refusal,
        });
        match verdict {
            Ok(None) => self.accepted += 1,
            Ok(Some(Changed { batch, enlarged_by: modules })) => {
                if batch.len() > received_len {
                    self.enlarged.0.insert(partition, Growth { modules, received_len, len: batch.len() });
                }
                data.records = Some(batch);
                self.changed += 1;
            }
            Err(Refusal { awaited: Some(awaited), .. }) => self.awaited = Some(awaited),
            Err(mut refusal) => {
                let module = refusal.module.take();
                self.failures.extend(
                    module.clone().filter(|_| refusal.is_failure).map(|name| (name, refusal.text.clone())),
                );
                self.refused_by.extend(module);
                rules.log(&topic.name, &refusal);
                self.refused.take(&topic.name, data, Answer::Refusal(refusal));
            }
        }
        Some(self.awaited.is_none())
    }
}

fn room_after(Changed { batch, enlarged_by }: &Changed, room: usize) -> Result<usize, Refusal> {
    room.checked_sub(batch.len()).ok_or_else(|| {
        let text = format!(
            "the changes of {enlarged_by} make the request more than {} times as large: lower the producer's batch.size and max.request.size",
            GROWTH_MAX.0
        );
        Refusal::new(ErrorCode::MessageTooLarge, text)
    })
}
