//! The report for people, a table followed by details, and the one for programs.

use std::collections::HashMap;

use serde::Serialize;
use verbatim_mirror::inventory::{Inventory, Kind, State};
use verbatim_mirror::verify::{
    BatchHeader, Both, Committed, Difference, GroupReport, PartitionReport, SAME_RECORDS, Verdict,
    Verification,
};
use verbatim_protocol::names::first_of;

use super::super::output::table;

/// The report for programs.
#[derive(Serialize)]
pub(super) struct Json<'a> {
    partitions: &'a [PartitionReport],
    groups: Vec<Group<'a>>,
    notes: &'a [String],
    unmatched: bool,
    /// True if nothing is missing.
    complete: bool,
    inventory: &'a Inventory,
}

/// The report on a committed offset, whose verdict may also be `moved`.
#[derive(Serialize)]
struct Group<'a> {
    group: &'a str,
    topic: &'a str,
    target_topic: &'a str,
    partition: i32,
    verdict: String,
    /// The verdict of release 0.2.0, if it differs.
    #[serde(skip_serializing_if = "Option::is_none")]
    former_verdict: Option<String>,
    reason: &'a str,
    committed: &'a Both<Option<Committed>>,
}

impl<'a> Json<'a> {
    pub(super) fn of(found: &'a Verification) -> Self {
        let Verification { report, inventory, .. } = found;
        let unmatched = inventory.missing().any(|item| item.state == State::Unmatched);
        let complete = inventory.is_complete();
        Self {
            partitions: &report.partitions,
            groups: groups(found),
            notes: &report.notes,
            unmatched,
            complete,
            inventory,
        }
    }
}

fn groups(found: &Verification) -> Vec<Group<'_>> {
    fn group(report: &GroupReport, verdict: String) -> Group<'_> {
        let GroupReport { group, topic, target_topic, partition, reason, committed, .. } = report;
        let former_verdict = Some(report.verdict.to_string()).filter(|former| *former != verdict);
        Group {
            group,
            topic,
            target_topic,
            partition: *partition,
            verdict,
            former_verdict,
            reason,
            committed,
        }
    }
    let moved = found.moved.iter().map(|report| group(report, State::Moved.to_string()));
    let mut all: Vec<Group<'_>> = found
        .report
        .groups
        .iter()
        .map(|report| group(report, report.verdict.to_string()))
        .chain(moved)
        .collect();
    all.sort_by_key(|one| (one.group, one.topic, one.partition));
    all
}

pub(super) fn text(found: &Verification) -> Vec<String> {
    let report = &found.report;
    let groups = groups(found);
    let heading = ["PARTITION", "VERDICT", "RANGE", "BATCHES", "RECORDS", "BYTES", "DIGEST"];
    let mut rows = vec![heading.map(ToOwned::to_owned).to_vec()];
    rows.extend(report.partitions.iter().map(row));
    let mut parts = vec![table(&rows)];
    parts.extend(all_details(&report.partitions));
    if !groups.is_empty() {
        let heading = ["GROUP", "PARTITION", "VERDICT", "REASON"].map(ToOwned::to_owned).to_vec();
        let rows = groups.into_iter().map(|group| {
            let partition = if group.partition < 0 {
                "*".to_owned()
            } else {
                name((group.topic, group.target_topic), group.partition)
            };
            vec![group.group.to_owned(), partition, group.verdict, group.reason.to_owned()]
        });
        parts.push(table(&std::iter::once(heading).chain(rows).collect::<Vec<_>>()));
    }
    if !report.notes.is_empty() {
        parts.push(report.notes.iter().map(|note| format!("note: {note}")).collect());
    }
    parts.push(vec![summary(found)]);
    parts.join(&String::new())
}

fn row(partition: &PartitionReport) -> Vec<String> {
    let none = || "-".to_owned();
    let sampled = if partition.sampled.is_some() { " (sampled)" } else { "" };
    let count = partition.count.source;
    vec![
        name((&partition.topic, &partition.target_topic), partition.partition),
        format!("{}{sampled}", partition.verdict_name()),
        partition.range.map_or_else(none, |range| range.to_string()),
        count.batches.to_string(),
        count.records.to_string(),
        count.bytes.to_string(),
        digests(partition).unwrap_or_else(none),
    ]
}

/// Returns the name of a partition, and the name of its copy if it differs.
fn name((topic, target_topic): (&str, &str), partition: i32) -> String {
    if topic == target_topic {
        return format!("{topic}-{partition}");
    }
    format!("{topic}-{partition} as {target_topic}-{partition}")
}

/// Returns one digest if both sides are equal, otherwise both.
fn digests(partition: &PartitionReport) -> Option<String> {
    let digest = partition.digest;
    match (digest.source, digest.target) {
        (Some(source), Some(target)) if source != target => {
            Some(format!("{} / {}", source.short(), target.short()))
        }
        (source, target) => source.or(target).map(|digest| digest.short()),
    }
}

/// Returns the details of all partitions. Identical details, such as a cluster that does not respond, are reported
/// once for all affected partitions.
fn all_details(partitions: &[PartitionReport]) -> Vec<Vec<String>> {
    let mut places = HashMap::new();
    let mut all: Vec<(Vec<String>, &str, Vec<String>)> = Vec::new();
    for partition in partitions {
        let details = details(partition);
        if details.is_empty() {
            continue;
        }
        let name = format!("{}-{}", partition.topic, partition.partition);
        let place = *places.entry((partition.verdict_name(), details.clone())).or_insert(all.len());
        match all.get_mut(place) {
            Some((names, ..)) => names.push(name),
            None => all.push((vec![name], partition.verdict_name(), details)),
        }
    }
    let section = |(names, verdict, details): (Vec<String>, &str, Vec<String>)| {
        let heading = format!("{}: {verdict}", first_of(&names, names.len()));
        std::iter::once(heading).chain(details).collect()
    };
    all.into_iter().map(section).collect()
}

fn details(partition: &PartitionReport) -> Vec<String> {
    let mut lines = Vec::new();
    if !partition.reason.is_empty() && !partition.has_same_records() {
        lines.push(format!("  {}", partition.reason));
    }
    if let Some(redacted) = partition.redacted.as_ref().filter(|_| partition.verdict != Verdict::Redacted) {
        lines.push(format!("  in the compared range, {redacted}"));
    }
    lines.extend(partition.difference.iter().flat_map(headers));
    if let Some(sampled) = &partition.sampled {
        let offsets: i64 = sampled.windows.iter().map(|window| window.to.saturating_sub(window.from)).sum();
        lines.push(format!(
            "  sampled: {offsets} offsets in {} windows, fraction {}, seed {}; other offsets were not compared",
            sampled.windows.len(),
            sampled.fraction,
            sampled.seed
        ));
    }
    if let Some(at) = partition.resumed_from {
        lines.push(format!("  resumed from offset {at}; an earlier run found no difference before it"));
    }
    lines.extend(partition.notes.iter().map(|note| format!("  note: {note}")));
    lines
}

/// Formats both headers next to each other.
fn headers(difference: &Difference) -> Vec<String> {
    let source = difference.batches.source.as_deref();
    let target = difference.batches.target.as_deref();
    if source.is_none() && target.is_none() {
        return Vec::new();
    }
    let source = fields(source);
    let target = fields(target);
    let mut rows = vec![["", "SOURCE", "TARGET", ""].map(ToOwned::to_owned).to_vec()];
    for ((name, s), (_, t)) in source.into_iter().zip(target) {
        let mark = if s == t { "" } else { "<" };
        rows.push(vec![name.to_owned(), s, t, mark.to_owned()]);
    }
    table(&rows).iter().map(|line| format!("    {line}")).collect()
}

fn fields(header: Option<&BatchHeader>) -> Vec<(&'static str, String)> {
    let field = |read: &dyn Fn(&BatchHeader) -> String| header.map_or_else(|| "-".to_owned(), read);
    let optional = |number: Option<i64>| number.map_or_else(|| "?".to_owned(), |number| number.to_string());
    vec![
        ("baseOffset", field(&|header| header.base_offset.to_string())),
        ("lastOffset", field(&|header| optional(header.last_offset))),
        ("bytes", field(&|header| optional(header.bytes.and_then(|bytes| i64::try_from(bytes).ok())))),
        ("leaderEpoch", field(&|header| header.leader_epoch.to_string())),
        ("attributes", field(&|header| format!("{:04x} {}", header.attributes, kinds(header)))),
        ("baseTimestamp", field(&|header| header.base_timestamp.to_string())),
        ("maxTimestamp", field(&|header| header.max_timestamp.to_string())),
        ("producerId", field(&|header| header.producer_id.to_string())),
        ("producerEpoch", field(&|header| header.producer_epoch.to_string())),
        ("baseSequence", field(&|header| header.base_sequence.to_string())),
        ("records", field(&|header| header.records.to_string())),
        ("crc", field(&|header| header.crc.clone())),
    ]
}

fn kinds(header: &BatchHeader) -> String {
    let flags = [(header.transactional, "transactional"), (header.control, "control")];
    let flags = flags.into_iter().filter(|(on, _)| *on).map(|(_, name)| name);
    let kinds = [header.codec.as_str(), header.timestamp_type.as_str()].into_iter().chain(flags);
    kinds.collect::<Vec<_>>().join(",")
}

/// Counts the partitions and groups with each verdict. The worst verdict comes last, where it is most visible.
fn summary(found: &Verification) -> String {
    let report = &found.report;
    let verdicts = [
        Verdict::Digest,
        Verdict::Identical,
        Verdict::CompactedEqual,
        Verdict::Redacted,
        Verdict::Behind,
        Verdict::Missing,
        Verdict::Undecided,
        Verdict::Diverged,
    ];
    let mut names = verdicts.map(|verdict| verdict.to_string()).to_vec();
    names.insert(2, SAME_RECORDS.to_owned());
    let partitions = report.partitions.iter().map(|partition| partition.verdict_name().to_owned());
    let all: Vec<String> =
        partitions.chain(report.groups.iter().map(|group| group.verdict.to_string())).collect();
    let counts = names.into_iter().filter_map(|verdict| {
        let count = all.iter().filter(|one| **one == verdict).count();
        (count > 0).then(|| format!("{count} {verdict}"))
    });
    let moved = (!found.moved.is_empty()).then(|| format!("{} {}", found.moved.len(), State::Moved));
    let others = found
        .inventory
        .missing()
        .filter(|item| matches!(item.kind, Kind::Topic | Kind::Setting) || item.state == State::Unmatched);
    let others = Some(super::super::mirror::counts(others)).filter(|text| !text.is_empty());
    let verdicts = moved.into_iter().chain(counts).collect::<Vec<_>>().join(", ");
    [verdicts].into_iter().chain(others).filter(|text| !text.is_empty()).collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn identical_details_of_partitions_are_reported_once() {
        let partition = |index: i32| -> PartitionReport {
            let both = json!({ "source": null, "target": null });
            let count = json!({ "batches": 0, "records": 0, "bytes": 0 });
            let reason = if index == 7 { "another" } else { "the source cannot be read: no response" };
            let report = json!({
                "topic": "a", "partition": index, "verdict": "undecided", "reason": reason, "bounds": both, "range": null,
                "count": { "source": count, "target": count }, "digest": both, "behind": 0, "compacted": null, "redacted": null,
                "difference": null, "sampled": null, "resumed_from": null, "notes": []
            });
            serde_json::from_value(report).unwrap_or_else(|error| unreachable!("{error}"))
        };
        let all: Vec<_> = (0..50).map(partition).collect();
        let expected = [
            ["a-0, a-1, a-2 and 46 more: undecided", "  the source cannot be read: no response"],
            ["a-7: undecided", "  another"],
        ];
        assert_eq!(all_details(&all), expected);
    }
}
