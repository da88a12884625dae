//! The keys of modules whose meaning the commands know: modes and masks.
//!
//! It turns `--watch`, `--mask` and `--unmask` into these keys, and takes a module off a topic's configs together with its keys.

use std::collections::BTreeMap;

use verbatim_engine::watch::{WATCH, mode_key};
use verbatim_protocol::topic_properties::rules as items;
use verbatim_topics::module_keys;
use verbatim_topics::properties::{MODULE, RULES, module, rules, selects};

use super::Properties;

/// The bundled modules with masks, by the name in their description.
pub(crate) const REDACT: &str = "redact";
pub(crate) const REGISTRY: &str = "schema-registry";
/// The key with the list of paths that `redact` masks.
pub(crate) const REDACT_PATHS: &str = "redact.mask.json";
pub(crate) const REDACT_INVALID: &str = "redact.json.invalid";
/// The beginning of the keys of `schema-registry`, each of which has a path and its replacement.
pub(crate) const REGISTRY_MASK: &str = "schema-registry.mask.";
/// The key with the list of fields that stay readable. All others are masked.
pub(crate) const REGISTRY_READABLE: &str = "schema-registry.readable";
const AUTO: &str = "auto";
const OFF: &str = "off";

/// What a deployment sets on its topics. Their other keys and masks remain.
#[derive(Clone)]
pub(crate) struct Given {
    pub(crate) keys: Properties,
    /// The paths that are added to the list of `redact` (true), or taken from it.
    listed: BTreeMap<String, bool>,
}

impl Given {
    pub(crate) fn new(
        described: &str,
        keys: &[(String, String)],
        masks: &[(String, String)],
        watch: bool,
    ) -> Result<Self, String> {
        let mut keys =
            Properties::from_iter(keys.iter().map(|(key, value)| (key.clone(), value.trim().to_owned())));
        keys.extend(watch.then(|| (mode_key(described), WATCH.to_owned())));
        let mut listed = BTreeMap::new();
        for (path, replacement) in masks {
            match (described, replacement.as_str()) {
                (REGISTRY, _) => _ = keys.insert(format!("{REGISTRY_MASK}{path}"), replacement.clone()),
                (REDACT, AUTO | OFF) => _ = listed.insert(path.clone(), replacement == AUTO),
                (REDACT, _) => {
                    return Err(format!(
                        "{REDACT} always writes \"***\": leave out the replacement, or use bundled:{REGISTRY}"
                    ));
                }
                _ => {
                    return Err(format!(
                        "--mask and --unmask work with bundled:{REGISTRY} and bundled:{REDACT}"
                    ));
                }
            }
        }
        Ok(Self { keys, listed })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.listed.is_empty()
    }

    pub(crate) fn apply(&self, properties: &mut Properties) {
        properties.extend(self.keys.clone());
        if !self.listed.is_empty() {
            let mut all =
                BTreeMap::from_iter(list(properties, REDACT_PATHS).map(|path| (path.to_owned(), true)));
            all.extend(self.listed.clone());
            all.retain(|_, is_masked| *is_masked);
            properties.remove(REDACT_PATHS);
            properties.extend(
                (!all.is_empty())
                    .then(|| (REDACT_PATHS.to_owned(), Vec::from_iter(all.into_keys()).join(","))),
            );
        }
    }
}

/// Returns true if the module with this name in its description only watches a topic.
pub fn is_watched(properties: &Properties, described: &str) -> bool {
    properties.get(&mode_key(described)).is_some_and(|mode| mode.trim() == WATCH)
}

pub(crate) fn list<'a>(properties: &'a Properties, key: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    properties.get(key).into_iter().flat_map(|list| items(list))
}

/// Returns the paths that a module masks on a topic.
pub(crate) fn masked_paths<'a>(properties: &'a Properties, described: &str) -> Vec<&'a str> {
    match described {
        REDACT => list(properties, REDACT_PATHS).collect(),
        REGISTRY => properties
            .iter()
            .filter(|(_, value)| value.trim() != OFF)
            .filter_map(|(key, _)| key.strip_prefix(REGISTRY_MASK))
            .collect(),
        _ => Vec::new(),
    }
}

/// Returns the only paths that `schema-registry` leaves readable on a topic, if it has such a list.
pub(crate) fn readable_paths<'a>(properties: &'a Properties, described: &str) -> Option<Vec<&'a str>> {
    let value =
        properties.get(REGISTRY_READABLE).filter(|value| described == REGISTRY && value.trim() != OFF);
    value.map(|_| list(properties, REGISTRY_READABLE).collect())
}

/// Takes a module off a topic, with its keys. `names` are the loaded modules.
pub fn deselect(name: &str, names: &BTreeMap<String, String>, properties: &mut Properties) {
    let others = rules(properties).filter(|rule| *rule != name).collect::<Vec<_>>().join(",");
    properties.remove(RULES);
    properties.extend((!others.is_empty()).then(|| (RULES.to_owned(), others)));
    if module(properties) == name {
        properties.remove(MODULE);
    }
    let described = names.get(name).map_or(name, String::as_str);
    // The same rule may be selected under a second name.
    if !names.iter().any(|(other, its)| its == described && selects(properties, other)) {
        for (key, _) in module_keys::read(properties, names, described) {
            properties.remove(&key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(pairs: &[(&str, &str)]) -> Properties {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn a_removal_deletes_only_the_keys_of_its_module() {
        let names = map(&[("retention", "retention"), ("v2", "retention.v2")]);
        let kept = [("retention.ms", "-1"), (MODULE, "v2"), ("retention.v2.key", "a")];
        let mut properties = map(&[&kept[..], &[(RULES, "retention"), ("retention.key", "b")]].concat());
        deselect("retention", &names, &mut properties);
        assert_eq!(properties, map(&kept));
    }
}
