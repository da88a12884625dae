//! The subject of a test.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use verbatim_engine::contract::{
    Batch, Callbacks, Description, EpochEntry, Membership, Policy, Position, ProducePath, Refusal, Replica,
    Request,
};
use verbatim_engine::{
    Call, Engine, Failure, Judge, Limits, LoadError, Memory, Misconfigured, Module, Native, may_join,
};
use verbatim_policy::ExactMirroring;

use crate::chain::Chain;
use crate::spy::{self, Spy};

type Make<P> = dyn Fn() -> Result<Box<dyn Judge<P>>, Failure> + Send + Sync;
/// A function that checks whether a topic may have these keys.
pub(crate) type Check = dyn Fn(&[(String, String)]) -> Result<(), Misconfigured> + Send + Sync;

/// A module or a natively compiled policy. Creates as many judges as a test needs.
pub struct Subject {
    make: Box<Make<Memory>>,
    /// Missing if only the judges of [`Self::new`] are known.
    make_for_spy: Option<Box<Make<Spy>>>,
    check: Option<Box<Check>>,
    is_rule: bool,
    keys: BTreeMap<String, String>,
}

impl Subject {
    /// Creates a subject from a function that creates judges.
    pub fn new(make: impl Fn() -> Result<Box<dyn Judge<Memory>>, Failure> + Send + Sync + 'static) -> Self {
        Self { make: Box::new(make), make_for_spy: None, check: None, is_rule: false, keys: BTreeMap::new() }
    }

    /// Creates a subject from a loaded module. A rule is tested behind the rules of exact-mirroring, as a host runs it.
    #[must_use]
    pub fn module(module: &Module) -> Self {
        let checks = module.inspect().checks_configuration;
        let is_rule = module.is_rule();
        let asked = module.clone();
        let spied = module.clone();
        let module = module.clone();
        let subject = Self::new(move || Ok(Box::new(module.instance::<Memory>()?)));
        Self {
            check: checks.then(|| Box::new(move |keys: &_| asked.check_configuration(keys)) as _),
            make_for_spy: Some(Box::new(move || Ok(Box::new(spied.instance::<Spy>()?)))),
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

    /// Creates a subject from a natively compiled policy. As for a module without the export `membership`, the host's own rule
    /// decides which replicas may join the in-sync set.
    pub fn policy(policy: impl ProducePath + Send + Sync + 'static) -> Self {
        Self::native(WithoutMembership(Arc::new(policy)))
    }

    /// Creates a subject from a natively compiled policy that also decides about membership. It is cloned for each judge.
    pub fn native<R>(policy: R) -> Self
    where
        R: ProducePath + Membership + Clone + Send + Sync + 'static,
    {
        let spied = policy.clone();
        Self {
            make_for_spy: Some(Box::new(move || Ok(Box::new(Native::new(spied.clone()))))),
            ..Self::new(move || Ok(Box::new(Native::new(policy.clone()))))
        }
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

    /// Returns true if a topic may have this key besides those of [`Self::with_keys`].
    pub(crate) fn accepts_key(&self, key: &str, value: &str) -> bool {
        let mut keys = self.keys.clone();
        keys.insert(key.to_owned(), value.to_owned());
        self.check().is_none_or(|check| check(&Vec::from_iter(keys)).is_ok())
    }

    /// Returns the keys that an admission module reads while it judges a call.
    pub(crate) fn keys_read(&self, call: Call, log: &Memory) -> BTreeSet<String> {
        let make = self.make_for_spy.as_ref().filter(|_| !self.is_rule);
        let Some(Ok(mut judge)) = make.map(|make| make()) else { return BTreeSet::new() };
        let mut log = log.clone();
        log.config.extend(self.keys.clone());
        spy::keys_read(judge.as_mut(), call, log)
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
        let keys = self.keys.clone();
        let topic = topic.map(str::to_owned);
        Ok(Box::new(Chain { admission, rule, keys, topic, refused: Vec::new() }))
    }
}

#[derive(Clone)]
struct WithoutMembership(Arc<dyn ProducePath + Send + Sync>);

impl ProducePath for WithoutMembership {
    fn produce(
        &self,
        policy: &Policy,
        position: &Position,
        request: &Request,
        entries: &[EpochEntry],
        batches: &[Batch],
        callbacks: &mut dyn Callbacks,
    ) -> Result<(), Refusal> {
        self.0.produce(policy, position, request, entries, batches, callbacks)
    }

    fn describe(&self) -> Description {
        self.0.describe()
    }
}

impl Membership for WithoutMembership {
    fn may_join(&self, replica: &Replica, replica_end: i64, position: &Position) -> Result<(), String> {
        may_join(replica, replica_end, position)
    }
}

impl fmt::Debug for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subject").finish_non_exhaustive()
    }
}
