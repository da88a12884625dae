//! Compiled modules by name, which provide a broker or a direct mirror with its judges. Each module can be swapped
//! while it is in service.
//!
//! At the start, it restores the modules that were swapped in or deployed, with the rest of their period of automatic rollback.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use verbatim_engine::{
    Before, Compiler, Digest, Engine, Generation, Inspection, LoadError, Module, ROLLBACK_WINDOW, Slot,
    SlotSettings,
};
use verbatim_log::DiskIo;
use verbatim_protocol::clock::now_ms;
use verbatim_topics::properties::DEFAULT_MODULE;

mod config;
mod deployments;
mod files;
mod former;
mod monitor;
mod produce;
mod registries;
mod topic_configs;

pub use config::ModulesConfig;
#[doc(hidden)]
pub use deployments::deploy::ModeChange;
pub use deployments::deploy::{DeployError, Deployed, Deployment};
#[doc(hidden)]
pub use deployments::site;
pub use files::declaration::declare_rewrites;
pub use files::reading::read;
#[doc(hidden)]
pub use former::{Asker, Beside, Why};
#[doc(hidden)]
pub use produce::gateway;
pub use produce::mirror::DirectAdmission;
pub use verbatim_engine::Bound;

use deployments::in_progress::InProgress;
pub use deployments::in_progress::{CandidateStatus, Requester, SHADOW_REQUESTS_WAIT, SHADOW_TIME_MAX};
pub use deployments::status::{Explanation, Served, Status};
use deployments::store::Store;
pub use deployments::store::{Entry, HISTORY_MAX, Outcome, StoreError};
pub use deployments::swap::{Swap, SwapError, Swapped};
pub use deployments::topics::{Judged, JudgedMirror, Topics};
pub use files::problems::{Problem, problems, problems_within};
use monitor::events::Events;
use monitor::metrics::Outcomes;
use registries::Registries;

/// Modules by the names that topics select them by.
pub struct Modules {
    engine: Engine,
    registries: Arc<Registries>,
    /// The names are never freed, because [`Self::iter`] lends them while others are added.
    named: RwLock<BTreeMap<&'static str, Arc<Named>>>,
    /// The number of times that a name was added or removed.
    revision: AtomicU64,
    /// Locked while a module is stored and put into service.
    switching: Mutex<()>,
    /// Locked during a deployment or removal.
    deploying: Mutex<()>,
    store: Arc<Store>,
    events: Events,
    /// The time limit for receiving a number of live requests in a shadow period.
    shadow_requests_wait: Duration,
}

/// The state of one name.
struct Named {
    slot: Slot,
    /// The module that the host was started with; `None` if the name was added later.
    own: Option<Own>,
    /// True if the module in service at the start was swapped in earlier, so that a rollback is possible.
    #[cfg_attr(not(feature = "host"), expect(dead_code, reason = "only a host reads it"))]
    was_swapped: bool,
    /// Locked during a swap or a rollback.
    changing: Mutex<()>,
    in_progress: InProgress,
    outcomes: Arc<Outcomes>,
}

/// A module that the host was started with.
struct Own {
    module: Module,
    /// A rollback in a cluster passes them to the other hosts.
    bytes: Vec<u8>,
}

impl Named {
    fn own_digest(&self) -> Option<Digest> {
        self.own.as_ref().map(|own| own.module.digest())
    }
}

/// The reason for which a module cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ModulesError {
    /// The bundled module was not built into this software.
    #[error(transparent)]
    Missing(#[from] verbatim_artifact::MissingModule),
    /// Reading the file failed.
    #[error("cannot read the module, file=`{}`: {source}", .file.display())]
    File {
        /// The path of the file.
        file: PathBuf,
        /// The error of the operating system.
        source: std::io::Error,
    },
    /// The file is not a module of a supported contract.
    #[error("cannot use module `{name}`: {source}")]
    Load {
        /// The name of the module.
        name: String,
        /// The reason.
        source: LoadError,
    },
    /// The state of earlier swaps cannot be read.
    #[error("cannot restore the modules that were swapped in: {0}")]
    Chosen(#[from] StoreError),
    /// The engine cannot be created.
    #[error(transparent)]
    Engine(LoadError),
}

impl Modules {
    /// Returns the bundled module `exact-mirroring` for a host with this data folder, which also stores the modules
    /// that were swapped in. Modules are compiled in this process, without a limit for time and memory: see
    /// [`Self::compiled_by`].
    ///
    /// # Errors
    /// Fails if the module was not built into this software because there was no compiler, if the machine cannot run
    /// it, or if the folder cannot be read.
    pub fn bundled(data: &Path) -> Result<Self, ModulesError> {
        Self::compiled_by(None, data)
    }

    /// Works like [`Self::bundled`], but compiles modules in a separate process with resource limits.
    ///
    /// # Errors
    /// The same as those of [`Self::bundled`].
    pub fn compiled_by(compiler: Option<Compiler>, data: &Path) -> Result<Self, ModulesError> {
        Self::open(&ModulesConfig { data: Some(data.to_owned()), compiler, ..ModulesConfig::default() })
    }

    /// Works like [`Self::compiled_by`], but neither reads nor writes compiled modules. Adding modules then leaves the
    /// data folder unchanged, as [`Broker::dry_run`](verbatim_broker::Broker::dry_run) does.
    ///
    /// # Errors
    /// The same as those of [`Self::bundled`].
    pub fn without_cache(compiler: Option<Compiler>, data: &Path) -> Result<Self, ModulesError> {
        Self::open(&ModulesConfig {
            data: Some(data.to_owned()),
            without_cache: true,
            compiler,
            ..ModulesConfig::default()
        })
    }

    /// Works like [`Self::compiled_by`] for a program without a data folder. Its modules cannot be swapped, because a
    /// restart would undo that.
    ///
    /// # Errors
    /// The same as those of [`Self::bundled`].
    pub fn without_folder(compiler: Option<Compiler>) -> Result<Self, ModulesError> {
        Self::open(&ModulesConfig { compiler, ..ModulesConfig::default() })
    }

    /// Returns the bundled module `exact-mirroring`, and the modules that were deployed in the data folder.
    ///
    /// # Errors
    /// The same as those of [`Self::bundled`].
    pub fn open(config: &ModulesConfig) -> Result<Self, ModulesError> {
        let engine = config.own_engine().map_err(ModulesError::Engine)?;
        let store = config.data.as_ref().map(|data| Store::open(data, Arc::new(DiskIo))).transpose()?;
        Self::with(engine, store.unwrap_or_else(Store::without_folder))
    }

    /// Returns a set without even the bundled module, whose compilation would take longer than a simulated migration.
    #[doc(hidden)]
    pub fn none() -> Result<Self, ModulesError> {
        let engine = ModulesConfig::default().own_engine().map_err(ModulesError::Engine)?;
        Ok(Self::empty(engine, Store::without_folder()))
    }

    fn empty((engine, registries): (Engine, Arc<Registries>), store: Store) -> Self {
        let store = Arc::new(store);
        let events = Events::start(Arc::clone(&store));
        let shadow_requests_wait = SHADOW_REQUESTS_WAIT;
        Self {
            engine,
            registries,
            named: RwLock::default(),
            revision: AtomicU64::default(),
            switching: Mutex::default(),
            deploying: Mutex::default(),
            store,
            events,
            shadow_requests_wait,
        }
    }

    fn with(engine: (Engine, Arc<Registries>), store: Store) -> Result<Self, ModulesError> {
        let mut modules = Self::empty(engine, store);
        modules.add(DEFAULT_MODULE, verbatim_artifact::exact_mirroring()?)?;
        for (name, _) in modules.store.deployed().into_iter().filter(|(name, _)| name != DEFAULT_MODULE) {
            if let Some(serving) =
                modules.store.chosen(&name).and_then(|sha256| modules.chosen(&name, &sha256))
            {
                let before = modules.watched(&name, None, &serving);
                modules.register(&name, None, serving, before);
            }
        }
        Ok(modules)
    }

    /// Adds a module, or replaces the one with this name. If the module was swapped for another one before the last
    /// restart, that one is put into service. If that is not possible, logs the reason and puts this one into
    /// service.
    ///
    /// # Errors
    /// Fails if the bytes are not a module of a supported contract, or if the module does not start.
    pub fn add(&mut self, name: &str, bytes: &[u8]) -> Result<&Inspection, ModulesError> {
        let load = |source| ModulesError::Load { name: name.to_owned(), source };
        let own = Module::load(&self.engine, bytes).map_err(load)?;
        let chosen = self.store.chosen(name).map(|sha256| self.chosen(name, &sha256));
        let is_lost = matches!(chosen, Some(None));
        let serving = chosen.flatten().unwrap_or_else(|| own.clone());
        let before = if is_lost { None } else { self.watched(name, Some(&own), &serving) };
        self.register(name, Some(Own { module: own, bytes: bytes.to_vec() }), serving, before);
        let named = self.named.get_mut().get(name);
        let own = named.and_then(|named| named.own.as_ref());
        own.map(|own| own.module.inspect())
            .ok_or_else(|| load(LoadError::Engine { text: "it was not registered".to_owned() }))
    }

    /// Creates the slot of a name, with this module in service.
    fn register(&self, name: &str, own: Option<Own>, serving: Module, before: Option<Before>) -> Arc<Named> {
        let last_swap = self.store.last_swap(name, &serving.digest().to_string());
        let was_swapped = last_swap.is_some_and(|(_, previous)| previous.is_some() || own.is_some());
        let outcomes = Arc::<Outcomes>::default();
        let settings = SlotSettings {
            first: self.store.generation(name),
            before,
            observer: self
                .events
                .observer(own.as_ref().map(|own| own.module.digest()), Arc::clone(&outcomes)),
            ..SlotSettings::default()
        };
        let slot = Slot::with(name, serving, settings);
        let changing = Mutex::new(());
        let in_progress = InProgress::default();
        let named = Arc::new(Named { slot, own, was_swapped, changing, in_progress, outcomes });
        let mut all = self.named.write();
        all.insert(name.to_owned().leak(), Arc::clone(&named));
        named
    }

    /// Returns the state of a name.
    fn get(&self, name: &str) -> Option<Arc<Named>> {
        self.named.read().get(name).cloned()
    }

    /// Returns all names with their states.
    fn all(&self) -> BTreeMap<&'static str, Arc<Named>> {
        self.named.read().clone()
    }

    /// Returns all names, for messages.
    fn listed(&self) -> String {
        self.all().into_keys().collect::<Vec<_>>().join(", ")
    }

    /// Adds a module from a file, or a bundled one, as described for [`read`].
    ///
    /// # Errors
    /// The same as those of [`Self::add`], and errors of the operating system.
    pub fn add_file(&mut self, name: &str, file: &Path) -> Result<&Inspection, ModulesError> {
        let io = |source| ModulesError::File { file: file.to_owned(), source };
        let bytes = read(file).map_err(io)?;
        self.add(name, &bytes)
    }

    /// Returns the modules in service with their names.
    pub fn iter(&self) -> impl Iterator<Item = (&str, Arc<Generation>)> {
        self.all().into_iter().map(|(name, named)| (name, named.slot.current()))
    }

    /// Returns the names whose swapped module could not be put into service again, each with the reason.
    #[must_use]
    pub fn unrestored(&self) -> Vec<(String, SwapError)> {
        let unrestored = |(name, serving): (&str, Arc<Generation>)| {
            let sha256 = self.store.chosen(name).filter(|sha256| *sha256 != serving.digest().to_string())?;
            Some((name.to_owned(), self.stored(&sha256).err()?))
        };
        let lost = self.store.deployed().into_iter().filter(|(name, _)| self.get(name).is_none());
        let lost =
            lost.filter_map(|(name, _)| Some((name.clone(), self.stored(&self.store.chosen(&name)?).err()?)));
        self.iter().filter_map(unrestored).chain(lost).collect()
    }

    /// Returns the module that this name was swapped for.
    fn chosen(&self, name: &str, sha256: &str) -> Option<Module> {
        match self.stored(sha256) {
            Ok(module) => {
                tracing::info!(module = name, sha256, "restored the module that was swapped in earlier");
                Some(module)
            }
            Err(error) => {
                tracing::error!(module = name, %error, "cannot restore the module that was swapped in earlier: using the module that the host was started with, if any");
                None
            }
        }
    }

    /// Returns the previous module if the one in service can still be rolled back automatically. A restart does not
    /// end this period.
    fn watched(&self, name: &str, own: Option<&Module>, serving: &Module) -> Option<Before> {
        let (at_ms, previous) = self.store.last_swap(name, &serving.digest().to_string())?;
        // If the clock was set back, the whole period applies again.
        let elapsed = Duration::from_millis(u64::try_from(now_ms().saturating_sub(at_ms)).unwrap_or(0));
        if elapsed >= ROLLBACK_WINDOW {
            return None;
        }
        let module = match previous.map(|sha256| self.stored(&sha256)) {
            None => own?.clone(),
            Some(Ok(module)) => module,
            Some(Err(error)) => {
                tracing::warn!(module = name, %error, "cannot load the previous module: the module in service will not be rolled back automatically");
                return None;
            }
        };
        let was_rolled_back = self.store.was_rolled_back(name, &module.digest().to_string());
        (!was_rolled_back).then_some(Before { module, elapsed })
    }

    fn stored(&self, sha256: &str) -> Result<Module, SwapError> {
        Ok(Module::load(&self.engine, &self.store.bytes(sha256)?)?)
    }
}

impl fmt::Debug for Modules {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_map().entries(self.all().iter().map(|(name, named)| (name, &named.slot))).finish()
    }
}
