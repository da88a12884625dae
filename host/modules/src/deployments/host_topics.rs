//! Makes a host the `Topics` and the `Site` of a deployment, by passing each call on to the broker's `ModuleUsage`.

use std::collections::BTreeMap;

use bytes::Bytes;
use verbatim_broker::ModuleUsage;
use verbatim_engine::Module;
use verbatim_topics::deployments::{Distribution, Previous};
use verbatim_topics::patterns::{Entry, Patterns};
use verbatim_topics::{MirrorClient, TopicKeys};

use super::in_progress::Requester;
use super::site::{Ability, Edit, Site};
use super::store::StoreError;
use super::topics::Topics;
use crate::topic_configs::Properties;

impl Topics for ModuleUsage {
    fn of_mode(&self, module: &str, exact: bool) -> Vec<String> {
        self.topics(module, exact)
    }

    fn keys(&self, module: &str, described: &str) -> Vec<TopicKeys> {
        Self::keys(self, module, described)
    }

    fn mirrors(&self, module: &str) -> BTreeMap<MirrorClient, usize> {
        Self::mirrors(self, module)
    }

    fn host(&self) -> Option<&ModuleUsage> {
        Some(self)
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

    fn topic_name(&self, id: (u64, u64)) -> Option<String> {
        Self::topic_name(self, id)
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
