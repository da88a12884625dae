//! Keeps copied offsets from expiring at the target. There, an offset of a group that has never had members expires
//! some time after its commit, while at the source it lives as long as its group is active.

use std::time::Duration;

use tokio::time::Instant;
use verbatim_client::cluster::Cluster;

use crate::groups::ByGroup;
use crate::inventory::{ALL, Item, Kind, State};
use crate::verify::Both;

const SETTING: &str = "offsets.retention.minutes";
/// The longest interval at which unchanged offsets are committed again, and at which the config is read.
const RENEWAL_MAX: Duration = Duration::from_secs(600);

/// The retention of offsets at the source and at the target in minutes, as far as it is known.
#[derive(Debug, Default)]
pub(super) struct Retention {
    minutes: Both<Option<u64>>,
    read_at: Option<Instant>,
}

impl Retention {
    /// Asks a coordinator of each side, unless this was done recently.
    pub(super) async fn update(&mut self, clusters: Both<&Cluster>, groups: Both<&ByGroup>) {
        if self.read_at.is_none_or(|at| at.elapsed() >= RENEWAL_MAX)
            && let (Some(source), Some(target)) =
                (minutes(clusters.source, groups.source).await, minutes(clusters.target, groups.target).await)
        {
            self.minutes = Both { source, target };
            self.read_at = Some(Instant::now());
        }
    }

    /// Returns the interval at which unchanged offsets are committed again.
    pub(super) fn renewal(&self) -> Duration {
        let tenth = |minutes: u64| Duration::from_secs(minutes.saturating_mul(6));
        self.minutes.target.map_or(RENEWAL_MAX, tenth).min(RENEWAL_MAX)
    }

    /// Returns an item if the target keeps offsets for a shorter time.
    pub(super) fn item(&self) -> Option<Item> {
        let (source, target) =
            self.minutes.source.zip(self.minutes.target).filter(|(source, target)| target < source)?;
        let reason = format!(
            "{SETTING} is {source} at the source and {target} at the target, so offsets can expire earlier there once \
             the mirror has ended"
        );
        Some(
            Item::new(Kind::Group, ALL, State::Different)
                .because(reason)
                .remedy("Raise it at the target.")
                .dangerous(true),
        )
    }
}

/// Returns the config of a coordinator if this user may read it, or `None` if none answers.
async fn minutes(cluster: &Cluster, groups: &ByGroup) -> Option<Option<u64>> {
    let node = groups.values().flatten().next()?.node;
    Some(cluster.broker_setting(node, SETTING).await.ok()?.and_then(|minutes| minutes.parse().ok()))
}
