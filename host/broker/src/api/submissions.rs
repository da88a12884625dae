//! Queues the parts of a produce request on their append threads, which never wait for a schema registry.

use std::time::Instant;

use tokio::sync::oneshot;
use verbatim_engine::registry::ADDRESS_KEY;

use crate::catalogue::Topic;
use crate::errors::ApiError;
use crate::host::Host;
use crate::partition::job::{Outcome, Submission};

#[derive(Default)]
pub(super) struct Submissions {
    plain: Vec<Submission>,
    /// Those whose rules may lack a schema.
    with_registry: Vec<Submission>,
}

impl Submissions {
    pub(super) fn push(&mut self, topic: &Topic, submission: Submission) {
        let is_address = |key: &String| key.rsplit_once('.').is_some_and(|(_, own)| own == ADDRESS_KEY);
        match !topic.config.rules.is_empty() && topic.values.keys().any(is_address) {
            true => self.with_registry.push(submission),
            false => self.plain.push(submission),
        }
    }

    /// Returns when the next request of the connection can no longer overtake any part.
    pub(super) async fn submit(self, host: &Host) {
        // Queued without pauses, the parts of a request wake each append thread once and share its flushes.
        for submission in self.plain {
            // If the host is shutting down, the part's response says this.
            let _ = host.partitions.appender(submission.id).produce(submission).await;
        }
        let begun = Instant::now();
        let mut attempts = Vec::new();
        for submission in self.with_registry {
            attempts.push((attempt(host, &submission).await, submission));
        }
        for (mut answered, submission) in attempts {
            while let Ok(mut outcome) = answered.await {
                if !is_fetched(&mut outcome, begun).await {
                    let _ = submission.response.send(outcome);
                    break;
                }
                answered = attempt(host, &submission).await;
            }
        }
    }
}

/// Queues a copy of a part.
async fn attempt(host: &Host, part: &Submission) -> oneshot::Receiver<Outcome> {
    let (response, answered) = oneshot::channel();
    let copy = Submission {
        client: part.client.clone(),
        entries: part.entries.clone(),
        batches: part.batches.clone(),
        response,
        ..*part
    };
    let _ = host.partitions.appender(part.id).produce(copy).await;
    answered
}

/// Waits for the schema that a refused part lacks. Returns false if the outcome stands.
async fn is_fetched(outcome: &mut Outcome, begun: Instant) -> bool {
    let Err(refused) = &mut outcome.result else { return false };
    let Some(awaited) = refused.awaited.take() else { return false };
    awaited.wait(begun).await.map_err(|text| refused.error = ApiError::storage(text)).is_ok()
}
