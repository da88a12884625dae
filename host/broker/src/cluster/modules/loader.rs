//! Loads the deployed modules on this host, and reports the results.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use verbatim_topics::deployments::{Deployment, ModuleRecords, Report, reporting};
use verbatim_topics::loads::{Load, Loads};

use crate::catalogue::properties::selects;
use crate::catalogue::{Catalogue, Topic};
use crate::cluster::Cluster;
use crate::cluster::records::TOPIC;
use crate::errors::ApiError;
use crate::partition::Judges;

/// The interval at which a failed report is repeated.
const INTERVAL: Duration = Duration::from_secs(1);
/// The interval at which a report that waits for changed topics is tried.
const ALIGN_INTERVAL: Duration = Duration::from_millis(20);
/// The longest pause after a failed load.
const RETRY_MAX: Duration = Duration::from_secs(30 * 60);

/// Returns the names of the topics that are being changed on this host.
type Changing = Box<dyn Fn() -> BTreeSet<String> + Send + Sync>;

/// Follows the deployments.
pub(crate) struct Loader {
    cluster: Arc<Cluster>,
    catalogue: Arc<Catalogue>,
    judges: Arc<dyn Judges>,
    changing: Changing,
    loads: Loads,
}

impl Loader {
    /// Loads all modules that are deployed at the moment.
    pub(crate) async fn start(
        cluster: Arc<Cluster>,
        catalogue: Arc<Catalogue>,
        judges: Arc<dyn Judges>,
        changing: Changing,
    ) -> Self {
        let mut loader = Self { cluster, catalogue, judges, changing, loads: Loads::new(RETRY_MAX) };
        loader.load(&loader.cluster.deployed().records()).await;
        loader
    }

    /// Works until the task is cancelled.
    pub(crate) async fn run(mut self) {
        let mut deployed = self.cluster.deployed();
        loop {
            let records = deployed.records();
            self.load(&records).await;
            let is_waiting = self.report(&records).await.unwrap_or_else(|error| {
                tracing::debug!(%error, "cannot report on deployed modules");
                false
            });
            deployed.changed(if is_waiting { ALIGN_INTERVAL } else { INTERVAL }).await;
        }
    }

    async fn load(&mut self, records: &Arc<ModuleRecords>) {
        for (name, deployment) in &records.deployments {
            if self.loads.is_due(name, deployment) {
                let load = self.install(name, deployment, records).await;
                self.loads.record(name.clone(), load);
            }
        }
        for name in self.judges.installed().into_iter().filter(|name| !records.deployments.contains_key(name))
        {
            let module = name.clone();
            if let Err(error) = self.blocking(move |judges| judges.uninstall(&module)).await {
                tracing::error!(
                    module = name,
                    error,
                    "cannot remove a module that was withdrawn from the cluster"
                );
            }
        }
        let installed = self.judges.installed();
        self.loads
            .retain(|name| records.deployments.contains_key(name) || installed.iter().any(|one| one == name));
        let failed = self.loads.last.iter().filter(|(_, load)| load.error.is_some());
        self.cluster.failed_modules.send_replace(failed.map(|(name, _)| name.clone()).collect());
    }

    async fn install(&self, name: &str, deployment: &Deployment, records: &Arc<ModuleRecords>) -> Load {
        let records = Arc::clone(records);
        let module = name.to_owned();
        let deployed = deployment.clone();
        let load =
            self.blocking(move |judges| Ok(Load::run(judges, (&records, TOPIC), &module, &deployed))).await;
        let load = load.unwrap_or_else(|error| Load::ended(deployment, Some(error)));
        if let Some(error) = &load.error {
            tracing::error!(
                module = name,
                error,
                "cannot load a deployed module: not leading the copies that it judges"
            );
        }
        load
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&dyn Judges) -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let judges = Arc::clone(&self.judges);
        tokio::task::spawn_blocking(move || work(&*judges)).await.map_err(|error| error.to_string())?
    }

    /// Records the results that differ from the recorded ones. Returns true if some must wait for changed topics.
    async fn report(&self, records: &ModuleRecords) -> Result<bool, ApiError> {
        let node = self.cluster.member.node();
        let withdrawn = records.reported(node).into_iter().filter(|name| !self.loads.last.contains_key(name));
        let reports = self
            .loads
            .last
            .iter()
            .map(|(name, load)| (name, Report { id: load.id.clone(), error: load.error.clone() }));
        let (due, waiting): (Vec<_>, Vec<_>) = reports
            .filter(|(name, report)| records.report(name, node).as_ref() != Some(report))
            .partition(|(name, _)| self.is_aligned(name));
        let entries = due.into_iter().map(|(name, report)| reporting(name, node, Some(&report)));
        let entries: Vec<_> = entries.chain(withdrawn.map(|name| reporting(&name, node, None))).collect();
        self.cluster.records.write_modules(&entries).await?;
        Ok(!waiting.is_empty())
    }

    /// Returns true if the copies on this host that select a module, or did until now, have their recorded configs.
    fn is_aligned(&self, name: &str) -> bool {
        // The append threads get a change after the catalogue, while the topic is still locked. So the locks are read last.
        let catalogue = self.catalogue.snapshot();
        let changing = (self.changing)();
        let is_behind = |topic: &Arc<Topic>| {
            self.cluster.copy(topic.id).is_some_and(|copy| {
                copy.is_for_hosts()
                    && (copy.properties != topic.values || changing.contains(&topic.name))
                    && [&copy.properties, &topic.values].into_iter().any(|values| selects(values, name))
            })
        };
        // A host that leaves applies no changes.
        self.cluster.is_leaving() || !catalogue.visible().any(is_behind)
    }
}
