//! One side of a migration: a stock broker that cleans and deletes without delay.

use anyhow::{Context, anyhow, ensure};
use std::process::Command;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, UNIX_EPOCH};
use std::{fs, thread};
use verbatim_batch::{Header, frames};
use verbatim_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use verbatim_protocol::messages::{ListOffsetsRequest, TopicName};
use verbatim_protocol::protocol::StrBytes;
use verbatim_tests::client::Client;
use verbatim_tests::kafka::operator::Operator;
use verbatim_tests::kafka::target::at_leader;
use verbatim_tests::kafka::{Kafka, LIVELY};
use verbatim_tests::migration::{Ended, Migrating};
use verbatim_tests::{programs, wait_for};

/// The time limit for each step.
pub(crate) const PATIENCE: Duration = Duration::from_secs(120);

/// The settings after [`LIVELY`]. A killed broker waits for the end of its session.
const SETTINGS: &[&str] = &[
    "broker.session.timeout.ms=9000",
    "log.flush.start.offset.checkpoint.interval.ms=3000",
    "log.retention.ms=-1",
    "auto.create.topics.enable=false",
];

/// A topic and a partition.
pub(crate) type Name<'a> = (&'a str, i32);

pub(crate) struct Side {
    pub(crate) kafka: Kafka,
    operator: Mutex<Operator>,
}

impl Side {
    /// Starts a source and a target. Returns `None` if Kafka is missing.
    pub(crate) fn pair() -> anyhow::Result<Option<[Self; 2]>> {
        let [source, target] = both([(); 2], |()| {
            let Some(kafka) = Kafka::start_with(1, &[LIVELY, SETTINGS].concat())? else { return Ok(None) };
            Ok(Some(Self { operator: Mutex::new(Operator::start(&kafka.bootstrap())?), kafka }))
        })?;
        Ok(source.zip(target).map(Into::into))
    }

    /// Runs commands of the [`Operator`].
    pub(crate) fn run(&self, commands: &str) -> anyhow::Result<String> {
        self.operator.lock().unwrap_or_else(PoisonError::into_inner).run(commands)
    }

    /// Moves the topics and groups that these options select.
    pub(crate) fn migrate(&self, target: &Self, selection: &str) -> anyhow::Result<Ended> {
        let mut command = Command::new(programs::verbatim()?);
        command.args(["migrate", "--direct", "--yes", "--quiet-ms", "200"]).args(selection.split(' '));
        command.args(["--source", &self.kafka.bootstrap(), "--target", &target.kafka.bootstrap()]);
        Migrating::start(command)?.end(0)
    }

    /// Kills the broker, and starts it again.
    pub(super) fn crash(&mut self) -> anyhow::Result<()> {
        self.kafka.kill(1)?;
        self.kafka.start_again(1)?;
        self.kafka.wait_until_known()
    }

    /// Returns the log start and the log end, once all transactions have their markers.
    pub(super) fn ends(&self, name: Name<'_>) -> anyhow::Result<(i64, i64)> {
        wait_for("end of the transactions", PATIENCE, || {
            at_leader(&self.kafka.addresses(), name, |leader| {
                let start = leader.earliest(name)?.0;
                let stable = leader.stable(name)?;
                Ok((stable == leader.latest(name)?.0).then_some((start, stable)))
            })
        })
    }

    /// Returns the headers of the batches that a consumer gets from the log start on.
    pub(crate) fn batches(&self, name: Name<'_>) -> anyhow::Result<Vec<Header>> {
        at_leader(&self.kafka.addresses(), name, |leader| {
            let start = leader.earliest(name)?.0;
            let mut headers = Vec::new();
            loop {
                let fetched =
                    leader.fetch(name, headers.last().and_then(Header::next_offset).unwrap_or(start))?;
                ensure!(fetched.error_code == 0, "Fetch answered {}", fetched.error_code);
                if fetched.records.is_empty() {
                    return Ok(headers);
                }
                headers.extend(frames(&fetched.records).filter_map(|frame| Header::read(frame.bytes())));
            }
        })
    }

    /// Returns the offsets for the times of each partition.
    pub(super) fn search(&self, searches: &[(Name<'_>, &[i64])]) -> anyhow::Result<Vec<Vec<i64>>> {
        let client = Client::connect(self.kafka.bootstrap().parse()?)?;
        let search = |(topic, index): Name<'_>, time: i64| {
            let partition = ListOffsetsPartition::default().with_partition_index(index).with_timestamp(time);
            let name = TopicName(StrBytes::from_string(topic.to_owned()));
            let topics = vec![ListOffsetsTopic::default().with_name(name).with_partitions(vec![partition])];
            let response = client
                .call(&ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(topics))?;
            let found =
                response.topics.iter().flat_map(|topic| &topic.partitions).find(|one| one.error_code == 0);
            found.map(|one| one.offset).with_context(|| format!("{response:?}"))
        };
        searches.iter().map(|(name, times)| times.iter().map(|time| search(*name, *time)).collect()).collect()
    }

    /// Waits until the cleaner has compacted all but the last record.
    pub(super) fn wait_until_clean(&self, name @ (topic, index): Name<'_>) -> anyhow::Result<()> {
        let (start, end) = self.ends(name)?;
        let prefix = format!("{topic} {index} ");
        wait_for(&format!("compaction of {name:?} up to {end}"), PATIENCE, || {
            let checkpoints = fs::read_to_string(self.kafka.data().join("cleaner-offset-checkpoint"))?;
            let cleaned = checkpoints.lines().find_map(|line| line.strip_prefix(&prefix)?.parse().ok());
            Ok((start.max(cleaned.unwrap_or(0)) >= end - 1).then_some(()))
        })
    }
}

/// Does the same work for the source and the target at the same time.
pub(crate) fn both<I: Send, T: Send>(
    [source, target]: [I; 2],
    work: impl Fn(I) -> anyhow::Result<T> + Sync,
) -> anyhow::Result<[T; 2]> {
    thread::scope(|scope| {
        let target = scope.spawn(|| work(target).context("at the target"));
        Ok([work(source).context("at the source")?, target.join().map_err(|_| anyhow!("a panic"))??])
    })
}

/// Returns the current time as a timestamp.
pub(crate) fn now() -> anyhow::Result<i64> {
    Ok(UNIX_EPOCH.elapsed()?.as_millis().try_into()?)
}
