//! Keeps the partitions of a member whose work has ended from all others.

use std::sync::atomic::Ordering;

use super::{Interest, Lease, Membership, Ownership};
use crate::cluster::Partition;

/// Partitions that no other member gets. The member leaves its group when this is dropped.
#[derive(Debug)]
pub struct Retained {
    membership: Membership,
    leases: Vec<(Lease, Interest)>,
}

impl Membership {
    /// Keeps these partitions beyond [`Self::leave`]. Returns `None` unless this member owns all of them.
    #[doc(hidden)]
    pub fn retain(&self, partitions: impl IntoIterator<Item = Partition>) -> Option<Retained> {
        let lease = |interest: Interest| match interest.ownership() {
            Ownership::Owned(lease) => Some((lease, interest)),
            _ => None,
        };
        let leases =
            partitions.into_iter().map(|partition| lease(self.want(partition))).collect::<Option<_>>()?;
        self.shared.is_retained.store(true, Ordering::SeqCst);
        Some(Retained { membership: self.clone(), leases })
    }
}

impl Retained {
    /// Returns true if no other member has owned any of the partitions since they were retained.
    pub fn is_held(&self) -> bool {
        self.leases.iter().all(|(lease, _)| lease.is_held())
    }
}

impl Drop for Retained {
    fn drop(&mut self) {
        self.membership.leaving.cancel();
    }
}
