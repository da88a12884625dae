//! Direct copies: records with the source's offsets in any Kafka cluster, written as an ordinary client.
//!
//! A broker assigns offsets one after the other. The only writer of a partition can therefore give each record its offset,
//! if it uses up the offsets in between. [`TargetConfig::set_direct`](crate::mirror::TargetConfig::set_direct) lets a mirror
//! do this. The state of the copies is in the topic [`STATE_TOPIC`] of the target.

mod aborting;
mod additions;
mod admission;
mod altering;
pub(crate) mod batcher;
pub(crate) mod chains;
mod changes;
pub(crate) mod claims;
pub(crate) mod configuring;
mod copies;
mod distance;
mod effort;
mod ending;
pub(crate) mod expirations;
mod foreign;
pub(crate) mod gap_method;
pub(crate) mod held;
pub(crate) mod housekeeping;
pub(crate) mod layout;
pub(crate) mod lowering;
pub(crate) mod mandate;
mod owners;
pub(crate) mod permissions;
mod probes;
mod promotion;
pub(crate) mod protection;
pub(crate) mod records;
pub(crate) mod renewal;
mod saved_commits;
pub(crate) mod scratch;
mod skipping;
mod state_topic;
pub(crate) mod store;
mod strangers;
pub(crate) mod transactions;

use std::collections::BTreeSet;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

pub use additions::Additions;
#[doc(hidden)]
pub use admission::Tried;
pub use admission::{Admission, Refusal, Remote};
#[doc(hidden)]
pub use copies::Choices;
pub use copies::{Copies, Described};
#[doc(hidden)]
pub use mandate::{Mandate, Overtaken};
#[doc(hidden)]
pub use owners::{Owned, Owners};
#[doc(hidden)]
pub use promotion::Sealed;
pub use promotion::{DirectCopy, NotPromoted, Promoted, Promoter, PromotionOptions, Promotions, Role};
use verbatim_client::cluster::ClusterError;
pub use verbatim_protocol::names::STATE_TOPIC;
use verbatim_protocol::topic_properties::REWRITE;
#[doc(hidden)]
pub use {
    batcher::bulk_connections,
    distance::round_trip,
    effort::{Effort, PartitionEffort},
    renewal::digest,
    saved_commits::Commits,
    strangers::Stranger,
};

/// A mirror writes only while its view of the state topic is younger than this, so that it cannot miss a promotion.
pub(crate) const WRITE_LEASE: Duration = Duration::from_secs(2);

/// The options of a mirror that makes direct copies.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DirectConfig {
    /// True to continue a topic that exists at the target, if its records are a prefix of the source's.
    pub continues_existing: bool,
    /// The largest gap that is filled with transaction markers, in offsets. A larger one stops its partition.
    pub markers_max: u64,
    /// False lets a dry run only compare both sides, for a user who may not write.
    pub probes: bool,
    /// The topics of the target that a dry run takes to be deleted first.
    #[doc(hidden)]
    pub replaced: BTreeSet<String>,
    /// True to skip the records that Kafka Streams has processed and deleted from its repartition topics.
    #[doc(hidden)]
    pub skips_purged: bool,
    /// True to take the partitions over from other mirrors, whose progress this one would learn only after seconds.
    #[doc(hidden)]
    pub has_precedence: bool,
    admission: Option<Shared<Arc<dyn Admission>>>,
    mandate: Option<Shared<Mandate>>,
    /// The flag is true if their last answer had waves.
    owners: Option<Shared<(Arc<dyn Owners>, AtomicBool)>>,
}

impl Default for DirectConfig {
    /// Returns the defaults: only new topics, gaps of up to ten million markers, and no modules.
    fn default() -> Self {
        Self {
            continues_existing: false,
            markers_max: 10_000_000,
            probes: true,
            replaced: BTreeSet::new(),
            skips_purged: false,
            has_precedence: false,
            admission: None,
            mandate: None,
            owners: None,
        }
    }
}

impl DirectConfig {
    /// Lets modules judge each batch before it is sent. Without them, a topic with a module is refused.
    pub fn set_admission(&mut self, admission: Arc<dyn Admission>) {
        self.admission = Some(Shared(Arc::new(AssertUnwindSafe(admission))));
    }

    /// Lets the mirror change the target only under this mandate.
    #[doc(hidden)]
    pub fn set_mandate(&mut self, mandate: Mandate) {
        self.mandate = Some(Shared(Arc::new(AssertUnwindSafe(mandate))));
    }

    /// Lets the mirror leave out what the waves of a migration have moved.
    #[doc(hidden)]
    pub fn set_owners(&mut self, owners: Arc<dyn Owners>) {
        self.owners = Some(Shared(Arc::new(AssertUnwindSafe((owners, AtomicBool::new(false))))));
    }

    pub(crate) async fn owned_by_target(config: Option<&Self>) -> Result<Owned, ClusterError> {
        let Some(shared) = config.and_then(|config| config.owners.as_ref()) else {
            return Ok(Owned::default());
        };
        let (owners, had_waves) = &shared.0.0;
        owners.at_target().await.inspect(|owned| had_waves.store(owned.has_waves, Ordering::Relaxed))
    }

    /// Returns true if waves were at the target when the mirror last asked.
    pub(crate) fn had_waves(&self) -> bool {
        self.owners.as_ref().is_some_and(|Shared(shared)| shared.1.load(Ordering::Relaxed))
    }

    pub(crate) fn mandate(&self) -> Mandate {
        self.mandate.as_ref().map(|shared| shared.0.0.clone()).unwrap_or_default()
    }

    /// Returns the module of a partition if it may change or drop records.
    pub(crate) fn rewriting(&self, remote: Remote) -> Option<(&dyn Admission, Remote)> {
        let may_rewrite = remote.properties.get(REWRITE).is_some_and(|value| value == "allow");
        Some((self.admission().filter(|_| may_rewrite)?, remote))
    }

    pub(crate) fn admission(&self) -> Option<&dyn Admission> {
        self.admission.as_ref().map(|shared| &***shared.0)
    }
}

/// Compares by pointer, so that a configuration with trait objects can implement `Eq`.
#[derive(Debug)]
struct Shared<T>(Arc<AssertUnwindSafe<T>>);

impl<T> Clone for Shared<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> PartialEq for Shared<T> {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl<T> Eq for Shared<T> {}
