//! `verbatim topic`: creates, describes, lists and deletes topics.

use std::collections::BTreeMap;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use serde::Serialize;
use verbatim_admin::connect::{Bootstrap, own_properties};
use verbatim_admin::patience::patiently;
use verbatim_admin::topics;
use verbatim_broker::format_topic_id;
use verbatim_net::client::Connection;
use verbatim_protocol::messages::metadata_response::MetadataResponseTopic;
use verbatim_protocol::topic_properties::REWRITE;

use super::output::{Output, table};
use super::terminal::print_message;
use super::values;

/// Requests the default number of replicas.
const DEFAULT_REPLICAS: i16 = -1;

#[derive(Debug, Subcommand)]
pub(super) enum Topic {
    /// Create a topic; with --config produce.at.offset=true, its writer chooses offsets and leader epochs
    Create {
        #[command(flatten)]
        name: Name,
        /// Number of partitions
        #[arg(long, default_value_t = 1, value_name = "N")]
        partitions: i32,
        /// Number of replicas on stock brokers if the host has joined a cluster [default: the cluster's
        /// default.replication.factor]
        #[arg(long, value_parser = clap::value_parser!(i16).range(1..), value_name = "N")]
        replication_factor: Option<i16>,
        /// Config of the topic; can be repeated
        #[arg(long, value_parser = values::property, value_name = "KEY=VALUE")]
        config: Vec<(String, String)>,
        /// Only check whether the topic can be created
        #[arg(long)]
        dry_run: bool,
    },
    /// Show the id, partitions and configs of a topic
    Describe {
        #[command(flatten)]
        name: Name,
    },
    /// List all topics
    List,
    /// Delete a topic with its data
    Delete {
        #[command(flatten)]
        name: Name,
        /// Only check that the topic exists and that this user may delete it
        #[arg(long)]
        dry_run: bool,
    },
}

/// The name of a topic, as an argument or as the option of Kafka's tools.
#[derive(Debug, Args)]
#[group(id = "any_name", required = true, multiple = false)]
pub(super) struct Name {
    /// Name of the topic
    name: Option<String>,
    /// The same, as in kafka-topics
    #[arg(long, alias = "topics", value_name = "NAME")]
    topic: Option<String>,
}

impl Name {
    fn get(&self) -> &str {
        self.name.as_deref().or(self.topic.as_deref()).unwrap_or_default().trim()
    }
}

impl Topic {
    pub(super) async fn run(self, bootstrap: &Bootstrap, output: Output) -> anyhow::Result<()> {
        let mut attempts = 0_u32;
        let done = patiently(bootstrap, &print_message, async |broker| {
            attempts = attempts.saturating_add(1);
            self.attempt(broker, output).await
        });
        match done.await {
            Err(error)
                if attempts > 1
                    && matches!(
                        self,
                        Self::Create { dry_run: false, .. } | Self::Delete { dry_run: false, .. }
                    ) =>
            {
                anyhow::bail!(
                    "{error:#}; an earlier attempt of this command may have succeeded, see `verbatim topic list`"
                )
            }
            done => done,
        }
    }

    async fn attempt(&self, broker: &Connection, output: Output) -> anyhow::Result<()> {
        match self {
            Self::Create { name, partitions, replication_factor, config, dry_run } => {
                let replicas = replication_factor.unwrap_or(DEFAULT_REPLICAS);
                create(broker, name.get(), *partitions, replicas, config, *dry_run, output).await
            }
            Self::Describe { name } => describe(broker, name.get(), output).await,
            Self::List => list(broker, output).await,
            Self::Delete { name, dry_run: true } => check_deletion(broker, name.get(), output).await,
            Self::Delete { name, dry_run: false } => delete(broker, name.get(), output).await,
        }
    }
}

#[derive(Serialize)]
struct Described {
    name: String,
    id: String,
    partitions: Vec<DescribedPartition>,
    properties: BTreeMap<String, String>,
}

#[derive(Serialize)]
struct DescribedPartition {
    partition: i32,
    leader: i32,
    leader_epoch: i32,
}

async fn create(
    broker: &Connection,
    name: &str,
    partitions: i32,
    replicas: i16,
    config: &[(String, String)],
    dry_run: bool,
    output: Output,
) -> anyhow::Result<()> {
    let made = topics::create(broker, name, (partitions, replicas), config, dry_run).await?;
    let id = format_topic_id(made.topic_id);
    let value = serde_json::json!({
        "name": name, "id": id, "partitions": made.num_partitions, "created": !dry_run,
    });
    output.write("created", &value, || {
        let done = match dry_run {
            true => format!("topic {name} can be created"),
            false => format!("created topic {name}, id {id}, partitions {}", made.num_partitions),
        };
        [done].into_iter().chain(note(config).map(str::to_owned)).collect::<Vec<_>>()
    })
}

/// Returns a note if the configs of a new topic lack a permission that cannot be granted later.
fn note(config: &[(String, String)]) -> Option<&'static str> {
    let has_rules = config.iter().any(|(key, _)| key.starts_with("redact."));
    let may_rewrite = config.iter().any(|(key, value)| key == REWRITE && value.trim() == "allow");
    (has_rules && !may_rewrite).then_some(
        "note: without produce.at.offset.rewrite=allow, which can only be set at creation, writes that require redaction are refused",
    )
}

async fn describe(broker: &Connection, name: &str, output: Output) -> anyhow::Result<()> {
    let topic = &topics::metadata(broker, name).await?;
    let described = Described {
        name: name.to_owned(),
        id: format_topic_id(topic.topic_id),
        partitions: partitions(topic),
        properties: own_properties(broker, &[name])
            .await?
            .pop()
            .context("the broker's response names no topic")??,
    };
    output.write("topic", &described, || described.text())
}

async fn list(broker: &Connection, output: Output) -> anyhow::Result<()> {
    let names = topics::list(broker).await?;
    match output {
        Output::Text if names.is_empty() => Ok(()),
        _ => output.write_as_is(&names, || names.clone()),
    }
}

async fn check_deletion(broker: &Connection, name: &str, output: Output) -> anyhow::Result<()> {
    let topic = topics::check_deletion(broker, name).await?;
    let id = format_topic_id(topic.topic_id);
    let partitions = topic.partitions.len();
    output.write("deleted", &serde_json::json!({ "name": name, "deleted": false }), || {
        format!("would delete topic {name}, id {id}, partitions {partitions}")
    })
}

async fn delete(broker: &Connection, name: &str, output: Output) -> anyhow::Result<()> {
    topics::delete(broker, name).await?;
    output.write("deleted", &serde_json::json!({ "name": name, "deleted": true }), || {
        format!("deleted topic {name}")
    })
}

fn partitions(topic: &MetadataResponseTopic) -> Vec<DescribedPartition> {
    let mut partitions: Vec<_> = topic
        .partitions
        .iter()
        .map(|partition| DescribedPartition {
            partition: partition.partition_index,
            leader: partition.leader_id.0,
            leader_epoch: partition.leader_epoch,
        })
        .collect();
    partitions.sort_by_key(|partition| partition.partition);
    partitions
}

impl Described {
    fn text(&self) -> Vec<String> {
        let mut rows = vec![vec!["PARTITION".to_owned(), "LEADER".to_owned(), "LEADER EPOCH".to_owned()]];
        rows.extend(self.partitions.iter().map(|partition| {
            vec![
                partition.partition.to_string(),
                partition.leader.to_string(),
                partition.leader_epoch.to_string(),
            ]
        }));
        let mut lines = vec![format!("topic {}, id {}", self.name, self.id)];
        lines.extend(self.properties.iter().map(|(key, value)| format!("{key}={value}")));
        lines.extend(table(&rows));
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_without_the_permission_to_rewrite_are_noted() {
        let noted = |config: &[(&str, &str)]| {
            let config: Vec<_> =
                config.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
            note(&config).is_some()
        };
        let rule = ("redact.mask.json", "$.a");
        assert!(noted(&[rule]) && noted(&[rule, (REWRITE, "refuse")]));
        assert!(!noted(&[rule, (REWRITE, "allow")]) && !noted(&[("produce.module", "redact")]));
    }
}
