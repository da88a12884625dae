//! Compiles the deployed modules in the background, one at a time, and puts them into service.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::oneshot::{self, Receiver};
use verbatim_modules::Modules;
use verbatim_protocol::names::GATEWAYS_TOPIC;
use verbatim_topics::loads::{Load, Loads};

use crate::clusters::table::{Missing, Table};

/// The longest pause after a failed load. The topics of its module accept no writes meanwhile.
const RETRY_MAX: Duration = Duration::from_secs(60);

pub(super) struct Loader {
    loads: Loads,
    running: Option<(String, Receiver<Load>)>,
}

impl Default for Loader {
    fn default() -> Self {
        Self { loads: Loads::new(RETRY_MAX), running: None }
    }
}

impl Loader {
    /// Begins the next attempt if none is running. Returns the deployed modules that are not in service.
    pub(super) fn advance(
        &mut self,
        modules: &Arc<Modules>,
        table: &Arc<Table>,
    ) -> BTreeMap<String, Missing> {
        if let Some((name, mut running)) = self.running.take() {
            match running.try_recv() {
                Err(TryRecvError::Empty) => self.running = Some((name, running)),
                Err(TryRecvError::Closed) => {}
                Ok(load) => self.loads.record(name, load),
            }
        }
        let deployments = &table.modules.deployments;
        let mut missing = BTreeMap::new();
        self.loads.retain(|name| deployments.contains_key(name));
        for (name, deployment) in deployments {
            let state = match self.loads.of(name, deployment).map(|load| &load.error) {
                None => Missing::Loading,
                Some(Some(error)) => Missing::Failed(error.clone()),
                Some(None) => continue,
            };
            missing.insert(name.clone(), state);
            if self.running.is_none() && self.loads.is_due(name, deployment) {
                let modules = Arc::clone(modules);
                let table = Arc::clone(table);
                let module = name.clone();
                let deployment = deployment.clone();
                let (result, load) = oneshot::channel();
                tokio::task::spawn_blocking(move || {
                    _ = result.send(Load::run(
                        &*modules,
                        (&table.modules, GATEWAYS_TOPIC),
                        &module,
                        &deployment,
                    ));
                });
                self.running = Some((name.clone(), load));
            }
        }
        missing
    }
}

/// Removes the modules that are no longer deployed.
pub(super) fn remove_withdrawn(modules: &Modules, table: &Table) -> Result<(), String> {
    let mut withdrawn =
        modules.deployed_names().into_iter().filter(|name| !table.modules.deployments.contains_key(name));
    withdrawn.try_for_each(|name| modules.uninstall_deployed(&name))
}
