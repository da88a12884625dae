//! Creates and deletes scratch topics, on which steps are tried before a copy depends on them.
//!
//! A name is random and used once, so a late request cannot reach another topic. Nothing shows whether the process of a
//! scratch topic still runs. Anyone may therefore delete it, and that process then begins again. To avoid a livelock,
//! the name includes a time before which others must not delete the topic. From the second attempt on, that time is in
//! the future.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{sleep, timeout};
use uuid::Uuid;
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{ClusterError, TopicSettings, Topics};
use verbatim_protocol::ApiKey;
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::messages::delete_topics_request::DeleteTopicState;
use verbatim_protocol::messages::{DeleteTopicsRequest, TopicName};
use verbatim_protocol::names::{SCRATCH_PREFIX, is_scratch_topic};

use super::claims::Claims;
use super::configuring::{Configuring, IgnoredChanges};
use super::{Copies, permissions};
use crate::inventory::now_ms;
use crate::requests::{self, Denied, NOT_ANSWERED, incomplete, text};

const ATTEMPTS: usize = 3;
/// The time limit for the work on one topic, and that for the controller, as sent in requests.
const WORK_MAX: Duration = Duration::from_secs(60);
const TIMEOUT_MS: i32 = 30_000;
/// The intervals between two looks whether a topic has appeared, and whether it still exists.
const APPEARING: Duration = Duration::from_millis(20);
const WATCHING: Duration = Duration::from_secs(2);
/// The longest life of a topic whose process runs, and the digits of the time in its name.
pub(crate) const LIFE_MS: u64 = 120_000;
const TIME_DIGITS: usize = 12;
/// The first version of DeleteTopics with topic ids.
const WITH_IDS: i16 = 6;

/// The properties of a new topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Template {
    pub(crate) replicas: Option<i16>,
    pub(crate) overrides: BTreeMap<String, String>,
}

/// A target that lets this user create, use and delete scratch topics.
#[derive(Debug)]
pub(crate) struct Scratch<'a> {
    claims: &'a Claims,
    ignored: &'a IgnoredChanges,
    /// The scratch topics of other processes. They are deleted last, so that a process which still runs can usually
    /// finish.
    found: Vec<String>,
}

/// The result of some work, and the reason if its topic remains.
pub(crate) type ScratchResult<T> = (Result<T, Denied>, Option<ClusterError>);

pub(crate) fn new_name() -> String {
    name_with(now_ms())
}

fn name_with(spared_until: u64) -> String {
    format!(
        "{SCRATCH_PREFIX}{spared_until:0TIME_DIGITS$x}{:020x}",
        Uuid::new_v4().as_u128() >> (4 * TIME_DIGITS)
    )
}

fn spared_until(name: &str) -> Option<u64> {
    u64::from_str_radix(name.strip_prefix(SCRATCH_PREFIX)?.get(..TIME_DIGITS)?, 16).ok()
}

impl<'a> Scratch<'a> {
    /// Checks that this user can use and delete scratch topics, so that none is left behind.
    pub(crate) async fn open(claims: &'a Claims, ignored: &'a IgnoredChanges) -> Result<Self, Denied> {
        let name = new_name();
        if !permissions::may_experiment(claims, &name).await? {
            return Err(Denied::Unsupported(format!(
                "this user needs Create, Read, Write, Delete and AlterConfigs on the topics with the prefix {SCRATCH_PREFIX}"
            )));
        }
        delete(claims, &name).await?;
        Ok(Self { claims, ignored, found: list(claims).await? })
    }

    /// Does some work on a new topic with one partition, and deletes it. The result is [`Denied::Passing`] only if the work
    /// itself has failed in the last attempt.
    pub(crate) async fn with_topic<T>(
        &self,
        template: &Template,
        work: impl Fn(Configuring<'a>) -> BoxFuture<'a, Result<T, Denied>>,
    ) -> ScratchResult<T> {
        let Self { claims, ignored, .. } = self;
        let mut last = incomplete();
        for attempt in 0..ATTEMPTS {
            let name = name_with(now_ms().saturating_add(if attempt == 0 { 0 } else { LIFE_MS }));
            let worked = async {
                let real = self.appeared(&name).await?;
                tokio::select! {
                    biased;
                    result = work(Configuring { claims, ignored, topic: name.clone(), state: None, real }) => result,
                    () = self.vanished(&name) => Err(Denied::Passing("a broker does not know the scratch topic".to_owned())),
                }
            };
            let late = |_| Err(Denied::Passing("the target does not answer in time".to_owned()));
            let created = self.create(&name, template).await;
            let result = match created.clone() {
                Ok(()) => timeout(WORK_MAX, worked).await.unwrap_or_else(late),
                Err(denied) => Err(denied),
            };
            last = match (result, delete(claims, &name).await) {
                (_, Ok(false)) if created.is_ok() => taken(),
                (Err(Denied::Passing(text)), Ok(_)) if created.is_err() => Denied::Unsupported(text),
                (Err(passing @ Denied::Passing(_)), Ok(_)) => passing,
                (result, deleted) => return (result, deleted.err()),
            };
        }
        (Err(last), None)
    }

    /// Deletes the topics that other processes have left, if the time in their names is at least `age_ms` ago.
    pub(crate) async fn close(mut self, age_ms: u64) -> Result<(), ClusterError> {
        self.found.retain(|name| spared_until(name) <= Some(now_ms().saturating_sub(age_ms)));
        delete_all(self.claims, &self.found).await
    }

    async fn create(&self, name: &str, Template { replicas, overrides }: &Template) -> Result<(), Denied> {
        let topic = requests::topic(
            name,
            1,
            *replicas,
            overrides.iter().map(|(name, value)| (name.as_str(), value.as_str())),
        );
        self.claims.create(vec![topic], false).await.pop().ok_or_else(incomplete)?.map(drop)
    }

    async fn appeared(&self, name: &str) -> Result<TopicSettings, ClusterError> {
        let mut pause = APPEARING;
        loop {
            match self.claims.real_configs(name).await {
                Err(ClusterError::Unknown(_)) if pause < WATCHING => sleep(pause).await,
                found => return found,
            }
            pause = pause.saturating_add(pause / 2);
        }
    }

    async fn vanished(&self, name: &str) {
        sleep(WATCHING).await;
        while !matches!(self.claims.real_configs(name).await, Err(ClusterError::Unknown(_))) {
            sleep(WATCHING).await;
        }
    }
}

impl Copies {
    /// Deletes the scratch topics that killed commands have left.
    ///
    /// # Errors
    /// The cluster does not answer, or keeps a topic.
    #[doc(hidden)]
    pub fn remove_scratch_topics(&self) -> BoxFuture<'_, Result<(), ClusterError>> {
        Box::pin(async { delete_all(&self.claims, &list(&self.claims).await?).await })
    }
}

fn taken() -> Denied {
    Denied::Unsupported("another command has deleted the scratch topic".to_owned())
}

async fn list(claims: &Claims) -> Result<Vec<String>, ClusterError> {
    let all = claims.cluster.topics(Topics::All).await?;
    Ok(all.into_iter().map(|topic| topic.name).filter(|name| is_scratch_topic(name)).collect())
}

async fn delete_all(claims: &Claims, names: &[String]) -> Result<(), ClusterError> {
    for name in names {
        delete(claims, name).await?;
    }
    Ok(())
}

/// Deletes a topic. Returns false if it did not exist.
pub(super) async fn delete(claims: &Claims, topic: &str) -> Result<bool, ClusterError> {
    let cluster = claims.cluster.without_permit();
    let name = TopicName(text(topic));
    let node = cluster.brokers().await?.first().map_or(-1, |broker| broker.id);
    let request = DeleteTopicsRequest::default().with_timeout_ms(TIMEOUT_MS);
    let request = match cluster.version_of(node, ApiKey::DeleteTopics).await? {
        ..WITH_IDS => request.with_topic_names(vec![name]),
        _ => request.with_topics(vec![DeleteTopicState::default().with_name(Some(name))]),
    };
    let missing = [ErrorCode::UnknownTopicOrPartition, ErrorCode::UnknownTopicId].map(ErrorCode::number);
    match cluster.mutate(&request).await?.responses.first().map_or(NOT_ANSWERED, |one| one.error_code) {
        0 => Ok(true),
        code if missing.contains(&code) => Ok(false),
        code => Err(ClusterError::Refused { what: format!("the deletion of topic {topic}"), code }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_unique_and_has_its_time() {
        for time in [0, 1_800_000_000_000] {
            let name = name_with(time);
            assert!(is_scratch_topic(&name) && name != name_with(time), "{name}");
            assert_eq!(spared_until(&name), Some(time));
        }
    }
}
