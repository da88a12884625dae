//! The truth about a topic name: where it belongs, and what its users have made it.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::applications::{GROUP, reader};
use crate::kafka::configs::DEFAULTS;
use crate::kafka::{Both, Cluster, Partition, Side};
use crate::system::{Ms, now};

pub(crate) struct Ledger {
    pub(crate) created: Ms,
    /// The cluster of its last promotion, or else of its creation.
    pub(crate) home: Side,
    /// The cluster to which applications connect.
    pub(crate) used_at: Side,
    pub(crate) promotion: Option<Promotion>,
    /// The winning proposal in each state topic.
    pub(crate) states: Both<Option<State>>,
    /// The time of the last change at the cluster that the operator wants to leave.
    pub(crate) changed: Ms,
    pub(crate) edits: BTreeMap<Property, Vec<Edit>>,
}

#[derive(Clone, Copy)]
pub(crate) struct Promotion {
    pub(crate) at: Ms,
    /// The time after which its command may have missed a change at the source.
    pub(crate) look: Ms,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Property {
    Config(String),
    Offset(i32),
    Partitions,
    /// The ACL of a [`reader`].
    Reader,
}

pub(crate) struct Edit {
    pub(crate) at: Ms,
    pub(crate) side: Side,
    value: Option<String>,
}

/// The parts of a copy's state that the oracles need.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct State {
    pub(crate) step: u64,
    pub(crate) stage: Stage,
    #[serde(skip)]
    pub(crate) key: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Stage {
    Vacant,
    Copy,
    Sealed,
    Promoted { ends: Vec<i64>, is_complete: bool },
    Aborted,
}

impl Property {
    pub(crate) fn read(&self, cluster: &Cluster, name: &str) -> Option<String> {
        let topic = cluster.topics.get(name)?;
        match self {
            // A copy gets an override where brokers hide their default.
            Self::Config(key) => {
                topic.configs.get(key).filter(|value| !DEFAULTS.contains(&(key, value))).cloned()
            }
            Self::Offset(index) => Some(cluster.committed(GROUP, &Partition::new(name, *index))?.to_string()),
            Self::Partitions => Some(topic.partitions().to_string()),
            Self::Reader => cluster.acls.contains(&reader(name)).then(|| "allowed".to_owned()),
        }
    }
}

impl Ledger {
    pub(crate) fn new(side: Side) -> Self {
        let promotion = Default::default();
        let states = Default::default();
        let edits = Default::default();
        Self { created: now(), changed: now(), home: side, used_at: side, promotion, states, edits }
    }

    pub(crate) fn stage(&self, side: Side) -> &Stage {
        self.states[side].as_ref().map_or(&Stage::Vacant, |state| &state.stage)
    }

    pub(crate) fn is_complete_at(&self, side: Side) -> bool {
        self.home == side && matches!(self.stage(side), Stage::Promoted { is_complete: true, .. })
    }

    pub(crate) fn edit(&mut self, property: Property, value: Option<String>) {
        self.edits.entry(property).or_default().push(Edit { at: now(), side: self.used_at, value });
    }

    /// Returns the values that a property may have at home, if changes elsewhere from this time on may be missing.
    pub(crate) fn expected(&self, property: &Property, look: Ms) -> Vec<Option<String>> {
        let mut values = vec![None];
        for edit in self.edits.get(property).into_iter().flatten() {
            if edit.at <= look || edit.side == self.home {
                values.clear();
            }
            values.push(edit.value.clone());
        }
        values
    }
}
