//! The changes with which a host applies a module to topics and passes it to the other hosts of its cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use super::{Change, Choosing, Topics};
use crate::catalogue::module_keys;
use crate::catalogue::settings::{self, Settings, Values};
use crate::cluster::CopyRecord;
use crate::errors::ApiError;

/// The interval at which a thread that waits for other hosts asks whether it should continue.
const ASK_INTERVAL: Duration = Duration::from_millis(100);

const STOPPED: &str = "the host is shutting down";

impl Choosing {
    /// Returns the own properties of all topics by name, in a cluster also those of the copies of other hosts.
    #[must_use]
    pub fn properties(&self) -> BTreeMap<String, BTreeMap<String, String>> {
        let Some(topics) = self.0.upgrade() else { return BTreeMap::new() };
        let snapshot = topics.catalogue.snapshot();
        let own = snapshot.visible().map(|topic| (topic.name.clone(), topic.values.clone()));
        let copies = topics.copies().into_iter().map(|(_, copy)| (copy.name, copy.properties));
        own.chain(copies).collect()
    }

    /// Sets properties of a topic, and deletes those without a value, as IncrementalAlterConfigs does. Blocks the thread.
    ///
    /// # Errors
    /// Returns the reason for which nothing was changed.
    pub fn alter(
        &self,
        topic: &str,
        changes: Vec<(String, Option<String>)>,
        validate_only: bool,
    ) -> Result<(), String> {
        let name = topic.to_owned();
        let edit = move |values: &mut Values| {
            for (key, value) in changes {
                match value {
                    Some(value) => values.insert(key, value.trim().to_owned()),
                    None => values.remove(&key),
                };
            }
            Ok(())
        };
        self.wait_for(&|| true, |topics| async move {
            let change = Change { topic: &name, by_mirror: false, validate_only };
            match topics.catalogue.snapshot().topic(&name) {
                Some(_) => topics.alter(change, edit).await,
                None => topics.alter_elsewhere(change, edit).await,
            }
        })
    }

    /// Returns true if the host has joined a cluster.
    #[must_use]
    pub fn is_in_cluster(&self) -> bool {
        self.0.upgrade().is_some_and(|topics| topics.cluster.is_some())
    }

    /// Returns true if all hosts of the cluster must have the same module under this name.
    #[must_use]
    pub fn is_distributed(&self, name: &str) -> bool {
        let cluster = self.0.upgrade().and_then(|topics| topics.cluster.clone());
        cluster.is_some_and(|cluster| cluster.deployed().has(name))
    }

    /// Makes this module the one that all hosts of the cluster have under a name, or withdraws the name. Each host passes it to
    /// [`Judges::install`](crate::Judges::install) or `uninstall`. Blocks the thread until all running hosts have done so, or
    /// until `is_wanted` returns false. Returns the node ids of the stopped hosts, which do so when they start.
    ///
    /// # Errors
    /// Returns the reason why it was not recorded, or names the hosts that have not followed.
    pub fn distribute(
        &self,
        name: &str,
        module: Option<&[u8]>,
        is_wanted: &dyn Fn() -> bool,
    ) -> Result<Vec<i32>, String> {
        let (name, module) = (name.to_owned(), module.map(<[u8]>::to_vec));
        self.wait_for(is_wanted, |topics| async move {
            match &topics.cluster {
                Some(cluster) => cluster.distribute(&name, module.as_deref()).await,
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
        let topics = self.0.upgrade().ok_or(STOPPED)?;
        let (runtime, (done, result)) = (topics.runtime.clone(), mpsc::channel());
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
    fn copies(&self) -> Vec<(uuid::Uuid, CopyRecord)> {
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
        let found =
            self.copies().into_iter().find(|(_, copy)| copy.name == change.topic && copy.stage().is_none());
        let (cluster, (id, mut copy)) =
            self.cluster.as_ref().zip(found).ok_or_else(|| ApiError::unknown_topic(change.topic))?;
        let mut values = copy.properties.clone();
        edit(&mut values)?;
        let both = (&copy.properties, &values);
        module_keys::check_change(&self.judges.names(), both, &BTreeSet::new(), false)?;
        settings::check_lengths(both)?;
        self.check_selected(&Settings::read(&copy.properties)?, &Settings::read(&values)?)?;
        self.validate_keys(both).await?;
        if change.validate_only {
            return Ok(());
        }
        copy.properties = values;
        cluster.store(&[(id, Some(copy))]).await
    }
}
