//! `verbatim cluster elect`: gives partitions of copies without a leader to their replicas with the most data.

use std::collections::BTreeMap;

use anyhow::ensure;
use clap::Args;
use verbatim_admin::connect::Bootstrap;
use verbatim_admin::election::{Election, ElectionOptions, elect};
use verbatim_mirror::selection::Selection;
use verbatim_protocol::names::first_of;

use super::super::output::{Output, table};
use super::super::terminal::print_message;
use super::super::values::patterns;

#[derive(Debug, Args)]
pub(crate) struct Elect {
    /// Copies to elect leaders for, as regular expressions that match the whole name, separated by commas [default: all]
    #[arg(long, alias = "topic", value_name = "PATTERN,..")]
    topics: Vec<String>,
    /// Leave out the copies whose whole name matches one of these regular expressions
    #[arg(long, value_name = "PATTERN,..", requires = "topics")]
    exclude: Vec<String>,
    /// Only show which replicas would lead
    #[arg(long)]
    dry_run: bool,
    /// Also elect a leader while a replica that may have more data does not answer; that data is then lost
    #[arg(long)]
    allow_unresponsive_brokers: bool,
}

impl Elect {
    pub(super) async fn run(self, bootstrap: &Bootstrap, output: Output) -> anyhow::Result<()> {
        let given = patterns("cluster elect", "topics", &self.topics)?;
        let mut options = ElectionOptions::default();
        let exclude = patterns("cluster elect", "exclude", &self.exclude)?;
        options.selection =
            (!given.is_empty() || !exclude.is_empty()).then(|| Selection::new(&given, &exclude));
        options.dry_run = self.dry_run;
        options.allow_unresponsive_brokers = self.allow_unresponsive_brokers;
        let elections = elect(bootstrap, &options, &print_message).await?;
        output.write_all("election", &elections, || text(&elections))?;
        let refused = elections.iter().filter(|one| one.reason.is_some()).count();
        ensure!(refused == 0, "{refused} of {} partitions get no leader", elections.len());
        Ok(())
    }
}

fn text(elections: &[Election]) -> Vec<String> {
    if elections.is_empty() {
        return vec!["no partition of these copies lacks a leader".to_owned()];
    }
    let mut rows = vec![["COPY", "PARTITION", "LEADER", "MAY BE LOST", "RESULT"].map(str::to_owned).to_vec()];
    rows.extend(elections.iter().map(|one| {
        vec![
            one.topic.clone(),
            one.partition.to_string(),
            if one.leader < 0 { "none".to_owned() } else { one.leader.to_string() },
            one.lost_from.map_or_else(|| "-".to_owned(), |from| format!("offsets from {from} on")),
            one.result.to_owned(),
        ]
    }));
    let mut reasons: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (one, reason) in elections.iter().filter_map(|one| Some((one, one.reason.as_deref()?))) {
        reasons.entry(reason).or_default().push(format!("{}-{}", one.topic, one.partition));
    }
    let reasons = reasons.iter().map(|(reason, names)| format!("{}: {reason}", first_of(names, names.len())));
    table(&rows).into_iter().chain(reasons).collect()
}
