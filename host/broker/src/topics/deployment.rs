//! The changes with which a host applies a module to topics and passes it to the other hosts of its cluster.

use std::collections::BTreeMap;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use verbatim_topics::deployments::{Distribution, Previous};

use super::modules::check_selection;
use super::{Change, ModuleUsage, Topics};
use crate::catalogue::patterns::{Entry, Patterns};
use crate::catalogue::values::{ConfigChange, Values};
use crate::cluster::CopyRecord;
use crate::errors::ApiError;

/// The interval at which a thread that waits for other hosts asks whether it should continue.
const ASK_INTERVAL: Duration = Duration::from_millis(100);

const STOPPED: &str = "the host is shutting down";

impl ModuleUsage {
    /// Returns the own configs of all topics by name, in a cluster also those of the copies of other hosts.
    #[must_use]
    pub fn properties(&self) -> BTreeMap<String, BTreeMap<String, String>> {
        let Some(topics) = self.host.upgrade() else { return BTreeMap::new() };
        let snapshot = topics.catalogue.snapshot();
        let own = snapshot.visible().map(|topic| (topic.name.clone(), topic.values.clone()));
        let copies = topics.copies().into_iter().map(|(_, copy)| (copy.name, copy.properties));
        own.chain(copies).collect()
    }

    /// Returns the names of all topics of the cluster that the host has joined, including those that no module judges.
    #[must_use]
    pub fn cluster_topics(&self) -> Vec<String> {
        let image = self.host.upgrade().and_then(|topics| Some(topics.cluster.as_ref()?.member.image()));
        image.iter().flat_map(|image| image.topics()).map(|topic| topic.name.clone()).collect()
    }

    /// Lets `edit` change the current configs of a topic, with the checks of IncrementalAlterConfigs. Blocks the thread.
    ///
    /// # Errors
    /// Returns the reason for which nothing was changed.
    pub fn alter(
        &self,
        topic: &str,
        edit: impl FnOnce(&mut BTreeMap<String, String>) -> Result<(), String> + Send + 'static,
        validate_only: bool,
    ) -> Result<(), String> {
        let name = topic.to_owned();
        let edit = |values: &mut Values| edit(values).map_err(ApiError::config);
        self.wait_for(&|| true, |topics| async move {
            let change = Change { topic: &name, by_mirror: false, validate_only };
            match topics.catalogue.snapshot().topic(&name) {
                Some(_) => topics.alter(change, edit).await,
                None => topics.alter_elsewhere(change, edit).await,
            }
        })
    }

    #[doc(hidden)]
    pub fn patterns(&self) -> Patterns {
        self.host.upgrade().map(|topics| topics.patterns()).unwrap_or_default()
    }

    /// Checks that all hosts of the cluster would apply a pattern.
    #[doc(hidden)]
    pub fn check_releases(&self, needed: (u8, &str)) -> Result<(), String> {
        let cluster = self.host.upgrade().and_then(|topics| topics.cluster.clone());
        cluster.map_or(Ok(()), |cluster| cluster.check_releases(needed))
    }

    /// Changes the patterns of the host, or of all hosts of its cluster. Blocks the thread.
    #[doc(hidden)]
    pub fn keep_patterns(&self, entries: Vec<Entry>) -> Result<(), String> {
        self.wait_for(&|| true, |topics| async move { topics.keep_patterns(&entries).await })
    }

    /// Returns true if the host has joined a cluster.
    #[must_use]
    pub fn is_in_cluster(&self) -> bool {
        self.host.upgrade().is_some_and(|topics| topics.cluster.is_some())
    }

    /// Returns true if all hosts of the cluster must have the same module under this name.
    #[must_use]
    pub fn is_distributed(&self, name: &str) -> bool {
        let cluster = self.host.upgrade().and_then(|topics| topics.cluster.clone());
        cluster.is_some_and(|cluster| cluster.deployed().has(name))
    }

    /// Returns the module that all hosts of the cluster had under this name before the present one. Blocks the thread.
    ///
    /// # Errors
    /// Returns the reason why the records of the cluster cannot be read.
    pub fn previous(&self, name: &str) -> Result<Previous, String> {
        let name = name.to_owned();
        self.wait_for(&|| true, |topics| async move {
            let Some(cluster) = &topics.cluster else { return Ok(Previous::None) };
            cluster.refresh().await.map(|()| cluster.deployed().previous(&name))
        })
    }

    /// Changes the module that all hosts of the cluster have under a name. Each host passes it to
    /// [`Judges::install`](crate::Judges::install) or `uninstall`. Blocks the thread until all running hosts have done so, or
    /// until `is_wanted` returns false. Returns the node ids of the stopped hosts, which do so when they start.
    ///
    /// # Errors
    /// Returns the reason why it was not recorded, or names the hosts that have not followed.
    pub fn distribute(
        &self,
        name: &str,
        change: Distribution,
        is_wanted: &dyn Fn() -> bool,
    ) -> Result<Vec<i32>, String> {
        let name = name.to_owned();
        self.wait_for(is_wanted, |topics| async move {
            match &topics.cluster {
                Some(cluster) => cluster.distribute(&name, &change).await,
                None => Err(ApiError::config("the host has not joined a cluster")),
            }
        })
    }

    /// Runs work in the host's runtime and blocks until it is done. The work is completed even if the wait is abandoned.
    fn wait_for<T: Send + 'static, F: Future<Output = Result<T, ApiError>> + Send + 'static>(
        &self,
        is_wanted: &dyn Fn() -> bool,
        work: impl FnOnce(Arc<Topics>) -> F,
    ) -> Result<T, String> {
        let topics = self.host.upgrade().ok_or(STOPPED)?;
        let runtime = topics.runtime.clone();
        let (done, result) = mpsc::channel();
        let work = work(topics);
        runtime.spawn(async move { done.send(work.await).is_ok() });
        while is_wanted() {
            match result.recv_timeout(ASK_INTERVAL) {
                Ok(result) => return result.map_err(|error| error.text),
                Err(mpsc::RecvTimeoutError::Disconnected) => return Err(STOPPED.to_owned()),
                Err(mpsc::RecvTimeoutError::Timeout) => {}
            }
        }
        Err("the wait was abandoned, but the change continues".to_owned())
    }
}

impl Topics {
    /// Returns the copies of all hosts with their topic ids.
    pub(super) fn copies(&self) -> Vec<(uuid::Uuid, CopyRecord)> {
        let Some(cluster) = &self.cluster else { return Vec::new() };
        cluster.records().keys().filter_map(|id| Some((*id, cluster.copy(*id)?))).collect()
    }

    /// Changes the modules of a copy that only other hosts store. They apply its record.
    async fn alter_elsewhere(
        &self,
        change: Change<'_>,
        edit: impl FnOnce(&mut Values) -> Result<(), ApiError>,
    ) -> Result<(), ApiError> {
        let _locked = self.lock(change.topic).await;
        if let Some(cluster) = &self.cluster {
            cluster.refresh().await?;
        }
        let found =
            self.copies().into_iter().find(|(_, copy)| copy.name == change.topic && copy.stage().is_none());
        let (cluster, (id, mut copy)) =
            self.cluster.as_ref().zip(found).ok_or_else(|| ApiError::unknown_topic(change.topic))?;
        let mut values = copy.properties.clone();
        edit(&mut values)?;
        check_selection(&*self.judges, &copy.topic(id, 0)?, &values)?;
        self.validate_keys(ConfigChange { before: &copy.properties, after: &values }).await?;
        if change.validate_only {
            return Ok(());
        }
        copy.properties = values;
        cluster.store(&[(id, Some(copy))]).await
    }
}
