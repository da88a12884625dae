//! The subject of a test.

use std::collections::BTreeMap;
use std::fmt;

use verbatim_engine::contract::{Membership, ProducePath};
use verbatim_engine::{Engine, Failure, Judge, Limits, LoadError, Memory, Misconfigured, Module, Native};
use verbatim_policy::ExactMirroring;

use crate::chain::Chain;

type Make = dyn Fn() -> Result<Box<dyn Judge<Memory>>, Failure> + Send + Sync;
/// A function that checks whether a topic may have these keys.
pub(crate) type Check = dyn Fn(&[(String, String)]) -> Result<(), Misconfigured> + Send + Sync;

/// A module or a natively compiled policy. Creates as many judges as a test needs.
pub struct Subject {
    make: Box<Make>,
    check: Option<Box<Check>>,
    is_rule: bool,
    keys: BTreeMap<String, String>,
}

impl Subject {
    /// Creates a subject from a function that creates judges.
    pub fn new(make: impl Fn() -> Result<Box<dyn Judge<Memory>>, Failure> + Send + Sync + 'static) -> Self {
        Self { make: Box::new(make), check: None, is_rule: false, keys: BTreeMap::new() }
    }

    /// Creates a subject from a loaded module. A rule is tested behind the rules of exact-mirroring, as a host runs it.
    #[must_use]
    pub fn module(module: &Module) -> Self {
        let (checks, is_rule) = (module.inspect().checks_configuration, module.is_rule());
        let (asked, module) = (module.clone(), module.clone());
        let subject = Self::new(move || Ok(Box::new(module.instance::<Memory>()?)));
        Self {
            check: checks.then(|| Box::new(move |keys: &_| asked.check_configuration(keys)) as _),
            is_rule,
            ..subject
        }
    }

    /// Loads a component from its bytes, with the default limits.
    ///
    /// # Errors
    /// Fails if the component is not a module of a supported contract version or does not start.
    pub fn component(bytes: &[u8]) -> Result<Self, LoadError> {
        Ok(Self::module(&Module::load(&Engine::new(Limits::default())?, bytes)?))
    }

    /// Creates a subject from a natively compiled policy, which is cloned for each judge.
    pub fn native<R>(policy: R) -> Self
    where
        R: ProducePath + Membership + Clone + Send + Sync + 'static,
    {
        Self::new(move || Ok(Box::new(Native::new(policy.clone()))))
    }

    /// Creates a subject from the rules of the module exact-mirroring, compiled natively.
    #[must_use]
    pub fn built_in() -> Self {
        Self::native(ExactMirroring)
    }

    /// Gives the topics of all tests these keys of the module, unless a scenario sets them.
    #[must_use]
    pub fn with_keys(self, keys: impl IntoIterator<Item = (String, String)>) -> Self {
        Self { keys: keys.into_iter().collect(), ..self }
    }

    pub(crate) fn is_rule(&self) -> bool {
        self.is_rule
    }

    /// Checks the keys of [`Self::with_keys`].
    ///
    /// # Errors
    /// Returns the module's reason for refusing them.
    pub fn check_keys(&self) -> Result<(), Misconfigured> {
        let keys: Vec<_> = self.keys.clone().into_iter().collect();
        self.check().map_or(Ok(()), |check| check(&keys))
    }

    /// Returns the function that checks a topic's keys, if the module has one. Each call uses a separate
    /// instance.
    pub(crate) fn check(&self) -> Option<&Check> {
        self.check.as_deref()
    }

    /// Creates a judge.
    ///
    /// # Errors
    /// Fails if the module no longer starts, although it did before.
    pub fn judge(&self) -> Result<Box<dyn Judge<Memory>>, Failure> {
        self.judge_of(None)
    }

    /// Creates a judge for the records of a real topic, for which a rule may ask its schema registry.
    #[doc(hidden)]
    pub fn judge_of(&self, topic: Option<&str>) -> Result<Box<dyn Judge<Memory>>, Failure> {
        self.behind(Box::new(Native::new(ExactMirroring)), topic)
    }

    /// Works like [`Self::judge_of`], but a rule follows these modules.
    #[doc(hidden)]
    pub fn behind(
        &self,
        earlier: Box<dyn Judge<Memory>>,
        topic: Option<&str>,
    ) -> Result<Box<dyn Judge<Memory>>, Failure> {
        let (admission, rule) = match (self.make)()? {
            judge if self.is_rule => (earlier, Some(judge)),
            judge if self.keys.is_empty() => return Ok(judge),
            judge => (judge, None),
        };
        let (keys, topic) = (self.keys.clone(), topic.map(str::to_owned));
        Ok(Box::new(Chain { admission, rule, keys, topic, refused: Vec::new() }))
    }
}

impl fmt::Debug for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subject").finish_non_exhaustive()
    }
}
