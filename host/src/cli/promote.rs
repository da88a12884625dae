//! `verbatim promote`: converts copies into normal topics.

mod direct;
mod growth;
mod hosts;
mod progress;
mod report;
mod request;
mod select;
mod source;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context as _;
use clap::{Args, ValueEnum};
use verbatim::mirror::inventory::Note;
use verbatim::mirror::selection::Selection;
use verbatim::wire::names::first_of;

use super::client::Bootstrap;
use super::connect::connect;
use super::mirror::describe;
use super::output::Output;
use super::terminal::print_message;
use super::values::{Millis, missing, patterns};
use direct::Direct;
use hosts::Hosts;
use progress::{Progress, Rules};
use request::{ALLOW_MISSING, Accepted, Outcome, Refusal};
use select::Selected;
use source::SourceOptions;

const UNANSWERED: &str = "the host does not answer; it completes promotions that have begun when it runs again. Repeat this command then";

/// The treatment of transactions that are open in a copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum OpenTransactions {
    /// Do not promote the topic
    #[default]
    Refuse,
    /// Wait until the mirror has copied the end of all transactions, and all missing records, and until the source is quiet
    Wait,
    /// Abort the transactions, so that their records are never returned to read_committed consumers
    Abort,
}

#[derive(Debug, Args)]
pub(super) struct Promote {
    /// Topics to promote, as regular expressions that match the whole name, separated by commas
    #[arg(required_unless_present = "topics", value_name = "PATTERN,..")]
    patterns: Vec<String>,
    /// The same, as in `mirror --topics`
    #[arg(long, alias = "topic", value_name = "PATTERN,..")]
    topics: Vec<String>,
    /// Topics to exclude, in the same format [default: none]
    #[arg(long, value_name = "PATTERN,..")]
    exclude: Vec<String>,
    /// Only show what would be promoted
    #[arg(long)]
    dry_run: bool,
    /// How to treat copies with open transactions
    #[arg(long, value_enum, default_value_t)]
    open_transactions: OpenTransactions,
    /// Time for which the source must not have grown
    #[arg(long, value_name = "MS", default_value = "5000")]
    quiet_ms: Millis,
    /// Also promote copies that may lack something, or whose source still grows; missing records are then lost
    #[arg(long)]
    allow_missing_records: bool,
    /// Also promote direct copies with fillers, with records of other clients, or with records at wrong offsets
    #[arg(long)]
    allow_wrong_records: bool,
    /// In a cluster, skip the check that no unresponsive broker can assign copied producer ids
    #[arg(long)]
    allow_unresponsive_brokers: bool,
    /// The same as --allow-missing-records --allow-wrong-records --allow-unresponsive-brokers
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    source: SourceOptions,
}

impl Promote {
    /// Promotes all matching topics. Returns an error if a pattern matches no topic or a copy is not promoted.
    pub(super) async fn run(self, bootstrap: &Bootstrap, output: Output) -> anyhow::Result<()> {
        let given = patterns("promote", "topics", &[self.patterns.as_slice(), &self.topics].concat())?;
        anyhow::ensure!(
            !given.is_empty(),
            missing("promote", "topics", "patterns of the topics to promote, such as `orders`")
        );
        let selection = Selection::new(&given, &patterns("promote", "exclude", &self.exclude)?);
        let source = self.source.config(bootstrap)?;
        let first = connect(bootstrap).await?;
        let mut direct = Direct::find((&first, bootstrap), &selection).await?;
        let mut hosts = None;
        let (mut topics, unmatched) = match direct.as_mut().and_then(|direct| direct.selected.take()) {
            Some(selected) => (BTreeMap::new(), select::print_left_out(selected)),
            None => select::select(hosts.insert(Hosts::connect(first, bootstrap).await?), &selection).await?,
        };
        topics.extend(direct.iter().flat_map(|direct| direct.topics.clone()));
        let has_source = source.is_some();
        let grown = match source {
            Some(config) => {
                source::compare(config, &selection, &mut topics, self.quiet_ms.duration()).await?
            }
            None => BTreeSet::new(),
        };
        let rules = Rules {
            accepted: self.accepted(),
            dry_run: self.dry_run,
            waits: self.open_transactions == OpenTransactions::Wait && !self.dry_run,
            quiet: self.quiet_ms.duration(),
        };
        let mut progress = Progress::new(rules, &topics, self.refusals(&topics, &grown));
        let mut ended = Ok(());
        if let Some(direct) = &direct {
            ended = direct.promote(rules, &mut progress.outcomes, &mut progress.unobserved).await;
        }
        if let Some(hosts) = &mut hosts {
            ended = ended.and(progress.run(hosts).await.context(UNANSWERED));
        }
        let Progress { outcomes, unobserved, .. } = progress;
        if !unobserved.is_empty() && !has_source {
            print_message(&format!(
                "note: no running mirror confirms that nothing has reached the source of {} since its last report; --source checks this",
                first_of(&unobserved, unobserved.len())
            ));
        }
        // Report the completed promotions even if the connection was lost.
        let metadata = match &mut hosts {
            Some(hosts) => hosts.metadata().await,
            None => direct::metadata(bootstrap).await,
        };
        let reported = report::report(metadata.ok(), &topics, &outcomes, output);
        ended?;
        reported?;
        anyhow::ensure!(unmatched.is_empty(), "no topic matches {}", unmatched.join(", "));
        anyhow::ensure!(!topics.is_empty(), "all matching topics are excluded");
        anyhow::ensure!(
            outcomes.values().all(|outcome| matches!(outcome, Outcome::Done(_))),
            "not all copies were promoted"
        );
        Ok(())
    }

    fn accepted(&self) -> Accepted {
        Accepted {
            aborts: self.open_transactions == OpenTransactions::Abort,
            missing_records: self.force || self.allow_missing_records,
            wrong_records: self.force || self.allow_wrong_records,
            unresponsive_brokers: self.force || self.allow_unresponsive_brokers,
        }
    }

    /// Prints the differences that the operator accepts, and refuses the copies that have others.
    fn refusals(
        &self,
        topics: &BTreeMap<String, Selected>,
        grown: &BTreeSet<String>,
    ) -> BTreeMap<String, Outcome> {
        let is_forced = self.accepted().missing_records;
        let accepted = topics
            .values()
            .flat_map(|selected| &selected.differences)
            .filter(|item| is_forced || item.state.is_success());
        Note::all(accepted).iter().for_each(|note| print_message(&format!("note: {note}")));
        let refusal = |(topic, selected): (&String, &Selected)| {
            let refusal = if grown.contains(topic) {
                growth::refusal(topic)
            } else {
                let lacks = describe(selected.differences.iter().filter(|item| !item.state.is_success()))?;
                let text = format!(
                    "the topic cannot be promoted while its copy is incomplete: {}; let the mirror complete it, or accept this with \
                     {ALLOW_MISSING}, topic=`{topic}`",
                    lacks.trim_end_matches('.')
                );
                Refusal { text, tokens: vec!["incomplete"], may_pass: false }
            };
            Some((topic.clone(), Outcome::Refused(refusal)))
        };
        let undescribed = topics.iter().filter_map(|(topic, selected)| {
            let refusal =
                Refusal { text: selected.undescribed.clone()?, tokens: Vec::new(), may_pass: false };
            Some((topic.clone(), Outcome::Refused(refusal)))
        });
        topics.iter().filter(|_| !is_forced).filter_map(refusal).chain(undescribed).collect()
    }
}
