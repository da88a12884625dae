//! Lets the modules of each topic judge a Produce request, and keeps the order and the retries of each producer's batches.

pub(crate) mod continued;
pub(crate) mod detours;
mod enlarged;
mod judged;
mod log_ends;
pub(crate) mod refused_batches;
pub(crate) mod retries;
mod sequences;
mod turns;
mod unforwarded;

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};
use verbatim_batch::Header;
use verbatim_client::cluster::{ClusterError, Partition};
use verbatim_modules::gateway::{Admission, Refusal};
use verbatim_protocol::ErrorCode;
use verbatim_switch::Eras;

pub(crate) use self::enlarged::Enlarged;
pub(crate) use self::judged::Judged;
pub(crate) use self::refused_batches::{Answer, RefusedBatches};
use self::retries::{LOOK_MAX, Log};
pub(crate) use self::sequences::Sequences;
pub(crate) use self::turns::Turns;
pub(crate) use self::unforwarded::Unforwarded;
use crate::clusters::Clusters;
use crate::reports::{Counters, Problems};

/// The longest time for which a request is judged without a break: on a thread for modules, and on its connection's
/// thread.
const TURN: Duration = Duration::from_millis(5);
const TURN_IN_PLACE: Duration = Duration::from_millis(2);

/// What the judging of a request uses and reports to.
#[derive(Clone, Copy)]
pub(crate) struct Judge<'a> {
    pub(crate) admission: &'a Arc<Admission>,
    pub(crate) clusters: &'a Clusters,
    pub(crate) counters: &'a Counters,
    pub(crate) problems: &'a Problems,
}

impl Judge<'_> {
    /// Judges the batches that are not refused yet. Returns an error if the connection must be closed.
    pub(crate) async fn judge(self, eras: &Eras, mut judged: Judged) -> Result<Judged, String> {
        let has_rules = judged
            .request
            .topic_data
            .iter()
            .any(|topic| judged.rules.topics.contains_key(topic.name.as_str()));
        let earlier = judged.refused.batches.len();
        if !has_rules {
            return Ok(judged);
        }
        judged = judged.advance(TURN_IN_PLACE, |write| self.admission.judge_briefly(write));
        judged.wait_for_schema().await;
        while !judged.is_complete() {
            judged = self
                .admission
                .run(|admission| judged.advance(TURN, |write| Some(admission.judge(write))))
                .await?;
            judged.wait_for_schema().await;
        }
        if !judged.enlarged.is_empty() {
            Box::pin(judged.enlarged.fit(self, eras, &mut judged.request)).await?;
        }
        self.counters.accepted.add(judged.accepted);
        self.counters.changed.add(judged.changed);
        self.counters.refused.add(judged.refused.batches.len() - earlier);
        for (module, cause) in judged.failures.drain(..) {
            let remedy = "Correct the module, or restore its previous version with `verbatim module rollback`. Producers lose the batches on which it fails.";
            self.problems.set(&format!("module {module}"), Some(cause), remedy);
        }
        for module in judged.refused_by.drain(..) {
            *self.counters.refusals().entry(module).or_default() += 1;
        }
        if judged.request.acks != 0 {
            Box::pin(self.recognize_retries(eras, &mut judged.refused)).await;
            judged.sequences = Sequences::of(&judged.request, &judged.refused, &judged.rules);
        } else if judged.is_changed() {
            // Drop the refused batches. With `acks=0`, a broker would close the connection for their stand-ins, which loses
            // later batches.
            for topic in &mut judged.request.topic_data {
                topic.partition_data.retain(|data| !judged.refused.batches.contains_key(&data.index));
            }
            judged.request.topic_data.retain(|topic| !topic.partition_data.is_empty());
        }
        Ok(judged)
    }

    async fn recognize_retries(self, eras: &Eras, refused: &mut RefusedBatches) {
        let deadline = Instant::now() + LOOK_MAX;
        // Batches that the translation has answered have no records here, and are skipped.
        for batch in refused.batches.values_mut() {
            let Some(header) = Header::read(&batch.records)
                .filter(|header| is_final(batch.answer.code()) && header.has_producer())
            else {
                continue;
            };
            let partition = &Partition { topic: batch.topic.to_string(), index: batch.index };
            let log = Log {
                cluster: &self.clusters.side(eras.of_topic(&partition.topic)).cluster,
                partition,
                producer_id: header.producer_id,
            };
            let asked = async { timeout_at(deadline, log.original_of(&header)).await.ok() };
            match if Instant::now() < deadline { asked.await } else { None } {
                Some(Ok(Some(original))) => batch.answer = Answer::Stored(original),
                Some(Ok(None) | Err(ClusterError::Unsupported(_))) => {}
                Some(Err(error)) if error.is_unauthorized() => self.problems.set(
                    &format!("topic {}", partition.topic),
                    Some("the gateway cannot tell whether a refused batch is the retry of a stored one"),
                    "Grant the user of --command-config Read on the topic.",
                ),
                _ => {
                    batch.answer = Answer::Refusal(Refusal::retriable(
                        "the partition's leader has not told the gateway whether it has this batch",
                    ))
                }
            }
        }
    }
}

fn is_final(code: i16) -> bool {
    !ErrorCode::from_number(code).is_some_and(ErrorCode::is_retriable)
}
