//! Moves topics and their consumer groups to another cluster with the same offsets, and back.
//!
//! A migration keeps no state of its own. It finds out from the clusters how far an earlier one has come, so that it can be
//! killed at any time and continued on any machine.
//!
//! ```no_run
//! use verbatim_admin::migration::{Migration, MigrationConfig};
//! use verbatim_client::cluster::ClusterConfig;
//! use verbatim_mirror::direct::DirectConfig;
//! use verbatim_mirror::mirror::MirrorConfig;
//!
//! # async fn run() -> anyhow::Result<()> {
//! let mut mirror = MirrorConfig::new(ClusterConfig::new(["old:9092"]), ClusterConfig::new(["new:9092"]));
//! mirror.topics = vec![regex::Regex::new("orders.*")?];
//! mirror.target_config.set_direct(DirectConfig::default());
//! let migration = Migration::new(MigrationConfig::new(mirror));
//! let plan = migration.check().await;
//! migration.confirm();
//! for task in migration.run(plan).await?.tasks {
//!     println!("{task}");
//! }
//! # Ok(())
//! # }
//! ```

mod abort;
mod actions;
mod assessing;
mod backlog;
mod check;
mod clusters;
mod config;
mod deletion;
mod ending;
mod enforcement;
mod estimate;
mod failing;
mod failures;
mod fencing;
mod finish;
mod fixed_acls;
mod groups;
mod hold_steps;
mod host;
mod last_look;
mod left_rules;
mod leftovers;
mod live;
mod machine;
mod observers;
mod obstacles;
mod order;
mod plan;
mod positions;
mod readiness;
mod rehearsing;
mod renewal;
mod report;
mod roles;
mod run;
mod security;
mod seen;
mod source;
mod status;
mod strictness;
mod target;
mod trials;
mod verdicts;
mod verification;
mod wave_choice;
mod waves;
mod write_intervals;

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use verbatim_client::BoxFuture;

use clusters::Clusters;
pub use config::{HostOptions, LiveOptions, MigrationConfig};
#[doc(hidden)]
pub use ending::{EndPlan, Ending, Leftover, LeftoverKind};
pub use failures::FailingApplication;
pub use host::PlannedHost;
pub use leftovers::LeftBehind;
pub use order::{Application, ChosenWave, Wave};
pub use plan::{Change, ChangeKind, GatewayClient, LivePlan, Plan, PlannedTopic, Renewal, Step};
pub use report::{MovedTopic, Report, Stopped};
pub use status::{Phase, Replicas, Status};
pub use verbatim_mirror::permissions::PermissionDifference;
#[doc(hidden)]
pub use verbatim_switch::{Remediable, Remedy};
pub use verdicts::{Assessment, Concern, Verdict};
pub use wave_choice::{WaveChoice, WaveMember};

/// A migration in one direction.
#[derive(Debug)]
pub struct Migration {
    config: MigrationConfig,
    clusters: Clusters,
    status: watch::Sender<Status>,
    confirmed: CancellationToken,
    stop: CancellationToken,
}

impl Migration {
    /// Creates it without connecting yet.
    pub fn new(config: MigrationConfig) -> Self {
        let config = config.in_its_direction();
        let clusters = Clusters::new(&config);
        let status = watch::Sender::new(Status::new(&clusters, config.live.is_some()));
        Self { config, clusters, status, confirmed: CancellationToken::new(), stop: CancellationToken::new() }
    }

    /// Checks everything that the migration needs, and returns all [problems](Plan::problems). Changes neither cluster.
    pub fn check(&self) -> BoxFuture<'_, Plan> {
        Box::pin(check::check(&self.config, &self.clusters))
    }

    /// Tries the steps of direct copies on scratch topics, and adds the results to a plan without problems. [`Self::run`] does
    /// this first, unless it was done.
    pub fn rehearse<'a>(&'a self, plan: &'a mut Plan) -> BoxFuture<'a, ()> {
        Box::pin(async { rehearsing::complete(&self.following(plan).config, plan).await })
    }

    /// Returns this migration, restricted to the wave of a plan.
    fn following(&self, plan: &Plan) -> Self {
        let mut config = plan.narrowed.as_deref().unwrap_or(&self.config).clone();
        // The topics that a wave leaves behind on its way back become copies again.
        config.accepts_standby |= config.part.as_ref().is_some_and(|part| part.movement.is_return());
        let Self { clusters, status, confirmed, stop, .. } = self;
        Self {
            config,
            clusters: clusters.clone(),
            status: status.clone(),
            confirmed: confirmed.clone(),
            stop: stop.clone(),
        }
    }

    /// Copies and verifies the topics, cuts over once this is [confirmed](Self::confirm), and cleans up.
    ///
    /// # Errors
    /// The plan has problems, the migration was [`Stopped`], or an operator must act. A new migration continues it.
    pub fn run(&self, plan: Plan) -> BoxFuture<'_, anyhow::Result<Report>> {
        Box::pin(run::run(self, plan))
    }

    /// Undoes an interrupted migration. Topics that existed before keep the records that were copied into them. A copy
    /// whose source was deleted is only deleted if a pattern spells out its name.
    ///
    /// # Errors
    /// A topic was promoted, the migration still runs, or a cluster refuses a change. It can be repeated.
    pub fn abort(&self) -> BoxFuture<'_, anyhow::Result<Report>> {
        Box::pin(abort::abort(&self.config, &self.clusters))
    }

    /// Allows the cut-over, now or as soon as the copies are ready.
    pub fn confirm(&self) {
        self.confirmed.cancel();
    }

    /// Lets [`Self::run`] end soon, and lift its fence. A promotion that has begun is completed first.
    pub fn stop(&self) {
        self.stop.cancel();
    }

    /// Returns a receiver of the current status.
    pub fn status(&self) -> watch::Receiver<Status> {
        self.status.subscribe()
    }
}
