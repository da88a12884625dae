//! Adds a module to a running host or replaces it, applies it to topics, and removes it.

mod future;
mod mode;
mod selection;
mod strictness;

use std::cell::OnceCell;
use std::collections::BTreeSet;

use serde::Serialize;
use verbatim_engine::{Bound, Misconfigured, Module};
use verbatim_harness::{Shipped, Subject};
use verbatim_protocol::names::{first_of, is_topic_name};
use verbatim_topics::deployments::Distribution;
use verbatim_topics::patterns::{Expression, Scope};
use verbatim_topics::properties::DEFAULT_MODULE;

pub use self::mode::ModeChange;
use self::selection::Selection;
use self::strictness::Strict;
use super::in_service::{Origin, distribute, is_distributed};
use super::site::{PATTERNS, Site, WATCHING};
use super::status::Served;
use super::store::described;
use super::swap::{can_be_loaded_by_all, suits_its_topics, test, try_lock};
use crate::topic_configs::keys::is_watched;
use crate::{Judged, Modules, Requester, Swap, SwapError, Topics};

/// The maximum length of a name in bytes.
const NAME_LEN_MAX: usize = 128;
const UNTRIED: &str =
    "warning: the shadow run covers only the topics and keys that the module has now, not the new ones";

/// The parameters of [`Modules::deploy`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Deployment<'a> {
    /// The bytes of the module.
    pub module: &'a [u8],
    /// The name that topics select the module by. By default, the name in its description.
    pub name: Option<String>,
    /// The topics that select it afterwards, in addition to those that do already.
    pub topics: Vec<String>,
    /// The topics that select it when they are created.
    #[doc(hidden)]
    pub future: Scope,
    /// Keys of the module to set on these topics.
    pub keys: Vec<(String, String)>,
    /// Paths to mask on these topics in addition, each with its replacement, `auto` or `off`.
    #[doc(hidden)]
    pub masks: Vec<(String, String)>,
    /// Lets the module only watch these topics: its verdicts are counted, and have no effect.
    pub watch: bool,
    /// Lets a new version judge live requests for this period first.
    pub shadow: Option<Bound>,
    /// Only performs the checks.
    pub dry_run: bool,
    /// See [`Swap::force`].
    pub force: bool,
    /// Changes nothing after a warning of a loss, of refused records, or of a protection that ends. It overrules `force`.
    pub strict: bool,
}

impl<'a> Deployment<'a> {
    /// Describes the deployment of a module under its own name, for no further topics.
    #[must_use]
    pub fn new(module: &'a [u8]) -> Self {
        Self {
            module,
            name: None,
            topics: Vec::new(),
            future: Scope::default(),
            keys: Vec::new(),
            masks: Vec::new(),
            watch: false,
            shadow: None,
            dry_run: false,
            force: false,
            strict: false,
        }
    }
}

/// The result of a deployment or removal.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Deployed {
    /// The name that topics select the module by.
    pub name: String,
    /// The module in service; `None` if the name does not exist.
    pub serves: Option<Served>,
    /// The topics that were named.
    pub topics: Vec<String>,
    /// The findings of the shadow period.
    pub shadow: Option<serde_json::Value>,
    /// A summary of the result.
    pub text: String,
}

/// The reason why a deployment or removal is not complete.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DeployError {
    /// The request is invalid. Nothing was changed.
    #[error("{0}")]
    Invalid(String),
    /// The module was not put into service or removed.
    #[error(transparent)]
    Swap(#[from] SwapError),
    /// The module refuses the keys that a topic would have. Nothing was changed.
    #[error("the module refuses the keys that the topic would have, topic=`{topic}`: {source}")]
    Keys {
        /// The topic.
        topic: String,
        /// The module's explanation.
        source: Misconfigured,
    },
    /// The checks of a [strict](Deployment::strict) deployment have given these warnings.
    #[error("nothing was changed, because --strict stops at this: {}", .0.join("; "))]
    Dangers(Vec<String>),
    /// The topics were changed, but meanwhile the module of this name was replaced.
    #[error(
        "the topics select the module, but it was replaced or removed meanwhile: see `verbatim module history`, name=`{0}`"
    )]
    Replaced(String),
    /// The patterns for future topics could not be changed. The module may be in service.
    #[error("the patterns for future topics could not be changed: correct this and repeat the command: {0}")]
    Patterns(String),
    /// The module is in service, but a topic could not be changed.
    #[error(
        "the module is in service, but only {changed} of the topics were changed: correct this and repeat the command, topic=`{topic}`: {reason}"
    )]
    Topic {
        /// The first topic that could not be changed.
        topic: String,
        /// The cause.
        reason: String,
        /// The number of topics that were changed before it.
        changed: usize,
    },
}

impl Modules {
    /// Checks a module and puts it into service, under a new name or in place of the module that has this name. Then applies it
    /// to the given topics. If the host has joined a cluster, all its hosts follow. Repeating a deployment does no harm.
    ///
    /// Pass [`Broker::choosing`](verbatim_broker::Broker::choosing) as `topics`, and `&()` as `requester` if you need no
    /// reports. Blocks the thread until the module judges the topics.
    ///
    /// # Errors
    /// Returns the first problem, and states what was changed.
    pub fn deploy(
        &self,
        deployment: &Deployment<'_>,
        topics: &dyn Topics,
        requester: &dyn Requester,
    ) -> Result<Deployed, DeployError> {
        requester.report("compiling the module".to_owned());
        let module = Module::load(&self.engine, deployment.module).map_err(SwapError::from)?;
        let name = deployment.name.as_ref().unwrap_or(&module.inspect().description.name).as_str();
        let _deploying = try_lock(&self.deploying, name)?;
        if deployment.strict {
            // Some checks come just before a change, so a dry run collects the warnings of all.
            let dry = Deployment { dry_run: true, force: false, shadow: None, ..deployment.clone() };
            let strict = Strict::new(requester);
            let foreseen = self.deploy_loaded(&dry, (name, &module), topics, &strict)?;
            strict.conclude()?;
            if deployment.dry_run && deployment.shadow.is_none() {
                return Ok(foreseen);
            }
        }
        self.deploy_loaded(deployment, (name, &module), topics, requester)
    }

    fn deploy_loaded(
        &self,
        deployment: &Deployment<'_>,
        (name, module): (&str, &Module),
        topics: &dyn Topics,
        requester: &dyn Requester,
    ) -> Result<Deployed, DeployError> {
        let mut selection = Selection::adding(name, module, self, deployment, topics)?;
        if let Some(site) = topics.site().filter(|_| selection.changes_patterns()) {
            site.check_releases(PATTERNS, deployment.dry_run, requester).map_err(DeployError::Patterns)?;
        }
        let own = module.inspect().description.name.as_str();
        let checked = selection.checked();
        let watched =
            Vec::from_iter(checked.iter().filter(|(_, keys)| is_watched(keys, own)).map(|(topic, _)| topic));
        if let Some(site) = topics.site().filter(|_| !watched.is_empty()) {
            site.check_releases(WATCHING, deployment.dry_run, requester).map_err(DeployError::Invalid)?;
        }
        selection.check_aliases((name, own), self, topics)?;
        selection.warn_of_endings((name, own), self, |_| true, requester);
        let on_all_hosts = topics.site().is_some_and(Site::is_in_cluster);
        let cluster = topics.of_all_hosts().filter(|_| on_all_hosts);
        let context = (cluster.as_deref().unwrap_or(topics), requester);
        let Deployment { module: bytes, shadow, dry_run, force, .. } = *deployment;
        let swap = Swap { name, module: bytes, kafka: false, shadow, dry_run, force };
        self.try_on(&checked, &swap, module, context)?;
        let is_other = self.get(name).is_some_and(|named| named.slot.current().digest() != module.digest());
        let found = if is_other {
            if shadow.is_some() && selection.changes_configs() {
                requester.report(UNTRIED.to_owned());
            }
            self.replace(&swap, OnceCell::from(module.clone()), on_all_hosts, context)?.shadow
        } else if shadow.is_some() {
            return Err(DeployError::Invalid(format!(
                "a shadow period needs another version in service to compare with: deploy it with --watch instead, name=`{name}`"
            )));
        } else {
            self.get(name).map_or_else(|| check_name(name), |_| Ok(()))?;
            let subject = Subject::module(module).with_keys(selection.keys());
            self.introduce(&swap, (module, &subject), on_all_hosts, context).map(|()| None)?
        };
        let future = future::described("and covers", name, &selection.patterns(topics));
        let text = if dry_run {
            foreseen((name, module), &deployment.topics, &future, context.0)
        } else {
            selection.apply()?;
            selection.confirm(name, context)?;
            if self.get(name).is_none_or(|named| named.slot.current().digest() != module.digest()) {
                return Err(DeployError::Replaced(name.to_owned()));
            }
            format!(
                "{name}: {} is in service; it judges {}{future}",
                described(module),
                Judged::by(name, context.0)
            )
        };
        let text = match watched.len() {
            0 => text,
            count => format!(
                "{text}; it only watches {}, and refuses or masks nothing there: see `verbatim module status`, and then run `verbatim module enforce {name}`",
                first_of(&watched, count)
            ),
        };
        Ok(Deployed { shadow: found, ..self.result(name, &deployment.topics, text) })
    }

    /// Puts a module into service that replaces no other one on this host.
    fn introduce(
        &self,
        swap: &Swap<'_>,
        (module, subject): (&Module, &Subject),
        on_all_hosts: bool,
        (topics, requester): (&dyn Topics, &dyn Requester),
    ) -> Result<(), SwapError> {
        let name = swap.name;
        let is_new = self.get(swap.name).is_none();
        can_be_loaded_by_all(module, swap, (topics, requester))?;
        // A module that this host was started with has not been tested.
        if is_new || on_all_hosts && !is_distributed(name, topics) {
            suits_its_topics(name, module, swap.force, (topics, requester))?;
            test(Shipped::Contract, (module, subject), requester)?;
        }
        if on_all_hosts && !swap.dry_run {
            distribute(name, Distribution::Deploy(swap.module.to_vec()), (topics, requester))?;
        } else if is_new && !swap.dry_run {
            self.put_into_service(&self.switching(), name, (swap.module, module.clone()), Origin::Host)?;
        }
        Ok(())
    }

    /// Takes a module off these topics, and deletes its keys there. Without topics, removes the module, which no topic may
    /// select any longer, from all hosts. No pattern covers these topics afterwards. Blocks the thread.
    ///
    /// # Errors
    /// Returns the first problem. A module that the host was started with cannot be removed.
    pub fn remove(
        &self,
        name: &str,
        from: &[String],
        topics: &dyn Topics,
        requester: &dyn Requester,
    ) -> Result<Deployed, DeployError> {
        self.remove_or_check(name, from, false, topics, requester)
    }

    /// Works like [`Self::remove`]. A dry run only performs the checks.
    #[doc(hidden)]
    pub fn remove_or_check(
        &self,
        name: &str,
        from: &[String],
        dry_run: bool,
        topics: &dyn Topics,
        requester: &dyn Requester,
    ) -> Result<Deployed, DeployError> {
        if !from.is_empty() {
            let names =
                from.iter().filter(|topic| is_topic_name(topic)).map(|topic| Expression::exactly(topic));
            let scope = Scope { topics: names.collect(), exclude: Vec::new() };
            return self.take_off(name, (from, &scope), dry_run, topics, requester);
        }
        let _deploying = try_lock(&self.deploying, name)?;
        let mut users = selection::users(name, topics);
        users.extend(super::topics::future(name, topics).into_keys());
        let is_distributed = is_distributed(name, topics);
        let is_stored = self.store.deployed().iter().any(|(deployed, _)| deployed == name);
        let named = self.get(name);
        let _changing = named.as_ref().map(|named| try_lock(&named.changing, name)).transpose()?;
        let is_own = named.as_ref().is_some_and(|named| named.own.is_some());
        if !is_distributed && !is_stored {
            self.named(name)?;
        }
        let text = match is_own {
            true if !is_distributed => {
                return Err(DeployError::Invalid(format!(
                    "the module is given at the start: remove it from the options, name=`{name}`"
                )));
            }
            // The other hosts may have been started without the module.
            _ if !users.is_empty() && name != DEFAULT_MODULE => return Err(in_use(name, &users)),
            true => format!("{name}: each host has the module again that it was started with"),
            false => format!("{name}: removed"),
        };
        if dry_run {
            return Ok(self.result(name, &[], format!("{name}: it can be removed; nothing was changed")));
        }
        let removed = if is_distributed {
            distribute(name, Distribution::Withdraw, (topics, requester))
        } else {
            self.withdraw(name)
        };
        removed.map_err(SwapError::from)?;
        Ok(self.result(name, &[], text))
    }

    /// Takes a module off these topics, and off the future ones of a scope.
    #[doc(hidden)]
    pub fn take_off(
        &self,
        name: &str,
        (from, scope): (&[String], &Scope),
        dry_run: bool,
        topics: &dyn Topics,
        requester: &dyn Requester,
    ) -> Result<Deployed, DeployError> {
        let _deploying = try_lock(&self.deploying, name)?;
        let users = selection::users(name, topics);
        let from: Vec<String> = from.iter().filter(|topic| users.contains(*topic)).cloned().collect();
        let mut selection = Selection::removing(name, (&from, scope), self, topics)?;
        if let Some(named) = self.get(name) {
            selection.warn_of_endings(
                (name, &named.slot.current().module().inspect().description.name),
                self,
                |_| true,
                requester,
            );
        }
        let existing = (!from.is_empty()).then(|| first_of(&from, from.len()));
        let later = selection.changes_patterns().then(|| format!("future topics that match `{scope}`"));
        let named = Vec::from_iter(existing.into_iter().chain(later)).join(", or ");
        let left = future::described("but still covers", name, &selection.patterns(topics));
        let text = if dry_run {
            selection.validate()?;
            format!("{name}: it would no longer judge {named}{left}; nothing was changed")
        } else {
            selection.apply()?;
            selection.confirm(name, (topics, requester))?;
            format!("{name}: it no longer judges {named}{left}")
        };
        Ok(self.result(name, &from, text))
    }

    fn result(&self, name: &str, topics: &[String], text: String) -> Deployed {
        let serves = self.get(name).map(|named| Served::new(&named.slot.current()));
        Deployed { name: name.to_owned(), serves, topics: topics.to_vec(), shadow: None, text }
    }
}

/// Describes the result of a dry run.
fn foreseen((name, module): (&str, &Module), added: &[String], future: &str, topics: &dyn Topics) -> String {
    let mut all = selection::users(name, topics);
    all.extend(added.iter().cloned());
    let judged = Judged { topics: all.len(), normal: Vec::from_iter(all), ..Judged::default() };
    format!(
        "{name}: {} can be deployed, and would judge {judged}{future}; nothing was changed",
        described(module)
    )
}

fn in_use(name: &str, users: &BTreeSet<String>) -> DeployError {
    DeployError::Invalid(format!(
        "topics select the module and would refuse all writes: take it off them with --topics first, name=`{name}`, topics=`{}`",
        first_of(users, users.len())
    ))
}

/// Checks that a name can be an item of a topic's list of rules.
fn check_name(name: &str) -> Result<(), DeployError> {
    let is_legal = |char: char| char.is_ascii_alphanumeric() || "._-".contains(char);
    if (1..=NAME_LEN_MAX).contains(&name.len()) && name.chars().all(is_legal) {
        return Ok(());
    }
    Err(DeployError::Invalid(format!(
        "a name must have 1 to {NAME_LEN_MAX} letters, digits, dots, hyphens or underscores: choose one with --name, name=`{}`",
        name.escape_debug()
    )))
}
