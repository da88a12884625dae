//! Lets a topic's module judge a request, and then each of its rules.

use verbatim_contract::Refusal;
use verbatim_engine::{Call, Denied, Failure, Judged, Plan, PoisonKey, RefusedRecord, Stamp};

use super::judged_by::JudgedBy;
use super::keys;
use crate::catalogue::Topic;
use crate::errors::ApiError;
use crate::partition::{LocalPartition, Worker};

/// The reason why a request has no plan.
pub(super) enum Denial {
    Refused(Refusal, JudgedBy, Vec<RefusedRecord>),
    Failed(Failure, Option<JudgedBy>),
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
        let first = self.ask(&topic.config.module, call, partition, None);
        topic.config.rules.iter().fold(first, |asked, rule| match asked {
            (call, partition, Ok(plan)) => self.ask(rule, call, partition, Some(plan)),
            denied => denied,
        })
    }

    /// Asks the topic's module, or with its plan one of the rules.
    fn ask(&mut self, name: &str, call: Call, partition: LocalPartition, plan: Option<Plan>) -> Asked {
        let (judges, is_rule) = (&*self.setup.judges, plan.is_some());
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
            Err(Denied::Refused(refusal)) => Err(Denial::Refused(refusal, by(), judge.refused_records())),
            Err(Denied::Failed(failure)) => {
                if let Some(stamp) = stamp {
                    self.poison.failed_with(PoisonKey::new(stamp, &call), &failure);
                }
                Err(Denial::Failed(failure, Some(by())))
            }
        };
        (call, partition, verdict)
    }
}
