//! `verbatim promote`: converts copies into normal topics.

mod growth;
mod report;
mod request;
mod select;
mod source;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use clap::{Args, ValueEnum};
use tokio::time::sleep;
use verbatim::mirror::inventory::Note;
use verbatim::mirror::selection::Selection;
use verbatim::wire::messages::MetadataRequest;
use verbatim::wire::names::first_of;

use super::client::Bootstrap;
use super::connect::{connect, is_host};
use super::mirror::describe;
use super::output::{Output, print_error};
use super::terminal::print_message;
use super::values::{missing, patterns};
use growth::Growth;
use request::{ALLOW_MISSING, Accepted, Outcome, Refusal};
use select::Selected;
use source::SourceOptions;

/// The interval between attempts.
const PAUSE: Duration = Duration::from_millis(500);
/// The interval between requests for the progress of promotions.
const PROGRESS_PAUSE: Duration = Duration::from_millis(250);
/// The time after which the steps of promotions are shown.
const STEPS_FROM: Duration = Duration::from_secs(5);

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
    #[arg(long, value_name = "PATTERN,..")]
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
    #[arg(long, value_name = "MS", default_value_t = 5_000)]
    quiet_ms: u64,
    /// Also promote copies that may lack something, or whose source still grows; missing records are then lost
    #[arg(long)]
    allow_missing_records: bool,
    /// In a cluster, skip the check that no unresponsive broker can assign copied producer ids
    #[arg(long)]
    allow_unresponsive_brokers: bool,
    /// The same as --allow-missing-records --allow-unresponsive-brokers
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    source: SourceOptions,
}

/// The progress of all promotions.
#[derive(Default)]
struct Progress {
    outcomes: BTreeMap<String, Outcome>,
    /// The time at which the command began to watch the source of a topic.
    watched: BTreeMap<String, Instant>,
    /// The copies whose source no mirror observes.
    unobserved: Vec<String>,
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
        let broker = Rc::new(connect(bootstrap).await?);
        // Hosts name themselves as the controller. Another broker would report every copy as an ordinary topic.
        let node =
            broker.call(&MetadataRequest::default().with_topics(Some(Vec::new()))).await?.controller_id;
        anyhow::ensure!(
            is_host(&broker, node.0)
                .await?
                .context("a promotion needs the permissions Alter and DescribeConfigs for the cluster")?,
            "{} is not a Verbatim host; use the address of a host as --bootstrap-server",
            bootstrap.address
        );
        let (mut topics, unmatched) = select::select(&broker, bootstrap, &selection).await?;
        let has_source = source.is_some();
        let grown = match source {
            Some(config) => {
                source::compare(config, &selection, &mut topics, Duration::from_millis(self.quiet_ms)).await?
            }
            None => BTreeSet::new(),
        };
        let mut progress = Progress { outcomes: self.refusals(&topics, &grown), ..Progress::default() };
        let ended = self.promote_all(&topics, &mut progress).await;
        let Progress { outcomes, unobserved, .. } = progress;
        if !unobserved.is_empty() && !has_source {
            print_message(&format!(
                "note: no running mirror confirms that nothing has reached the source of {} since its last report; --source checks this",
                first_of(&unobserved, unobserved.len())
            ));
        }
        // Report the completed promotions even if the connection was lost.
        let reported = report::report(&broker, &topics, &outcomes, output).await;
        ended.context("the host does not answer; it completes promotions that have begun when it runs again. Repeat this command then")?;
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
        topics.iter().filter(|_| !is_forced).filter_map(refusal).collect()
    }

    /// Promotes the topics in order, and retries those that wait.
    async fn promote_all(
        &self,
        topics: &BTreeMap<String, Selected>,
        progress: &mut Progress,
    ) -> anyhow::Result<()> {
        let (began, mut shown) = (Instant::now(), BTreeSet::new());
        let is_open = |outcome: Option<&Outcome>| match outcome {
            Some(Outcome::Done(_) | Outcome::Refused(_)) => false,
            Some(Outcome::Runs(_)) => !self.dry_run,
            Some(Outcome::Waits(_)) | None => true,
        };
        loop {
            for (topic, selected) in topics {
                let before = progress.outcomes.get(topic).cloned();
                if !is_open(before.as_ref()) {
                    continue;
                }
                let has_begun = matches!(before, Some(Outcome::Runs(_)));
                let Some(mut outcome) = self.attempt((topic, selected), has_begun, progress).await? else {
                    continue;
                };
                match (&outcome, before) {
                    (Outcome::Waits(refusal), None) => {
                        print_error(&anyhow::anyhow!(
                            "topic {topic} cannot be promoted yet, waiting: {}",
                            refusal.text
                        ));
                    }
                    (Outcome::Runs(step), _)
                        if began.elapsed() > STEPS_FROM && shown.insert(step.clone()) =>
                    {
                        print_message(&format!("promoting {topic}: {step}"));
                    }
                    (Outcome::Done(_), Some(_)) => outcome = Outcome::Done("promoted"),
                    _ => {}
                }
                progress.outcomes.insert(topic.clone(), outcome);
            }
            let mut open = topics
                .keys()
                .map(|topic| progress.outcomes.get(topic))
                .filter(|outcome| is_open(*outcome))
                .peekable();
            if open.peek().is_none() {
                return Ok(());
            }
            sleep(if open.all(|outcome| matches!(outcome, Some(Outcome::Runs(_)))) {
                PROGRESS_PAUSE
            } else {
                PAUSE
            })
            .await;
        }
    }

    /// Promotes a topic unless its source grows. Returns `None` while this is undecided.
    async fn attempt(
        &self,
        topic: (&str, &Selected),
        has_begun: bool,
        progress: &mut Progress,
    ) -> anyhow::Result<Option<Outcome>> {
        let (accepted, name) = (self.accepted(), topic.0.to_owned());
        let mut refused = None;
        if topic.1.is_copy() && !has_begun && !accepted.missing_records {
            let (outcome, activity) = request::promote(topic, accepted, true).await?;
            let watched = progress.watched.entry(name.clone()).or_insert_with(Instant::now).elapsed();
            match growth::judge(activity, watched, Duration::from_millis(self.quiet_ms)) {
                _ if !matches!(outcome, Outcome::Done(_)) => refused = Some(outcome),
                Growth::Grows => refused = Some(Outcome::Refused(growth::refusal(&name))),
                Growth::PartlyObserved => refused = Some(Outcome::Refused(growth::partly_observed(&name))),
                Growth::Undecided => return Ok(None),
                Growth::Unobserved if !progress.unobserved.contains(&name) => progress.unobserved.push(name),
                Growth::Quiet | Growth::Unobserved => {}
            }
        }
        let outcome = match refused {
            Some(outcome) => outcome,
            None => request::promote(topic, accepted, self.dry_run).await?.0,
        };
        let waits = self.open_transactions == OpenTransactions::Wait && !self.dry_run;
        Ok(Some(match outcome {
            Outcome::Refused(refusal) if waits && refusal.may_pass => Outcome::Waits(refusal),
            outcome => outcome,
        }))
    }
}
