//! A policy that runs as plain Rust without a sandbox, for tests and as a reference for components.

use verbatim_contract::{Batch, Description, Membership, Position, ProducePath, Replica};

use crate::guarded::Guarded;
use crate::stage::{Stage, TraceBudget};
use crate::{Call, Judge, Judged, NotJoined, Partition};

/// Judges requests with a policy that is compiled into the host. Its results are verified like those of a
/// module.
#[derive(Debug)]
pub struct Native<R> {
    policy: R,
    description: Description,
    facts: Vec<Batch>,
    trace: TraceBudget,
}

impl<R: ProducePath + Membership> Native<R> {
    /// Creates a judge for this policy.
    pub fn new(policy: R) -> Self {
        let description = policy.describe();
        Self { policy, description, facts: Vec::new(), trace: TraceBudget::default() }
    }
}

impl<P: Partition, R: ProducePath + Membership> Judge<P> for Native<R> {
    fn describe(&self) -> &Description {
        &self.description
    }

    fn judge(&mut self, call: Call, partition: P) -> Judged<P> {
        let policy = call.policy.clone();
        let position = call.position;
        let request = call.request;
        let entries = call.entries.clone();
        self.facts.clear();
        self.facts.extend(call.batches.iter().map(|batch| batch.facts));
        let mut stage = Stage::new(call, Box::new(Guarded::new(partition)), self.trace);
        let answer = self.policy.produce(&policy, &position, &request, &entries, &self.facts, &mut stage);
        self.trace = stage.trace_budget();
        stage.finish(Ok(answer)).unboxed::<Guarded<P>>().unguarded()
    }

    fn may_join(
        &mut self,
        replica: &Replica,
        replica_end: i64,
        position: &Position,
    ) -> Result<(), NotJoined> {
        self.policy.may_join(replica, replica_end, position).map_err(NotJoined::Refused)
    }
}
