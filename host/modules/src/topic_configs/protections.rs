//! Names what a module does for a topic, and what a change of its keys would end. Makes no request.

use std::collections::BTreeSet;

use super::Properties;
use super::keys::{REDACT, REDACT_INVALID, REGISTRY, is_watched, list, masked_paths, readable_paths};

/// A text for the operator, and what it does not show, because record keys may be secret.
type Protection<'a> = (String, &'a str);

/// Returns a module's masks and drops on a topic, whether or not it only watches.
pub(crate) fn masks<'a>(properties: &'a Properties, described: &str) -> BTreeSet<Protection<'a>> {
    let mut all = BTreeSet::from_iter(
        masked_paths(properties, described).into_iter().map(|path| (format!("masking {path}"), "")),
    );
    all.extend(
        readable_paths(properties, described)
            .map(|_| ("masking all fields that are not listed".to_owned(), "")),
    );
    if described == REDACT {
        for (key, text) in [
            ("redact.mask.headers", "masking the header"),
            ("redact.drop.headers", "dropping by the header"),
            ("redact.drop.json", "dropping by"),
        ] {
            all.extend(list(properties, key).map(|item| (format!("{text} {item}"), "")));
        }
        for (key, text) in [
            ("redact.mask.keys", "masking by some record keys"),
            ("redact.drop.keys", "dropping by some record keys"),
        ] {
            all.extend(list(properties, key).map(|item| (text.to_owned(), item)));
        }
    }
    all
}

fn in_force<'a>(properties: &'a Properties, described: &str) -> BTreeSet<Protection<'a>> {
    let has = |key, value| list(properties, key).eq([value]);
    let check = match described {
        _ if is_watched(properties, described) => return BTreeSet::new(),
        REDACT if has(REDACT_INVALID, "keep") => None,
        REDACT => Some("keeping out values that are not JSON"),
        REGISTRY if has("schema-registry.check", "id") => None,
        REGISTRY => Some("checking records against their schemas"),
        _ => None,
    };
    let checks = check.into_iter().chain(["refusing writes"]).map(|text| (text.to_owned(), ""));
    checks.chain(masks(properties, described)).collect()
}

/// Describes what a module does with the configs `before`, but not with those `after`.
pub(crate) fn ended(described: &str, before: &Properties, after: &Properties) -> Option<String> {
    let ended = texts(&in_force(before, described) - &in_force(after, described));
    (!ended.is_empty()).then(|| ended.join(", "))
}

pub(crate) fn texts(all: BTreeSet<Protection<'_>>) -> Vec<String> {
    Vec::from_iter(BTreeSet::from_iter(all.into_iter().map(|(text, _)| text)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_protection_that_ends_is_named() {
        let map = |line: &str| {
            Properties::from_iter(
                line.split(' ')
                    .filter_map(|one| one.split_once('='))
                    .map(|(key, value)| (key.to_owned(), value.to_owned())),
            )
        };
        for (module, before, after, expected) in [
            (REDACT, "redact.mask.json=$.a", "redact.mask.json=$.b,$.a", None),
            (REDACT, "redact.mask.json=$.a,$.b", "redact.mask.json=$.b", Some("masking $.a")),
            (
                REDACT,
                "redact.drop.keys=secret",
                "redact.drop.keys=other",
                Some("dropping by some record keys"),
            ),
            (REDACT, "", "redact.json.invalid=keep", Some("keeping out values that are not JSON")),
            (REGISTRY, "schema-registry.mask.$.a=auto", "schema-registry.mask.$.a=0", None),
            (REGISTRY, "schema-registry.mask.$.a=auto", "schema-registry.mask.$.a=off", Some("masking $.a")),
            (REGISTRY, "schema-registry.readable=$.a", "schema-registry.readable=$.a,$.b", None),
            (
                REGISTRY,
                "schema-registry.readable=$.a",
                "schema-registry.readable=off",
                Some("masking all fields that are not listed"),
            ),
            (REGISTRY, "", "schema-registry.check=id", Some("checking records against their schemas")),
            ("own", "", "own.verbatim.mode=watch", Some("refusing writes")),
            ("own", "own.verbatim.mode=watch", "own.verbatim.mode=watch", None),
        ] {
            assert_eq!(ended(module, &map(before), &map(after)).as_deref(), expected, "{before} -> {after}");
        }
    }
}
