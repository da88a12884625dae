//! The host's own section: identity, resources, and the mirrors that write to it.

use std::path::Path;

use serde::Serialize;
use verbatim_monitor::{Listed, Problem, Section};
use verbatim_topics::MirrorClient;

use super::super::{health, process};
use crate::catalogue::patterns::Pattern;
use crate::counters::cells::Cell as _;
use crate::host;
use crate::partition::PartitionView;

/// The maximum number of listed mirrors.
const WRITERS_MAX: usize = 20;
const PATTERNS_MAX: usize = 200;
/// A part of this size of a resource counts as nearly exhausted.
const SCARCE_PERCENT: u64 = 5;

#[derive(Serialize)]
struct Host {
    state: &'static str,
    /// The address that clients connect to.
    address: String,
    cluster_id: String,
    node_id: i32,
    data: String,
    started_ms: u64,
    connections: u64,
    topics: usize,
    partitions: usize,
    data_bytes: u64,
    disk_free_bytes: Option<u64>,
    disk_bytes: Option<u64>,
    memory_bytes: Option<u64>,
    open_files: Option<u64>,
    open_files_max: Option<u64>,
    /// The clients that recently wrote to exact topics, including the mirrors inside this host.
    writers: Listed<Writer>,
    patterns: Listed<serde_json::Value>,
}

#[derive(Serialize)]
struct Writer {
    client_id: String,
    address: String,
    topics: usize,
}

pub(super) fn section(running: &host::Host, partitions: &[PartitionView]) -> serde_json::Result<Section> {
    let snapshot = running.catalogue.snapshot();
    let counters = &running.counters;
    let state = match () {
        () if running.stopping.is_cancelled() => "stopping",
        () if !counters.is_opened() => "starting",
        () => "running",
    };
    let disk = disk(running.partitions.folder.path());
    let writers = running.topics.mirrors.of(snapshot.visible().map(|topic| topic.id));
    let writer = |(mirror, topics): (MirrorClient, usize)| Writer {
        client_id: mirror.name,
        address: mirror.address.to_string(),
        topics,
    };
    let size = |partition: &PartitionView| partition.slot.as_ref().map_or(0, |reader| reader.log.size());
    let host = Host {
        state,
        address: running.address(),
        cluster_id: snapshot.cluster_id.clone(),
        node_id: running.config.node_id,
        data: running.partitions.folder.path().display().to_string(),
        started_ms: u64::try_from(counters.started_at().as_millis()).unwrap_or(u64::MAX),
        connections: counters.connections.get().saturating_sub(counters.connections_closed.get()),
        topics: snapshot.visible().count(),
        partitions: partitions.len(),
        data_bytes: partitions.iter().map(size).fold(0, u64::saturating_add),
        disk_free_bytes: disk.map(|(free, _)| free),
        disk_bytes: disk.map(|(_, all)| all),
        memory_bytes: process::resident_bytes(),
        open_files: process::open_files(),
        open_files_max: process::open_files_max(),
        writers: Listed::new(writers.into_iter().map(writer), WRITERS_MAX),
        patterns: Listed::new(running.topics.patterns().iter().map(Pattern::shown), PATTERNS_MAX),
    };
    let problems = problems(running, &host);
    Ok(Section { name: "host", content: serde_json::to_value(host)?, problems })
}

/// Returns the free and the total bytes of the file system.
fn disk(folder: &Path) -> Option<(u64, u64)> {
    let disk = rustix::fs::statvfs(folder).ok()?;
    Some((disk.f_bavail.saturating_mul(disk.f_frsize), disk.f_blocks.saturating_mul(disk.f_frsize)))
}

fn problems(running: &host::Host, host: &Host) -> Vec<Problem> {
    let mut problems = Vec::new();
    let mut add = |problem: String, remedy: &str| {
        let subject = "host".to_owned();
        let remedy = remedy.to_owned();
        problems.push(Problem { subject, problem, remedy });
    };
    let health = health::alive(running);
    if !health.is_good {
        health.text.lines().for_each(|line| add(line.to_owned(), "Check the disk, then restart the host."));
    }
    let is_scarce = |free: u64, all: u64| free.saturating_mul(100) < all.saturating_mul(SCARCE_PERCENT);
    if let (Some(free), Some(all)) = (host.disk_free_bytes, host.disk_bytes)
        && is_scarce(free, all)
    {
        add(
            format!("less than {SCARCE_PERCENT}% of the disk is free"),
            "Add space or delete topics. If the disk is full, partitions refuse writes until there is space.",
        );
    }
    if let (Some(open), Some(all)) = (host.open_files, host.open_files_max)
        && is_scarce(all.saturating_sub(open), all)
    {
        add(
            format!("{open} of {all} possible files and sockets are open"),
            "Restart the host with a higher limit for open files (ulimit -n, or LimitNOFILE of systemd).",
        );
    }
    problems
}
