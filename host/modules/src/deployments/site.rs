//! The places to which modules are deployed: a host with the other hosts of its cluster, or the gateways of a cluster.
//!
//! It also has the levels that all of them need for patterns, for watching, and for version 1.1 of the registry's interface.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use verbatim_engine::Module;
use verbatim_topics::deployments::{Distribution, Previous};
use verbatim_topics::patterns::{Entry, Patterns};

use super::in_progress::Requester;
use super::store::StoreError;
pub use crate::topic_configs::Properties;

/// Changes the configs of a topic. It is applied again when the change is made, because others may have changed them meanwhile.
pub type Edit = Arc<dyn Fn(&mut Properties) -> Result<(), String> + Send + Sync>;

/// The level from which on hosts and gateways can do something, and its words for messages.
pub type Ability = (u8, &'static str);
pub(crate) const PATTERNS: Ability = (2, "cover future topics");
pub(crate) const WATCHING: Ability = (3, "watch a module");
pub(crate) const REGISTRY_1_1: Ability = (3, "run rules for version 1.1 of the registry's interface");

/// Each method works like the one of a host's `ModuleUsage`, and may block the thread.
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

    fn topic_name(&self, _: (u64, u64)) -> Option<String> {
        None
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
