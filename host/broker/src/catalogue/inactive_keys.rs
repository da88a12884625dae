//! Module keys without effect, in topics of the first release.
//!
//! That release lets a topic have the keys of a module before it selects the module. Such a topic keeps accepting
//! writes. As soon as its module reads a key, the key protects the topic like any other.

use std::collections::{BTreeMap, BTreeSet};

use super::{Catalogue, CatalogueError, Snapshot, Topic, module_keys, store};

impl Topic {
    /// Returns the keys that are known to be inactive. While the topic's module is not loaded, it might read any.
    pub(crate) fn known_inactive_keys(&self, names: &BTreeMap<String, String>) -> BTreeSet<String> {
        let is_loaded = names.contains_key(&self.config.module);
        if is_loaded { self.inactive_keys.clone() } else { BTreeSet::new() }
    }

    /// Forgets the inactive keys that were deleted, or that the topic's module reads. `names` contains the loaded
    /// modules.
    pub(crate) fn narrow_inactive_keys(&mut self, names: &BTreeMap<String, String>) {
        let described = names.get(&self.config.module).map_or("", String::as_str);
        let unread: Vec<&str> = module_keys::unread(&self.values, names, described).collect();
        self.inactive_keys.retain(|key| unread.contains(&key.as_str()));
    }
}

impl Catalogue {
    /// Determines at a start which keys are inactive, and warns of them. The result is stored, so that a later start
    /// with a wrong module cannot deactivate a key.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub(crate) fn narrow_inactive_keys(
        &self,
        names: &BTreeMap<String, String>,
    ) -> Result<(), CatalogueError> {
        let _guard = self.write.lock();
        let before = self.snapshot();
        let mut draft = Snapshot::clone(&before);
        for topic in before.topics.values().filter(|topic| !topic.inactive_keys.is_empty()) {
            let mut topic = Topic::clone(topic);
            topic.narrow_inactive_keys(names);
            if let Some(key) = topic.known_inactive_keys(names).first() {
                tracing::warn!(
                    topic = topic.name,
                    key,
                    module = topic.config.module,
                    "a key has no effect, because the topic's module does not read it: select its module with produce.module, or delete it"
                );
            }
            draft.put(topic);
        }
        if draft != *before {
            store(self.io.as_ref(), &self.path, &draft)?;
            self.current.store(draft.into());
        }
        Ok(())
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::catalogue::State;
    use crate::catalogue::stored::candidates;
    use crate::catalogue::topic_config::TopicConfig;
    use crate::catalogue::values::Values;

    #[test]
    fn a_module_with_another_name_decides_about_the_keys_once_it_is_loaded() {
        let values = [("produce.module", "privacy"), ("redact.mask.json", "$.a"), ("later.key", "1")];
        let values: Values = values.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let mut topic = Topic {
            name: "orders".to_owned(),
            id: uuid::Uuid::nil(),
            partitions: 1,
            config: TopicConfig::read(&values).unwrap(),
            inactive_keys: candidates(&values),
            values,
            generation: 0,
            state: State::Live,
        };
        let loaded = |described: &str| BTreeMap::from([("privacy".to_owned(), described.to_owned())]);
        topic.narrow_inactive_keys(&BTreeMap::new());
        assert!(topic.known_inactive_keys(&BTreeMap::new()).is_empty());
        for described in ["redact", "wrong"] {
            topic.narrow_inactive_keys(&loaded(described));
            assert_eq!(topic.known_inactive_keys(&loaded(described)), ["later.key".to_owned()].into());
        }
        assert_eq!(
            topic.unsupported_keys(&loaded("wrong"), "wrong").collect::<Vec<_>>(),
            ["redact.mask.json"]
        );
    }
}
