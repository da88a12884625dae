//! Calls a watched module, counts its verdicts, and answers as if the topic did not have it.

use std::collections::BTreeMap;
use std::time::Instant;

use verbatim_policy::ExactMirroring;

use crate::review::{as_stored, by_offset, plan_of, replaced, unchanged};
use crate::watch::{Data, Findings, Outcome, WATCH, mode_key};
use crate::{Call, Denied, FAILURE_LABELS, Judge as _, Judged, Native, Partition, Plan, failure_place, fuse};

/// After a failure, the module rests for this multiple of the call's time. Otherwise one that hangs would hold up the producers.
const REST_FACTOR: u32 = 20;

pub(super) struct Watching {
    described: String,
    mode_key: String,
    is_rule: bool,
    rests_until: Option<Instant>,
}

impl Watching {
    pub(super) fn new(described: &str, is_rule: bool) -> Self {
        Self { described: described.to_owned(), mode_key: mode_key(described), is_rule, rests_until: None }
    }

    pub(super) fn applies_to(&self, partition: &mut dyn Partition) -> bool {
        partition.config(&self.mode_key).is_some_and(|mode| mode.trim() == WATCH)
    }

    pub(super) fn judge<P: Partition>(
        &mut self,
        call: Call,
        partition: P,
        module: impl FnOnce(Call, P) -> (Judged<P>, Findings),
    ) -> (Judged<P>, Findings) {
        let begun = Instant::now();
        let all = data_records(&call);
        if self.rests_until.is_some_and(|until| begun < until) {
            let mut findings = Findings::default();
            findings.count(Outcome::Skip, "the module has just failed".to_owned(), all);
            return (self.without_module(call, partition), findings);
        }
        let (Judged { call, mut partition, verdict }, mut findings) = module(call, partition);
        match verdict {
            _ if findings.is_waiting => return (Judged { call, partition, verdict }, Findings::default()),
            _ if fuse::is_blown() => return (Judged { call, partition, verdict }, findings),
            // A rule has counted its records itself.
            Ok(_) if self.is_rule => {}
            Ok(plan) => count_changes(&call, &plan, &mut partition, &mut findings),
            Err(Denied::Refused(refusal)) => {
                let index = refusal.batch.unwrap_or(0);
                let batch = usize::try_from(index).ok().and_then(|index| call.batches.get(index));
                let data = batch.and_then(|batch| partition.inflated(index, batch).ok()).unwrap_or_default();
                findings.count_rest(
                    Outcome::Refuse,
                    Data::of(&data).reason(&self.described, &refusal.text, |_| false),
                    all,
                );
            }
            Err(Denied::Failed(failure)) => {
                // The text of a trap may quote the record.
                let kind = FAILURE_LABELS.get(failure_place(&failure)).copied().unwrap_or_default();
                findings.count_rest(Outcome::Fail, kind.to_owned(), all);
                self.rests_until = Instant::now().checked_add(begun.elapsed().saturating_mul(REST_FACTOR));
            }
        }
        let judged = self.without_module(call, partition);
        let findings = if judged.verdict.is_ok() { findings } else { Findings::default() };
        (judged, findings)
    }

    fn without_module<P: Partition>(&self, call: Call, mut partition: P) -> Judged<P> {
        if self.is_rule {
            let appends = (0..).zip(&call.batches).map(|(index, batch)| unchanged(index, batch)).collect();
            return Judged { verdict: Ok(plan_of(&call, appends)), call, partition };
        }
        partition.start_over();
        Native::new(ExactMirroring).judge(call, partition)
    }
}

fn data_records(call: &Call) -> u64 {
    let headers =
        call.batches.iter().map(|batch| batch.facts.header).filter(|header| !header.attributes.is_control());
    headers.map(|header| u64::try_from(header.record_count).unwrap_or(0)).sum()
}

fn count_changes(call: &Call, plan: &Plan, partition: &mut dyn Partition, findings: &mut Findings) {
    for placed in &plan.appends {
        let Some(received) = replaced(call, placed) else { continue };
        let [sent, left] = [received, &as_stored(call, placed)]
            .map(|batch| partition.inflated(placed.index, batch).unwrap_or_default());
        let left = BTreeMap::from_iter(by_offset(&left));
        for (delta, _) in by_offset(&sent).filter(|(delta, bytes)| left.get(delta) != Some(bytes)) {
            findings.count(
                if left.contains_key(&delta) { Outcome::Change } else { Outcome::Drop },
                String::new(),
                1,
            );
        }
    }
    findings.count_rest(Outcome::Accept, String::new(), data_records(call));
}
