//! Lets a restarted mirror enforce a watched module, and add masks. A direct copy has no host at which an operator could do that.

use verbatim_client::cluster::{Setting, TopicSettings};

use super::{DirectTarget, of_target};
use crate::configs::Change;
use crate::direct::records::Stage;
use crate::mirror::partition_error::PartitionError;

const MODE: &str = ".verbatim.mode";
/// The beginnings of the keys that mask fields, and of those with which an operator answers a problem of that rule.
const CHANGEABLE: [&str; 5] = [
    "schema-registry.mask.",
    "schema-registry.readable",
    "schema-registry.optional.",
    "schema-registry.invalid",
    "schema-registry.unusable",
];

impl DirectTarget {
    /// Stores such keys of `--target-config` for a copy whose state has just been read, and returns them.
    pub(in crate::mirror) async fn tighten(&self, topic: &str) -> Result<Vec<Change>, PartitionError> {
        let store = &self.claims.store;
        let state = store.state(topic).map_err(of_target)?;
        let mut configs = store.held_configs(&state.claim).map_err(of_target)?;
        let changes = self.tightening(|key| configs.value(key));
        if changes.is_empty() || state.stage != Stage::Copy {
            return Ok(Vec::new());
        }
        configs.change(&changes);
        self.check_properties(&configs.properties())?;
        store.put(&state.claim, None, Some(&configs)).await.map_err(of_target)?;
        Ok(changes)
    }

    /// Returns the configs that a copy would have afterwards.
    pub(in crate::mirror) fn tightened(&self, copy: &TopicSettings) -> TopicSettings {
        let changes = self.tightening(|key| copy.value(key));
        let mut copy = copy.clone();
        copy.all.extend(changes.into_iter().map(|(key, value)| (key, Setting::new(value.as_deref(), None))));
        copy
    }

    /// Returns the chosen keys that a copy with these values lacks, and that end no protection.
    fn tightening<'a>(&self, value: impl Fn(&str) -> Option<&'a str>) -> Vec<Change> {
        let changes = self.wanted.iter().filter(|(key, wanted)| match (value(key), wanted.as_str()) {
            (Some("watch"), "enforce") if key.ends_with(MODE) => true,
            (Some(_), "off") => false,
            (found, wanted) => CHANGEABLE.iter().any(|start| key.starts_with(start)) && found != Some(wanted),
        });
        changes.map(|(key, wanted)| (key.clone(), Some(wanted.clone()))).collect()
    }
}
