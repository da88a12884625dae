//! Lets a running host leave its cluster.

use std::collections::BTreeSet;
use std::pin::Pin;

use super::Broker;
use crate::{Departure, LeaveError};

impl Broker {
    /// Moves all partitions of this host to other brokers of its cluster. `report` receives the number of partitions that are
    /// left and the brokers that are not in sync with them, whenever one of these changes. Dropping the future abandons this; partitions that have moved stay where they are.
    ///
    /// To leave the cluster, then call [`Self::shutdown`] and [`Departure::unregister`].
    ///
    /// # Errors
    /// See [`LeaveError`]. The host continues to serve.
    pub fn move_away<'a>(
        &'a self,
        report: &'a (dyn Fn(usize, &BTreeSet<i32>) + Send + Sync),
    ) -> Pin<Box<dyn Future<Output = Result<Departure, LeaveError>> + Send + 'a>> {
        Box::pin(async move {
            let cluster = self.host.cluster.as_ref().ok_or(LeaveError::Standalone)?;
            Departure::prepare(cluster, report).await
        })
    }

    /// Makes the checks of [`Self::move_away`], and returns the number of partitions that it would move.
    #[doc(hidden)]
    pub async fn check_departure(&self) -> Result<usize, LeaveError> {
        self.host.cluster.as_ref().ok_or(LeaveError::Standalone)?.check_departure().await
    }
}
