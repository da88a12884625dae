//! The sections of the status page about the host, its partitions and its consumer groups.
//!
//! No lock is held for longer than it takes to read one group or to copy the list of partitions, so that clients are not delayed.

mod groups;
mod host;
mod partitions;

use verbatim_monitor::Section;

use super::Monitor;
use crate::partition::PartitionView;

/// Returns all sections, including those of other components.
pub(super) fn sections(monitor: &Monitor) -> serde_json::Result<Vec<Section>> {
    let partitions = monitor.host.each_partition();
    let mut sections = sections_with_problems(monitor, &partitions)?;
    sections.push(groups::section(&monitor.host, &partitions)?);
    Ok(sections)
}

/// Returns the number of problems in them.
pub(super) fn problems(monitor: &Monitor) -> serde_json::Result<usize> {
    let sections = sections_with_problems(monitor, &monitor.host.each_partition())?;
    Ok(sections.iter().map(|section| section.problems.len()).sum())
}

fn sections_with_problems(
    monitor: &Monitor,
    partitions: &[PartitionView],
) -> serde_json::Result<Vec<Section>> {
    let running = &*monitor.host;
    let mut sections = vec![host::section(running, partitions)?, partitions::section(running, partitions)?];
    sections.extend(monitor.more().iter().flat_map(|more| more.sections()));
    Ok(sections)
}
