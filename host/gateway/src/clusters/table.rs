//! The rules and ports that gateways share, in format 1, or in format 2 while there are patterns. A gateway skips keys that it does not know,
//! and reports the *level* of the records that it understands.
//!
//! | key | value |
//! |---|---|
//! | `format` | the format that a gateway must know to forward writes; 1 if there is none |
//! | `module/..`, `module-piece/..` | a deployment and its file, as [hosts](ModuleRecords) store them |
//! | `pattern/NAME/EXPRESSION` | a pattern for future topics, as hosts store it; a topic's own rules and keys come first |
//! | `rule/TOPIC/NAME` | a number by which the rules of the topic are sorted |
//! | `config/TOPIC/KEY` | the text of another config: `produce.module`, or the key of a module |
//! | `slot/SLOT` | the id of the broker in this slot |
//! | `gateway/ID/REVISION` | the [`Report`] of a gateway that applies this revision |
//!
//! Each rule and key has a record of its own, so that commands for different modules cannot undo each other.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use uuid::Uuid;
use verbatim_modules::site::Properties;
use verbatim_switch::{Entry, Settings};
use verbatim_topics::deployments::ModuleRecords;
use verbatim_topics::properties::{RULES, rules};

/// The level that this release reports. Level 3 has the records of format 2, and knows the key with the mode of a module.
pub(crate) const LEVEL: u32 = 3;

/// The id of the broker in each slot.
pub(crate) type Slots = BTreeMap<u16, i32>;

#[derive(Debug, Default)]
pub(crate) struct Table {
    pub(crate) modules: ModuleRecords,
    values: BTreeMap<String, Bytes>,
    /// The offset after the last record that changes how writes are judged.
    pub(crate) revision: i64,
    pub(crate) changes: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Report {
    /// Names the gateway in messages.
    pub(crate) address: String,
    /// The deployed modules that it does not have in service.
    pub(crate) missing: BTreeMap<String, Missing>,
    /// Its [`LEVEL`]; 0 for format 1.
    #[serde(default)]
    pub(crate) format: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Missing {
    Loading,
    Failed(String),
}

/// A report as it is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Registration {
    pub(crate) gateway: Uuid,
    pub(crate) revision: i64,
    pub(crate) report: Report,
}

impl Registration {
    pub(crate) fn deleted(&self) -> Entry {
        (format!("gateway/{}/{}", self.gateway, self.revision), None)
    }
}

impl Table {
    pub(crate) fn new(Settings { changes, revision, records }: Settings) -> Self {
        let mut table = Self { revision, changes, ..Self::default() };
        records.into_iter().for_each(|(key, value)| table.apply((key, Some(value))));
        table
    }

    fn apply(&mut self, (key, value): Entry) {
        match (key.split('/').next().unwrap_or_default(), value) {
            ("module" | "module-piece" | "pattern", value) => self.modules.apply((key, value)),
            (_, Some(value)) => drop(self.values.insert(key, value)),
            (_, None) => drop(self.values.remove(&key)),
        }
    }

    pub(crate) fn has_known_format(&self) -> bool {
        self.values.get("format").is_none_or(|format| format == "1" || format == "2")
            && self.modules.patterns.unreadable().is_none()
    }

    /// Returns the records whose keys have this beginning, without it.
    fn under<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, String)> {
        let following = self.values.range(prefix.to_owned()..);
        following.map_while(move |(key, value)| {
            Some((key.strip_prefix(prefix)?, String::from_utf8_lossy(value).into_owned()))
        })
    }

    /// Returns the topics with records, and their configs as a host would have them, without those of patterns.
    pub(crate) fn topics(&self) -> BTreeMap<String, Properties> {
        let mut topics = BTreeMap::new();
        for (topic, _) in
            self.under("rule/").chain(self.under("config/")).filter_map(|(key, _)| key.split_once('/'))
        {
            topics.entry(topic.to_owned()).or_insert_with(|| self.properties(topic));
        }
        topics
    }

    pub(crate) fn properties(&self, topic: &str) -> Properties {
        let of_rules = format!("rule/{topic}/");
        let of_configs = format!("config/{topic}/");
        let mut rules =
            Vec::from_iter(self.under(&of_rules).map(|(name, place)| (place.parse::<i64>().ok(), name)));
        rules.sort_unstable();
        let rules = Vec::from_iter(rules.into_iter().map(|(_, name)| name)).join(",");
        let rules = (!rules.is_empty()).then_some((RULES, rules));
        self.under(&of_configs).chain(rules).map(|(key, value)| (key.to_owned(), value)).collect()
    }

    /// Returns the records that give a topic these configs. New rules follow the others.
    pub(crate) fn changing(&self, topic: &str, after: &Properties) -> Vec<Entry> {
        let of_rules = format!("rule/{topic}/");
        let places: BTreeMap<&str, i64> =
            self.under(&of_rules).filter_map(|(name, place)| Some((name, place.parse().ok()?))).collect();
        // After a switch, the revision can be below the places that another cluster has given.
        let next = places.values().map(|place| place.saturating_add(1)).fold(self.revision, i64::max);
        let records = |properties: &Properties| {
            let rules = rules(properties).zip(0..).map(|(name, index)| {
                let place = places.get(name).copied().unwrap_or(next.saturating_add(index));
                (format!("{of_rules}{name}"), place.to_string())
            });
            let configs = properties.iter().filter(|(key, _)| *key != RULES);
            rules
                .chain(configs.map(|(key, value)| (format!("config/{topic}/{key}"), value.clone())))
                .collect()
        };
        difference(records(&self.properties(topic)), records(after))
    }

    /// Returns the configs of a topic with those of the patterns.
    pub(crate) fn covered(&self, topic: &str) -> Properties {
        let mut properties = self.properties(topic);
        // The rules refuse the writes to a topic with two admission modules, and commands must be able to correct that.
        _ = self.modules.patterns.cover(topic, &mut properties);
        properties
    }

    /// Returns the records that change patterns. While there are any, gateways that would skip them must forward no writes.
    pub(crate) fn changing_patterns(&self, entries: &[Entry]) -> Vec<Entry> {
        match self.modules.patterns.with(entries).is_empty() {
            true => [entries, &[("format".to_owned(), None)]].concat(),
            false => [&[("format".to_owned(), Some("2".into()))], entries].concat(),
        }
    }

    pub(crate) fn slots(&self) -> Slots {
        self.under("slot/").filter_map(|(slot, id)| Some((slot.parse().ok()?, id.parse().ok()?))).collect()
    }

    pub(crate) fn changing_slots(&self, after: &Slots) -> Vec<Entry> {
        let records =
            |slots: &Slots| slots.iter().map(|(slot, id)| (format!("slot/{slot}"), id.to_string())).collect();
        difference(records(&self.slots()), records(after))
    }

    pub(crate) fn registrations(&self) -> impl Iterator<Item = Registration> {
        self.under("gateway/").filter_map(|(key, report)| {
            let (gateway, revision) = key.split_once('/')?;
            let report = serde_json::from_str(&report).unwrap_or_default();
            Some(Registration { gateway: gateway.parse().ok()?, revision: revision.parse().ok()?, report })
        })
    }
}

fn difference(mut before: BTreeMap<String, String>, mut after: BTreeMap<String, String>) -> Vec<Entry> {
    after.retain(|key, value| before.remove(key).as_ref() != Some(value));
    let stored = after.into_iter().map(|(key, value)| (key, Some(value.into())));
    stored.chain(before.into_keys().map(|key| (key, None))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(pairs: &[(&str, &str)]) -> Properties {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    fn write(table: &mut Table, entries: Vec<Entry>) {
        entries.into_iter().for_each(|entry| table.apply(entry));
        table.revision += 1;
    }

    #[test]
    fn a_late_command_keeps_the_rule_of_another_one() {
        let mut table = Table::default();
        let first = table.changing("t", &map(&[(RULES, "z"), ("z.key", "1")]));
        write(&mut table, first);
        let late = table.changing("t", &Properties::new());
        let second = table.changing("t", &map(&[(RULES, "z,a"), ("z.key", "1"), ("a.x/y", "")]));
        write(&mut table, second);
        assert_eq!(table.properties("t"), map(&[(RULES, "z,a"), ("z.key", "1"), ("a.x/y", "")]));
        write(&mut table, late);
        assert_eq!(table.topics(), BTreeMap::from([("t".to_owned(), map(&[(RULES, "a"), ("a.x/y", "")]))]));
    }

    #[test]
    fn the_kept_records_are_read_whole() {
        let mut table = Table::default();
        let lines = include_str!("../../../../tests/kept/gateway-1.txt")
            .lines()
            .filter_map(|line| line.split_once(' '));
        write(&mut table, lines.map(|(key, value)| (key.to_owned(), Some(value.into()))).collect());
        assert_eq!(table.properties("orders"), map(&[(RULES, "has-id,a"), ("has-id.field", "order")]));
        assert_eq!(table.slots(), Slots::from([(1, 1001)]));
        let file =
            table.modules.deployments.get("has-id").and_then(|one| table.modules.bytes("has-id", &one.file));
        assert_eq!(file.as_deref(), Some(&b"module"[..]));
        let missing = Vec::from_iter(table.registrations().flat_map(|one| one.report.missing.into_values()));
        assert_eq!(missing, [Missing::Loading, Missing::Failed("too large".to_owned())]);
        assert!(table.has_known_format());
        write(&mut table, vec![("format".to_owned(), Some("3".into()))]);
        assert!(!table.has_known_format());
    }

    #[test]
    fn the_kept_patterns_are_read_whole_and_need_their_format() {
        let lines = include_str!("../../../../tests/kept/gateway-2.txt")
            .lines()
            .filter_map(|line| line.split_once(' '));
        let mut table = Table::default();
        write(&mut table, lines.map(|(key, value)| (key.to_owned(), Some(value.into()))).collect());
        let covered = table.covered("orders.new");
        assert_eq!(covered, map(&[(RULES, "own,suffix,has-id"), ("suffix.suffix", "!")]));
        assert!(["orders.raw", "orders.old", "other"].iter().all(|topic| table.covered(topic).is_empty()));
        assert!(table.has_known_format() && table.registrations().map(|one| one.report.format).eq([2]));
        let own = table.changing("orders.new", &covered);
        let ends = table.modules.patterns.iter();
        let ends = table.changing_patterns(&Vec::from_iter(ends.map(|pattern| (pattern.key(), None))));
        write(&mut table, [own, ends].concat());
        assert!(table.properties("orders.new") == covered && !table.values.contains_key("format"));
        write(&mut table, vec![("pattern/a/b".to_owned(), Some("{}".into()))]);
        assert!(!table.has_known_format());
    }
}
