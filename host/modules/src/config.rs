//! The settings with which modules are compiled, limited and stored.
//!
//! It creates the engine, which compiles modules at every start if their machine code cannot be kept.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use verbatim_engine::{Budgets, Compiler, Engine, EngineSettings, Limits, LoadError};

use super::registries::Registries;
use crate::deployments::store::FOLDER;

/// The folder of compiled modules, inside the folder of the modules themselves.
const COMPILED: &str = "compiled";
/// The folder of saved schemas, inside that of compiled modules, which only this user can write to.
const SCHEMAS: &str = "schemas";

/// The settings for [`Modules::open`](super::Modules::open).
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ModulesConfig {
    /// The data folder, which stores the modules that were swapped in or deployed. Without it, modules cannot be changed,
    /// because a restart would undo that.
    pub data: Option<PathBuf>,
    /// The folder for machine code if there is no data folder. Only this user may be able to write to it.
    pub cache: Option<PathBuf>,
    /// Compiles each module again instead of keeping its machine code in the data folder.
    pub without_cache: bool,
    /// Compiles modules in a separate process with limits. Without it, they are compiled in this process, and their
    /// authors control how much time and memory that takes.
    pub compiler: Option<Compiler>,
    /// The limits for each instance of a module.
    pub limits: Limits,
    /// The limits that differ for rules.
    pub budgets: Budgets,
    /// The file with the login at a schema registry, in the properties of Confluent's clients.
    pub registry_config: Option<PathBuf>,
}

impl ModulesConfig {
    /// Creates an engine with these limits that keeps compiled modules in a folder, which only this user may write to.
    ///
    /// # Errors
    /// Fails if this machine cannot run modules, or if the folder or the login at the schema registry cannot be used.
    pub fn engine(&self, folder: Option<&Path>) -> Result<Engine, LoadError> {
        self.with_registries(folder).map(|(engine, _)| engine)
    }

    /// Checks the file with the login at the schema registry.
    #[doc(hidden)]
    pub fn check_login(&self) -> Result<(), String> {
        Registries::new(self.registry_config.as_deref(), None).map(drop)
    }

    fn with_registries(&self, folder: Option<&Path>) -> Result<(Engine, Arc<Registries>), LoadError> {
        let registries =
            Registries::new(self.registry_config.as_deref(), folder.map(|folder| folder.join(SCHEMAS)));
        let registries = Arc::new(registries.map_err(|text| LoadError::Engine { text })?);
        let limits = self.limits;
        let folder = folder.map(Path::to_owned);
        let compiler = self.compiler.clone();
        let engine = Engine::with_budgets(EngineSettings { limits, folder, compiler }, self.budgets)?;
        Ok((engine.with_registries(Arc::<Registries>::clone(&registries)), registries))
    }

    /// Creates the engine for the data folder. Without compiled modules, starting takes longer, but has the same result.
    pub(crate) fn own_engine(&self) -> Result<(Engine, Arc<Registries>), LoadError> {
        if self.without_cache {
            return self.with_registries(None);
        }
        let own = self.data.as_ref().map(|data| data.join(FOLDER)).map(|modules| {
            // The engine creates the folder of compiled modules for this user only; its parent has the usual permissions.
            // Errors are ignored because the next step reports them.
            let _ = std::fs::create_dir_all(&modules);
            modules.join(COMPILED)
        });
        let Some(folder) = own.as_ref().or(self.cache.as_ref()) else { return self.with_registries(None) };
        self.with_registries(Some(folder)).or_else(|error| {
            tracing::warn!(%error, "cannot keep compiled modules: they will be compiled at every start");
            self.with_registries(None)
        })
    }
}
