//! Shares partitions among several programs, through a consumer group of a Kafka cluster.
//!
//! Each member [wants](Membership::want) any partitions. The group gives each partition to one of the members that want
//! it. Partitions that the same members want are divided evenly among them, and move only if that requires it. The
//! partitions need not exist.
//!
//! ```no_run
//! use verbatim_client::cluster::{ClusterConfig, Partition};
//! use verbatim_client::membership::{Membership, Ownership};
//!
//! # async fn write_something() {}
//! # async fn example() {
//! let membership = Membership::new(ClusterConfig::new(["localhost:9092"]), "writers");
//! let mut interest = membership.want(Partition { topic: "orders".to_owned(), index: 0 });
//! loop {
//!     if let Ownership::Owned(lease) = interest.ownership() {
//!         while lease.is_held() {
//!             write_something().await;
//!         }
//!     }
//!     interest.changed().await;
//! }
//! # }
//! ```
//!
//! Two members never hold a [`Lease`] of one partition at the same time:
//!
//! - If a partition is to move, its lease ends. The member gives the partition up once all clones of the lease are
//!   dropped. Other leases continue during the rebalances.
//! - If heartbeats are not confirmed, all leases end by the member's own monotonic clock, two seconds before the
//!   coordinator can expel it. The session timeout is 6 seconds, or more if the cluster requires it.
//!
//! This does not hold if an operator removes a member from the group, if the clock stands still, or if a member reaches
//! only a former coordinator that is cut off from its cluster and does not know that it was replaced.
//!
//! The members use the classic group protocol with their own protocol type, so consumers cannot join the group. They
//! need the permission Read on it.

mod assign;
mod census;
mod coordinator;
mod ledger;
mod member;
mod payload;
mod retained;
mod session;
mod shared;

#[doc(hidden)]
pub use {census::wanted_topics, retained::Retained};
#[cfg(test)]
#[expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test fails by panicking")]
mod tests;

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::cluster::{ClusterConfig, ClusterError, Partition};
use coordinator::Coordinator;
use session::Term;
use shared::Shared;

/// A member of a group. Cheap to clone. It leaves the group when all clones and interests are dropped.
#[derive(Debug, Clone)]
pub struct Membership {
    shared: Arc<Shared>,
    leaving: CancellationToken,
    left: CancellationToken,
    _leaves_on_drop: Arc<DropGuard>,
}

/// The wish for a partition. Dropping it withdraws the wish.
#[derive(Debug)]
pub struct Interest {
    membership: Membership,
    partition: Partition,
    news: watch::Receiver<ledger::OwnershipState>,
}

/// The owner of a partition, as far as this member knows.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Ownership {
    /// This member owns it.
    Owned(Lease),
    /// The group has not decided yet, the former owner has not given it up yet, or this member has left.
    Pending,
    /// Another member owns it.
    Other,
    /// This member cannot take part in the group. It keeps trying.
    Failed(ClusterError),
}

/// The exclusive right to a partition. Drop it and all its clones soon after it has ended, because the next owner waits
/// for that.
#[derive(Debug, Clone)]
pub struct Lease {
    term: Arc<Term>,
    is_revoked: Arc<AtomicBool>,
    _loan: Arc<Loan>,
}

/// Keeps a partition from moving.
#[derive(Debug)]
struct Loan {
    shared: Arc<Shared>,
    partition: Partition,
}

impl Membership {
    /// Creates a member in the current tokio runtime. It uses its own connections, and joins the group once a partition
    /// is wanted.
    pub fn new(config: ClusterConfig, group: &str) -> Self {
        let shared = Arc::new(Shared::default());
        let leaving = CancellationToken::new();
        let left = CancellationToken::new();
        let run = member::run(Arc::clone(&shared), Coordinator::new(config, group), leaving.clone());
        let has_left = left.clone().drop_guard();
        tokio::spawn(async move {
            run.await;
            drop(has_left);
        });
        Self { shared, _leaves_on_drop: Arc::new(leaving.clone().drop_guard()), leaving, left }
    }

    /// Lets this member get the partitions that it wants before all ordinary members. Call it before the first wish.
    #[doc(hidden)]
    #[must_use]
    pub fn with_precedence(self, has_precedence: bool) -> Self {
        self.shared.update(|state| state.ledger.has_precedence = has_precedence);
        self
    }

    /// Asks the group for a partition. A partition that this member still owns is available at once. Several interests in
    /// one partition share its ownership.
    pub fn want(&self, partition: Partition) -> Interest {
        let news = self.shared.want(&partition);
        Interest { membership: self.clone(), partition, news }
    }

    /// Ends all leases for good, waits up to two seconds until they are dropped, and leaves the group, so that other
    /// members take over at once.
    pub async fn leave(&self) {
        if !self.shared.is_retained.load(Ordering::SeqCst) {
            self.leaving.cancel();
            self.left.cancelled().await;
        }
    }
}

impl Interest {
    /// Returns the current ownership. After a lease has ended, this returns a new one if the member is still or again the
    /// owner.
    pub fn ownership(&self) -> Ownership {
        self.membership.shared.ownership(&self.partition)
    }

    /// Waits until the ownership has changed since this function last returned, which includes the end of a lease.
    /// Cancel safe.
    pub async fn changed(&mut self) {
        // The sender exists as long as this interest.
        let _ = self.news.changed().await;
    }
}

impl Drop for Interest {
    fn drop(&mut self) {
        self.membership.shared.withdraw(&self.partition);
    }
}

impl Lease {
    /// Returns true if no other member can own the partition now. Once it has returned false, it always does.
    pub fn is_held(&self) -> bool {
        !self.is_revoked.load(Ordering::SeqCst) && self.term.is_running()
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        self.shared.give_back(&self.partition);
    }
}

// Earlier releases have these marker traits, which the compiler does not derive through the locks of parking_lot.
impl UnwindSafe for Membership {}
impl RefUnwindSafe for Membership {}
impl UnwindSafe for Interest {}
impl RefUnwindSafe for Interest {}
impl UnwindSafe for Lease {}
impl RefUnwindSafe for Lease {}
