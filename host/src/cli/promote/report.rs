//! The results of a promotion.

use std::collections::BTreeMap;

use serde::Serialize;
use verbatim::mirror::inventory::Item;
use verbatim::wire::messages::MetadataResponse;

use super::super::output::{Output, table};
use super::request::{Outcome, Refusal};
use super::select::Selected;

/// The result for a partition.
#[derive(Debug, Serialize)]
struct Promoted<'a> {
    topic: String,
    partition: i32,
    /// The epoch before the promotion in a dry run, otherwise the epoch after it.
    leader_epoch: i32,
    result: &'static str,
    reason: Option<String>,
    /// The tokens for the reasons of a refusal.
    reasons: &'a [&'static str],
    /// The known differences between the topic and its source.
    differences: &'a [Item],
}

/// Reports the result for each partition.
pub(super) fn report(
    metadata: Option<MetadataResponse>,
    topics: &BTreeMap<String, Selected>,
    outcomes: &BTreeMap<String, Outcome>,
    output: Output,
) -> anyhow::Result<()> {
    let mut rows = Vec::new();
    // They are unknown if the connection was lost.
    let mut known = metadata.map(partitions).unwrap_or_default();
    for (topic, outcome) in outcomes {
        let (result, reason, reasons) = match outcome {
            Outcome::Done(result) => (*result, None, &[][..]),
            Outcome::Runs(step) => ("in progress", Some(step.clone()), &[][..]),
            Outcome::Refused(Refusal { text, tokens, .. }) | Outcome::Waits(Refusal { text, tokens, .. }) => {
                ("refused", Some(text.clone()), tokens.as_slice())
            }
        };
        let differences = topics.get(topic).map_or(&[][..], |selected| &selected.differences);
        let partitions = known.remove(topic).unwrap_or_else(|| vec![(-1, -1)]);
        rows.extend(partitions.into_iter().map(|(partition, leader_epoch)| Promoted {
            topic: topic.clone(),
            partition,
            leader_epoch,
            result,
            reason: reason.clone(),
            reasons,
            differences,
        }));
    }
    match output {
        Output::Text if rows.is_empty() => Ok(()),
        _ => output.write_all("promotion", &rows, || text(&rows)),
    }
}

/// Returns the partitions of all topics with their leader epochs.
fn partitions(answer: MetadataResponse) -> BTreeMap<String, Vec<(i32, i32)>> {
    let topics = answer.topics.into_iter().filter_map(|topic| {
        let mut partitions: Vec<_> =
            topic.partitions.iter().map(|one| (one.partition_index, one.leader_epoch)).collect();
        partitions.sort_unstable();
        Some((topic.name?.to_string(), partitions))
    });
    topics.collect()
}

fn text(promoted: &[Promoted<'_>]) -> Vec<String> {
    let mut rows = vec![["TOPIC", "PARTITION", "LEADER EPOCH", "RESULT"].map(str::to_owned).to_vec()];
    rows.extend(promoted.iter().map(|one| {
        vec![
            one.topic.clone(),
            one.partition.to_string(),
            one.leader_epoch.to_string(),
            one.result.to_owned(),
        ]
    }));
    let mut lines = table(&rows);
    let mut reasons: Vec<_> = promoted.iter().filter_map(|one| one.reason.clone()).collect();
    reasons.dedup();
    lines.extend(reasons);
    lines
}
