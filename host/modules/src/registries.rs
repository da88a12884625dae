//! Fetches the schemas that rules ask for, on a thread of its own.
//!
//! - `api` has the requests of Confluent's API, and `cache`, `history` and `lists` what they have returned. An "unknown" counts
//!   only if it is newer than the rule's question allows, which the engine sets in `component/rule.rs`.
//! - `registry` decides when to ask, so that producers of wrong ids neither flood the registry nor delay others.
//! - `saved` keeps schemas through a restart during an outage of the registry.

mod api;
mod cache;
mod history;
mod lists;
mod login;
mod registry;
mod saved;

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use tokio::runtime::{Builder, Runtime};
use verbatim_engine::registry as contract;
use verbatim_engine::registry::{Answer, Fetched, Question, Wanted};
use verbatim_monitor::Problem;
use verbatim_net::client::RegistryUrl;

use self::api::Api;
use self::login::Login;
use self::registry::Registry;
use self::saved::Saved;

/// The number of registries with a cache, beyond which one is forgotten.
const REGISTRIES_MAX: usize = 8;

pub(crate) struct Registries {
    login: Arc<Login>,
    folder: Option<PathBuf>,
    /// By their addresses, as topics spell them.
    all: Mutex<BTreeMap<String, Arc<Registry>>>,
    runtime: OnceLock<std::io::Result<Runtime>>,
}

impl Registries {
    /// Reads the file with the login. Schemas are saved in the folder.
    pub(crate) fn new(login: Option<&Path>, folder: Option<PathBuf>) -> Result<Self, String> {
        let login = Arc::new(Login::new(login)?);
        Ok(Self { login, folder, all: Mutex::default(), runtime: OnceLock::new() })
    }

    pub(crate) fn problems(&self) -> Vec<Problem> {
        self.all.lock().values().filter_map(|registry| registry.problem()).collect()
    }

    /// Returns the number of registries for whose failure records are held back.
    pub(crate) fn holding(&self) -> usize {
        self.all.lock().values().filter(|registry| registry.holds_records()).count()
    }

    fn open(&self, address: &str) -> Result<Arc<Registry>, String> {
        let api = Api::new(RegistryUrl::parse_all(address)?, Arc::clone(&self.login));
        let mut all = self.all.lock();
        if all.len() >= REGISTRIES_MAX && !all.contains_key(address) {
            let unused =
                all.iter().min_by_key(|(_, registry)| registry.used_at()).map(|(address, _)| address.clone());
            unused.and_then(|address| all.remove(&address));
        }
        let new = || {
            let saved = Saved::new(self.folder.as_deref(), &api.to_string());
            Arc::new(Registry::new(api, saved))
        };
        Ok(Arc::clone(all.entry(address.to_owned()).or_insert_with(new)))
    }

    fn spawn(
        &self,
        work: Result<impl Future<Output = Result<(), String>> + Send + 'static, String>,
    ) -> Fetched {
        let task = work.and_then(|work| Ok(self.runtime()?.spawn(work)));
        Box::pin(async { task?.await.map_err(|_| "the process is ending".to_owned())? })
    }

    fn runtime(&self) -> Result<&Runtime, String> {
        let start =
            || Builder::new_multi_thread().worker_threads(1).thread_name("registry").enable_all().build();
        self.runtime.get_or_init(start).as_ref().map_err(|error| format!("no thread can be started: {error}"))
    }
}

impl contract::Registries for Registries {
    fn check(&self, registry: &str) -> Result<(), String> {
        RegistryUrl::parse_all(registry).map(drop).map_err(str::to_owned)
    }

    fn cached(&self, question: &Question) -> Option<Answer> {
        if i32::try_from(question.id).is_err() && question.wanted != Wanted::Version {
            return Some(Answer::Unknown);
        }
        let registry = Arc::clone(self.all.lock().get(&question.registry)?);
        let (answer, is_due) = registry.cached(question)?;
        if is_due && let Ok(runtime) = self.runtime() {
            runtime.spawn(registry.refresh(question.clone()));
        }
        Some(answer)
    }

    fn fetch(&self, question: Question) -> Fetched {
        self.spawn(self.open(&question.registry).map(|registry| registry.fetch(question)))
    }

    fn probe(&self, registry: &str) -> Fetched {
        self.spawn(self.open(registry).map(Registry::probe))
    }

    fn is_busy(&self, registry: &str) -> bool {
        self.all.lock().get(registry).is_some_and(|registry| registry.is_busy())
    }
}

impl Drop for Registries {
    fn drop(&mut self) {
        // Waiting for it is not allowed within another runtime.
        self.runtime.take().into_iter().flatten().for_each(Runtime::shutdown_background);
    }
}

impl fmt::Debug for Registries {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Registries").finish_non_exhaustive()
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests;
