//! Lets the modules of each topic judge a Produce request.

mod gaps;
mod judged;
mod refused;
mod retries;
mod sequences;
mod turns;

use std::time::Duration;

use tokio::time::{Instant, timeout_at};
use verbatim_batch::Header;
use verbatim_client::cluster::{ClusterError, Partition};
use verbatim_modules::forwarded::Refusal;
use verbatim_protocol::ErrorCode;
use verbatim_protocol::messages::ProduceRequest;
use verbatim_switch::Era;

pub(crate) use self::gaps::Gaps;
pub(crate) use self::judged::Judged;
pub(crate) use self::refused::Refused;
pub(crate) use self::sequences::Sequences;
pub(crate) use self::turns::Turns;
use crate::shared::Shared;

/// Tells a producer that its batch was stored earlier.
pub(crate) const DUPLICATE_SEQUENCE_NUMBER: i16 = 46;
/// The time for finding out which refused batches of a request are stored.
const LOOK_MAX: Duration = Duration::from_secs(10);

/// Judges the batches that are not `refused` yet. Returns an error if the connection must be closed.
pub(crate) async fn judge(
    shared: &Shared,
    era: &Era,
    request: ProduceRequest,
    api_version: i16,
    refused: Refused,
) -> Result<Judged, String> {
    // An error for the partitions would let later requests overtake this one.
    let rules = shared
        .rules
        .current(era.number)
        .await
        .ok_or("a write was not forwarded, because the gateway cannot read the current rules")?;
    let has_rules = request.topic_data.iter().any(|topic| rules.topics.contains_key(topic.name.as_str()));
    let (earlier, mut judged) = (refused.batches.len(), Judged::new(request, api_version, rules, refused));
    if !has_rules {
        return Ok(judged);
    }
    while !judged.is_complete() {
        judged = shared.admission.run(|admission| judged.advance(admission)).await?;
    }
    shared.counters.accepted.add(judged.accepted);
    shared.counters.changed.add(judged.changed);
    shared.counters.refused.add(judged.refused.batches.len() - earlier);
    if judged.request.acks != 0 {
        Box::pin(recognize_retries(shared, era, &mut judged.refused)).await;
        judged.sequences = Sequences::of(&judged.request, &judged.refused, &judged.rules);
    } else if judged.is_changed() {
        // A broker would report the error by closing the connection, which loses later batches.
        for topic in &mut judged.request.topic_data {
            topic.partition_data.retain(|data| !judged.refused.batches.contains_key(&data.index));
        }
        judged.request.topic_data.retain(|topic| !topic.partition_data.is_empty());
    }
    Ok(judged)
}

async fn recognize_retries(shared: &Shared, era: &Era, refused: &mut Refused) {
    let deadline = Instant::now() + LOOK_MAX;
    for batch in refused.batches.values_mut() {
        let Some(header) = Header::read(&batch.records)
            .filter(|header| is_final(batch.refusal.code) && header.has_producer())
        else {
            continue;
        };
        let partition = Partition { topic: batch.topic.to_string(), index: batch.index };
        let asked = async {
            timeout_at(deadline, retries::is_stored(&shared.side(era).cluster, &partition, &header))
                .await
                .ok()
        };
        match if Instant::now() < deadline { asked.await } else { None } {
            Some(Ok(true)) => {
                batch.refusal =
                    Refusal { code: DUPLICATE_SEQUENCE_NUMBER, text: String::new(), records: Vec::new() }
            }
            Some(Ok(false) | Err(ClusterError::Unsupported(_))) => {}
            Some(Err(error)) if error.is_unauthorized() => shared.problems.set(
                &format!("topic {}", partition.topic),
                Some("the gateway cannot tell whether a refused batch is the retry of a stored one"),
                "Grant the user of --command-config Read on the topic.",
            ),
            _ => {
                batch.refusal = Refusal::retriable(
                    "the partition's leader has not told the gateway whether it has this batch",
                )
            }
        }
    }
}

fn is_final(code: i16) -> bool {
    !ErrorCode::from_number(code).is_some_and(ErrorCode::is_retriable)
}
