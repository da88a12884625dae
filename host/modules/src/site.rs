//! The places to which modules are deployed: a host with the other hosts of its cluster, or the gateways of a cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use verbatim_broker::patterns::{Entry, Patterns};
use verbatim_broker::{Distribution, ModuleUsage, Previous};
use verbatim_engine::Module;

use crate::in_progress::Requester;
use crate::store::StoreError;

pub type Properties = BTreeMap<String, String>;
/// Changes the configs of a topic. It is applied again when the change is made, because others may have changed them meanwhile.
pub type Edit = Arc<dyn Fn(&mut Properties) -> Result<(), String> + Send + Sync>;

/// The level from which on hosts and gateways can do something, and its words for messages.
pub type Ability = (u8, &'static str);
pub(crate) const PATTERNS: Ability = (2, "cover future topics");
pub(crate) const WATCHING: Ability = (3, "watch a module");
pub(crate) const REGISTRY_1_1: Ability = (3, "run rules for version 1.1 of the registry's interface");

/// Each method works like the one of [`ModuleUsage`], and may block the thread.
pub trait Site {
    fn properties(&self) -> BTreeMap<String, Properties>;
    fn is_in_cluster(&self) -> bool;
    fn is_distributed(&self, name: &str) -> bool;
    fn latest_batches(&self, topic: &str, partitions: usize) -> Vec<Bytes>;
    fn check(
        &self,
        topics: &BTreeMap<String, Properties>,
        name: &str,
        module: &Module,
    ) -> Result<(), (String, String)>;
    fn alter(&self, topic: &str, edit: Edit, validate_only: bool) -> Result<(), String>;
    fn previous(&self, name: &str) -> Result<Previous, StoreError>;
    fn distribute(
        &self,
        name: &str,
        change: Distribution,
        requester: &dyn Requester,
    ) -> Result<(), StoreError>;

    /// Returns true if the batches go on to a broker that checks their sequence numbers. Records may then be changed on any topic,
    /// but never dropped.
    fn forwards(&self) -> bool {
        false
    }

    fn patterns(&self) -> Patterns {
        Patterns::default()
    }

    /// Checks that all hosts or gateways have an ability.
    fn check_releases(&self, _: Ability, _dry_run: bool, _: &dyn Requester) -> Result<(), String> {
        Ok(())
    }

    fn keep_patterns(&self, _: &[Entry]) -> Result<(), String> {
        Err("patterns cannot be kept here".to_owned())
    }
}

impl Site for ModuleUsage {
    fn properties(&self) -> BTreeMap<String, Properties> {
        Self::properties(self)
    }

    fn is_in_cluster(&self) -> bool {
        Self::is_in_cluster(self)
    }

    fn is_distributed(&self, name: &str) -> bool {
        Self::is_distributed(self, name)
    }

    fn latest_batches(&self, topic: &str, partitions: usize) -> Vec<Bytes> {
        Self::latest_batches(self, topic, partitions)
    }

    fn check(
        &self,
        topics: &BTreeMap<String, Properties>,
        name: &str,
        module: &Module,
    ) -> Result<(), (String, String)> {
        Self::check(self, topics, name, &module.inspect().description, module.is_rule())
    }

    fn alter(&self, topic: &str, edit: Edit, validate_only: bool) -> Result<(), String> {
        Self::alter(self, topic, move |properties| edit(properties), validate_only)
    }

    fn patterns(&self) -> Patterns {
        Self::patterns(self)
    }

    fn check_releases(&self, needed: Ability, _: bool, _: &dyn Requester) -> Result<(), String> {
        Self::check_releases(self, needed)
    }

    fn keep_patterns(&self, entries: &[Entry]) -> Result<(), String> {
        Self::keep_patterns(self, entries.to_vec())
    }

    fn previous(&self, name: &str) -> Result<Previous, StoreError> {
        Self::previous(self, name).map_err(of_hosts)
    }

    fn distribute(
        &self,
        name: &str,
        change: Distribution,
        requester: &dyn Requester,
    ) -> Result<(), StoreError> {
        let is_confirmation = matches!(change, Distribution::Confirm);
        requester.report(match is_confirmation {
            true => "waiting for all hosts to apply the changes of topics".to_owned(),
            false => "waiting for all hosts of the cluster".to_owned(),
        });
        let stopped =
            Self::distribute(self, name, change, &|| !requester.is_disconnected()).map_err(of_hosts)?;
        for node in stopped.into_iter().filter(|_| !is_confirmation) {
            requester.report(format!("host {node} is not running, and follows when it starts"));
        }
        Ok(())
    }
}

fn of_hosts(text: String) -> StoreError {
    StoreError::of_topic("change the module on all hosts", "__verbatim", text)
}
