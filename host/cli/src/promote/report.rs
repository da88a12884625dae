//! The results of a promotion.

use verbatim_admin::promotion::Promoted;

use super::super::output::{Output, table};

/// Reports the result for each partition.
pub(super) fn report(partitions: &[Promoted], output: Output) -> anyhow::Result<()> {
    match output {
        Output::Text if partitions.is_empty() => Ok(()),
        _ => output.write_all("promotion", partitions, || text(partitions)),
    }
}

fn text(promoted: &[Promoted]) -> Vec<String> {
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
