//! Lets modules judge the batches of direct copies, before a mirror sends them to another cluster.
//!
//! A module sees a partition of a direct copy as one of an exact topic that accepts the batches at its end. The mirror
//! itself finds out what the target has, so the module meets no stored batches, producers or earlier leader epochs.
//!
//! It decides whether a refusal or a failure is final, waits for missing schemas, and chooses the topic from which rules derive subjects.

mod aborted;
mod calls;
mod masks;
mod trial;

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use parking_lot::Mutex;
use verbatim_client::BoxFuture;
use verbatim_client::cluster::Partition;
use verbatim_engine::registry::Awaited;
use verbatim_engine::{
    Call, Denied, Failure, Judge as _, Judged, Plan, Poison, PoisonKey, SlotJudge, refusal_code,
};
use verbatim_mirror::direct::{Admission, Refusal, Remote, Tried};
use verbatim_protocol::ErrorCode;
use verbatim_protocol::clock::now_ms;
use verbatim_topics::TopicKeys;
use verbatim_topics::properties::DEFAULT_MODULE;

use self::calls::Piece;
use super::other_cluster::{Pool, RemoteLog, Rules, printable};
use crate::topic_configs::keys::{REGISTRY, is_watched};
use crate::{Modules, Topics};

/// The size up to which the default module judges headers on the caller's thread. Changing threads would cost more.
const INLINE_BYTES_MAX: usize = 128 << 10;

const WAY_PAST: &str =
    "; to leave such records out, start the mirror with --target-config schema-registry.invalid=drop";

/// The [`Admission`] of a direct mirror that judges with these modules. Cheap to clone.
///
/// A topic's config `produce.module` selects its module, and `produce.rules` its rules, as on a host. A refusal is final. A failure of a module is
/// final when it occurs for the third time on the same batches, unless it is a missed deadline.
///
/// It also provides the [`Topics`] for [`Modules::swap`].
#[derive(Clone, Debug)]
pub struct DirectAdmission(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    modules: Arc<Modules>,
    /// The mirror's copies by name.
    topics: Mutex<BTreeMap<String, Arc<Rules>>>,
    pool: Pool,
    poison: Mutex<Poison>,
}

impl DirectAdmission {
    /// Creates it for [`DirectConfig::set_admission`](verbatim_mirror::direct::DirectConfig::set_admission).
    #[must_use]
    pub fn new(modules: Arc<Modules>) -> Self {
        Self(Arc::new(Inner {
            modules,
            topics: Mutex::default(),
            pool: Pool::default(),
            poison: Mutex::default(),
        }))
    }
}

impl Admission for DirectAdmission {
    fn check(&self, properties: &BTreeMap<String, String>) -> Result<(), String> {
        let rules = Rules::new(&Arc::new(properties.clone()))?;
        let judges = rules.names().map(|name| self.0.take_judge(name)).collect::<Result<Vec<_>, _>>()?;
        judges.iter().try_for_each(|judge| rules.check_module(&self.0.modules, judge))
    }

    fn follow(&self, copy: &str, properties: &Arc<BTreeMap<String, String>>) {
        // `check` has reported any error.
        let _ = self.0.rules(copy, properties);
    }

    fn try_copy(&self, tried: Tried) -> BoxFuture<'_, Vec<String>> {
        let inner = Arc::clone(&self.0);
        let trying = move || {
            let rules = Rules::new(&tried.properties)?;
            let topic = inner.name_for_rules(&rules, Some(&tried.topic), &tried.copy)?;
            Ok(trial::run(&inner.modules, &rules, &topic, &tried.batches))
        };
        Box::pin(async {
            let lines = self.0.pool.run(trying).await.flatten();
            lines.unwrap_or_else(|cause| vec![format!("warning: its modules could not be tried: {cause}")])
        })
    }

    fn judge<'a>(&'a self, remote: &'a Remote, batches: Bytes) -> BoxFuture<'a, Result<Bytes, Refusal>> {
        Box::pin(async move {
            let rules = self.0.rules(&remote.partition.topic, &remote.properties).map_err(Refusal::Final)?;
            rules.id.get_or_init(|| remote.copy_id.as_u64_pair());
            let judges_headers = rules.module == DEFAULT_MODULE && rules.rules.is_empty() && !rules.validates;
            let begun = Instant::now();
            let arrival_ms = now_ms();
            if judges_headers && batches.len() <= INLINE_BYTES_MAX {
                return self.0.judge(&rules, remote, Piece::new(batches, arrival_ms), &mut None);
            }
            let batches = if judges_headers { batches } else { aborted::emptied(batches, &remote.aborted) };
            loop {
                let inner = Arc::clone(&self.0);
                let rules = Arc::clone(&rules);
                let remote = remote.clone();
                let piece = Piece::new(batches.clone(), arrival_ms);
                let mut awaited = None;
                let judging = move || (inner.judge(&rules, &remote, piece, &mut awaited), awaited);
                match self.0.pool.run(judging).await.map_err(Refusal::Temporary)? {
                    (judged, None) => return judged,
                    (_, Some(awaited)) => awaited.wait(begun).await.map_err(Refusal::Temporary)?,
                }
            }
        })
    }
}

impl Inner {
    fn rules(&self, copy: &str, properties: &Arc<BTreeMap<String, String>>) -> Result<Arc<Rules>, String> {
        let mut topics = self.topics.lock();
        if let Some(known) = topics.get(copy).filter(|known| known.properties == *properties) {
            return Ok(Arc::clone(known));
        }
        let rules = Arc::new(Rules::new(properties)?);
        topics.insert(copy.to_owned(), Arc::clone(&rules));
        Ok(rules)
    }

    fn take_judge(&self, name: &str) -> Result<SlotJudge<RemoteLog>, String> {
        self.pool.take(&self.modules, name).ok_or_else(|| {
            let known = self.modules.listed();
            format!(
                "there is no module with this name, name=`{name}`: start `verbatim mirror` with --module {name}=FILE; \
                 it has {known}"
            )
})
    }

    /// Returns the topic from which rules derive their subjects: that of the source, unless the copy has a subject of its own.
    fn name_for_rules(&self, rules: &Rules, source: Option<&String>, copy: &str) -> Result<String, String> {
        if let Some(known) = rules.name_for_rules.get() {
            return Ok(known.clone());
        }
        let keys = Vec::from_iter((*rules.properties).clone());
        let all = rules.rules.iter().filter_map(|name| Some(self.modules.get(name)?.slot.current()));
        let asking = all.into_iter().find(|rule| rule.module().has_registry());
        let name = match source.filter(|source| *source != copy).zip(asking) {
            Some((source, rule))
                if rule.module().versions(&keys, &format!("{copy}-value"), now_ms())?.is_empty() =>
            {
                source
            }
            _ => copy,
        };
        Ok(rules.name_for_rules.get_or_init(|| name.to_owned()).clone())
    }

    /// Sets `awaited` if the result only says that a rule lacks this schema.
    fn judge(
        &self,
        rules: &Arc<Rules>,
        remote: &Remote,
        piece: Piece,
        awaited: &mut Option<Awaited>,
    ) -> Result<Bytes, Refusal> {
        let topic = self.name_for_rules(rules, remote.source_topic.as_ref(), &remote.partition.topic);
        let named = Partition { topic: topic.map_err(Refusal::Temporary)?, index: remote.partition.index };
        let mut judge = self.take_judge(&rules.module).map_err(Refusal::Final)?;
        let mut reviewers = rules
            .rules
            .iter()
            .map(|name| self.take_judge(name))
            .collect::<Result<Vec<_>, _>>()
            .map_err(Refusal::Final)?;
        let judged = piece.judge(rules, remote, |call| {
            let judged = judge.judge(call, RemoteLog::new(rules, &named, &Arc::default()));
            let mut accepted = self.accepted(rules, &mut judge, judged)?;
            for rule in &mut reviewers {
                let (call, partition, plan) = accepted;
                let judged = review(rules, rule, call, partition, plan);
                *awaited = rule.awaited().filter(|_| judged.verdict.is_err());
                accepted = self.accepted(rules, rule, judged)?;
            }
            Ok((accepted.0, accepted.2))
        });
        self.pool.give([judge].into_iter().chain(reviewers));
        judged
    }

    /// Returns the parts of a request that this judge has accepted.
    fn accepted(
        &self,
        rules: &Rules,
        judge: &mut SlotJudge<RemoteLog>,
        judged: Judged<RemoteLog>,
    ) -> Result<(Call, RemoteLog, Plan), Refusal> {
        let Judged { call, partition, verdict } = judged;
        // Only now is it certain which module has judged. Another swap may bring one that knows the keys.
        rules.check_module(&self.modules, judge).map_err(Refusal::Temporary)?;
        let plan = verdict.map_err(|denied| self.refusal(judge, &call, &denied))?;
        Ok((call, partition, plan))
    }

    fn refusal(&self, judge: &mut SlotJudge<RemoteLog>, call: &Call, denied: &Denied) -> Refusal {
        let shown = judge.take_findings().refusal;
        let name = judge.slot().name();
        let described = judge.describe();
        let module = format!("module {name} ({} {})", described.name, described.version);
        let offset = |index: Option<u32>| {
            let batch = index.and_then(|index| call.batches.get(usize::try_from(index).ok()?));
            batch.or(call.batches.first()).map_or(call.position.end, |batch| batch.facts.header.base_offset)
        };
        let failure = match denied {
            Denied::Refused(refusal) => {
                let text = printable(shown.as_ref().unwrap_or(&refusal.text));
                let is_invalid = refusal_code(refusal.reason).number == ErrorCode::InvalidRecord.number();
                let way_past = if is_invalid && described.name == REGISTRY { WAY_PAST } else { "" };
                let text = format!(
                    "{module} refuses the batch at offset {}: {text}{way_past}",
                    offset(refusal.batch)
                );
                // The rule has a problem, and not the record.
                let may_pass = self.modules.has_rule(name)
                    && refusal_code(refusal.reason).number == ErrorCode::KafkaStorageError.number();
                return if may_pass { Refusal::Temporary(text) } else { Refusal::Final(text) };
            }
            Denied::Failed(failure) => failure,
        };
        let text = format!("{module} fails at offset {}: {}", offset(None), printable(&failure.to_string()));
        let is_poisoned = |stamp| {
            let key = PoisonKey::new(stamp, call);
            let mut poison = self.poison.lock();
            poison.failed(key);
            poison.is_poisoned(&key)
        };
        match !matches!(failure, Failure::Deadline { .. }) && judge.judged_by().is_some_and(is_poisoned) {
            true => Refusal::Final(text),
            false => Refusal::Temporary(text),
        }
    }
}

/// Asks a rule. No producer waits for a mirror, so a watched rule gets its schemas too, unless the registry fails.
fn review(
    rules: &Rules,
    rule: &mut SlotJudge<RemoteLog>,
    call: Call,
    mut partition: RemoteLog,
    plan: Plan,
) -> Judged<RemoteLog> {
    partition.may_wait = is_watched(&rules.properties, &rule.describe().name);
    let again = partition.may_wait.then(|| (plan.clone(), Instant::now()));
    let mut judged = rule.review(Judged { call, partition, verdict: Ok(plan) });
    while let Some((plan, begun)) =
        again.as_ref().filter(|_| judged.verdict.is_err() && judged.partition.may_wait)
        && let Some(awaited) = rule.awaited()
    {
        judged.partition.may_wait = awaited.block(*begun).is_ok();
        judged = rule.review(Judged { verdict: Ok(plan.clone()), ..judged });
    }
    judged
}

impl Topics for DirectAdmission {
    fn of_mode(&self, module: &str, exact: bool) -> Vec<String> {
        let topics = self.0.topics.lock();
        let choosing = topics.iter().filter(|(_, rules)| exact && rules.names().any(|name| name == module));
        choosing.map(|(topic, _)| topic.clone()).collect()
    }

    fn keys(&self, module: &str, described: &str) -> Vec<TopicKeys> {
        let topics = self.0.topics.lock().clone();
        topics
            .iter()
            .filter_map(|(topic, rules)| rules.topic_keys(topic, &self.0.modules, (module, described)))
            .collect()
    }

    fn configs(&self) -> BTreeMap<String, BTreeMap<String, String>> {
        self.0
            .topics
            .lock()
            .iter()
            .map(|(topic, rules)| (topic.clone(), (*rules.properties).clone()))
            .collect()
    }

    fn name_of(&self, id: (u64, u64)) -> Option<String> {
        self.0
            .topics
            .lock()
            .iter()
            .find(|(_, rules)| rules.id.get() == Some(&id))
            .map(|(topic, _)| topic.clone())
    }
}
