//! Checks and makes the changes of configs with which topics select a module or cease to.
//!
//! It warns of the protections that a change ends, and notices if another command has overwritten the change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use verbatim_engine::Module;
use verbatim_engine::watch::mode_key;
use verbatim_protocol::names::all_of;
use verbatim_topics::deployments::Distribution;
use verbatim_topics::module_keys;
use verbatim_topics::patterns::{Patterns, Scope, select};
use verbatim_topics::properties::{DEFAULT_MODULE, selects};

use super::future::Future;
use super::{DeployError, Deployment};
use crate::deployments::in_service::{distribute, is_distributed};
use crate::deployments::site::{Edit, Site};
use crate::deployments::topics::patterns;
use crate::topic_configs::keys::{Given, REDACT, deselect, is_watched};
use crate::topic_configs::{Properties, protections};
use crate::{Modules, Requester, Swap, SwapError, Topics};

/// The change of several topics, and of the patterns for future ones.
pub(super) struct Selection<'a> {
    site: Option<&'a dyn Site>,
    edit: Edit,
    /// The configs that the topics would have if they were changed now.
    topics: BTreeMap<String, Properties>,
    future: Future,
    /// The keys of the module on one of them.
    keys: Vec<(String, String)>,
}

impl<'a> Selection<'a> {
    /// Returns the change that applies a module to the topics of a deployment. The host and the module have accepted it.
    pub(super) fn adding(
        name: &str,
        module: &Module,
        modules: &Modules,
        deployment: &Deployment<'_>,
        topics: &'a dyn Topics,
    ) -> Result<Self, DeployError> {
        let description = &module.inspect().description;
        let names = modules.described_names();
        let own = |properties: &Properties| module_keys::read(properties, &names, &description.name);
        let given = Given::new(&description.name, &deployment.keys, &deployment.masks, deployment.watch)
            .map_err(DeployError::Invalid)?;
        let accepted = Properties::from_iter(own(&given.keys));
        if let Some(key) = given.keys.keys().find(|key| !accepted.contains_key(*key)) {
            return Err(DeployError::Invalid(format!(
                "--config only sets the keys of this module, which begin with `{}.`, key=`{key}`",
                description.name
            )));
        }
        if deployment.topics.is_empty() && deployment.future.topics.is_empty() && !given.is_empty() {
            return Err(DeployError::Invalid(
                "schemas and other keys belong to topics: name them with --topics".to_owned(),
            ));
        }
        let rewrites = |mut topic: (String, Properties)| {
            // A topic cannot get the permission later, when the module is enforced.
            topic.1.remove(&mode_key(&description.name));
            let swap = Swap {
                name,
                module: deployment.module,
                kafka: false,
                shadow: None,
                dry_run: true,
                force: false,
            };
            modules.try_on(&BTreeMap::from([topic]), &swap, module, (topics, &())).is_err()
        };
        let future = match topics.site().filter(|_| !deployment.future.topics.is_empty()) {
            Some(site) => Future::adding((name, module), (&deployment.future, &given), site, rewrites)?,
            None => Future::default(),
        };
        let selected = name.to_owned();
        let is_rule = module.is_rule();
        let mut selection = Self::of(
            (&deployment.topics, future),
            topics,
            Arc::new(move |properties| {
                given.apply(properties);
                select(&selected, is_rule, properties)
            }),
        )?;
        let checked = selection.checked();
        if let Some(site) = selection.site {
            site.check(&checked, name, module).map_err(|(topic, reason)| invalid(&topic, &reason))?;
        }
        let sets: BTreeMap<_, _> =
            checked.iter().rev().map(|(topic, properties)| (own(properties), topic)).collect();
        for (keys, topic) in sets.into_iter().filter(|(keys, _)| is_rule || !keys.is_empty()) {
            module
                .check_configuration(&keys)
                .map_err(|source| DeployError::Keys { topic: topic.clone(), source })?;
            selection.keys = keys;
        }
        Ok(selection)
    }

    /// Returns the change that takes a module and its keys off these topics, and off the future ones of a scope.
    pub(super) fn removing(
        name: &str,
        (from, scope): (&[String], &Scope),
        modules: &Modules,
        topics: &'a dyn Topics,
    ) -> Result<Self, DeployError> {
        let future = Future::removing(name, scope, &patterns(topics))?;
        let is_unused = from.is_empty() && future.is_empty();
        if is_unused || name == DEFAULT_MODULE {
            let reason =
                if is_unused { "none of these topics selects the module" } else { "topics need this module" };
            return Err(DeployError::Invalid(format!("{reason}, name=`{name}`")));
        }
        let name = name.to_owned();
        let names = modules.described_names();
        Self::of(
            (from, future),
            topics,
            Arc::new(move |properties| {
                deselect(&name, &names, properties);
                Ok(())
            }),
        )
    }

    pub(super) fn of(
        (names, future): (&[String], Future),
        topics: &'a dyn Topics,
        edit: Edit,
    ) -> Result<Self, DeployError> {
        let site = topics.site().filter(|_| !names.is_empty() || !future.is_empty());
        if site.is_none() && !names.is_empty() {
            let text =
                "a direct mirror selects the modules of its copies by --target-config: leave out --topics";
            return Err(DeployError::Invalid(text.to_owned()));
        }
        let all = site.map(Site::properties).unwrap_or_default();
        let edited = |topic: &String| {
            let mut properties =
                all.get(topic).ok_or_else(|| invalid(topic, "there is no such topic"))?.clone();
            edit(&mut properties).map_err(|reason| invalid(topic, &reason))?;
            Ok((topic.clone(), properties))
        };
        let topics = names.iter().map(edited).collect::<Result<_, DeployError>>()?;
        Ok(Self { site, edit, topics, future, keys: Vec::new() })
    }

    /// Returns the configs that the topics would have, with one topic for each new pattern.
    pub(super) fn checked(&self) -> BTreeMap<String, Properties> {
        self.topics.clone().into_iter().chain(self.future.as_topics()).collect()
    }

    /// Refuses to watch a topic that has the module under two names, because these share their keys and so their mode.
    pub(super) fn check_aliases(
        &self,
        (name, described): (&str, &str),
        modules: &Modules,
        topics: &dyn Topics,
    ) -> Result<(), DeployError> {
        let patterns = self.patterns(topics);
        let shares_topics = |other: &String| {
            let mut pairs = patterns.of(name).flat_map(|own| patterns.of(other).map(move |its| (own, its)));
            self.topics.values().any(|after| is_watched(after, described) && selects(after, other))
                || pairs.any(|(own, its)| {
                    (own.only_watches() || its.only_watches()) && own.topics.may_overlap(&its.topics)
                })
        };
        match aliases((name, described), modules).into_iter().find(shares_topics) {
            Some(other) => Err(DeployError::Invalid(format!(
                "these topics also have the module under the name {other}, and both names would share one mode: try a new version with --shadow instead"
            ))),
            None => Ok(()),
        }
    }

    /// Warns of each protection by this module that the change would end, on the topics whose present configs matter.
    pub(super) fn warn_of_endings(
        &self,
        (name, described): (&str, &str),
        modules: &Modules,
        matters: impl Fn(&Properties) -> bool,
        requester: &dyn Requester,
    ) {
        let Some(site) = self.site else { return };
        let others = aliases((name, described), modules);
        let selecting = site
            .properties()
            .into_iter()
            .filter(|(_, before)| selects(before, name) || others.iter().any(|other| selects(before, other)));
        let existing = selecting.filter_map(|(topic, before)| {
            self.topics.get(&topic).map(|after| (topic, before, after.clone()))
        });
        let mut endings = BTreeMap::<_, Vec<_>>::new();
        for (topic, before, after) in
            existing.chain(self.future.overlaps(&site.patterns())).filter(|(_, before, _)| matters(before))
        {
            if let Some(ended) = protections::ended(described, &before, &after) {
                endings
                    .entry((
                        ended,
                        described == REDACT
                            && !is_watched(&after, described)
                            && !protections::masks(&after, REDACT).is_empty(),
                    ))
                    .or_default()
                    .push(topic);
            }
        }
        for ((ended, has_lists), topics) in endings {
            let remedy = if has_lists {
                ". A list in --config replaces the earlier one, and so does that of a later pattern: repeat the items that are to stay"
            } else {
                ""
            };
            requester.report(format!(
                "warning: on {}, this ends what {name} does now: {ended}{remedy}",
                all_of(&topics)
            ));
        }
    }

    pub(super) fn changes_patterns(&self) -> bool {
        !self.future.is_empty()
    }

    /// Returns the patterns after the change.
    pub(super) fn patterns(&self, topics: &dyn Topics) -> Patterns {
        self.future.after(&patterns(topics))
    }

    /// Returns the keys of one of the topics.
    pub(super) fn keys(&self) -> Vec<(String, String)> {
        self.keys.clone()
    }

    /// Returns true unless all topics have these configs already.
    pub(super) fn changes_configs(&self) -> bool {
        let all = self.site.map(Site::properties).unwrap_or_default();
        self.topics.iter().any(|(topic, properties)| all.get(topic) != Some(properties))
    }

    /// Validates the change of all topics, and then makes it.
    pub(super) fn apply(&mut self) -> Result<(), DeployError> {
        self.validate()?;
        if let Some(site) = self.site.filter(|_| self.changes_patterns()) {
            self.future.apply(site).map_err(DeployError::Patterns)?;
            // From now on, new topics get the patterns. Others may have been created since the command began.
            let all = site.properties().into_iter();
            self.topics.extend(all.filter(|(topic, properties)| self.future.concerns(topic, properties)));
        }
        self.alter(false)
    }

    pub(super) fn validate(&self) -> Result<(), DeployError> {
        self.alter(true)
    }

    fn alter(&self, validate_only: bool) -> Result<(), DeployError> {
        let Some(site) = self.site else { return Ok(()) };
        for (place, topic) in self.topics.keys().enumerate() {
            let changed = if validate_only { 0 } else { place };
            let edit = Arc::clone(&self.edit);
            let altered = site.alter(topic, edit, validate_only);
            altered.map_err(|reason| DeployError::Topic { topic: topic.clone(), reason, changed })?;
        }
        Ok(())
    }

    /// Waits until all hosts of a cluster have applied the change, and checks that none has overwritten it.
    pub(super) fn confirm(
        &self,
        name: &str,
        (topics, requester): (&dyn Topics, &dyn Requester),
    ) -> Result<(), DeployError> {
        let Some(site) = self.site.filter(|_| is_distributed(name, topics)) else { return Ok(()) };
        distribute(name, Distribution::Confirm, (topics, requester)).map_err(SwapError::from)?;
        let kept = site.patterns();
        if self.future.after(&kept) != kept {
            return Err(DeployError::Patterns(
                "another command has changed them at the same time".to_owned(),
            ));
        }
        let is_undone = |properties: &Properties| {
            let mut edited = properties.clone();
            (self.edit)(&mut edited).is_err() || edited != *properties
        };
        let all = site.properties();
        let undone: Vec<&String> =
            self.topics.keys().filter(|topic| all.get(*topic).is_some_and(is_undone)).collect();
        undone.first().map_or(Ok(()), |topic| {
            Err(DeployError::Topic {
                topic: (*topic).clone(),
                reason: "another command has changed the topic at the same time".to_owned(),
                changed: self.topics.len().saturating_sub(undone.len()),
            })
        })
    }
}

/// Returns the topics that select a module, in a cluster also those of other hosts.
pub(super) fn users(name: &str, topics: &dyn Topics) -> BTreeSet<String> {
    let all = topics.site().map(Site::properties).unwrap_or_default();
    let users = all.into_iter().filter(|(_, properties)| selects(properties, name)).map(|(topic, _)| topic);
    users.chain(topics.of_mode(name, true)).collect()
}

/// Returns the other names under which a module is in service.
fn aliases((name, described): (&str, &str), modules: &Modules) -> Vec<String> {
    modules
        .described_names()
        .into_iter()
        .filter(|(other, its)| other != name && its == described)
        .map(|(other, _)| other)
        .collect()
}

fn invalid(topic: &str, reason: &str) -> DeployError {
    DeployError::Invalid(format!("topic {topic}: {reason}"))
}
