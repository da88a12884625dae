//! Decides which watched modules a write may bypass while they are not loaded. Enforced ones are never bypassed.

use std::collections::{BTreeMap, BTreeSet};

use verbatim_engine::watch::MODE_KEY;
use verbatim_modules::gateway::{deselect, is_watched};
use verbatim_modules::site::Properties;
use verbatim_topics::properties::{module, rules};

/// Takes the `missing` modules that only watch off a topic. `names` has the described name of each loaded module.
pub(super) fn skip_watched(
    missing: &BTreeSet<String>,
    names: &BTreeMap<String, String>,
    properties: &mut Properties,
) {
    let selected = rules(properties).chain([module(properties)]).map(str::to_owned);
    let (absent, present): (Vec<String>, Vec<String>) = selected.partition(|name| missing.contains(name));
    let is_loaded = |described: &str| present.iter().any(|name| names.get(name).unwrap_or(name) == described);
    let with_mode = properties.keys().filter_map(|key| key.strip_suffix(MODE_KEY)?.strip_suffix('.'));
    let watching = with_mode.filter(|described| is_watched(properties, described) && !is_loaded(described));
    let skipped = certainly_watching(absent, watching.map(str::to_owned).collect());
    skipped.keys().for_each(|name| deselect(name, &skipped, properties));
}

/// Pairs the deployed names of absent modules with the described names that watch.
///
/// A mode is stored under the described name, which only a loaded module can tell. A deployment leaves no keys without a
/// module, so all absent modules watch if there is a mode for each. Otherwise only equal names are certain.
fn certainly_watching(absent: Vec<String>, watching: Vec<String>) -> BTreeMap<String, String> {
    if absent.len() == watching.len() {
        return absent.into_iter().zip(watching).collect();
    }
    absent.into_iter().filter(|name| watching.contains(name)).map(|name| (name.clone(), name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(text: &str) -> Properties {
        let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
        pairs.map(|(key, value)| (key.into(), value.into())).collect()
    }

    #[test]
    fn only_watched_modules_may_be_missing() {
        let renamed = "produce.rules=trial,strict suffix.verbatim.mode=watch suffix.suffix=! has-id.field=id";
        let named = "produce.rules=suffix,strict suffix.verbatim.mode=watch has-id.field=id";
        let enforced = "produce.rules=trial suffix.verbatim.mode=enforce";
        let both_watch = "produce.rules=trial,strict suffix.verbatim.mode=watch has-id.verbatim.mode=watch";
        let only_strict = "produce.rules=strict has-id.field=id";
        // The configs, the missing modules, and the configs that remain.
        let cases = [
            (renamed, "trial", only_strict),
            (renamed, "strict", renamed),
            (renamed, "trial,strict", renamed),
            (renamed, "other", renamed),
            (named, "suffix,strict", only_strict),
            (enforced, "trial", enforced),
            (both_watch, "trial,strict", ""),
        ];
        for (configs, missing, left) in cases {
            let missing = BTreeSet::from_iter(missing.split(',').map(str::to_owned));
            let mut names = map("trial=suffix strict=has-id");
            names.retain(|name, _| !missing.contains(name));
            let mut properties = map(configs);
            skip_watched(&missing, &names, &mut properties);
            assert_eq!(properties, map(left), "{configs} without {missing:?}");
        }
    }
}
