//! Keeps the deployed modules equal on all hosts of the cluster.
//!
//! A host writes a module to the topic `__verbatim`. Every host loads it from there, before it serves or as soon as it reads the
//! records, and reports the result in the same topic. Until then, it accepts no write that the module would judge.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use verbatim_engine::Stamp;

use super::records::modules::{Deployment, ModuleRecords, Report, reporting};
use super::records::{Deployed, TOPIC};
use super::{Cluster, replicas};
use crate::errors::ApiError;
use crate::partition::Judges;

/// The time limit for all running hosts to load a module, which includes its compilation.
const LOAD_MAX: Duration = Duration::from_secs(15 * 60);
/// The interval at which a host looks for hosts that have stopped, and repeats a failed report.
const INTERVAL: Duration = Duration::from_secs(1);

impl Deployed {
    pub(crate) fn has(&self, name: &str) -> bool {
        self.records().deployments.contains_key(name)
    }

    /// Checks that the module that has judged under a name is the deployed one, if there is one.
    ///
    /// # Errors
    /// Returns a retriable error.
    pub(crate) fn check(&self, name: &str, judged_by: Option<Stamp>) -> Result<(), ApiError> {
        let records = self.records();
        let Some(Deployment { sha256, .. }) = records.deployments.get(name) else { return Ok(()) };
        if judged_by.is_some_and(|stamp| stamp.digest.to_string() == *sha256) {
            return Ok(());
        }
        Err(ApiError::storage(format!(
            "this host has not loaded the version of the module that was deployed last: if this lasts, its log shows why, \
             module=`{name}`, sha256=`{sha256}`"
        )))
    }
}

impl Cluster {
    /// Returns a view of the deployed modules.
    pub(crate) fn deployed(&self) -> Deployed {
        self.records.deployed()
    }

    /// Deploys a module or withdraws it, and waits until the running hosts have followed. Returns the stopped ones.
    pub(crate) async fn distribute(&self, name: &str, file: Option<&[u8]>) -> Result<Vec<i32>, ApiError> {
        self.check_records()?;
        self.refresh().await?;
        let (mut deployed, deadline) = (self.deployed(), Instant::now() + LOAD_MAX);
        let (id, entries) = deployed.records().deploying(name, file);
        self.records.write_modules(&entries).await?;
        loop {
            let (records, image) = (deployed.records(), self.member.image());
            if records.deployments.get(name).map(|deployment| &deployment.id) != id.as_ref() {
                return Err(ApiError::storage(
                    "another command has changed the module meanwhile: repeat this one",
                ));
            }
            let hosts = image.brokers.keys().copied().filter(|node| replicas::is_host(&image, *node));
            let (running, stopped): (Vec<i32>, Vec<i32>) =
                hosts.partition(|node| replicas::is_running(&image, *node));
            let answer = |node: &i32| match (records.report(name, *node), &id) {
                (Some(report), Some(id)) if report.id == *id => Some(report.error),
                (None, None) => Some(None),
                _ => None,
            };
            let silent: Vec<i32> = running.iter().copied().filter(|node| answer(node).is_none()).collect();
            if silent.is_empty() || Instant::now() > deadline {
                let failed =
                    running.iter().filter_map(|node| Some(format!("host {node}: {}", answer(node)??)));
                let silent =
                    silent.iter().map(|node| format!("host {node}: no answer; it may need an upgrade"));
                return concluded(failed.chain(silent).collect()).map(|()| stopped);
            }
            deployed.changed(INTERVAL).await;
        }
    }
}

fn concluded(problems: Vec<String>) -> Result<(), ApiError> {
    if problems.is_empty() {
        return Ok(());
    }
    Err(ApiError::storage(format!(
        "the change is recorded, but not all hosts have followed, and these refuse the writes that the module judges: {}; \
         correct this and repeat the command",
        problems.join("; ")
    )))
}

/// Loads the deployed modules on this host.
pub(crate) struct Loader {
    cluster: Arc<Cluster>,
    judges: Arc<dyn Judges>,
    /// The results of the current deployments.
    reports: BTreeMap<String, Report>,
}

impl Loader {
    /// Loads all modules that are deployed at the moment.
    pub(crate) async fn start(cluster: Arc<Cluster>, judges: Arc<dyn Judges>) -> Self {
        let mut loader = Self { cluster, judges, reports: BTreeMap::new() };
        loader.load(&loader.cluster.deployed().records()).await;
        loader
    }

    /// Follows the deployments until the task is cancelled.
    pub(crate) async fn run(mut self) {
        let mut deployed = self.cluster.deployed();
        loop {
            let records = deployed.records();
            self.load(&records).await;
            if let Err(error) = self.report(&records).await {
                tracing::debug!(%error, "cannot report on deployed modules");
            }
            deployed.changed(INTERVAL).await;
        }
    }

    async fn load(&mut self, records: &ModuleRecords) {
        for (name, deployment) in &records.deployments {
            if self.reports.get(name).is_some_and(|report| report.id == deployment.id) {
                continue;
            }
            let (module, file) = (name.clone(), records.file(name, deployment));
            let damaged = || format!("its file in the topic {TOPIC} is incomplete: deploy it again");
            let error =
                self.blocking(move |judges| judges.install(&module, &file.ok_or_else(damaged)?)).await.err();
            if let Some(error) = &error {
                tracing::error!(
                    module = name,
                    error,
                    "cannot load a deployed module: refusing the writes that it judges"
                );
            }
            self.reports.insert(name.clone(), Report { id: deployment.id.clone(), error });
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
        self.reports.retain(|name, _| records.deployments.contains_key(name) || installed.contains(name));
    }

    async fn blocking(
        &self,
        work: impl FnOnce(&dyn Judges) -> Result<(), String> + Send + 'static,
    ) -> Result<(), String> {
        let judges = Arc::clone(&self.judges);
        tokio::task::spawn_blocking(move || work(&*judges)).await.map_err(|error| error.to_string())?
    }

    /// Records the results that differ from the recorded ones.
    async fn report(&self, records: &ModuleRecords) -> Result<(), ApiError> {
        let node = self.cluster.member.node();
        let withdrawn = records.reported(node).into_iter().filter(|name| !self.reports.contains_key(name));
        let changed =
            self.reports.iter().filter(|(name, report)| records.report(name, node).as_ref() != Some(report));
        let entries = changed.map(|(name, report)| reporting(name, node, Some(report)));
        let entries: Vec<_> = entries.chain(withdrawn.map(|name| reporting(&name, node, None))).collect();
        self.cluster.records.write_modules(&entries).await
    }
}
