//! The judge that calls one module.

use std::marker::PhantomData;
use std::sync::{Mutex, MutexGuard, PoisonError};

use verbatim_contract::{Description, Position, Replica};

use super::sandbox::Sandbox;
use crate::{Call, Judge, Judged, Misconfigured, NotJoined, Partition};

/// The judge of one append thread: a module in its own store. If the module fails, the store and instance are
/// discarded, the partition is returned undamaged, and the next call creates a new instance.
pub struct Instance<P: Partition> {
    /// The mutex only makes an instance `Sync`. Judging does not lock it.
    sandbox: Mutex<Sandbox>,
    description: Description,
    partition: PhantomData<P>,
}

impl<P: Partition> Instance<P> {
    pub(super) fn new(sandbox: Sandbox) -> Self {
        let description = sandbox.describe().clone();
        Self { sandbox: Mutex::new(sandbox), description, partition: PhantomData }
    }

    fn sandbox(&self) -> MutexGuard<'_, Sandbox> {
        self.sandbox.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn sandbox_mut(&mut self) -> &mut Sandbox {
        self.sandbox.get_mut().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the largest size that the linear memory has had, in bytes.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        self.sandbox().memory_bytes()
    }
}

impl<P: Partition> Judge<P> for Instance<P> {
    fn describe(&self) -> &Description {
        &self.description
    }

    fn judge(&mut self, call: Call, partition: P) -> Judged<P> {
        self.sandbox_mut().judge(call, Box::new(partition)).unboxed()
    }

    fn check_configuration(&self, keys: &[(String, String)]) -> Result<(), Misconfigured> {
        self.sandbox().check_configuration(keys)
    }

    fn may_join(
        &mut self,
        replica: &Replica,
        replica_end: i64,
        position: &Position,
    ) -> Result<(), NotJoined> {
        self.sandbox_mut().may_join(replica, replica_end, position)
    }
}

// Judges must be movable between threads.
const _: fn() = || {
    fn sendable<T: Send>() {}
    sendable::<Instance<crate::Memory>>();
};
