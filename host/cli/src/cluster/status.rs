//! The state of the copies in a cluster, as text.

use verbatim_admin::status::{CopyStatus, Status, listed};

use super::super::output::table;
use super::super::terminal::Lines;

/// The maximum number of problems in text output.
const PROBLEMS_MAX: usize = 20;

/// Formats the status for people, with the problems first.
pub(super) fn lines(status: &Status) -> Lines {
    let mut lines: Vec<String> = status.problems.iter().take(PROBLEMS_MAX).cloned().collect();
    if status.problems.len() > PROBLEMS_MAX {
        let more = status.problems.len().saturating_sub(PROBLEMS_MAX);
        lines.push(format!("{more} more partitions have problems"));
    }
    lines.extend(status.command.iter().map(|command| match listed(&status.silent()).as_str() {
        "" => format!("to elect the replicas with the most data, run: {command}"),
        silent => format!(
            "start the brokers that may have more data ({silent}), or give up that data with: {command}"
        ),
    }));
    let heading = |names: &[&str]| names.iter().map(ToString::to_string).collect::<Vec<_>>();
    let mut brokers = vec![heading(&["BROKER", "ADDRESS", "KIND", "STATE", "COPIES LED"])];
    brokers.extend(status.brokers.iter().map(|broker| {
        let kind = format!("{:?}", broker.kind);
        let state = format!("{:?}", broker.state);
        let address = shown(broker.address.as_ref());
        vec![
            broker.id.to_string(),
            address,
            kind.to_lowercase(),
            state.to_lowercase(),
            broker.leads.to_string(),
        ]
    }));
    lines.extend(table(&brokers));
    if status.copies.is_empty() {
        lines.push("there are no copies in this cluster".to_owned());
    } else {
        let mut copies = vec![heading(&["COPY", "PARTITION", "LEADER", "IN SYNC", "END", "LAG"])];
        copies.extend(status.copies.iter().map(row));
        lines.extend(table(&copies));
    }
    lines.into()
}

fn row(copy: &CopyStatus) -> Vec<String> {
    let in_sync = copy.replicas.iter().filter(|replica| replica.in_sync);
    let in_sync: Vec<String> = in_sync.map(|replica| replica.broker.to_string()).collect();
    let followers = copy.replicas.iter().filter(|replica| replica.broker != copy.leader);
    let lags = followers.map(|replica| format!("{}: {}", replica.broker, shown(replica.lag)));
    vec![
        copy.topic.clone(),
        copy.partition.to_string(),
        if copy.leader < 0 { "none".to_owned() } else { copy.leader.to_string() },
        in_sync.join(","),
        shown(copy.end()),
        lags.collect::<Vec<_>>().join(", "),
    ]
}

fn shown(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "?".to_owned(), |value| value.to_string())
}
