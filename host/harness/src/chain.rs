//! A judge for tests that consists of an admission module, a rule, and the keys of their topics.

use std::collections::BTreeMap;
use std::time::Instant;

use verbatim_engine::contract::{Description, Position, Replica};
use verbatim_engine::registry::Awaited;
use verbatim_engine::{Call, Denied, Judge, Judged, Memory, NotJoined, RefusedRecord};

pub(crate) struct Chain {
    pub(crate) admission: Box<dyn Judge<Memory>>,
    pub(crate) rule: Option<Box<dyn Judge<Memory>>>,
    /// Keys for topics that do not have them.
    pub(crate) keys: BTreeMap<String, String>,
    pub(crate) topic: Option<String>,
    pub(crate) refused: Vec<RefusedRecord>,
}

impl Judge<Memory> for Chain {
    fn describe(&self) -> &Description {
        self.rule.as_ref().unwrap_or(&self.admission).describe()
    }

    fn judge(&mut self, call: Call, mut partition: Memory) -> Judged<Memory> {
        for (key, value) in &self.keys {
            partition.config.entry(key.clone()).or_insert_with(|| value.clone());
        }
        partition.topic = partition.topic.or_else(|| self.topic.clone());
        let mut judged = self.admission.judge(call, partition);
        self.refused.clear();
        let (Some(rule), Ok(plan)) = (self.rule.as_mut(), &judged.verdict) else { return judged };
        let again = judged.partition.topic.is_some().then(|| (plan.clone(), Instant::now()));
        judged = rule.review(judged);
        while let (Some((plan, begun)), Err(Denied::Refused(refusal))) = (&again, &mut judged.verdict)
            && let Some(awaited) = rule.awaited()
        {
            if let Err(text) = awaited.block(*begun) {
                refusal.text = text;
                break;
            }
            judged = rule.review(Judged { verdict: Ok(plan.clone()), ..judged });
        }
        self.refused = rule.refused_records();
        judged
    }

    fn refused_records(&self) -> Vec<RefusedRecord> {
        self.refused.clone()
    }

    fn awaited(&self) -> Option<Awaited> {
        self.rule.as_ref()?.awaited()
    }

    fn take_findings(&mut self) -> verbatim_engine::watch::Findings {
        self.rule.as_mut().unwrap_or(&mut self.admission).take_findings()
    }

    fn memory_bytes(&self) -> usize {
        self.rule.as_ref().unwrap_or(&self.admission).memory_bytes()
    }

    fn may_join(
        &mut self,
        replica: &Replica,
        replica_end: i64,
        position: &Position,
    ) -> Result<(), NotJoined> {
        self.admission.may_join(replica, replica_end, position)
    }
}
