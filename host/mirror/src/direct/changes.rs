//! Keeps a task from being stopped between a change and the check whether it has come too late.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{RwLock, RwLockReadGuard};
use tokio::time::timeout;

/// The time for which a stop waits for a cluster that does not answer.
const GRACE: Duration = Duration::from_secs(5);

/// The changes of a target that are in flight. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub(crate) struct Changes(Arc<RwLock<()>>);

impl Changes {
    /// Begins a change, which ends with the result. Changes must not be nested.
    pub(crate) async fn begin(&self) -> RwLockReadGuard<'_, ()> {
        self.0.read().await
    }

    /// Waits for the changes that have begun.
    pub(crate) async fn ended(&self) {
        let _ = timeout(GRACE, self.0.write()).await;
    }
}
