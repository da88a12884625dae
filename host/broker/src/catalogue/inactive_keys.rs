//! Module keys without effect, in topics of the first release.
//!
//! That release lets a topic have the keys of a module before it selects the module. Such a topic keeps accepting
//! writes. As soon as its module reads a key, the key protects the topic like any other.

use std::collections::BTreeMap;
use std::sync::PoisonError;

use super::{Catalogue, CatalogueError, Snapshot, Topic, module_keys, store};

impl Topic {
    /// Forgets the inactive keys that were deleted, or that the topic's module reads. `names` contains the loaded
    /// modules.
    pub(crate) fn narrow_inactive_keys(&mut self, names: &BTreeMap<String, String>) {
        let described = names.get(&self.settings.module).map_or("", String::as_str);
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
        let _guard = self.write.lock().unwrap_or_else(PoisonError::into_inner);
        let before = self.snapshot();
        let mut draft = Snapshot::clone(&before);
        for topic in before.topics.values().filter(|topic| !topic.inactive_keys.is_empty()) {
            let mut topic = Topic::clone(topic);
            topic.narrow_inactive_keys(names);
            let module = &topic.settings.module;
            if let Some(key) = topic.inactive_keys.first().filter(|_| names.contains_key(module)) {
                tracing::warn!(
                    topic = topic.name,
                    key,
                    module,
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
