//! Keeps the deployed modules equal on all hosts of the cluster.
//!
//! A host writes a module to the topic `__verbatim`. Every host loads it from there, before it serves or as soon as it reads the
//! records, and reports the result in the same topic. Until then, it accepts no write that the module would judge.

mod loader;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use verbatim_engine::Stamp;
use verbatim_topics::deployments::{Distribution, Previous};

pub(crate) use self::loader::Loader;
use super::records::{Deployed, format_mark};
use super::{Cluster, replicas};
use crate::catalogue::patterns::{Entry, Patterns};
use crate::errors::ApiError;

/// The time limit for all running hosts to load a module, which includes its compilation.
const LOAD_MAX: Duration = Duration::from_secs(15 * 60);
/// The interval at which a host looks for hosts that have stopped.
const INTERVAL: Duration = Duration::from_secs(1);

impl Deployed {
    pub(crate) fn previous(&self, name: &str) -> Previous {
        self.records().previous(name)
    }

    pub(crate) fn patterns(&self) -> Patterns {
        self.records().patterns.clone()
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.records().deployments.contains_key(name)
    }

    /// Checks that the module that has judged under a name is the deployed one, if there is one.
    ///
    /// # Errors
    /// Returns a retriable error.
    pub(crate) fn check(&self, name: &str, judged_by: Option<Stamp>) -> Result<(), ApiError> {
        let records = self.records();
        let Some(sha256) = records.deployments.get(name).map(|one| &one.file.sha256) else { return Ok(()) };
        if judged_by.is_some_and(|stamp| stamp.digest.to_string() == *sha256) {
            return Ok(());
        }
        Err(ApiError::storage(format!(
            "this host has not loaded the version of the module that was deployed last: if this lasts, its log shows why, \
             module=`{name}`, sha256=`{sha256}`"
        )))
    }
}

impl Cluster {
    /// Returns a view of the deployed modules.
    pub(crate) fn deployed(&self) -> Deployed {
        self.records.deployed()
    }

    /// Returns the names of the deployed modules that this host has failed to load.
    pub(crate) fn failed_modules(&self) -> BTreeSet<String> {
        self.failed_modules.borrow().clone()
    }

    /// Checks that no host, running or not, is of a release below this level.
    pub(crate) fn check_releases(&self, (level, ability): (u8, &str)) -> Result<(), String> {
        let image = self.member.image();
        let is_earlier =
            |node: &&i32| replicas::is_host(&image, **node) && !image.has_host_level(**node, level);
        match Vec::from_iter(image.brokers.keys().filter(is_earlier)).as_slice() {
            [] => Ok(()),
            nodes => Err(format!(
                "the hosts {nodes:?} run an earlier release, which cannot {ability}: upgrade and start them first, or let them leave"
            )),
        }
    }

    pub(crate) async fn keep_patterns(&self, entries: &[Entry]) -> Result<(), ApiError> {
        self.check_records()?;
        self.records.write_modules(&[&[format_mark()], entries].concat()).await
    }

    /// Records a change of a module, and waits until the running hosts have followed. Returns the stopped ones.
    pub(crate) async fn distribute(&self, name: &str, change: &Distribution) -> Result<Vec<i32>, ApiError> {
        self.check_records()?;
        self.refresh().await?;
        let mut deployed = self.deployed();
        let deadline = Instant::now() + LOAD_MAX;
        let (id, entries) = deployed.records().changing(name, change);
        self.records.write_modules(&entries).await?;
        loop {
            let records = deployed.records();
            let image = self.member.image();
            if records.deployments.get(name).map(|deployment| &deployment.id) != id.as_ref() {
                return Err(ApiError::storage(
                    "another command has changed the module meanwhile: repeat this one",
                ));
            }
            let hosts = image.brokers.keys().copied().filter(|node| replicas::is_host(&image, *node));
            let (running, stopped): (Vec<i32>, Vec<i32>) =
                hosts.partition(|node| replicas::is_running(&image, *node));
            let response = |node: &i32| match (records.report(name, *node), &id) {
                // A confirmation only concerns the topics.
                (Some(report), Some(id)) if report.id == *id => {
                    Some(report.error.filter(|_| !matches!(change, Distribution::Confirm)))
                }
                (None, None) => Some(None),
                _ => None,
            };
            let silent: Vec<i32> = running.iter().copied().filter(|node| response(node).is_none()).collect();
            if silent.is_empty() || Instant::now() > deadline {
                let failed =
                    running.iter().filter_map(|node| Some(format!("host {node}: {}", response(node)??)));
                let silent =
                    silent.iter().map(|node| format!("host {node}: no response; it may need an upgrade"));
                return concluded(failed.chain(silent).collect()).map(|()| stopped);
            }
            deployed.changed(INTERVAL).await;
        }
    }
}

fn concluded(problems: Vec<String>) -> Result<(), ApiError> {
    if problems.is_empty() {
        return Ok(());
    }
    Err(ApiError::storage(format!(
        "the change is recorded, but not all hosts have followed, and these do not lead the copies that the module judges: {}; \
         they try again by themselves, or deploy another version",
        problems.join("; ")
    )))
}
