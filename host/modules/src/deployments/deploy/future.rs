//! The changes of the patterns by which a module covers future topics.
//!
//! It refuses a pattern that looks like a glob, exceeds a limit, or gives its topics a second admission module.

use std::collections::BTreeMap;
use std::sync::Arc;

use verbatim_engine::Module;
use verbatim_protocol::names::first_of;
use verbatim_topics::module_keys;
use verbatim_topics::patterns::{Entry, Expression, Pattern, Patterns, Scope};
use verbatim_topics::properties::{DEFAULT_MODULE, selects};

use super::DeployError;
use crate::deployments::site::Site;
use crate::deployments::topics::{judges, mode_of_future};
use crate::topic_configs::Properties;
use crate::topic_configs::keys::Given;

/// A gateway tries each one on the topics that have no rules.
const PATTERNS_MAX: usize = 1_000;
/// A pattern and its key must fit into a batch of Kafka's default size.
const PATTERN_BYTES_MAX: usize = 384 << 10;

#[derive(Default)]
pub(super) struct Future {
    name: String,
    entries: Vec<Entry>,
    /// The patterns of a deployment.
    added: Vec<Pattern>,
    /// The topics of a removal.
    removed: Scope,
}

impl Future {
    /// Returns the change that keeps the expressions of a deployment. As at a topic, keys that are not given remain.
    /// `rewrites` tells whether the module needs the permission to change the records of a topic with these configs.
    pub(super) fn adding(
        (name, module): (&str, &Module),
        (scope, given): (&Scope, &Given),
        site: &dyn Site,
        rewrites: impl Fn((String, Properties)) -> bool,
    ) -> Result<Self, DeployError> {
        if name == DEFAULT_MODULE {
            return Err(invalid(format!("new topics have {name} anyway: choose another name with --name")));
        }
        if let Some((_, mode)) = mode_of_future(site).filter(|(exact, _)| !judges(module, *exact)) {
            return Err(invalid(format!(
                "the module does not judge {mode} topics, which all future ones are"
            )));
        }
        let kept = site.patterns();
        let last = kept.iter().map(|pattern| pattern.last).max().unwrap_or(0).saturating_add(1);
        let pattern = |topics: &Expression| {
            let earlier = kept.of(name).find(|pattern| pattern.topics == *topics);
            let mut keys = earlier.map(|pattern| pattern.keys.clone()).unwrap_or_default();
            given.apply(&mut keys);
            let mut pattern = Pattern {
                module: name.to_owned(),
                is_rule: module.is_rule(),
                topics: topics.clone(),
                exclude: scope.exclude.iter().filter(|one| one.may_overlap(topics)).cloned().collect(),
                exempt: Vec::new(),
                keys,
                rewrites: false,
                first: earlier.map_or(last, |pattern| pattern.first),
                last,
            };
            check(&pattern, &kept).map_err(|reason| invalid(format!("{reason}, topics=`{topics}`")))?;
            // Only a standalone host both needs this permission and can give it.
            pattern.rewrites = !site.is_in_cluster() && rewrites(pattern.as_topic());
            Ok(pattern)
        };
        let added: Vec<Pattern> = scope.topics.iter().map(pattern).collect::<Result<_, DeployError>>()?;
        let entries = added.iter().map(Pattern::entry).collect();
        Self { name: name.to_owned(), entries, added, removed: Scope::default() }.within_limits(&kept)
    }

    /// Returns the change after which no pattern of a module covers these topics.
    pub(super) fn removing(name: &str, scope: &Scope, kept: &Patterns) -> Result<Self, DeployError> {
        let entries = kept.of(name).filter_map(|pattern| without(pattern, scope)).collect();
        Self { name: name.to_owned(), entries, added: Vec::new(), removed: scope.clone() }.within_limits(kept)
    }

    /// Returns the change that gives patterns other keys.
    pub(super) fn replacing(name: &str, changed: Vec<Pattern>) -> Self {
        Self {
            name: name.to_owned(),
            entries: changed.iter().map(Pattern::entry).collect(),
            added: changed,
            removed: Scope::default(),
        }
    }

    /// Returns a name for the future topics that a changed pattern may share with a kept one, and their keys before and after.
    pub(super) fn overlaps(&self, kept: &Patterns) -> Vec<(String, Properties, Properties)> {
        let excludes =
            |one: &Pattern, other: &Pattern| one.exclude.iter().any(|own| own.contains(&other.topics));
        let pairs = self.added.iter().flat_map(|new| kept.of(&self.name).map(move |old| (old, new)));
        let overlap = |(old, new): (&Pattern, &Pattern)| {
            if old.topics == new.topics {
                return Some((new.as_topic().0, old.keys.clone(), new.keys.clone()));
            }
            let after = old.keys.clone().into_iter().chain(new.keys.clone()).collect();
            (!new.only_watches()
                && old.topics.may_overlap(&new.topics)
                && !excludes(old, new)
                && !excludes(new, old))
            .then(|| {
                (
                    format!("future topics that match both `{}` and `{}`", old.topics, new.topics),
                    old.keys.clone(),
                    after,
                )
            })
        };
        pairs.filter_map(overlap).collect()
    }

    fn within_limits(self, kept: &Patterns) -> Result<Self, DeployError> {
        if !self.added.is_empty() && self.after(kept).iter().count() > PATTERNS_MAX {
            return Err(invalid(format!("at most {PATTERNS_MAX} patterns can be kept: use wider ones")));
        }
        if self
            .entries
            .iter()
            .any(|(_, json)| json.as_ref().is_some_and(|json| json.len() > PATTERN_BYTES_MAX))
        {
            return Err(invalid(format!(
                "a pattern can have at most {PATTERN_BYTES_MAX} bytes with its keys and exceptions: deploy it with a shorter --exclude"
            )));
        }
        Ok(self)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn after(&self, kept: &Patterns) -> Patterns {
        kept.with(&self.entries)
    }

    /// Returns the patterns of a deployment as topics, for its checks.
    pub(super) fn as_topics(&self) -> BTreeMap<String, Properties> {
        self.added.iter().map(Pattern::as_topic).collect()
    }

    /// Returns true for a topic that the command must change, if it was created while the command ran.
    pub(super) fn concerns(&self, topic: &str, properties: &Properties) -> bool {
        self.added.iter().any(|pattern| pattern.covers(topic))
            || self.removed.matches(topic) && selects(properties, &self.name)
    }

    pub(super) fn apply(&self, site: &dyn Site) -> Result<(), String> {
        // At a gateway, a topic may have the module only by a pattern that excludes it from now on. A deployment takes nothing off.
        let kept = site.patterns();
        let loses = |topic: &&String| {
            let had =
                |new: &Pattern| kept.of(&self.name).any(|old| old.topics == new.topics && old.covers(topic));
            self.added.iter().any(|new| !new.covers(topic) && had(new))
        };
        for topic in site.properties().keys().filter(|_| site.forwards()).filter(loses) {
            site.alter(topic, Arc::new(|_| Ok(())), false)?;
        }
        site.keep_patterns(&self.entries)
    }
}

fn check(pattern: &Pattern, kept: &Patterns) -> Result<(), String> {
    // No existing topic would reveal this mistake.
    if let Some(meant) = pattern.topics.as_glob() {
        return Err(format!(
            "a pattern is a regular expression, in which * repeats one character: write `{meant}`"
        ));
    }
    if pattern.exclude.iter().any(|one| one.contains(&pattern.topics)) {
        return Err("--exclude leaves out all topics of the pattern".to_owned());
    }
    let is_rival = |other: &&Pattern| {
        let includes = |wide: &Pattern, narrow: &Pattern| {
            let mut exceptions =
                wide.exclude.iter().chain(wide.exempt.iter().flat_map(|scope| &scope.topics));
            wide.topics.contains(&narrow.topics) && !exceptions.any(|one| one.contains(&narrow.topics))
        };
        !pattern.is_rule
            && !other.is_rule
            && other.module != pattern.module
            && (includes(other, pattern) || includes(pattern, other))
    };
    match kept.iter().find(is_rival) {
        Some(other) => Err(format!(
            "a topic has one admission module, and {} is deployed for {other}: take it off these topics with `verbatim module remove` first",
            other.module
        )),
        None => module_keys::check_limits(&pattern.as_topic().1),
    }
}

/// Returns the record that ends a pattern or exempts the topics from it, unless it covers none of them.
fn without(pattern: &Pattern, scope: &Scope) -> Option<Entry> {
    let is_covered = |one: &&Expression| match one.name() {
        Some(topic) => pattern.covers(topic),
        None => one.may_overlap(&pattern.topics) && !pattern.exclude.iter().any(|own| own.contains(one)),
    };
    let [topics, exclude] =
        [&scope.topics, &scope.exclude].map(|all| Vec::from_iter(all.iter().filter(is_covered).cloned()));
    if exclude.is_empty() && scope.topics.iter().any(|one| one.contains(&pattern.topics)) {
        return Some((pattern.key(), None));
    }
    let exempt = Scope { topics, exclude };
    let mut changed = pattern.clone();
    if exempt.topics.is_empty() || pattern.exempt.contains(&exempt) {
        return None;
    }
    changed.exempt.push(exempt);
    Some(changed.entry())
}

/// Describes the future topics that a module covers, as the end of a result.
pub(super) fn described(verb: &str, name: &str, patterns: &Patterns) -> String {
    let all = Vec::from_iter(patterns.of(name).map(ToString::to_string));
    match all.len() {
        0 => String::new(),
        count => format!(", {verb} future topics that match {}", first_of(&all, count)),
    }
}

fn invalid(text: String) -> DeployError {
    DeployError::Invalid(text)
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn all(texts: &str) -> Vec<Expression> {
        texts.split_whitespace().map(|text| text.to_owned().try_into().unwrap()).collect()
    }

    fn pattern(module: &str, topics: &str, exclude: &str) -> Pattern {
        let module = module.to_owned();
        let topics = all(topics).remove(0);
        let exclude = all(exclude);
        let exempt = Default::default();
        let keys = Default::default();
        Pattern { module, is_rule: false, topics, exclude, exempt, keys, rewrites: false, first: 1, last: 1 }
    }

    #[test]
    fn a_removal_takes_exactly_its_topics_from_each_pattern() {
        let kept =
            Patterns::from_iter([pattern("m", "a.*", "ax"), pattern("m", "b", ""), pattern("m", ".*c", "")]);
        let remove = |topics, exclude| {
            let scope = Scope { topics: all(topics), exclude: all(exclude) };
            let after = Future::removing("m", &scope, &kept).unwrap().after(&kept);
            for topic in ["a", "ab", "abc", "ax", "b", "bc", "d"] {
                let [had, has] = [&kept, &after].map(|patterns| patterns.iter().any(|one| one.covers(topic)));
                assert_eq!(has, had && !scope.matches(topic), "{topic} after {scope}");
            }
            Vec::from_iter(after.iter().map(ToString::to_string)).join("; ")
        };
        assert_eq!(remove(".*", ""), "");
        assert_eq!(remove("a.*", "ax"), "`.*c` except `a.*`; `b`");
        assert_eq!(remove("ab b", ""), "`.*c`; `a.*` except `ax, ab`");
        assert_eq!(remove(".*", "ab"), "`a.*` except `ax, .* (but not ab)`");
        remove("[ab]c?", "b");
    }

    #[test]
    fn two_admission_modules_cannot_have_the_same_topics() {
        let kept = Patterns::from_iter([pattern("m", "a.*", "ax.*")]);
        for (topics, exclude, is_free) in
            [("ab", "", false), (".*", "", false), (".*", "a.*", true), ("ax.*", "", true), ("b.*", "", true)]
        {
            assert_eq!(check(&pattern("other", topics, exclude), &kept).is_ok(), is_free, "{topics}");
        }
    }
}
