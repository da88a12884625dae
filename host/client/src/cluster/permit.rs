//! Lets a client change a cluster only while a condition holds.
//!
//! Kafka accepts most changes from anyone, however old their reasons are. A process may be paused at any time, and a request
//! may be repeated for a minute, so the condition is checked before each attempt.

use std::fmt::Debug;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use verbatim_protocol::ApiKey;

use super::{Cluster, ClusterError};
use crate::BoxFuture;

/// The time after which the result of a check may be outdated, and the number of checks if the cluster is always that slow.
const FRESH: Duration = Duration::from_secs(1);
const CHECKS_MAX: usize = 3;

/// The time for which one check serves further commits. They come in series, and one that replaces a consumer's is taken back.
const REUSED: Duration = Duration::from_millis(500);

/// A permit, and the beginning of its last successful check.
pub(super) type Shared = Arc<(AssertUnwindSafe<Box<dyn Permit>>, parking_lot::Mutex<Option<Instant>>)>;

/// A condition for changes.
pub trait Permit: Debug + Send + Sync {
    /// Finds out whether the condition holds now.
    fn check(&self) -> BoxFuture<'_, Result<(), ClusterError>>;
}

impl Cluster {
    /// Returns a clone that changes topics, configs, groups, ACLs and quotas only with this permit.
    #[doc(hidden)]
    #[must_use]
    pub fn with_permit(&self, permit: impl Permit + 'static) -> Self {
        Self { permit: Some(Arc::new((AssertUnwindSafe(Box::new(permit)), None.into()))), ..self.clone() }
    }

    /// Returns a clone that needs the same permit as another client.
    #[doc(hidden)]
    #[must_use]
    pub fn with_permit_of(&self, other: &Self) -> Self {
        Self { permit: other.permit.clone(), ..self.clone() }
    }

    /// Returns a clone that needs no permit, to take back a change.
    #[doc(hidden)]
    #[must_use]
    pub fn without_permit(&self) -> Self {
        Self { permit: None, ..self.clone() }
    }

    /// Checks that a request may be sent now.
    #[doc(hidden)]
    pub async fn check_permit(&self, api: ApiKey) -> Result<(), ClusterError> {
        let Some((permit, checked)) = self.permit.as_deref().filter(|_| is_change(api)) else {
            return Ok(());
        };
        if api == ApiKey::OffsetCommit && checked.lock().is_some_and(|begun| begun.elapsed() < REUSED) {
            return Ok(());
        }
        for _ in 0..CHECKS_MAX {
            let begun = Instant::now();
            let result = permit.check().await;
            *checked.lock() = result.is_ok().then_some(begun);
            result?;
            if begun.elapsed() < FRESH {
                break;
            }
        }
        Ok(())
    }
}

const fn is_change(api: ApiKey) -> bool {
    matches!(
        api,
        ApiKey::CreateTopics
            | ApiKey::DeleteTopics
            | ApiKey::CreatePartitions
            | ApiKey::IncrementalAlterConfigs
            | ApiKey::OffsetCommit
            | ApiKey::OffsetDelete
            | ApiKey::DeleteGroups
            | ApiKey::CreateAcls
            | ApiKey::DeleteAcls
            | ApiKey::AlterClientQuotas
    )
}
