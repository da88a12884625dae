//! Lets a topic's module judge a request, and then each of its rules.

use verbatim_contract::Refusal;
use verbatim_engine::registry::Awaited;
use verbatim_engine::{
    Call, Denied, Failure, Judged, Partition as _, Plan, Poison, PoisonKey, RefusedRecord, Stamp,
};

use super::judged_by::JudgedBy;
use super::keys;
use crate::catalogue::Topic;
use crate::errors::ApiError;
use crate::partition::{LocalPartition, Worker};

/// The reason why a request has no plan.
pub(super) enum Denial {
    /// The last part is the text of the refusal without data, if a rule has worded it.
    Refused(Refusal, JudgedBy, Vec<RefusedRecord>, Option<String>),
    /// A rule lacks a schema.
    Awaits(Awaited),
    Failed(Failure, Option<JudgedBy>),
    /// A rule has trapped on the record with this offset delta.
    Trapped(Failure, JudgedBy, i32),
    /// The module has failed on these batches too often, the last time for this reason.
    Poisoned(JudgedBy, String),
    UnsupportedKeys(ApiError),
    /// The cluster has another version of the module.
    Outdated(ApiError),
}

type Asked = (Call, LocalPartition, Result<Plan, Denial>);

impl Worker {
    /// Creates the judges of these modules that this thread lacks. Returns true if there were any.
    pub(crate) fn start_judges<'a>(
        &mut self,
        modules: impl Iterator<Item = &'a String>,
    ) -> Result<bool, Failure> {
        let revision = self.setup.judges.revision();
        if std::mem::replace(&mut self.revision, revision) != revision {
            self.judges.clear();
        }
        let known = self.judges.len();
        for name in modules {
            if !self.judges.contains_key(name) {
                self.judges.insert(name.clone(), self.setup.judges.judge(name)?);
            }
        }
        Ok(self.judges.len() > known)
    }

    /// Returns the plan that remains after all rules, or the first denial.
    pub(super) fn ask_all(&mut self, topic: &Topic, call: Call, partition: LocalPartition) -> Asked {
        let mut asked = self.ask_each(topic, call, partition);
        let mut renewed = Vec::new();
        // A trap may come from the state of the rule's instance, so it is final only if the new instance traps too.
        loop {
            let (call, mut partition, failure, by, offset_delta) = match asked {
                (call, partition, Err(Denial::Trapped(failure, by, at))) if !renewed.contains(&by.name) => {
                    (call, partition, failure, by, at)
                }
                other => return other,
            };
            partition.start_over();
            asked = self.ask_each(topic, call, partition);
            if let Err(Denial::Trapped(_, again, _) | Denial::Failed(Failure::Trap { .. }, Some(again))) =
                &asked.2
                && again.name == by.name
            {
                return (asked.0, asked.1, Err(Denial::Trapped(failure, by, offset_delta)));
            }
            self.counters.failed(&failure);
            tracing::warn!(topic = topic.name, module = by.name, %failure, "a rule trapped, and a new instance judged the request");
            renewed.push(by.name);
        }
    }

    fn ask_each(&mut self, topic: &Topic, call: Call, partition: LocalPartition) -> Asked {
        let first = self.ask(&topic.config.module, call, partition, None);
        topic.config.rules.iter().fold(first, |asked, rule| match asked {
            (call, partition, Ok(plan)) => self.ask(rule, call, partition, Some(plan)),
            denied => denied,
        })
    }

    /// Asks the topic's module, or with its plan one of the rules.
    fn ask(&mut self, name: &str, call: Call, partition: LocalPartition, plan: Option<Plan>) -> Asked {
        let judges = &*self.setup.judges;
        let is_rule = plan.is_some();
        let Some(judge) = self.judges.get_mut(name) else {
            let failure =
                Failure::Start { text: format!("there is no module with this name, name=`{name}`") };
            return (call, partition, Err(Denial::Failed(failure, None)));
        };
        let unswapped = judges.digest(name).map(|digest| Stamp { digest, generation: 0 });
        if !self.poison.is_empty()
            && let Some(stamp) = judge.follow().or(unswapped)
            && let key = PoisonKey::new(stamp, &call)
            && self.poison.is_poisoned(&key)
        {
            let by = JudgedBy::new(judge.as_ref(), Some(stamp), judges, name);
            return (call, partition, Err(Denial::Poisoned(by, self.poison.last_failure(&key).to_owned())));
        }
        let Judged { call, mut partition, verdict } = match plan {
            None => judge.judge(call, partition),
            Some(plan) => judge.review(Judged { call, partition, verdict: Ok(plan) }),
        };
        // Only now is it certain which version has judged.
        let stamp = judge.judged_by().or(unswapped);
        if let Some(Err(error)) = self.setup.check_deployed.as_ref().map(|check| check(name, stamp)) {
            return (call, partition, Err(Denial::Outdated(error)));
        }
        let by = || JudgedBy::new(judge.as_ref(), stamp, judges, name);
        let verdict = match verdict {
            Ok(plan) if is_rule => Ok(plan),
            Ok(plan) => match keys::unread(&mut partition, judges, judge.as_ref(), stamp) {
                Some(error) => Err(Denial::UnsupportedKeys(error)),
                None => Ok(plan),
            },
            Err(Denied::Refused(refusal)) => Err(match judge.awaited() {
                Some(awaited) => Denial::Awaits(awaited),
                None => {
                    Denial::Refused(refusal, by(), judge.refused_records(), judge.take_findings().refusal)
                }
            }),
            Err(Denied::Failed(failure)) => {
                // A mirror cannot skip a batch, so that it gains nothing from an early end of its retries.
                let may_be_final = !call.policy.exact && matches!(failure, Failure::Trap { .. });
                Err(match judge.trapped_on().filter(|_| may_be_final) {
                    Some(offset_delta) => Denial::Trapped(failure, by(), offset_delta),
                    None => count_failure(&mut self.poison, &call, failure, by()),
                })
            }
        };
        (call, partition, verdict)
    }
}

/// Counts a failure that a retry may overcome, and makes it final if there were too many.
fn count_failure(poison: &mut Poison, call: &Call, failure: Failure, by: JudgedBy) -> Denial {
    let Some(stamp) = by.stamp else { return Denial::Failed(failure, Some(by)) };
    poison.failed_with(PoisonKey::new(stamp, call), &failure);
    if !call.policy.exact {
        let retries = PoisonKey::of_retries(stamp, call);
        if poison.is_poisoned(&retries) {
            return Denial::Poisoned(by, failure.to_string());
        }
        poison.failed(retries);
    }
    Denial::Failed(failure, Some(by))
}
