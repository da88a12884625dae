//! `verbatim promote`: converts copies into normal topics.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use clap::{Args, ValueEnum};
use regex::Regex;
use serde::Serialize;
use tokio::time::sleep;
use verbatim::mirror::verify::whole_name;
use verbatim::wire::client::Connection;
use verbatim::wire::error::ErrorCode;
use verbatim::wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use verbatim::wire::messages::{IncrementalAlterConfigsRequest, MetadataRequest};
use verbatim::wire::protocol::StrBytes;

use super::Usage;
use super::client::Bootstrap;
use super::cluster::RECORDS;
use super::connect::{check, connect, is_host};
use super::output::{Output, print_error, table};
use super::topic::{TOPIC_RESOURCE, own_properties};

const EXACT: &str = "produce.at.offset";
const COMPRESSION: &str = "compression.type";
const PROMOTION: &str = "produce.at.offset.promotion";
/// The operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;
/// Fragments of refusals that can be resolved by the mirror copying more data.
const PASSING: [&str; 3] =
    ["transactions are open", "offsets of its source", "the end of its source is unknown"];
/// The maximum length of a broker's reason.
const REASON_CHARS_MAX: usize = 4_000;
/// The interval between attempts. In a cluster, each one briefly interrupts the mirror.
const PAUSE: Duration = Duration::from_secs(1);
/// The interval between requests for the progress of promotions.
const PROGRESS_PAUSE: Duration = Duration::from_millis(250);
/// The time after which the steps of promotions are shown.
const QUIET: Duration = Duration::from_secs(5);

/// The treatment of transactions that are open in a copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum OpenTransactions {
    /// Do not promote the topic
    #[default]
    Refuse,
    /// Wait until the mirror has copied the end of all transactions, and all missing records
    Wait,
    /// Abort the transactions, so that their records are never returned to read_committed consumers
    Abort,
}

#[derive(Debug, Args)]
pub(super) struct Promote {
    /// Topics to promote, as regular expressions that match the whole name
    #[arg(required = true, value_name = "PATTERN")]
    topics: Vec<String>,
    /// Only show what would be promoted
    #[arg(long)]
    dry_run: bool,
    /// How to treat copies with open transactions
    #[arg(long, value_enum, default_value_t)]
    open_transactions: OpenTransactions,
    /// Also promote copies that may lack the last records of their source, which are then lost. In a cluster,
    /// also skip the check that no unresponsive broker can assign copied producer ids
    #[arg(long)]
    force: bool,
}

/// The result for a partition.
#[derive(Debug, Serialize)]
struct Promoted {
    topic: String,
    partition: i32,
    /// The epoch before the promotion in a dry run, otherwise the epoch after it.
    leader_epoch: i32,
    result: &'static str,
    reason: Option<String>,
}

/// The result for a topic.
#[derive(Clone, Debug)]
enum Outcome {
    Done(&'static str),
    Refused(String),
    /// The topic was refused, but the mirror may still copy the missing data.
    Waits(String),
    /// The host is handing the topic over to the stock brokers, and has reached this step.
    Runs(String),
}

/// A topic to promote.
struct Selected {
    /// The host that leads it.
    host: Rc<Connection>,
    properties: BTreeMap<String, String>,
    is_in_cluster: bool,
}

impl Promote {
    /// Promotes all matching topics. Returns an error if a pattern matches no topic or a copy is not promoted.
    pub(super) async fn run(self, bootstrap: &Bootstrap, output: Output) -> anyhow::Result<()> {
        let patterns = self.topics.iter().map(|text| {
            whole_name(text)
                .map_err(|_| Usage(format!("topics must be regular expressions, PATTERN=`{text}`")))
        });
        let patterns: Vec<Regex> = patterns.collect::<Result<_, _>>()?;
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
        let topics = matching(&broker, bootstrap, &patterns).await?;
        let mut outcomes = BTreeMap::new();
        let ended = self.promote_all(&topics, &mut outcomes).await;
        // Report the completed promotions even if the connection was lost.
        let reported = report(&broker, &outcomes, output).await;
        ended.context("the host does not answer; it completes promotions that have begun when it runs again. Repeat this command then")?;
        reported?;
        let given = self.topics.iter().zip(&patterns);
        let unmatched: Vec<&str> = given
            .filter(|(_, pattern)| !topics.keys().any(|topic| pattern.is_match(topic)))
            .map(|(text, _)| text.as_str())
            .collect();
        anyhow::ensure!(unmatched.is_empty(), "no topic matches {}", unmatched.join(", "));
        let is_done = |outcome: &Outcome| matches!(outcome, Outcome::Done(_));
        anyhow::ensure!(outcomes.values().all(is_done), "not all copies were promoted");
        Ok(())
    }

    /// Promotes the topics in order, and retries those that wait.
    async fn promote_all(
        &self,
        topics: &BTreeMap<String, Selected>,
        outcomes: &mut BTreeMap<String, Outcome>,
    ) -> anyhow::Result<()> {
        let (began, mut shown) = (Instant::now(), BTreeSet::new());
        let is_open = |outcome: &Outcome| matches!(outcome, Outcome::Waits(_) | Outcome::Runs(_));
        loop {
            for (topic, selected) in topics {
                let before = outcomes.get(topic);
                if !before.is_none_or(is_open) {
                    continue;
                }
                let mut outcome = self.promote(topic, selected).await?;
                match (&outcome, before) {
                    (Outcome::Waits(reason), None) => {
                        print_error(&anyhow::anyhow!(
                            "topic {topic} cannot be promoted yet, waiting: {reason}"
                        ));
                    }
                    (Outcome::Runs(step), _) if began.elapsed() > QUIET && shown.insert(step.clone()) => {
                        super::terminal::print_message(&format!("promoting {topic}: {step}"));
                    }
                    (Outcome::Done(_), Some(_)) => outcome = Outcome::Done("promoted"),
                    _ => {}
                }
                outcomes.insert(topic.clone(), outcome);
            }
            if self.dry_run || !outcomes.values().any(is_open) {
                return Ok(());
            }
            let waits = outcomes.values().any(|outcome| matches!(outcome, Outcome::Waits(_)));
            sleep(if waits { PAUSE } else { PROGRESS_PAUSE }).await;
        }
    }

    async fn promote(&self, topic: &str, selected: &Selected) -> anyhow::Result<Outcome> {
        let Selected { host, properties, is_in_cluster } = selected;
        let config = |name: &str, operation, value: Option<String>| {
            AlterableConfig::default()
                .with_name(StrBytes::from_string(name.to_owned()))
                .with_config_operation(operation)
                .with_value(value.map(StrBytes::from_string))
        };
        // This has no effect on a normal topic, unless its promotion was interrupted: then it completes it.
        let mut configs = vec![config(EXACT, DELETE, None)];
        let is_copy = properties.get(EXACT).is_some_and(|value| value == "true");
        if is_copy || *is_in_cluster {
            let mut accepted = Vec::from_iter(is_in_cluster.then_some("hand-over"));
            accepted.extend((self.open_transactions == OpenTransactions::Abort).then_some("abort"));
            accepted.extend(self.force.then_some("behind"));
            configs.push(match accepted.as_slice() {
                [] => config(PROMOTION, DELETE, None),
                accepted => config(PROMOTION, SET, Some(accepted.join(","))),
            });
            // A copy may have the setting of its source. A normal topic of a host stores batches as received.
            let is_compressed = !is_in_cluster && properties.contains_key(COMPRESSION);
            configs.extend(is_compressed.then(|| config(COMPRESSION, DELETE, None)));
        }
        let resource = AlterConfigsResource::default()
            .with_resource_type(TOPIC_RESOURCE)
            .with_resource_name(StrBytes::from_string(topic.to_owned()))
            .with_configs(configs);
        let request = IncrementalAlterConfigsRequest::default()
            .with_resources(vec![resource])
            .with_validate_only(self.dry_run);
        let answer = host.call(&request).await?;
        let answer = answer.responses.first().context("the broker's answer names no topic")?;
        if answer.error_code == ErrorCode::ReassignmentInProgress.number() {
            return Ok(Outcome::Runs(
                answer.error_message.as_deref().unwrap_or_default().chars().take(REASON_CHARS_MAX).collect(),
            ));
        }
        let Err(refused) = check(answer.error_code, answer.error_message.as_ref()) else {
            return Ok(Outcome::Done(match (is_copy, self.dry_run) {
                (false, _) => "already normal",
                (true, true) => "can be promoted",
                (true, false) => "promoted",
            }));
        };
        let refused: String = refused.to_string().chars().take(REASON_CHARS_MAX).collect();
        let refused = refused.replace("produce.at.offset.promotion=behind", "--force");
        let refused = refused.replace("produce.at.offset.promotion=abort", "--open-transactions abort");
        let waits = self.open_transactions == OpenTransactions::Wait && !self.dry_run;
        let may_pass = PASSING.iter().any(|reason| refused.contains(reason));
        Ok(if waits && may_pass { Outcome::Waits(refused) } else { Outcome::Refused(refused) })
    }
}

/// Returns the matching topics, except internal ones.
async fn matching(
    first: &Rc<Connection>,
    bootstrap: &Bootstrap,
    patterns: &[Regex],
) -> anyhow::Result<BTreeMap<String, Selected>> {
    let answer = first.call(&MetadataRequest::default().with_topics(None)).await?;
    let is_in_cluster = answer.brokers.iter().any(|broker| broker.node_id != answer.controller_id);
    let mut hosts = BTreeMap::from([(answer.controller_id, Rc::clone(first))]);
    let mut topics = BTreeMap::new();
    for topic in answer.topics.iter().filter(|topic| !topic.is_internal) {
        let name = topic.name.as_ref().map(|name| name.to_string()).unwrap_or_default();
        if name == RECORDS || !patterns.iter().any(|pattern| pattern.is_match(&name)) {
            continue;
        }
        let leader = topic.partitions.first().map_or(answer.controller_id, |partition| partition.leader_id);
        let unknown =
            answer.brokers.iter().find(|broker| broker.node_id == leader && !hosts.contains_key(&leader));
        if let Some(broker) = unknown {
            let address = format!("{}:{}", broker.host.as_str(), broker.port);
            let other =
                other_host(&Bootstrap { address, security: bootstrap.security.clone() }, leader.0).await;
            hosts.insert(leader, other.map_or_else(|| Rc::clone(first), Rc::new));
        }
        let host = Rc::clone(hosts.get(&leader).unwrap_or(first));
        let properties = own_properties(&host, &name).await?;
        topics.insert(name, Selected { host, properties, is_in_cluster });
    }
    Ok(topics)
}

/// Connects to a broker if it is a host.
async fn other_host(address: &Bootstrap, node: i32) -> Option<Connection> {
    let broker = connect(address).await.ok()?;
    is_host(&broker, node).await.ok()??.then_some(broker)
}

/// Reports the result for each partition.
async fn report(
    broker: &Connection,
    outcomes: &BTreeMap<String, Outcome>,
    output: Output,
) -> anyhow::Result<()> {
    let mut rows = Vec::new();
    // They are unknown if the connection was lost.
    let mut known = partitions(broker).await.unwrap_or_default();
    for (topic, outcome) in outcomes {
        let (result, reason) = match outcome {
            Outcome::Done(result) => (*result, None),
            Outcome::Runs(step) => ("in progress", Some(step.clone())),
            Outcome::Refused(reason) | Outcome::Waits(reason) => ("refused", Some(reason.clone())),
        };
        let partitions = known.remove(topic).unwrap_or_else(|| vec![(-1, -1)]);
        rows.extend(partitions.into_iter().map(|(partition, leader_epoch)| Promoted {
            topic: topic.clone(),
            partition,
            leader_epoch,
            result,
            reason: reason.clone(),
        }));
    }
    match output {
        Output::Text if rows.is_empty() => Ok(()),
        _ => output.write_all("promotion", &rows, || text(&rows)),
    }
}

/// Returns the partitions of all topics with their leader epochs.
async fn partitions(broker: &Connection) -> anyhow::Result<BTreeMap<String, Vec<(i32, i32)>>> {
    let answer = broker.call(&MetadataRequest::default().with_topics(None)).await?;
    let topics = answer.topics.into_iter().filter_map(|topic| {
        let mut partitions: Vec<_> =
            topic.partitions.iter().map(|one| (one.partition_index, one.leader_epoch)).collect();
        partitions.sort_unstable();
        Some((topic.name?.to_string(), partitions))
    });
    Ok(topics.collect())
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
