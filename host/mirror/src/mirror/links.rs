//! The resources that all tasks of a mirror share: the two clusters, the fetcher and the producers.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::{Mutex, Notify, Semaphore, watch};
use tokio::time::Instant;
use uuid::Uuid;
use verbatim_wire::exact_producer::Config;

use super::admin::Admin;
use super::config::MirrorConfig;
use super::progress::Board;
use super::target::{Copies, Keeper};
use super::trouble::Halt;
use super::writers::Writers;
use crate::cluster::Cluster;
use crate::fetch::{FetchConfig, Fetcher};

/// The time for which the source may wait for data.
const FETCH_WAIT: Duration = Duration::from_millis(500);
/// Maximum size of an answer of the source, and of one partition in it, in bytes.
const ANSWER_BYTES: usize = 16 * 1024 * 1024;
const PARTITION_BYTES: usize = 4 * 1024 * 1024;
/// Number of partitions that align at the same time. This limits the requests when thousands of partitions
/// start.
const ALIGNING_MAX: usize = 64;

/// The shared resources.
#[derive(Debug)]
pub(super) struct Links {
    pub(super) config: MirrorConfig,
    pub(super) source: Cluster,
    pub(super) target: Cluster,
    pub(super) admin: Admin,
    /// Reads from the source.
    pub(super) from: Fetcher,
    /// Writes to the copies.
    pub(super) to: Vec<Writers>,
    pub(super) board: Board,
    copies: Copies,
    pub(super) aligning: Semaphore,
    /// The time at which the mirror started.
    pub(super) begun: Instant,
    /// Notifies tasks that wait for their next attempt that a broker answers again.
    pub(super) answers_again: Notify,
}

/// A mirrored topic, shared by the tasks of its partitions.
#[derive(Debug)]
pub(super) struct Topic {
    /// Its name at the source.
    pub(super) name: String,
    /// The copy's name at the destination.
    pub(super) copy: String,
    /// Its id when the mirror first saw it; nil if the source does not support topic ids.
    pub(super) id: Uuid,
    is_copy: AtomicBool,
    /// Locked by the partition for which the topic temporarily allows truncation.
    pub(super) rewinding: Mutex<()>,
    halt: watch::Sender<Option<Halt>>,
}

impl Links {
    /// Creates all resources in the current tokio runtime, without connecting yet.
    pub(super) fn new(config: MirrorConfig, board: Board) -> Self {
        let (source, target) = config.clusters();
        let part = (config.buffered_bytes_max / 4).max(1);
        let fetch = FetchConfig {
            wait_max: FETCH_WAIT,
            answer_bytes_max: part.min(ANSWER_BYTES),
            partition_bytes_max: part.min(PARTITION_BYTES),
            buffered_bytes_max: config.buffered_bytes_max.max(1),
            bytes_per_second: config.bytes_per_second,
        };
        let connections = config.connections.max(1);
        let producer = || {
            Writers::start(Config {
                bootstrap: config.target.bootstrap.clone(),
                in_flight_bytes_max: (config.buffered_bytes_max / connections).max(1),
                client: config.target.client.clone(),
                ..Config::new("")
            })
        };
        Self {
            from: Fetcher::start(source.clone(), fetch),
            to: (0..connections).map(|_| producer()).collect(),
            admin: Admin::new(config.target.clone()),
            copies: Copies::default(),
            aligning: Semaphore::new(ALIGNING_MAX),
            begun: Instant::now(),
            answers_again: Notify::new(),
            source,
            target,
            config,
            board,
        }
    }

    /// Returns the interface for maintaining topics at the destination.
    pub(super) fn keeper(&self) -> Keeper<'_> {
        Keeper {
            admin: &self.admin,
            target: &self.target,
            board: &self.board,
            wanted: &self.config.target_config,
            replicas: self.config.replication_factor,
            copies: &self.copies,
        }
    }
}

impl Topic {
    pub(super) fn new(name: &str, copy: &str, id: Uuid) -> Self {
        let (halt, _) = watch::channel(None);
        Self {
            name: name.to_owned(),
            copy: copy.to_owned(),
            id,
            is_copy: AtomicBool::new(false),
            rewinding: Mutex::new(()),
            halt,
        }
    }

    /// Returns the copy's name if it differs from the source's.
    pub(super) fn renamed(&self) -> Option<&str> {
        (self.copy != self.name).then_some(&self.copy)
    }

    /// Returns true if the source's topic is a copy itself. It may then report a leader epoch before it has
    /// the data of this epoch or of earlier ones.
    pub(super) fn is_copy(&self) -> bool {
        self.is_copy.load(Ordering::Relaxed)
    }

    pub(super) fn set_copy(&self, is_copy: bool) {
        self.is_copy.store(is_copy, Ordering::Relaxed);
    }

    /// Stops all partitions of the topic.
    pub(super) fn stop(&self, halt: Halt) {
        self.halt.send_replace(Some(halt));
    }

    /// Waits until the topic is stopped.
    pub(super) async fn stopped(&self) -> Halt {
        let mut halt = self.halt.subscribe();
        loop {
            if let Some(halt) = halt.borrow_and_update().clone() {
                return halt;
            }
            // The sender lives as long as this topic.
            let _ = halt.changed().await;
        }
    }
}
