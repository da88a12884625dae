//! `verbatim mirror --dry-run`: shows what would be created and copied, and with which settings.

use serde::Serialize;
use verbatim_admin::connect::{Side, reach};
use verbatim_mirror::inventory::{Inventory, Kind, Note, State};
use verbatim_mirror::mirror::state::GroupStatus;
use verbatim_mirror::mirror::{MirrorConfig, Plan, PlannedTopic, Preview, SecurityChange, Step, preview};

use super::super::output::{Output, table};
use super::super::progress;
use super::lines::{counts, groups, print};
use super::strictness;

/// The maximum number of open transactions to list for each topic in text output.
const TRANSACTIONS_MAX: usize = 10;

/// Shows the plan. Returns an error if the mirror would not copy everything.
pub(super) async fn show(config: &MirrorConfig, is_strict: bool, output: Output) -> anyhow::Result<()> {
    reach(&config.source, Side::SOURCE).await?;
    reach(&config.target, Side::TARGET).await?;
    let Preview { plan: planned, inventory, dangers, .. } = progress::of_plan(preview(config, false)).await?;
    match output {
        Output::Text => show_text(&planned, &inventory)?,
        Output::Json => show_json(&planned, &inventory)?,
    }
    let stopped: Vec<_> =
        planned.topics.iter().filter(|topic| topic.step == Step::Stop).map(|topic| &topic.topic).collect();
    let of_topics = (!stopped.is_empty())
        .then(|| format!("{} of {} topics cannot be mirrored", stopped.len(), planned.topics.len()));
    // A mirror without --once waits for topics and groups that do not exist yet.
    let others = inventory.missing().filter(|item| config.once || item.state != State::Unmatched);
    let others =
        Note::worst(others.filter(|item| item.kind != Kind::Topic || !stopped.contains(&&item.name)));
    let texts: Vec<String> = of_topics.into_iter().chain(others).collect();
    anyhow::ensure!(texts.is_empty(), "{}", texts.join("; "));
    if is_strict { strictness::check_plan(&dangers) } else { Ok(()) }
}

fn show_text(planned: &Plan, inventory: &Inventory) -> anyhow::Result<()> {
    let mut lines: Vec<String> = planned.topics.iter().flat_map(text).collect();
    if !planned.groups.is_empty() {
        lines.extend(groups(&planned.groups, "RESULT", carried));
    }
    lines.extend(planned.security.iter().map(|change| change.text(true)));
    lines.extend(planned.notes.iter().cloned());
    lines.push(counts(inventory.items.iter()));
    print(lines)
}

/// One line of JSON output.
#[derive(Serialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
enum Object<'a> {
    Topic(&'a PlannedTopic),
    Group(&'a GroupStatus),
    Note {
        note: &'a str,
    },
    #[serde(untagged)]
    Security(&'a SecurityChange),
}

/// The last line also has the inventory, so that the plan for one topic is one JSON value.
#[derive(Serialize)]
struct Last<'a> {
    #[serde(flatten)]
    object: Object<'a>,
    complete: bool,
    inventory: &'a Inventory,
}

fn show_json(planned: &Plan, inventory: &Inventory) -> anyhow::Result<()> {
    let mut objects = (planned.topics.iter().map(Object::Topic))
        .chain(planned.groups.iter().map(Object::Group))
        .chain(planned.security.iter().map(Object::Security))
        .chain(planned.notes.iter().map(|note| Object::Note { note }));
    let Some(object) = objects.next_back() else { return Ok(()) };
    objects.try_for_each(|object| Output::Json.write_as_is(&object, String::new))?;
    Output::Json.write_as_is(&Last { object, complete: inventory.is_complete(), inventory }, String::new)
}

/// Describes what would happen to a committed offset.
fn carried(group: &GroupStatus) -> String {
    match &group.reason {
        Some(reason) => format!("would not be copied: {reason}"),
        None if group.offset == group.source_offset => "already copied".to_owned(),
        None if group.source_offset < 0 => "would be deleted".to_owned(),
        None => "would be copied".to_owned(),
    }
}

/// Describes the transactions that are open at the source, and their consequence.
fn transactions(planned: &PlannedTopic) -> Vec<String> {
    let topic = &planned.topic;
    let open = planned.partitions.iter().flat_map(|partition| {
        partition.open_transactions.iter().map(|transaction| (partition.partition, transaction))
    });
    let count = open.clone().count();
    let mut lines: Vec<String> = open
        .take(TRANSACTIONS_MAX)
        .map(|(partition, transaction)| {
            let producer = match transaction.producer_id {
                -1 => String::new(),
                id => format!(" of producer {id}"),
            };
            let offset = transaction.first_offset;
            format!(
                "{topic}: partition {partition}: a transaction{producer} has been open since offset {offset}"
            )
        })
        .collect();
    if count > TRANSACTIONS_MAX {
        lines.push(format!("{topic}: {} more transactions are open", count.saturating_sub(TRANSACTIONS_MAX)));
    }
    if count > 0 {
        lines.push(format!(
            "{topic}: the copy cannot be promoted until they end at the source, unless the promotion aborts them"
        ));
    }
    lines
}

fn text(planned: &PlannedTopic) -> Vec<String> {
    let what = what(planned);
    let topic = &planned.topic;
    let renamed = (planned.target_topic != *topic).then(|| format!(" as {}", planned.target_topic));
    let because = planned.reason.iter().map(|reason| format!(": {reason}"));
    let remedy = planned.remedy.iter().map(|remedy| format!("; remedy: {remedy}"));
    let because: String = because.chain(remedy).collect();
    let mut parts = vec![format!(
        "{topic} (id {}){} {what}{because}",
        planned.source_topic_id,
        renamed.unwrap_or_default()
    )];
    parts.extend(planned.settings.iter().map(|(name, value)| match value {
        Some(value) => format!("{topic}: {name}={value}"),
        None => format!("{topic}: {name} would be removed"),
    }));
    parts.extend(planned.notes.iter().map(|note| format!("{topic}: {note}")));
    parts.extend(transactions(planned));
    let heading = ["TOPIC", "PARTITION", "SOURCE START", "SOURCE END", "END", "OFFSETS TO COPY"];
    let mut rows = vec![heading.map(str::to_owned).to_vec()];
    rows.extend(planned.partitions.iter().map(|partition| {
        let from = partition.end.max(partition.source_start);
        vec![
            topic.clone(),
            partition.partition.to_string(),
            partition.source_start.to_string(),
            partition.source_end.to_string(),
            if partition.end < 0 { "none".to_owned() } else { partition.end.to_string() },
            match planned.step {
                Step::Create | Step::GoOn => partition.source_end.saturating_sub(from).max(0).to_string(),
                Step::Pause | Step::Stop => "0".to_owned(),
            },
        ]
    }));
    parts.extend(table(&rows));
    parts
}

/// Describes the existing copy of the topic, if there is one, and what would happen to it.
fn what(planned: &PlannedTopic) -> String {
    let wanted = planned.partitions.len();
    let there = planned.copy.map_or_else(
        || "does not exist".to_owned(),
        |copy| {
            let kind = match (copy.exact, planned.step) {
                (true, _) => ", exact",
                // Only a direct copy continues in an ordinary topic.
                (false, Step::GoOn) => "",
                (false, _) => ", not exact",
            };
            format!("exists{kind}, partitions {}", copy.partitions)
        },
    );
    let more = planned.copy.map_or(0, |copy| wanted.saturating_sub(copy.partitions));
    match planned.step {
        Step::Create => format!("{there}: would be created and copied, partitions {wanted}"),
        Step::GoOn if more > 0 => format!("{there}: copying would continue, partitions added {more}"),
        Step::GoOn => format!("{there}: copying would continue"),
        Step::Pause if planned.reason.is_some() => format!("{there}: would not be copied"),
        Step::Pause => format!("{there}: paused, would not be copied"),
        Step::Stop => format!("{there}: cannot be mirrored"),
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use std::collections::BTreeMap;

    use verbatim_mirror::mirror::{OpenTransaction, PlannedCopy, PlannedPartition};

    use super::*;

    #[test]
    fn a_plan_contains_settings_and_the_offsets_to_copy() {
        let partition = |partition, end| PlannedPartition {
            partition,
            source_start: 10,
            source_end: 100,
            end,
            open_transactions: Vec::new(),
        };
        let mut planned = PlannedTopic {
            topic: "a".to_owned(),
            target_topic: "a".to_owned(),
            source_topic_id: "ID".to_owned(),
            step: Step::GoOn,
            copy: Some(PlannedCopy { exact: true, partitions: 1 }),
            reason: None,
            remedy: None,
            settings: BTreeMap::from([
                ("cleanup.policy".to_owned(), Some("compact".to_owned())),
                ("segment.ms".to_owned(), None),
            ]),
            secret: vec!["hidden".to_owned()],
            notes: vec!["partition 0: something".to_owned()],
            partitions: vec![partition(0, 60), partition(1, -1), partition(2, 120)],
        };
        let expected = "\
a (id ID) exists, exact, partitions 1: copying would continue, partitions added 2
a: cleanup.policy=compact
a: segment.ms would be removed
a: partition 0: something
TOPIC  PARTITION  SOURCE START  SOURCE END  END   OFFSETS TO COPY
a      0          10            100         60    40
a      1          10            100         none  90
a      2          10            100         120   0";
        assert_eq!(text(&planned).join("\n"), expected);
        planned.step = Step::Stop;
        let open = |producer_id| OpenTransaction { first_offset: 70, producer_id, last_timestamp: -1 };
        planned.partitions =
            vec![PlannedPartition { open_transactions: (-1..11).map(open).collect(), ..partition(4, 60) }];
        let lines = transactions(&planned);
        assert_eq!(lines.len(), 12);
        assert_eq!(lines.first().unwrap(), "a: partition 4: a transaction has been open since offset 70");
        assert_eq!(
            lines.get(1).unwrap(),
            "a: partition 4: a transaction of producer 0 has been open since offset 70"
        );
        assert_eq!(lines.get(10).unwrap(), "a: 2 more transactions are open");
        planned.partitions = vec![partition(0, 60), partition(1, -1), partition(2, 120)];
        planned.copy = Some(PlannedCopy { exact: false, partitions: 3 });
        planned.reason = Some("it is not exact".to_owned());
        planned.remedy = Some("delete it".to_owned());
        assert_eq!(
            text(&planned).first().map(String::as_str),
            Some(
                "a (id ID) exists, not exact, partitions 3: cannot be mirrored: it is not exact; remedy: delete it"
            )
        );
        planned.copy = None;
        planned.reason = None;
        for (step, expected) in [
            (Step::Create, "does not exist: would be created and copied, partitions 3"),
            (Step::Pause, "does not exist: paused, would not be copied"),
        ] {
            planned.step = step;
            assert_eq!(what(&planned), expected);
        }
    }
}
