//! The section about partitions. Partitions with problems come first, then those that are furthest behind.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use verbatim_monitor::{Listed, Problem, Section, quoted};
use verbatim_protocol::names::first_of;

use crate::catalogue::properties::DEFAULT_MODULE;
use crate::catalogue::{State, Topic};
use crate::host::Host;
use crate::partition::PartitionView;
use crate::partition::refusals::{self, Kind};

/// The maximum number of listed partitions.
const PARTITIONS_MAX: usize = 100;
/// The time after its last write for which the declaration of a mirror is valid. A mirror writes once per second.
const DECLARED_MAX: Duration = Duration::from_secs(10);
/// The time without a write by a mirror after which a copy counts as outdated.
const OUTDATED: Duration = Duration::from_secs(60);
/// An addition to the remedy for damaged copies. A mirror continues at their end, and does not fill gaps.
const COPY_LACKS: &str = " A repaired copy lacks the damaged records. If the source still has them, delete the topic instead, \
     and start its mirror again.";

#[derive(Serialize)]
struct Partition {
    topic: String,
    partition: u32,
    /// `offline`; `failing` if reads or writes fail; `outdated` for a copy to which no mirror writes; `promoting`;
    /// `copy` for any other partition of an exact topic; or `normal`.
    state: &'static str,
    /// Absent if the partition could not be opened.
    #[serde(flatten)]
    log: Option<Log>,
    /// The number of offsets that a copy is behind its source, as declared by its mirror. Absent if no mirror
    /// has written recently.
    lag_records: Option<i64>,
}

#[derive(Serialize)]
struct Log {
    start: i64,
    end: i64,
    bytes: u64,
    leader_epoch: i32,
}

pub(super) fn section(host: &Host, partitions: &[PartitionView]) -> serde_json::Result<Section> {
    let lag = |partition: &PartitionView| {
        let reader = partition.slot.as_ref().ok().filter(|reader| reader.unmirrored_for() < DECLARED_MAX)?;
        let view = reader.view();
        let end = view.source.filter(|source| view.exact && source.end >= 0)?.end;
        Some(end.saturating_sub(view.end).max(0))
    };
    let mut order: Vec<_> =
        partitions.iter().map(|one| (state(one), Reverse(lag(one).unwrap_or_default()), one)).collect();
    // The sort is stable, so partitions with equal keys remain ordered by topic and number.
    order.sort_by_key(|(state, lag, _)| (*state, *lag));
    let mut problems: Vec<Problem> = partitions.iter().filter_map(|one| problem(host, one)).collect();
    problems.extend(of_topics(host));
    let by_topic = partitions.chunk_by(|one, next| one.topic.id == next.topic.id);
    problems.extend(by_topic.flat_map(|topic| [refusing(host, topic), excluding(topic)]).flatten());
    problems.extend(outdated(partitions));
    let listed = Listed::new(order.iter().map(|(state, _, one)| row(one, *state, lag(one))), PARTITIONS_MAX);
    Ok(Section { name: "partitions", content: serde_json::to_value(listed)?, problems })
}

/// The states in the order of the list.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Shown {
    Offline,
    Failing,
    Outdated,
    Promoting,
    Other,
}

fn state(partition: &PartitionView) -> Shown {
    match partition.topic.state {
        _ if partition.offline().is_some() => Shown::Offline,
        _ if failure(partition).is_some() => Shown::Failing,
        State::Live if is_outdated(partition) => Shown::Outdated,
        State::Promoting => Shown::Promoting,
        _ => Shown::Other,
    }
}

fn row(partition: &PartitionView, state: Shown, lag_records: Option<i64>) -> Partition {
    let log = partition.slot.as_ref().ok().map(|reader| {
        let view = reader.view();
        Log { start: view.start, end: view.end, bytes: reader.log.size(), leader_epoch: view.shown_epoch }
    });
    let state = match state {
        Shown::Offline => "offline",
        Shown::Failing => "failing",
        Shown::Outdated => "outdated",
        Shown::Promoting => "promoting",
        Shown::Other if partition.topic.config.exact => "copy",
        Shown::Other => "normal",
    };
    Partition { topic: partition.topic.name.clone(), partition: partition.index, state, log, lag_records }
}

/// Returns the reason if reads or writes of an online partition fail.
fn failure(partition: &PartitionView) -> Option<String> {
    let reader = partition.slot.as_ref().ok()?;
    reader.read_failure().or_else(|| reader.write_failure())
}

/// Returns true if a mirror has written to a partition, but does no longer.
fn is_outdated(partition: &PartitionView) -> bool {
    let Ok(reader) = &partition.slot else { return false };
    let view = reader.view();
    // Other writers of exact topics do not declare the end of a source.
    view.exact && view.source.is_some_and(|source| source.end >= 0) && reader.unmirrored_for() >= OUTDATED
}

/// Returns the problem of a partition that cannot be read or written.
fn problem(host: &Host, partition: &PartitionView) -> Option<Problem> {
    let topic = &partition.topic.name;
    let index = partition.index;
    let repair = || {
        let folder = quoted(&host.partitions.folder.partition_path(topic, index).display().to_string());
        let copy = if partition.topic.config.exact { COPY_LACKS } else { "" };
        format!(
            "stop the host and run `verbatim log repair {folder}`, which first shows what it would change.{copy}"
        )
    };
    let reader = partition.slot.as_ref().ok();
    let (problem, remedy) = if let Some(reason) = partition.offline() {
        let remedy = format!("Restart the host. If the partition stays offline, {}", repair());
        (format!("offline: {reason}"), remedy)
    } else if let Some(reason) = reader.and_then(|reader| reader.read_failure()) {
        (reason, format!("Check the disk. Then {}", repair()))
    } else {
        let remedy = "Resolve the cause that the error names. Clients and mirrors repeat failed writes, unless they get error 87.";
        (reader?.write_failure()?, remedy.to_owned())
    };
    Some(Problem { subject: format!("partition {topic}-{index}"), problem, remedy })
}

/// Returns the problem of a topic with these partitions whose module keeps writers out.
fn refusing(host: &Host, partitions: &[PartitionView]) -> Option<Problem> {
    let topic = &partitions.first()?.topic;
    let all = partitions.iter().filter_map(|one| Some(&one.slot.as_ref().ok()?.refusals));
    let last = refusals::problem(topic, all, |module| host.topics.judges.generation(module))?;
    let (what, remedy) = match last.kind {
        Kind::Unchangeable => (
            "the writes that a module would change",
            "Only a topic that was created with produce.at.offset.rewrite=allow can have changed records. Deploy a version that \
             changes none",
        ),
        Kind::Blocking | Kind::Invalid => {
            ("all writes to one or more partitions", "Correct the records, the module or its keys")
        }
    };
    let undo = match last.module.as_str() {
        DEFAULT_MODULE => format!("restore the previous module: `verbatim module rollback {DEFAULT_MODULE}"),
        module => format!(
            "store the records unchecked and without the module's masks: `verbatim module remove {} --topics {}",
            quoted(module),
            quoted(&topic.name)
        ),
    };
    let data = quoted(&host.partitions.folder.path().display().to_string());
    Some(Problem {
        subject: format!("topic {}", topic.name),
        problem: format!("refuses {what}; the last reason: {}", last.text),
        remedy: format!("{remedy}, or {undo} --data {data}`."),
    })
}

/// Returns the problem of a topic with these partitions whose module keeps replicas out of the in-sync ones.
fn excluding(partitions: &[PartitionView]) -> Option<Problem> {
    let led = partitions.iter().filter_map(|one| one.slot.as_ref().ok()?.leadership());
    let excluded: BTreeMap<i32, String> = led.flat_map(|leadership| leadership.excluded()).collect();
    let reasons = Vec::from_iter(excluded.iter().map(|(node, reason)| format!("broker {node}: {reason}")));
    let topic = &partitions.first().filter(|_| !reasons.is_empty())?.topic;
    Some(Problem {
        subject: format!("topic {}", topic.name),
        problem: format!(
            "the module {} keeps replicas out of the in-sync replicas; {}",
            topic.config.module,
            reasons.join("; ")
        ),
        remedy: "Resolve the cause that the module names, move these replicas, or replace the module."
            .to_owned(),
    })
}

/// Returns one problem for all copies to which no mirror writes.
fn outdated(partitions: &[PartitionView]) -> Option<Problem> {
    let mut topics: Vec<&str> = partitions
        .iter()
        .filter(|partition| state(partition) == Shown::Outdated)
        .map(|partition| partition.topic.name.as_str())
        .collect();
    topics.dedup();
    (!topics.is_empty()).then(|| Problem {
        subject: format!("copies of {}", first_of(&topics, topics.len())),
        problem: format!(
            "no mirror has written for more than {} s, so records may be missing",
            OUTDATED.as_secs()
        ),
        remedy:
            "Check the mirror and its status page. If the copies are complete and no longer need a mirror, \
                 promote them with `verbatim promote`."
                .to_owned(),
    })
}

/// Returns the problems that affect all partitions of a topic.
fn of_topics(host: &Host) -> Vec<Problem> {
    let snapshot = host.catalogue.snapshot();
    let names = host.topics.judges.names();
    let problem = |topic: &Topic| {
        let (problem, remedy) = unwritable(host, topic, &names)?;
        Some(Problem { subject: format!("topic {}", topic.name), problem, remedy })
    };
    snapshot.visible().filter_map(|topic| problem(topic)).collect()
}

/// Returns the reason for which a topic refuses writes, with its remedy.
fn unwritable(running: &Host, topic: &Topic, names: &BTreeMap<String, String>) -> Option<(String, String)> {
    let module = &topic.config.module;
    if topic.state == State::Promoting {
        // The command expects a regular expression.
        let pattern = quoted(&topic.name.replace('.', r"\."));
        let address = running.address();
        let remedy =
            format!("If this lasts, run `verbatim promote {pattern} --bootstrap-server {address}` again.");
        return Some(("refuses writes until its promotion is complete".to_owned(), remedy));
    }
    if let Some(missing) = topic.config.modules().find(|name| !names.contains_key(*name)) {
        let remedy = format!(
            "Run `verbatim module deploy FILE --name {missing}`, or restart the host with `--module {missing}=FILE`."
        );
        return Some((format!("refuses writes because its module {missing} is not loaded"), remedy));
    }
    let described = names.get(module)?;
    let key = topic.unsupported_keys(names, described).next()?;
    Some((
        format!("refuses writes because the module {module} does not support the topic's key {key}"),
        format!(
            "Delete the key, or swap in a module that supports it: `verbatim module swap {module} FILE --data {}`.",
            quoted(&running.partitions.folder.path().display().to_string())
        ),
    ))
}
