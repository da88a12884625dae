//! One side of the kept migrations, as applications use and see it.

use anyhow::{Context, ensure};
use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};
use verbatim_protocol::messages::DescribeConfigsRequest;
use verbatim_protocol::messages::describe_configs_request::DescribeConfigsResource;
use verbatim_tests::client::Client;
use verbatim_tests::kafka::Kafka;
use verbatim_tests::kafka::operator::Operator;
use verbatim_tests::kafka::target::at_leader;
use verbatim_tests::responses::leader;
use verbatim_tests::tools::Tool;

/// The committed records of a phase: 13 and 3 in the partitions of `events`, and 11 in `table`.
const RECORDS: usize = 27;
const TOPIC_RESOURCE: i8 = 2;

pub(super) struct Cluster {
    pub(super) kafka: Kafka,
    operator: Mutex<Operator>,
    consumer: Tool,
}

impl Cluster {
    pub(super) fn new(kafka: Kafka, consumer: Tool) -> anyhow::Result<Self> {
        Ok(Self { operator: Mutex::new(Operator::start(&kafka.bootstrap())?), kafka, consumer })
    }

    /// Writes a record with a new key to each topic, and commits the end.
    pub(super) fn advance(&self, phase: &str) -> anyhow::Result<()> {
        topics(phase).iter().try_for_each(|topic| {
            let end = self.run(&format!("put {topic} {} new", self.kafka.bootstrap()))?;
            self.run(&format!("commit {phase} {topic} 0 {end}")).map(drop)
        })
    }

    /// Returns the offsets, records and configs of the topics, and the offsets of the group.
    pub(super) fn facts(&self, phase: &str) -> anyhow::Result<BTreeSet<String>> {
        let [events, table] = topics(phase);
        let addresses = self.kafka.addresses();
        let mut ranges = String::new();
        for name @ (topic, index) in [(&*events, 0), (&events, 1), (&table, 0)] {
            let (start, end) =
                at_leader(&addresses, name, |client| Ok((client.earliest(name)?.0, client.latest(name)?.0)))?;
            ranges += &format!(" {topic} {index} {start} - {end}");
        }
        let mut facts = self.records(&ranges)?;
        facts.insert(ranges);
        for topic in [events, table] {
            facts.extend(at_leader(&addresses, (&topic, 0), |client| configs(client, &topic))?);
            let offset = self.run(&format!("offset {phase} {topic} 0"))?;
            ensure!(offset != "-1", "the group has no offset for {topic}");
            facts.insert(format!("{topic}: the group is at {offset}"));
        }
        Ok(facts)
    }

    pub(super) fn has(&self, phase: &str, expected: &BTreeSet<String>) -> anyhow::Result<()> {
        let found = self.facts(phase)?;
        let missing = Vec::from_iter(expected.difference(&found));
        ensure!(
            found == *expected,
            "{:?} instead of {missing:?}",
            Vec::from_iter(found.difference(expected))
        );
        Ok(())
    }

    /// Returns true if the topics have the application's ACLs and no others.
    pub(super) fn is_open(&self, phase: &str) -> anyhow::Result<bool> {
        Ok(self.acls(phase)? == topics(phase).map(|topic| format!("shop TOPIC {topic}")))
    }

    pub(super) fn is_fenced(&self, phase: &str) -> anyhow::Result<bool> {
        let acls = self.acls(phase)?;
        Ok(topics(phase).iter().all(|topic| acls.contains(&format!("* TOPIC {topic}"))))
    }

    pub(super) fn acls(&self, phase: &str) -> anyhow::Result<Vec<String>> {
        self.listed("acls", phase)
    }

    /// Returns the ACLs, groups and topics of a phase.
    pub(super) fn traces(&self, phase: &str) -> anyhow::Result<Vec<String>> {
        let topics =
            topics(phase).into_iter().filter(|topic| leader(&self.kafka.addresses(), (topic, 0)).is_ok());
        Ok([self.acls(phase)?, self.listed("groups", phase)?, topics.collect()].concat())
    }

    fn listed(&self, command: &str, phase: &str) -> anyhow::Result<Vec<String>> {
        let all = self.run(command)?;
        Ok(all
            .split([',', '[', ']'])
            .filter(|one| one.contains(phase))
            .map(|one| one.trim().to_owned())
            .collect())
    }

    fn records(&self, ranges: &str) -> anyhow::Result<BTreeSet<String>> {
        let arguments = format!("{} read_committed{ranges}", self.kafka.bootstrap());
        let lines = self.consumer.json_lines(&Vec::from_iter(arguments.split(' ')))?;
        let mut records = BTreeSet::new();
        for (range, lines) in lines.split(|line| line.get("position").is_some()).enumerate() {
            for line in lines {
                let fields =
                    ["offset", "timestamp", "key", "value", "headers"].map(|name| line[name].to_string());
                records.insert(format!("range {range}: {}", fields.join(" ")));
            }
        }
        ensure!(records.len() >= RECORDS, "only these records were read: {records:?}");
        Ok(records)
    }

    fn run(&self, command: &str) -> anyhow::Result<String> {
        self.operator.lock().unwrap_or_else(PoisonError::into_inner).run(command)
    }
}

fn topics(phase: &str) -> [String; 2] {
    ["events", "table"].map(|kind| format!("{phase}.{kind}"))
}

fn configs(client: &Client, topic: &str) -> anyhow::Result<Vec<String>> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(topic.to_owned().into())
        .with_configuration_keys(None);
    let response = client.call(&DescribeConfigsRequest::default().with_resources(vec![resource]))?;
    let result =
        response.results.first().filter(|result| !result.configs.is_empty()).context("no configs")?;
    Ok(result.configs.iter().map(|one| format!("{topic}: {}={:?}", one.name, one.value.as_deref())).collect())
}
