//! Checks the selection of a module before the host has it.

use std::collections::BTreeMap;
use std::sync::Arc;

use verbatim_contract::Description;
use verbatim_engine::{Digest, Failure, Judge};

use super::ModuleUsage;
use super::modules::check_selection;
use crate::partition::{Judges, LocalPartition};

impl ModuleUsage {
    /// Checks whether topics could get these configs if the host had a module or rule with this description under this name.
    /// The modules are not asked to validate their keys.
    ///
    /// # Errors
    /// Returns the first topic that could not, with the reason.
    pub fn check(
        &self,
        properties: &BTreeMap<String, BTreeMap<String, String>>,
        name: &str,
        description: &Description,
        is_rule: bool,
    ) -> Result<(), (String, String)> {
        let Some(others) = self.host.upgrade().map(|topics| Arc::clone(&topics.judges)) else {
            return Ok(());
        };
        let judges =
            WithCandidate { others, name: name.to_owned(), description: description.clone(), is_rule };
        self.of_cluster().all().iter().try_for_each(|topic| {
            let checked =
                properties.get(&topic.name).map_or(Ok(()), |values| check_selection(&judges, topic, values));
            checked.map_err(|error| (topic.name.clone(), error.text))
        })
    }
}

/// The modules that a host would have.
struct WithCandidate {
    others: Arc<dyn Judges>,
    name: String,
    description: Description,
    is_rule: bool,
}

impl Judges for WithCandidate {
    fn knows(&self, module: &str) -> bool {
        module == self.name || self.others.knows(module)
    }

    fn names(&self) -> BTreeMap<String, String> {
        self.others.names().into_iter().chain([(self.name.clone(), self.description.name.clone())]).collect()
    }

    fn judges(&self, module: &str, exact: bool) -> bool {
        let supports = if exact { self.description.supports_exact } else { self.description.supports_normal };
        if module == self.name { supports } else { self.others.judges(module, exact) }
    }

    fn is_rule(&self, module: &str) -> bool {
        if module == self.name { self.is_rule } else { self.others.is_rule(module) }
    }

    fn digest(&self, module: &str) -> Option<Digest> {
        self.others.digest(module)
    }

    fn judge(&self, module: &str) -> Result<Box<dyn Judge<LocalPartition>>, Failure> {
        self.others.judge(module)
    }
}
