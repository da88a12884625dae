//! Checks all topics concurrently, and starts or stops their partitions as soon as their own check has ended.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::stream::{self, StreamExt as _};
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{ClusterError, TopicInfo};

use super::follow::{Check, CheckFindings, Facts};
use super::{AT_ONCE_MAX, Known, Report, Stage, Topics};
use crate::direct::DirectConfig;
use crate::mirror::context::MirrorContext;
use crate::mirror::partition_error::{FatalError, PartitionError};
use crate::mirror::target::{count, fitting};
use crate::mirror::topic::Topic;

/// The maximum number of partitions of a topic. Each one needs memory.
const PARTITIONS_MAX: i32 = 100_000;

/// A check that has ended.
type Checked<'a> = (Check<'a>, CheckFindings, Result<(), PartitionError>);

impl Topics {
    /// Returns the topics that a gateway has deleted in both clusters between two waves. Their names may be used again.
    async fn deleted_with_copies(&self, present: &[Facts<'_>]) -> Result<Vec<String>, ClusterError> {
        let present = BTreeSet::from_iter(present.iter().map(|one| (&one.info.name, one.info.id)));
        let gone = Vec::from_iter(
            self.known.iter().filter(|(name, known)| !present.contains(&(name, known.topic.id))),
        );
        let MirrorContext { admin, config, .. } = &*self.context;
        let Some(direct) = admin.direct().filter(|_| !gone.is_empty() && !config.once) else {
            return Ok(Vec::new());
        };
        if !DirectConfig::owned_by_target(config.target_config.direct()).await?.has_waves {
            return Ok(Vec::new());
        }
        let copies = direct
            .claims
            .states(&Vec::from_iter(gone.iter().map(|(_, known)| known.topic.copy.as_str())))
            .await?;
        Ok(gone
            .into_iter()
            .filter(|(_, known)| !copies.contains_key(&known.topic.copy))
            .map(|(name, _)| name.clone())
            .collect())
    }

    /// Manages these topics.
    ///
    /// # Errors
    /// The target does not list its topics.
    pub(in super::super) async fn keep(&mut self, topics: Vec<Facts<'_>>) -> Result<(), ClusterError> {
        let context = Arc::clone(&self.context);
        for name in [self.copies_again().await, self.deleted_with_copies(&topics).await?].concat() {
            self.known.remove(&name).inspect(|known| known.stop.cancel());
            context.registry.forget(&name);
        }
        let checks: Vec<Check<'_>> = topics.into_iter().filter_map(|facts| self.check_of(facts)).collect();
        let names =
            checks.iter().filter(|check| check.may_create(&context)).map(|check| check.topic.copy.clone());
        let names: Vec<String> = names.collect();
        let missing = context.topic_sync().missing(names).await?;
        let (new, existing): (Vec<_>, Vec<_>) =
            checks.into_iter().partition(|check| missing.contains(&check.topic.copy));
        let existing: Vec<_> = existing.into_iter().map(|check| run(&context, check, Ok(()))).collect();
        let created = stream::unfold(new, |new| create_next(&context, new)).flatten();
        let mut checked = stream::select(
            stream::iter(existing).buffer_unordered(AT_ONCE_MAX).boxed(),
            created.buffer_unordered(AT_ONCE_MAX).boxed(),
        );
        while let Some(one) = checked.next().await {
            self.conclude(one);
        }
        Ok(())
    }

    /// Returns the check of a topic, unless it can be decided without the target.
    fn check_of<'a>(&mut self, facts: Facts<'a>) -> Option<Check<'a>> {
        let info = facts.info;
        let copy = self.context.config.rename.target_name(&info.name);
        let known = self.known.entry(info.name.clone()).or_insert_with(|| Known {
            topic: Arc::new(Topic::new(&info.name, &copy, info.id)),
            stop: self.stop.child_token(),
            running: 0,
            stage: Stage::Current,
            configs: Vec::new(),
            source_digest: 0,
            report: Report::default(),
            absent: 0,
            held: None,
        });
        known.absent = 0;
        let topic = Arc::clone(&known.topic);
        let running = known.running;
        self.context.registry.set_topic_id(&info.name, topic.id);
        if matches!(&known.stage, Stage::Stopped(fatal) if self.context.config.once || !fatal.may_heal) {
            return None;
        }
        match facts.refused.filter(|_| running == 0) {
            _ if count(info) > PARTITIONS_MAX && running == 0 => {
                self.fatal(&info.name, 1, FatalError::too_many_partitions(count(info), PARTITIONS_MAX));
            }
            _ if topic.is_promoted() => self.promote(info),
            Some(reason) => self.fatal(&info.name, count(info), FatalError::not_renamed(reason)),
            None if let Some(fatal) = topic.replacement() => {
                self.fatal(&info.name, count(info), fatal.clone())
            }
            None if topic.is_other(info.id) => {
                self.fatal(&info.name, count(info), FatalError::recreated(topic.id, info.id))
            }
            None => return Some(Check { topic, facts, running, is_created: false }),
        }
        None
    }

    fn conclude(&mut self, (check, learned, result): Checked<'_>) {
        let info = check.facts.info;
        let Some(known) = self.known.get_mut(&info.name) else { return };
        let is_stopped = matches!(known.stage, Stage::Stopped(_));
        known.source_digest = learned.source_digest.unwrap_or(known.source_digest);
        learned.copy.iter().for_each(|copy| known.report.found(copy, check.running == 0));
        learned.configs.into_iter().for_each(|configs| known.configs = configs);
        known.held = learned.held;
        match result {
            Ok(()) if check.topic.is_promoted() => self.promote(info),
            // Records must not be readable before the denials exist, and no one else may write to a direct copy.
            Ok(())
                if (self.context.config.acls || self.context.admin.direct().is_some())
                    && check.running == 0 =>
            {
                check.topic.heal();
                known.stage = Stage::NeedsAcls;
            }
            Ok(()) => self.resume(info, &check.topic),
            Err(PartitionError::Fatal(fatal)) => self.fatal(&info.name, count(info), fatal),
            // Its partitions still show why it has stopped.
            Err(_) if is_stopped && check.running > 0 => {}
            Err(PartitionError::Retriable(pass)) => self.wait(info, pass),
            Err(PartitionError::Realign(reason)) => self.wait(info, reason.into()),
        }
        if check.is_created && check.running > 0 {
            self.fill_again(info, check.running);
        }
    }

    /// Starts the partitions that are new, or whose halt has healed.
    fn resume(&mut self, info: &TopicInfo, topic: &Topic) {
        topic.heal().into_iter().for_each(|index| self.begin(&info.name, index));
        self.begin_new_partitions(info);
    }

    /// Lets all partitions notice that their copy was replaced by an empty one.
    fn fill_again(&mut self, info: &TopicInfo, running: i32) {
        let text = "the copy was deleted while it was mirrored, so it is filled again; use --exclude to prevent this";
        self.context.registry.note(&info.name, text);
        self.context.responses_again.notify_waiters();
        for index in 0..running {
            let handle = self.handle(&info.name, index);
            if handle.is_complete() {
                handle.reopen();
                self.begin(&info.name, index);
            }
        }
    }
}

/// The checks of the topics that one request has created.
type Batch<'a> = stream::Iter<std::vec::IntoIter<BoxFuture<'a, Checked<'a>>>>;

/// Creates the copies that fit into one request. Returns their checks and the remaining topics.
fn create_next<'a>(
    context: &'a MirrorContext,
    mut new: Vec<Check<'a>>,
) -> BoxFuture<'a, Option<(Batch<'a>, Vec<Check<'a>>)>> {
    Box::pin(async move {
        let later = new.split_off(fitting(new.iter().map(|check| count(check.facts.info))));
        let missing: Vec<_> = new.iter().map(|check| check.missing(context)).collect();
        if missing.is_empty() {
            return None;
        }
        let results = context.topic_sync().create(&missing).await;
        let mut checks = Vec::new();
        for (check, created) in new.into_iter().zip(results) {
            checks.push(run(context, Check { is_created: created.is_ok(), ..check }, created));
        }
        Some((stream::iter(checks), later))
    })
}

/// Runs a check, unless the creation of its copy has failed.
fn run<'a>(
    context: &'a MirrorContext,
    check: Check<'a>,
    created: Result<(), PartitionError>,
) -> BoxFuture<'a, Checked<'a>> {
    Box::pin(async move {
        let mut learned = CheckFindings::default();
        let result = if created.is_ok() { check.run(context, &mut learned).await } else { created };
        let is_waiting = matches!(result, Err(PartitionError::Retriable(_)))
            && check.may_create(context)
            && check.running == 0;
        if is_waiting && context.topic_sync().is_unfinished(&check.topic).await {
            // The next check shows the result.
            context.topic_sync().create(&[check.missing(context)]).await;
        }
        (check, learned, result)
    })
}
