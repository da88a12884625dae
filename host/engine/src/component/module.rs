//! Modules that have been checked against the contract.

use std::sync::Arc;
use std::time::{Duration, Instant};

use verbatim_contract::Description;
use wasmtime::component::types::ComponentItem;
use wasmtime::component::{Component, HasSelf, Linker};

use super::bindings::registry::verbatim::registry::schemas;
use super::bindings::verbatim::produce::{config, log, trace, types};
use super::instance::Running;
use super::limits::{CONTRACT_VERSION, MAX_MODULE_LEN};
use super::rule::{self, Rule};
use super::sandbox::{self, Sandbox};
use super::stack::Stack;
use super::state::State;
use super::{Engine, Instance, Limits, LoadError};
use crate::registry::{ADDRESS_KEY, Answer, Question, Registries, Wanted, block_on};
use crate::watch::without_mode;
use crate::{Digest, Failure, Misconfigured, Partition};

/// The time for which a deployment waits for the versions of a subject while the registry throttles.
const LISTING_MAX: Duration = Duration::from_secs(120);

const PACKAGE: &str = "verbatim:produce/";
const SCHEMAS: &str = "verbatim:registry/schemas@";
const PRODUCE_PATH: &str = "produce-path";
const RECORD_PATH: &str = "record-path";
const MAX_NAME_LEN: usize = 128;

/// A compiled module. Its contract version is supported, it starts, and it has described itself. Cheap to
/// clone.
#[derive(Clone)]
pub struct Module {
    shared: Arc<Shared>,
}

struct Shared {
    engine: Engine,
    inspection: Inspection,
    linked: Linked,
    /// Lets the engine reuse the code.
    _component: Arc<Component>,
}

/// Information about a module that is available without judging a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inspection {
    /// The module's description of itself.
    pub description: Description,
    /// The version of the contract for which the module was built.
    pub contract_version: String,
    /// The interfaces that it imports.
    pub imports: Vec<String>,
    /// The interfaces that it exports.
    pub exports: Vec<String>,
    /// Whether the module decides which replicas may join the in-sync set (R41b).
    pub decides_membership: bool,
    /// Whether the module checks the keys that a topic has for it; see [`Module::check_configuration`].
    pub checks_configuration: bool,
    /// SHA-256 of the module's file.
    pub digest: Digest,
}

impl Module {
    /// Compiles a module and checks it: its contract version, its imports and exports, that it starts, and
    /// that it describes itself. The module must implement one of the worlds in `wit/worlds.wit`.
    ///
    /// # Errors
    /// Returns the first problem found and names the item concerned.
    pub fn load(engine: &Engine, bytes: &[u8]) -> Result<Self, LoadError> {
        if bytes.len() > MAX_MODULE_LEN {
            return Err(LoadError::TooLarge { len: bytes.len() });
        }
        looks_like_a_component(bytes)?;
        Stack::take().map_err(LoadError::Failed)?.run(|| Self::compile_and_check(engine, bytes))
    }

    fn compile_and_check(engine: &Engine, bytes: &[u8]) -> Result<Self, LoadError> {
        let digest = Digest::of(bytes);
        let component = engine.component(bytes, digest)?;
        let (imports, exports) = interfaces(engine, &component);
        names_fit(&imports, &exports)?;
        let linked = Linked::new(engine, &component, imports.iter().any(|name| name.starts_with(SCHEMAS)))?;
        let (description, admission) = match &linked {
            Linked::Admission(linked) => (sandbox::describe(engine, linked)?, Some(linked)),
            Linked::Rule(linked) => (rule::describe(engine, linked)?, None),
        };
        // A rule gets all keys that begin with its name and a dot, which would include those of another rule.
        if admission.is_none() && description.name.contains('.') {
            let text =
                format!("expected no dot in the name of a rule, name=`{}`", described(description)?.name);
            return Err(LoadError::Description { text });
        }
        let inspection = Inspection {
            decides_membership: admission.is_some_and(|linked| linked.membership.is_some()),
            checks_configuration: admission.is_none_or(|linked| linked.configuration.is_some()),
            description: described(description)?,
            contract_version: contract_version(&exports),
            imports,
            exports,
            digest,
        };
        let shared = Shared { engine: engine.clone(), inspection, linked, _component: component };
        Ok(Self { shared: Arc::new(shared) })
    }

    /// Returns information about the module.
    #[must_use]
    pub fn inspect(&self) -> &Inspection {
        &self.shared.inspection
    }

    /// Returns the SHA-256 of the module's file.
    #[must_use]
    pub fn digest(&self) -> Digest {
        self.shared.inspection.digest
    }

    /// Returns true if the module is a rule, which judges single records: see [`Judge::review`](crate::Judge::review).
    #[must_use]
    pub fn is_rule(&self) -> bool {
        matches!(self.shared.linked, Linked::Rule(_))
    }

    /// Returns the limits for the module's instances.
    #[must_use]
    pub fn limits(&self) -> Limits {
        self.shared.engine.limits_of(self.is_rule()).0
    }

    /// Creates an instance, which is the judge of one append thread for one type of partition.
    ///
    /// # Errors
    /// Fails if the module no longer starts, although it did when it was loaded.
    pub fn instance<P: Partition>(&self) -> Result<Instance<P>, Failure> {
        let engine = self.shared.engine.clone();
        let description = self.inspect().description.clone();
        let running = Stack::take()?.run(|| match &self.shared.linked {
            Linked::Admission(linked) => {
                Sandbox::start(engine, Arc::clone(linked), description.clone()).map(Running::Admission)
            }
            Linked::Rule(linked) => {
                Rule::start(engine, Arc::clone(linked), &description.name).map(Running::Rule)
            }
        })?;
        Ok(Instance::new(running, description))
    }

    /// Asks the module whether a topic may have these keys. Pass all keys that begin with the name in the
    /// module's description, with their values. The check runs in a separate instance within the limits of
    /// any call. A module that does not check its configuration accepts any keys. Blocks the thread while the
    /// module runs.
    ///
    /// # Errors
    /// Returns the module's explanation of what is wrong with the keys, or the reason why the module failed.
    pub fn check_configuration(&self, keys: &[(String, String)]) -> Result<(), Misconfigured> {
        let engine = &self.shared.engine;
        let keys = &without_mode(&self.inspect().description.name, keys)?;
        Stack::take()?.run(|| match &self.shared.linked {
            Linked::Admission(linked) => sandbox::check_configuration(engine, linked, keys),
            Linked::Rule(linked) => {
                rule::check_configuration(engine, linked, &self.inspect().description.name, keys)
            }
        })
    }

    /// Returns true if the module is a rule that asks a schema registry.
    #[doc(hidden)]
    #[must_use]
    pub fn has_registry(&self) -> bool {
        matches!(&self.shared.linked, Linked::Rule(linked) if linked.has_registry)
    }

    /// Checks that the registry in these keys answers, if the module asks one. Blocks the thread.
    #[doc(hidden)]
    pub fn check_registry(&self, keys: &[(String, String)]) -> Result<(), String> {
        self.registry(keys).map_or(Ok(()), |(registry, registries)| block_on(registries.probe(registry)))
    }

    /// Returns the ids of a subject's versions at that registry, the latest first. Blocks the thread.
    #[doc(hidden)]
    pub fn versions(
        &self,
        keys: &[(String, String)],
        subject: &str,
        since_ms: i64,
    ) -> Result<Vec<u32>, String> {
        let Some((registry, registries)) = self.registry(keys) else { return Ok(Vec::new()) };
        let registry = registry.clone();
        let subject = Some(subject.to_owned());
        let question =
            Question { registry, subject, since_ms, wanted: Wanted::Versions, ..Question::default() };
        let begun = Instant::now();
        while let Err(text) = block_on(registries.fetch(question.clone())) {
            if !registries.is_busy(&question.registry) && registries.cached(&question).is_none()
                || begun.elapsed() > LISTING_MAX
            {
                return Err(text);
            }
            std::thread::sleep(Duration::from_millis(100));
        }
        Ok(if let Some(Answer::Ids(ids)) = registries.cached(&question) { ids } else { Vec::new() })
    }

    fn registry<'a>(&self, keys: &'a [(String, String)]) -> Option<(&'a String, &Arc<dyn Registries>)> {
        let key = format!("{}.{ADDRESS_KEY}", self.inspect().description.name);
        let (_, address) = keys.iter().find(|(name, _)| self.has_registry() && *name == key)?;
        Some((address, self.shared.engine.registries()?))
    }
}

impl std::fmt::Debug for Module {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Module").field("inspection", self.inspect()).finish_non_exhaustive()
    }
}

/// A component with the host's functions linked in.
enum Linked {
    Admission(Arc<sandbox::Linked>),
    Rule(Arc<rule::Linked>),
}

impl Linked {
    fn new(engine: &Engine, component: &Component, has_registry: bool) -> Result<Self, LoadError> {
        let pre = linker(engine)
            .and_then(|linker| linker.instantiate_pre(component))
            .map_err(|error| LoadError::UnknownImport { symbol: format!("{error:#}") })?;
        let has = |name: &str| component.get_export_index(None, interface(name).as_str()).is_some();
        match (has(RECORD_PATH), has(PRODUCE_PATH)) {
            (true, true) => Err(LoadError::Invalid {
                text: format!("it exports both {PRODUCE_PATH} and {RECORD_PATH}: build a module for each"),
            }),
            (true, false) => Ok(Self::Rule(Arc::new(rule::Linked::new(pre, has_registry)?))),
            (false, true) if has_registry => {
                Err(LoadError::Invalid { text: "it imports schemas, which only rules may do".to_owned() })
            }
            (false, _) => Ok(Self::Admission(Arc::new(sandbox::Linked::new(pre, has)?))),
        }
    }
}

fn linker(engine: &Engine) -> wasmtime::Result<Linker<State>> {
    let mut linker = Linker::new(engine.wasmtime());
    config::add_to_linker::<_, HasSelf<_>>(&mut linker, |state| state)?;
    log::add_to_linker::<_, HasSelf<_>>(&mut linker, |state| state)?;
    schemas::add_to_linker::<_, HasSelf<_>>(&mut linker, |state| state)?;
    trace::add_to_linker::<_, HasSelf<_>>(&mut linker, |state| state)?;
    types::add_to_linker::<_, HasSelf<_>>(&mut linker, |state| state)?;
    Ok(linker)
}

/// Checks the first eight bytes: magic, version and layer.
fn looks_like_a_component(bytes: &[u8]) -> Result<(), LoadError> {
    let found = match bytes {
        [0, b'a', b's', b'm', _, _, 1, 0, ..] => return Ok(()),
        [0, b'a', b's', b'm', 1, 0, 0, 0, ..] => {
            "a core WebAssembly module, which `verbatim module wrap` wraps as one"
        }
        [0, b'a', b's', b'm', ..] => "WebAssembly of another version",
        [] => "an empty file",
        _ => "something else",
    };
    Err(LoadError::NotAComponent { found })
}

/// Returns the names of the imported and exported instances, which are the interfaces.
fn interfaces(engine: &Engine, component: &Component) -> (Vec<String>, Vec<String>) {
    let component = component.component_type();
    let imports = component.imports(engine.wasmtime()).map(|(name, item)| shown(name, &item.ty)).collect();
    let exports = component.exports(engine.wasmtime()).map(|(name, item)| shown(name, &item.ty)).collect();
    (imports, exports)
}

fn shown(name: &str, item: &ComponentItem) -> String {
    match item {
        ComponentItem::ComponentInstance(_) => name.to_owned(),
        ComponentItem::ComponentFunc(_) | ComponentItem::CoreFunc(_) => format!("function {name}"),
        ComponentItem::Module(_) => format!("core module {name}"),
        ComponentItem::Component(_) => format!("component {name}"),
        ComponentItem::Type(_) | ComponentItem::Resource(_) => format!("type {name}"),
    }
}

/// Checks that every import belongs to the contract, and that every interface of the contract has a version
/// that this host supports. Other exports are ignored.
fn names_fit(imports: &[String], exports: &[String]) -> Result<(), LoadError> {
    for name in imports.iter().chain(exports).filter(|name| name.starts_with(PACKAGE)) {
        let version = name.split_once('@').map_or("", |(_, version)| version);
        if !supports_contract_version(version) {
            return Err(LoadError::ContractVersion { found: name.clone() });
        }
    }
    match imports.iter().find(|name| !name.starts_with(PACKAGE) && !name.starts_with(SCHEMAS)) {
        Some(foreign) => Err(LoadError::UnknownImport { symbol: foreign.clone() }),
        None => Ok(()),
    }
}

/// Returns the version in the name of the export found before.
fn contract_version(exports: &[String]) -> String {
    let mut names = exports.iter().filter_map(|name| name.strip_prefix(PACKAGE)?.split_once('@'));
    let found = names.find(|(name, _)| [PRODUCE_PATH, RECORD_PATH].contains(name));
    found.map_or(CONTRACT_VERSION, |(_, version)| version).to_owned()
}

/// Tells whether this host supports a version of the contract.
#[must_use]
pub fn supports_contract_version(version: &str) -> bool {
    compatible(version) == compatible(CONTRACT_VERSION)
}

/// Returns the part that two compatible versions share: the major version and, before 1.0, the minor version.
fn compatible(version: &str) -> Option<(u64, u64)> {
    let mut numbers = version.split('.').map(|number| number.parse().ok());
    let major = numbers.next()??;
    let minor = numbers.next()??;
    Some(if major == 0 { (0, minor) } else { (major, 0) })
}

fn interface(name: &str) -> String {
    format!("{PACKAGE}{name}@{CONTRACT_VERSION}")
}

fn described(description: Description) -> Result<Description, LoadError> {
    for (field, value) in [("name", &description.name), ("version", &description.version)] {
        let printable = value.chars().all(|char| !char.is_control());
        if value.is_empty() || value.len() > MAX_NAME_LEN || !printable {
            let start = crate::stage::cut_text(value, MAX_NAME_LEN).escape_debug();
            let text = format!("expected 1 to {MAX_NAME_LEN} printable bytes, {field}=`{start}`");
            return Err(LoadError::Description { text });
        }
    }
    Ok(description)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_fit_by_major_and_before_1_0_by_minor() {
        let fit = |a, b| compatible(a) == compatible(b) && compatible(a).is_some();
        assert!(fit("0.1.0", "0.1.7") && fit("1.0.0", "1.4.2"));
        assert!(!fit("0.1.0", "0.2.0") && !fit("1.0.0", "2.0.0") && !fit("0.1.0", "1.1.0"));
        for odd in ["", "1", "x.y.z", "1.", "-1.0.0", "99999999999999999999.0.0"] {
            assert_eq!(compatible(odd), None, "{odd}");
        }
    }

    #[test]
    fn the_version_is_that_of_the_contract() {
        let wit = include_str!("../../../../wit/worlds.wit");
        assert!(wit.contains(&format!("package verbatim:produce@{CONTRACT_VERSION};")));
    }
}
