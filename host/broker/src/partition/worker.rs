//! The state of an append thread.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;

use verbatim_engine::{Judge, Poison, Stamp};
use verbatim_log::Io;

use super::job::Waiting;
use super::judges::Judges;
use super::local::LocalPartition;
use super::produce::Warned;
use super::unfetched::Unfetched;
use crate::catalogue::PartitionId;
use crate::config::FlushPolicy;
use crate::counters::{Counters, ThreadCounters};
use crate::errors::ApiError;

/// Checks that the module that has judged under a name is the one that all hosts of the cluster must have.
pub(crate) type CheckDeployed = dyn Fn(&str, Option<Stamp>) -> Result<(), ApiError> + Send + Sync;

/// The configuration of an append thread.
#[derive(Clone)]
pub(crate) struct Setup {
    pub(crate) counters: Arc<Counters>,
    pub(crate) judges: Arc<dyn Judges>,
    /// Set if this host belongs to a cluster.
    pub(crate) check_deployed: Option<Arc<CheckDeployed>>,
    pub(crate) io: Arc<dyn Io>,
    /// The data folder.
    pub(crate) data: PathBuf,
    pub(crate) node: i32,
    pub(crate) flush: FlushPolicy,
    /// Whether this host belongs to a cluster.
    pub(crate) is_member: bool,
    pub(crate) queue_max: usize,
    pub(crate) inflate_bytes_max: usize,
    pub(crate) exact_batch_bytes_max: usize,
    pub(crate) segment_bytes_min: u32,
    /// The refusals that have been logged.
    pub(crate) warned: Arc<Warned>,
}

/// The state of an append thread.
pub(crate) struct Worker {
    pub(crate) counters: Arc<ThreadCounters>,
    pub(crate) setup: Setup,
    pub(crate) partitions: HashMap<PartitionId, LocalPartition>,
    /// Judges by module name, created on first use.
    pub(crate) judges: HashMap<String, Box<dyn Judge<LocalPartition>>>,
    /// The [revision](Judges::revision) of these names.
    pub(crate) revision: u64,
    /// Requests on which a module failed. All requests for a partition use the same thread, so each thread
    /// has its own table.
    pub(crate) poison: Poison,
    pub(crate) unfetched: Unfetched,
    /// Responses that wait for followers.
    pub(crate) waiting: HashMap<PartitionId, Vec<Waiting>>,
}
