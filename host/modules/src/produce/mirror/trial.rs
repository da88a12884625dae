//! Tries the modules of a direct copy on records of its source, as a deployment does on those of its topic.

use std::cell::RefCell;
use std::collections::BTreeMap;

use bytes::Bytes;
use verbatim_engine::watch::{ENFORCE, for_mirror, mode_key};
use verbatim_topics::TopicKeys;
use verbatim_topics::properties::DEFAULT_MODULE;

use crate::deployments::in_progress::Requester;
use crate::deployments::swap_error::SwapError;
use crate::deployments::trial::Trial;
use crate::produce::other_cluster::Rules;
use crate::topic_configs::keys::is_watched;
use crate::topic_configs::{Properties, protections};
use crate::{Modules, Topics};

/// A topic without modules that has these batches.
struct Source<'a> {
    topic: &'a str,
    batches: &'a [Bytes],
    lines: RefCell<Vec<String>>,
}

/// Returns the warnings about a copy with these rules, and then its notes. Blocks the thread.
pub(super) fn run(modules: &Modules, rules: &Rules, topic: &str, batches: &[Bytes]) -> Vec<String> {
    let source = Source { topic, batches, lines: RefCell::default() };
    let all =
        BTreeMap::from_iter(modules.iter().map(|(name, generation)| (name, generation.module().clone())));
    for (name, module) in
        all.iter().filter(|(name, _)| **name != DEFAULT_MODULE && rules.names().any(|own| own == *name))
    {
        let described = &module.inspect().description.name;
        if is_watched(&rules.properties, described) {
            source.report(watching(described, &rules.properties));
        }
        let names = modules.described_names();
        let trial = Trial {
            name,
            module,
            serving: None,
            bytes: &[],
            names,
            others: all.clone(),
            topics: &source,
            requester: &source,
        };
        match trial.run(&BTreeMap::from([(topic.to_owned(), (*rules.properties).clone())])) {
            // The remedy that follows is one for a deployment.
            Err(SwapError::Suite { failed, .. }) => {
                source.report(format!(
                    "warning: module {name}: {}",
                    failed.split(". ").next().unwrap_or_default()
                ));
            }
            Err(error) => source.report(format!("warning: module {name} could not be tried: {error}")),
            Ok(()) => {}
        }
    }
    let mut lines = source.lines.into_inner();
    lines.sort_by_key(|line| !line.starts_with("warning: "));
    lines.iter().map(|line| for_mirror(line)).collect()
}

fn watching(described: &str, properties: &Properties) -> String {
    let (kind, effect) = match protections::masks(properties, described).is_empty() {
        true => ("note", "refuses nothing"),
        false => ("warning", "the masked fields are copied readable"),
    };
    format!(
        "{kind}: {described} only watches this copy, so {}{effect}: to change that, start the mirror with --target-config {}={ENFORCE}",
        if kind == "note" { "it " } else { "" },
        mode_key(described)
    )
}

impl Topics for Source<'_> {
    fn of_mode(&self, _: &str, _: bool) -> Vec<String> {
        Vec::new()
    }

    fn keys(&self, _: &str, _: &str) -> Vec<TopicKeys> {
        Vec::new()
    }

    fn configs(&self) -> BTreeMap<String, Properties> {
        BTreeMap::from([(self.topic.to_owned(), Properties::new())])
    }

    fn latest_batches(&self, _: &str, _: usize) -> Vec<Bytes> {
        self.batches.to_vec()
    }
}

impl Requester for Source<'_> {
    fn report(&self, step: String) {
        // What a mirror repeats at each start has to matter.
        let matters = !step.starts_with("note: ")
            || step.contains(" only watches ")
            || step.contains("once it is enforced");
        self.lines.borrow_mut().extend(matters.then_some(step));
    }

    fn is_disconnected(&self) -> bool {
        false
    }
}
