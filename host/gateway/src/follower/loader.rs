//! Compiles the deployed modules in the background, one at a time, and puts them into service.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::oneshot::{self, Receiver, error::TryRecvError};
use verbatim_broker::Judges as _;
use verbatim_modules::Modules;
use verbatim_protocol::names::GATEWAYS_TOPIC;

use crate::table::{Missing, Table};

/// The pause after a failed attempt.
const RETRY: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Loader {
    /// The last attempt for each name.
    attempts: BTreeMap<String, Attempt>,
    running: Option<(String, Receiver<Attempt>)>,
}

struct Attempt {
    deployment: String,
    error: Option<String>,
    ended: Instant,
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
                ended => self.attempts.extend(ended.map(|attempt| (name, attempt))),
            }
        }
        let (deployments, mut missing) = (&table.modules.deployments, BTreeMap::new());
        self.attempts.retain(|name, last| {
            deployments.get(name).is_some_and(|deployed| deployed.id == last.deployment)
        });
        for (name, deployment) in deployments {
            let (state, is_due) = match self.attempts.get(name) {
                None => (Missing::Loading, true),
                Some(Attempt { error: Some(error), ended, .. }) => {
                    (Missing::Failed(error.clone()), ended.elapsed() >= RETRY)
                }
                Some(_) => continue,
            };
            missing.insert(name.clone(), state);
            if is_due && self.running.is_none() {
                let (modules, table, module, deployment) =
                    (Arc::clone(modules), Arc::clone(table), name.clone(), deployment.clone());
                let (result, attempt) = oneshot::channel();
                tokio::task::spawn_blocking(move || {
                    let error = match table.modules.bytes(&module, &deployment.file) {
                        Some(bytes) => modules.install(&module, &bytes, deployment.is_rollback).err(),
                        None => Some(format!("its file in the topic {GATEWAYS_TOPIC} is incomplete")),
                    };
                    _ = result.send(Attempt { deployment: deployment.id, error, ended: Instant::now() });
                });
                self.running = Some((name.clone(), attempt));
            }
        }
        missing
    }
}

/// Removes the modules that are no longer deployed.
pub(super) fn remove_withdrawn(modules: &Modules, table: &Table) -> Result<(), String> {
    let mut withdrawn =
        modules.installed().into_iter().filter(|name| !table.modules.deployments.contains_key(name));
    withdrawn.try_for_each(|name| modules.uninstall(&name))
}
