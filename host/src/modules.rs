//! Compiled modules by name, which provide a broker or a direct mirror with its judges. Each module can be swapped
//! while it is in service.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use verbatim_broker::{Judges, OwnPartition, properties::DEFAULT_MODULE};
use verbatim_engine::{
    Before, Cause, Compiler, Digest, Engine, EngineSettings, Failure, Generation, Inspection, Judge,
    LoadError, Misconfigured, Module, ROLLBACK_WINDOW, Slot, SlotSettings,
};
use verbatim_log::DiskIo;

mod direct;
mod events;
mod file;
mod former;
mod in_progress;
mod metrics;
mod problems;
mod section;
mod status;
mod store;
mod swap;
mod topics;

pub use direct::DirectAdmission;
pub use file::read;
#[doc(hidden)]
pub use former::{Asker, Beside, Why};
pub use in_progress::{CandidateStatus, Requester, SHADOW_REQUESTS_WAIT, SHADOW_TIME_MAX};
pub use problems::{Problem, problems};
pub use status::{Explanation, Served, Status};
pub use store::{Entry, HISTORY_MAX, Outcome, StoreError};
pub use swap::{Swap, SwapError, Swapped};
pub use topics::{Judged, JudgedMirror, Topics};
pub use verbatim_engine::Bound;

use events::Events;
use in_progress::InProgress;
use metrics::Outcomes;
use store::Store;
use swap::now_ms;

/// The folder of compiled modules, inside the folder of the modules themselves.
const COMPILED: &str = "compiled";

/// Modules by the names that topics select them by.
pub struct Modules {
    engine: Engine,
    named: BTreeMap<String, Named>,
    store: Arc<Store>,
    events: Events,
    /// The time limit for receiving a number of live requests in a shadow period.
    shadow_requests_wait: Duration,
}

/// The state of one name.
struct Named {
    slot: Slot,
    /// The module that the host was started with.
    own: Module,
    /// True if the module in service at the start was swapped in earlier, so that a rollback is possible.
    was_swapped: bool,
    /// Locked during a swap or a rollback.
    changing: Mutex<()>,
    in_progress: InProgress,
    outcomes: Arc<Outcomes>,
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
        Self::with(engine(compiler, data)?, Store::open(data, Arc::new(DiskIo))?)
    }

    /// Works like [`Self::compiled_by`], but neither reads nor writes compiled modules. Adding modules then leaves the
    /// data folder unchanged, as [`Broker::dry_run`](verbatim_broker::Broker::dry_run) does.
    ///
    /// # Errors
    /// The same as those of [`Self::bundled`].
    pub fn without_cache(compiler: Option<Compiler>, data: &Path) -> Result<Self, ModulesError> {
        let engine = Engine::with(EngineSettings { compiler, ..EngineSettings::default() });
        Self::with(engine.map_err(ModulesError::Engine)?, Store::open(data, Arc::new(DiskIo))?)
    }

    /// Works like [`Self::compiled_by`] for a program without a data folder. Its modules cannot be swapped, because a
    /// restart would undo that.
    ///
    /// # Errors
    /// The same as those of [`Self::bundled`].
    pub fn without_folder(compiler: Option<Compiler>) -> Result<Self, ModulesError> {
        let engine = Engine::with(EngineSettings { compiler, ..EngineSettings::default() });
        Self::with(engine.map_err(ModulesError::Engine)?, Store::without_folder())
    }

    fn with(engine: Engine, store: Store) -> Result<Self, ModulesError> {
        let store = Arc::new(store);
        let events = Events::start(Arc::clone(&store));
        let shadow_requests_wait = SHADOW_REQUESTS_WAIT;
        let mut modules = Self { engine, named: BTreeMap::new(), store, events, shadow_requests_wait };
        modules.add(DEFAULT_MODULE, verbatim_artifact::exact_mirroring()?)?;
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
        let was_swapped = self.store.last_swap(name, &serving.digest().to_string()).is_some();
        let before = if is_lost { None } else { self.watched(name, &own, &serving) };
        let outcomes = Arc::<Outcomes>::default();
        let settings = SlotSettings {
            first: self.store.generation(name),
            before,
            observer: self.events.observer(own.digest(), Arc::clone(&outcomes)),
            ..SlotSettings::default()
        };
        let slot = Slot::with(name, serving, settings);
        let (changing, in_progress) = (Mutex::new(()), InProgress::default());
        let named = Named { slot, own, was_swapped, changing, in_progress, outcomes };
        let named = self.named.entry(name.to_owned()).insert_entry(named);
        Ok(named.into_mut().own.inspect())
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
        self.named.iter().map(|(name, named)| (name.as_str(), named.slot.current()))
    }

    /// Returns the names whose swapped module could not be put into service again, each with the reason.
    #[must_use]
    pub fn unrestored(&self) -> Vec<(String, SwapError)> {
        let unrestored = |(name, serving): (&str, Arc<Generation>)| {
            let sha256 = self.store.chosen(name).filter(|sha256| *sha256 != serving.digest().to_string())?;
            Some((name.to_owned(), self.stored(&sha256).err()?))
        };
        self.iter().filter_map(unrestored).collect()
    }

    /// Returns the module that this name was swapped for.
    fn chosen(&self, name: &str, sha256: &str) -> Option<Module> {
        match self.stored(sha256) {
            Ok(module) => {
                tracing::info!(module = name, sha256, "restored the module that was swapped in earlier");
                Some(module)
            }
            Err(error) => {
                tracing::error!(module = name, %error, "cannot restore the module that was swapped in earlier: using the module that the host was started with");
                None
            }
        }
    }

    /// Returns the previous module if the one in service can still be rolled back automatically. A restart does not
    /// end this period.
    fn watched(&self, name: &str, own: &Module, serving: &Module) -> Option<Before> {
        let (at_ms, previous) = self.store.last_swap(name, &serving.digest().to_string())?;
        // If the clock was set back, the whole period applies again.
        let elapsed = Duration::from_millis(u64::try_from(now_ms().saturating_sub(at_ms)).unwrap_or(0));
        if elapsed >= ROLLBACK_WINDOW {
            return None;
        }
        let module = match previous.map(|sha256| self.stored(&sha256)) {
            None => own.clone(),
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

/// Creates an engine that keeps compiled modules in the data folder, which only the host writes to. Without them,
/// starting takes longer, but has the same result.
fn engine(compiler: Option<Compiler>, data: &Path) -> Result<Engine, ModulesError> {
    let modules = data.join(store::FOLDER);
    // The engine creates the folder of compiled modules for this user only; its parent has the usual permissions.
    // Errors are ignored because the next step reports them.
    let _ = std::fs::create_dir_all(&modules);
    let without = EngineSettings { compiler, ..EngineSettings::default() };
    let settings = EngineSettings { folder: Some(modules.join(COMPILED)), ..without.clone() };
    Engine::with(settings).or_else(|error| {
        tracing::warn!(%error, "cannot keep compiled modules: they will be compiled at every start");
        Engine::with(without).map_err(ModulesError::Engine)
    })
}

impl Judges for Modules {
    fn knows(&self, module: &str) -> bool {
        self.named.contains_key(module)
    }

    fn names(&self) -> BTreeMap<String, String> {
        let said = |generation: &Generation| generation.module().inspect().description.name.clone();
        self.iter().map(|(name, generation)| (name.to_owned(), said(&generation))).collect()
    }

    fn check_keys(&self, module: &str, keys: &[(String, String)]) -> Result<(), Misconfigured> {
        let named = self.named.get(module);
        named.map_or(Ok(()), |named| named.slot.current().module().check_configuration(keys))
    }

    fn judges(&self, module: &str, exact: bool) -> bool {
        let named = self.named.get(module);
        named.is_some_and(|named| topics::judges(named.slot.current().module(), exact))
    }

    fn can_roll_back(&self, module: &str) -> bool {
        let Some(named) = self.named.get(module) else { return false };
        match named.slot.current().cause() {
            Cause::Start => named.was_swapped,
            Cause::Swap => true,
            Cause::Rollback(_) => false,
        }
    }

    fn digest(&self, _: &str) -> Option<Digest> {
        // Each of these judges reports its digest itself.
        None
    }

    fn judge(&self, module: &str) -> Result<Box<dyn Judge<OwnPartition>>, Failure> {
        match self.named.get(module) {
            Some(found) => Ok(Box::new(found.slot.follower())),
            None => Err(Failure::Start {
                text: format!("there is no module with this name, produce.module=`{module}`"),
            }),
        }
    }
}

impl fmt::Debug for Modules {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_map().entries(self.named.iter().map(|(name, named)| (name, &named.slot))).finish()
    }
}
