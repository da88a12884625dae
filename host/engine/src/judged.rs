//! The result of a judge, with the call and the partition that it returns.

use crate::Call;
use crate::Denied;
use crate::Partition;
use crate::Plan;
use std::any::Any;

/// The result of judging a call.
#[derive(Debug)]
pub struct Judged<P> {
    /// The call, returned unchanged.
    pub call: Call,
    /// The partition, returned unchanged.
    pub partition: P,
    /// The plan to apply, or the reason why there is none.
    pub verdict: Result<Plan, Denied>,
}

impl Judged<Box<dyn Partition>> {
    /// Restores the type that the partition had before the caller boxed it.
    pub(crate) fn unboxed<P: Partition>(self) -> Judged<P> {
        let partition: Box<dyn Any> = self.partition;
        #[expect(clippy::expect_used, reason = "a stage returns the box that it received")]
        let partition = *partition.downcast().expect("the partition has kept its type");
        Judged { call: self.call, partition, verdict: self.verdict }
    }
}
