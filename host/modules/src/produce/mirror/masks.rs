//! Applies the masks of a copy to its own records, by which a verification proves that they are masked.

use verbatim_engine::watch::MODE_KEY;
use verbatim_mirror::direct::Remote;
use verbatim_mirror::verify::Masks;
use verbatim_protocol::clock::now_ms;
use verbatim_topics::module_keys::is_under;
use verbatim_topics::properties::{MODULE, REWRITE, RULES};

use super::DirectAdmission;
use crate::topic_configs::keys::{REDACT, REGISTRY};
use crate::topic_configs::{Properties, protections};

/// With this key, the rule reports only the problems by which data may be readable.
const VERIFICATION: &str = "schema-registry.verification";

impl Masks for DirectAdmission {
    fn only_masks(&self, configs: &Properties) -> Option<Properties> {
        let mut own = Properties::new();
        for (name, property) in [(REDACT, MODULE), (REGISTRY, RULES)] {
            if !protections::masks(configs, name).is_empty() {
                let keys = configs.iter().filter(|(key, _)| is_under(name, key) && !key.ends_with(MODE_KEY));
                own.extend(keys.map(|(key, value)| (key.clone(), value.clone())));
                own.insert(property.to_owned(), name.to_owned());
            }
        }
        // After `redact`, a value need not satisfy its schema.
        if own.contains_key(MODULE) && own.contains_key(RULES) {
            own.insert(format!("{REGISTRY}.check"), "id".to_owned());
        }
        // An invalid record cannot have been masked, and shows as a difference.
        if own.contains_key(RULES) {
            own.insert(format!("{REGISTRY}.invalid"), "drop".to_owned());
            own.insert(VERIFICATION.to_owned(), "running".to_owned());
        }
        (!own.is_empty()).then(|| own.into_iter().chain([(REWRITE.to_owned(), "allow".to_owned())]).collect())
    }

    fn conclude(&self, configs: &mut Properties) {
        configs.entry(VERIFICATION.to_owned()).and_modify(|stage| "ended".clone_into(stage));
    }

    fn doubt(&self, remote: &Remote) -> Option<String> {
        let generation = self.0.modules.get(REGISTRY)?.slot.current();
        let ledger = generation.ledger();
        let is_own =
            |topic: &String| *topic == remote.partition.topic || remote.source_topic.as_ref() == Some(topic);
        ledger
            .problems(now_ms())
            .find(|reported| is_own(&reported.topic))
            .map(|reported| reported.text.clone())
    }
}
