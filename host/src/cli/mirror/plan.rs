//! `verbatim mirror --dry-run`: shows what would be created and copied, and with which settings.

use verbatim::mirror::mirror::state::GroupStatus;
use verbatim::mirror::mirror::{MirrorConfig, PlannedTopic, Step, plan};

use super::super::connect::reach;
use super::super::output::{Output, table};
use super::lines::{groups, print};

/// The maximum number of open transactions to list for each topic in text output.
const TRANSACTIONS_MAX: usize = 10;

/// Shows the plan. Returns an error if a topic cannot be mirrored.
pub(super) async fn show(config: &MirrorConfig, output: Output) -> anyhow::Result<()> {
    reach(&config.source).await?;
    reach(&config.target).await?;
    let planned = plan(config).await?;
    for topic in &planned.topics {
        output.write("topic", topic, || text(topic))?;
    }
    match output {
        Output::Text if planned.groups.is_empty() => {}
        Output::Text => print(groups(&planned.groups, "RESULT", carried))?,
        Output::Json => {
            planned.groups.iter().try_for_each(|group| output.write("group", group, String::new))?
        }
    }
    for change in &planned.security {
        output.write_as_is(change, || change.text(true))?;
    }
    for note in &planned.notes {
        output.write("note", &serde_json::json!({ "note": note }), || note.clone())?;
    }
    let stopped = planned.topics.iter().filter(|topic| topic.step == Step::Stop).count();
    anyhow::ensure!(stopped == 0, "{stopped} of {} topics cannot be mirrored", planned.topics.len());
    Ok(())
}

/// Describes what would happen to a committed offset.
fn carried(group: &GroupStatus) -> String {
    match &group.reason {
        Some(reason) => format!("would not be copied: {reason}"),
        None if group.offset == group.source_offset => "already copied".to_owned(),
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
    let (what, topic) = (what(planned), &planned.topic);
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
    parts.extend(
        planned
            .secret
            .iter()
            .map(|name| format!("{topic}: {name} would not be copied: the source does not reveal its value")),
    );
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
            let kind = if copy.exact { "exact" } else { "not exact" };
            format!("exists, {kind}, partitions {}", copy.partitions)
        },
    );
    let more = planned.copy.map_or(0, |copy| wanted.saturating_sub(copy.partitions));
    match planned.step {
        Step::Create => format!("{there}: would be created and copied, partitions {wanted}"),
        Step::GoOn if more > 0 => format!("{there}: copying would continue, partitions added {more}"),
        Step::GoOn => format!("{there}: copying would continue"),
        Step::Pause => format!("{there}: paused, would not be copied"),
        Step::Stop => format!("{there}: cannot be mirrored"),
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use std::collections::BTreeMap;

    use verbatim::mirror::mirror::{OpenTransaction, PlannedCopy, PlannedPartition};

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
a: hidden would not be copied: the source does not reveal its value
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
        for (step, expected) in [
            (Step::Create, "does not exist: would be created and copied, partitions 3"),
            (Step::Pause, "does not exist: paused, would not be copied"),
        ] {
            planned.step = step;
            assert_eq!(what(&planned), expected);
        }
    }
}
