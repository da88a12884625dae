//! The engine, which compiles modules and enforces their deadlines.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;
use wasmtime::component::Component;

use super::cache::Cache;
use super::deadline::Allowance;
use super::limits::config;
use super::machine_code::MachineCode;
use super::ticker::{Running, Ticker};
use super::{Budgets, Compiler, Limits, LoadError};
use crate::Digest;
use crate::registry::Registries;

/// Compiles modules. Cheap to clone; one engine serves a whole process. Its ticker thread ends when the last
/// clone and the last module and instance created from it are dropped.
#[derive(Clone, Debug)]
pub struct Engine {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    wasmtime: wasmtime::Engine,
    limits: Limits,
    budgets: Budgets,
    cache: Option<Cache>,
    /// The code of the modules that still exist. A deployment loads its module for the checks, and again for the service.
    in_use: Mutex<HashMap<Digest, Weak<Component>>>,
    compiler: Option<Compiler>,
    ticker: Ticker,
    registries: OnceLock<Arc<dyn Registries>>,
}

/// The settings of an engine.
#[derive(Clone, Debug, Default)]
pub struct EngineSettings {
    /// The limits for its modules.
    pub limits: Limits,
    /// A cache folder for compiled modules. The same version of this software with the same settings does not
    /// compile a cached module again. The folder is created if it does not exist.
    ///
    /// The host executes the machine code in this folder. Only the host's user may have write access, and
    /// files must not be copied into it from elsewhere. Missing or damaged files are compiled again.
    pub folder: Option<PathBuf>,
    /// Compiles modules in a separate process with limits. Without it, modules are compiled in this process,
    /// and their authors control how much time and memory that takes. Use that for trusted modules only.
    pub compiler: Option<Compiler>,
}

impl Engine {
    /// Creates an engine with these limits for its modules. Compiles modules in this process.
    ///
    /// # Errors
    /// Fails if this machine cannot compile modules or if no thread can be started.
    pub fn new(limits: Limits) -> Result<Self, LoadError> {
        Self::with(EngineSettings { limits, ..EngineSettings::default() })
    }

    /// Creates an engine with the given settings.
    ///
    /// # Errors
    /// Fails as [`Self::new`] does, or if the folder cannot be created or other users can write to it.
    pub fn with(settings: EngineSettings) -> Result<Self, LoadError> {
        Self::with_budgets(settings, Budgets::default())
    }

    /// Creates an engine with the given settings and budgets.
    ///
    /// # Errors
    /// Fails as [`Self::with`] does.
    pub fn with_budgets(settings: EngineSettings, budgets: Budgets) -> Result<Self, LoadError> {
        let EngineSettings { limits, folder, compiler } = settings;
        let cache = folder.as_deref().map(Cache::open).transpose()?;
        let wasmtime = wasmtime::Engine::new(&config(limits))
            .map_err(|error| LoadError::Engine { text: format!("{error:#}") })?;
        let ticked = wasmtime.clone();
        let ticker = Ticker::start(move || ticked.increment_epoch())
            .map_err(|error| LoadError::Engine { text: format!("no ticker thread: {error}") })?;
        let shared = Shared {
            wasmtime,
            limits,
            budgets,
            cache,
            in_use: Mutex::default(),
            compiler,
            ticker,
            registries: OnceLock::new(),
        };
        Ok(Self { shared: Arc::new(shared) })
    }

    /// Lets rules ask these registries, unless the engine has others already.
    #[doc(hidden)]
    #[must_use]
    pub fn with_registries(self, registries: Arc<dyn Registries>) -> Self {
        self.shared.registries.get_or_init(|| registries);
        self
    }

    pub(super) fn registries(&self) -> Option<&Arc<dyn Registries>> {
        self.shared.registries.get()
    }

    /// Returns how many modules were found in the cache folder, and how many had to be compiled. `None`
    /// without a folder.
    #[must_use]
    pub fn cached(&self) -> Option<(usize, usize)> {
        self.shared.cache.as_ref().map(Cache::counts)
    }

    /// Returns the limits for modules.
    #[must_use]
    pub fn limits(&self) -> Limits {
        self.shared.limits
    }

    /// Returns the limits for rules or for admission modules.
    pub(super) fn limits_of(&self, is_rule: bool) -> (Limits, Allowance) {
        let Shared { limits, budgets, .. } = *self.shared;
        match is_rule {
            true => (
                Limits { memory_bytes: budgets.rule_memory_bytes, ..limits },
                Allowance::of_rule(budgets.record_time),
            ),
            false => (limits, Allowance::of_admission(budgets.record_time)),
        }
    }

    pub(super) fn wasmtime(&self) -> &wasmtime::Engine {
        &self.shared.wasmtime
    }

    /// Allows module code to run until the returned guard is dropped. Deadlines need the ticker.
    pub(super) fn run(&self) -> Running<'_> {
        self.shared.ticker.run()
    }

    /// Returns the compiled module with this digest. Without a cache folder, it is reused as long as somebody holds it.
    pub(super) fn component(&self, module: &[u8], digest: Digest) -> Result<Arc<Component>, LoadError> {
        let in_use = || self.shared.in_use.lock();
        if let Some(component) = in_use().get(&digest).and_then(Weak::upgrade) {
            return Ok(component);
        }
        let component = Arc::new(self.compile(module, digest)?);
        if self.shared.cache.is_none() {
            let mut in_use = in_use();
            in_use.retain(|_, held| held.strong_count() > 0);
            in_use.insert(digest, Arc::downgrade(&component));
        }
        Ok(component)
    }

    /// Compiles a module, unless the cache folder has it.
    fn compile(&self, module: &[u8], digest: Digest) -> Result<Component, LoadError> {
        let Shared { wasmtime, limits, cache, compiler, .. } = &*self.shared;
        if let Some(component) = cache.as_ref().and_then(|cache| cache.get(wasmtime, digest)) {
            return Ok(component);
        }
        let code = match compiler {
            Some(compiler) => compiler.compile(*limits, module)?,
            None => MachineCode::compile(wasmtime, module)
                .map_err(|error| LoadError::Invalid { text: format!("{error:#}") })?,
        };
        if let Some(cache) = cache {
            cache.put(wasmtime, digest, &code);
        }
        code.load(wasmtime).map_err(|error| LoadError::Engine { text: format!("{error:#}") })
    }
}
