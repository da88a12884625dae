//! Names the rules of gateways that a migration without `--live` leaves behind. Makes no request.

use std::collections::{BTreeMap, BTreeSet};

use verbatim_mirror::verify::whole_name;
use verbatim_protocol::names::all_of;
use verbatim_protocol::topic_properties::MODULE;

/// The beginnings of the keys that mask or drop data.
const MASKING: [&str; 4] =
    ["schema-registry.mask.", "schema-registry.readable", "redact.mask.", "redact.drop."];

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct LeftRules<'a> {
    modules: BTreeSet<String>,
    topics: BTreeSet<&'a str>,
    pub(super) has_masks: bool,
}

/// Finds the rules of these topics in the records of gateways: first those of the topics with masks, and then the others.
pub(super) fn on<'a>(records: &[(String, impl AsRef<[u8]>)], topics: &[&'a str]) -> Vec<LeftRules<'a>> {
    let mut by_topic = BTreeMap::<&str, LeftRules<'_>>::new();
    for (key, value) in records {
        let value = String::from_utf8_lossy(value.as_ref());
        let masks = |text: &str| MASKING.iter().any(|start| text.contains(start));
        let (covered, module, has_masks): (Vec<_>, _, _) = match key.splitn(3, '/').collect::<Vec<_>>()[..] {
            ["rule", topic, name] => (named(topics, topic), Some(name), false),
            ["config", topic, MODULE] => (named(topics, topic), Some(&*value), false),
            ["config", topic, key] => (named(topics, topic), None, masks(key) && value != "off"),
            ["pattern", name, expression] => {
                let pattern = whole_name(expression).ok();
                let matching = topics
                    .iter()
                    .filter(|topic| pattern.as_ref().is_some_and(|pattern| pattern.is_match(topic)));
                (matching.copied().collect(), Some(name), masks(&value))
            }
            _ => continue,
        };
        for topic in covered {
            let left = by_topic.entry(topic).or_default();
            left.modules.extend(module.map(str::to_owned));
            left.has_masks |= has_masks;
        }
    }
    let of_kind = |has_masks: bool| {
        let mut all = LeftRules { has_masks, ..LeftRules::default() };
        for (topic, left) in by_topic
            .iter()
            .filter(|(_, left)| left.has_masks == has_masks && (has_masks || !left.modules.is_empty()))
        {
            all.topics.insert(topic);
            all.modules.extend(left.modules.iter().cloned());
        }
        (!all.topics.is_empty()).then_some(all)
    };
    [true, false].into_iter().filter_map(of_kind).collect()
}

fn named<'a>(topics: &[&'a str], name: &str) -> Vec<&'a str> {
    topics.iter().copied().filter(|topic| *topic == name).collect()
}

impl LeftRules<'_> {
    pub(super) fn warning(&self, target: &str) -> String {
        let (what, effect) = if self.has_masks {
            ("masks", "stores the masked fields readable")
        } else {
            ("rules", "judges no records")
        };
        let modules =
            if self.modules.is_empty() { String::new() } else { format!(" ({})", all_of(&self.modules)) };
        format!(
            "the gateways' {what}{modules} on {} stay behind, so that {target} {effect}: before producers move, start gateways there and \
             repeat `verbatim module deploy`, or migrate with --direct --live",
            all_of(&self.topics)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn masks_and_other_rules_of_the_moving_topics_are_named() {
        let records = [
            ("rule/orders/schema-registry", "1"),
            ("config/orders/schema-registry.mask.$.card", "auto"),
            ("config/audit/produce.module", "own"),
            ("rule/staying/json-schema", "2"),
            ("pattern/redact/users-.*", r#"{"keys":{"redact.mask.json":"$.a"}}"#),
        ];
        let found = on(
            &records.map(|(key, value)| (key.to_owned(), value)),
            &["audit", "orders", "plain", "users-eu"],
        );
        let parts = Vec::from_iter(
            found.iter().map(|one| (one.has_masks, Vec::from_iter(one.topics.clone()), one.modules.len())),
        );
        assert_eq!(parts, [(true, vec!["orders", "users-eu"], 2), (false, vec!["audit"], 1)]);
    }
}
