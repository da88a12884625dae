//! The configuration of a migration.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use regex::Regex;
use verbatim_broker::{Authorizer, Judges};
use verbatim_client::cluster::TopicInfo;
use verbatim_mirror::direct::DirectConfig;
use verbatim_mirror::mirror::{MirrorConfig, TargetConfig};
use verbatim_net::client::Security;
use verbatim_net::server::ListenerProperties;
use verbatim_switch::Movement;

use super::wave_choice::WaveChoice;
use crate::connect::Bootstrap;

/// The clusters, the topics and groups, and the choices of the operator.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct MigrationConfig {
    /// The mirror from the old cluster to the new one. It must neither rename nor pause topics, nor have modules.
    pub mirror: MirrorConfig,
    /// True to migrate from the mirror's target to its source, as direct copies.
    pub is_back: bool,
    /// True to deny writes at the source when the cut-over begins.
    pub fences: bool,
    /// Switches the gateways of the source at the cut-over. A fence then follows the promotion.
    pub live: Option<LiveOptions>,
    /// The applications that a live migration moves. `None` means all that remain, or on the way back the latest wave.
    pub wave: Option<WaveChoice>,
    /// The time for which nothing must reach a topic of the source. `None` derives it from the intervals between its writes.
    pub quiet: Option<Duration>,
    /// The time limit for the cut-over until the promotion.
    pub timeout: Option<Duration>,
    /// True to make each of the plan's [dangers](super::Plan::dangers) a problem. If no cut-over remains, the migration is
    /// completed, and they are problems of its report.
    pub is_strict: bool,
    /// True to accept groups that also read other topics.
    pub allows_split_groups: bool,
    /// True if the source's topics are to become copies of the promoted ones, or may have.
    pub accepts_standby: bool,
    /// The file for the records that the target's topics have and the source's lack.
    pub stranded_file: Option<PathBuf>,
    /// The topics of the target that may be deleted because of such records, once they are saved.
    pub replace: Vec<Regex>,
    /// The host that joins the target for exact copies, unless the target is a host.
    pub host: Option<HostOptions>,
    /// The options of the command with its files of client properties. Gateways repeat them in the way back.
    #[doc(hidden)]
    pub login_arguments: Vec<String>,
    /// True if the migration only keeps a standby. It never cuts over, so obstacles to a cut-over do not matter.
    pub(super) is_standby: bool,
    /// The deleted topics of the source whose copies an abort is to delete.
    pub(super) deleted: Vec<TopicInfo>,
    /// It exists if the mirror selects only the topics and groups of a wave.
    pub(super) part: Option<Arc<Part>>,
}

#[derive(Debug)]
pub(super) struct Part {
    pub(super) movement: Movement,
    /// The mirror of the whole migration.
    pub(super) whole: MirrorConfig,
    /// The groups that read the topics of the wave. None of their members may bypass the gateways.
    pub(super) readers: BTreeSet<String>,
}

impl MigrationConfig {
    /// Returns the defaults: no fence, no time limit, and no host.
    pub fn new(mirror: MirrorConfig) -> Self {
        Self {
            mirror,
            is_back: false,
            fences: false,
            live: None,
            wave: None,
            part: None,
            quiet: None,
            timeout: None,
            is_strict: false,
            allows_split_groups: false,
            accepts_standby: false,
            stranded_file: None,
            replace: Vec::new(),
            host: None,
            login_arguments: Vec::new(),
            is_standby: false,
            deleted: Vec::new(),
        }
    }

    /// Returns the migration in the other direction that keeps a standby after this one.
    #[doc(hidden)]
    #[must_use]
    pub fn into_standby(mut self) -> Self {
        let mut direct = self.direct().cloned().unwrap_or_default();
        direct.skips_purged = self.live.is_some();
        self.mirror.target_config.set_direct(direct);
        self.mirror.acls = false;
        self.mirror.users = false;
        self.mirror.quotas = false;
        self.replace.clear();
        Self {
            is_back: !self.is_back,
            is_standby: true,
            // The topics have moved, so a limited standby is better than none.
            is_strict: false,
            fences: false,
            live: None,
            wave: None,
            accepts_standby: false,
            allows_split_groups: true,
            ..self
        }
    }

    /// Gives the mirror the direction in which records flow.
    pub(super) fn in_its_direction(mut self) -> Self {
        if self.is_back {
            let mirror = &mut self.mirror;
            std::mem::swap(&mut mirror.source, &mut mirror.target);
            // The chosen configs and replication factor are meant for the new cluster, not for the old one.
            let direct = mirror.target_config.direct().cloned().unwrap_or_default();
            mirror.replication_factor = None;
            mirror.target_config = TargetConfig::default();
            mirror.target_config.set_direct(direct);
        }
        self
    }

    /// Returns true if the fence precedes the promotion. In a live migration it does not, because clients must be able
    /// to fall back to the source.
    pub(super) const fn fences_first(&self) -> bool {
        self.fences && self.live.is_none()
    }

    /// Returns the mirror with the operator's own patterns.
    pub(super) fn whole(&self) -> &MirrorConfig {
        self.part.as_ref().map_or(&self.mirror, |part| &part.whole)
    }

    pub(super) fn direct(&self) -> Option<&DirectConfig> {
        self.mirror.target_config.direct()
    }

    pub(super) const fn is_live_return(&self) -> bool {
        self.is_back && self.live.is_some()
    }
}

/// The facts about a host that the cluster does not reveal.
#[derive(Clone)]
#[non_exhaustive]
pub struct HostOptions {
    /// Its modules.
    pub judges: Arc<dyn Judges>,
    /// The folder in which its data folder is created, and removed at the end.
    pub folder: PathBuf,
    /// Its node id. The default depends only on the ids of both clusters.
    pub node_id: Option<i32>,
    /// The name at which brokers and clients reach it. The default is its IP address in their network.
    pub advertise: Option<String>,
    /// The port of its first listener; the others follow. By default, it takes free ones.
    pub port: Option<u16>,
    /// The certificates and users of secured listeners.
    pub listeners: Option<ListenerProperties>,
    /// The settings of the brokers' authorizer.
    pub authorizer: Option<Authorizer>,
    /// The brokers and its login there. The default is the mirror's target.
    pub join: Option<Bootstrap>,
    /// The addresses of the controllers, if no broker reveals them.
    pub controllers: Vec<String>,
    /// Its login there. The default is that at the brokers, or none for a listener without security.
    pub controller_security: Option<Security>,
}

impl HostOptions {
    /// Returns the options for a cluster without security.
    pub fn new(judges: Arc<dyn Judges>, folder: PathBuf) -> Self {
        Self {
            judges,
            folder,
            node_id: None,
            advertise: None,
            port: None,
            listeners: None,
            authorizer: None,
            join: None,
            controllers: Vec::new(),
            controller_security: None,
        }
    }
}

impl fmt::Debug for HostOptions {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("HostOptions")
            .field("folder", &self.folder)
            .field("node_id", &self.node_id)
            .finish_non_exhaustive()
    }
}

/// The choices for a migration that switches the gateways of the source.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct LiveOptions {
    /// The time for which clients may wait, within [`Self::HOLDS`]. Short sessions of consumers lower it.
    pub hold: Duration,
}

impl LiveOptions {
    /// The possible limits. Clients give up on a request after 30 seconds.
    pub const HOLDS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(25);
}

impl Default for LiveOptions {
    fn default() -> Self {
        Self { hold: Duration::from_secs(8) }
    }
}
