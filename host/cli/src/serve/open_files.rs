//! The limit of open files. Each connection requires one, each partition one or two, and all
//! older segments together up to 512.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The number of other files: 512 for older segments, and those of the process itself.
const OTHERS: u64 = 600;
/// The last segment, and the digests of received batches if records may be changed.
const EACH_PARTITION: u64 = 2;

/// Raises the soft limit to the hard limit.
pub(crate) fn raise() {
    let before = getrlimit(Resource::Nofile);
    let wanted = Rlimit { current: before.maximum, maximum: before.maximum };
    if let Err(error) = setrlimit(Resource::Nofile, wanted) {
        tracing::warn!(%error, "cannot raise the limit of open files");
    }
}

/// Logs the limit, and warns if it is too low for this number of connections and partitions.
pub(crate) fn log_limit((connections_max, sockets_each): (usize, usize), partitions: usize) {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let Some(soft) = current else {
        tracing::info!("the number of open files is unlimited");
        return;
    };
    let needed = needed(connections_max.saturating_mul(sockets_each), partitions);
    if soft < needed {
        let hard = maximum.map_or_else(|| "none".to_owned(), |hard| hard.to_string());
        tracing::warn!(
            soft,
            hard,
            needed,
            connections_max,
            partitions,
            "the limit of open files is too low, so connections may be refused and a host's partitions may go offline: raise the hard limit (LimitNOFILE, ulimit -Hn) or reduce connections-max"
        );
    } else {
        tracing::info!(open_files_max = soft, needed, "limit of open files");
    }
}

/// Returns the number of open files that is sufficient.
fn needed(connections_max: usize, partitions: usize) -> u64 {
    let wide = |number: usize| u64::try_from(number).unwrap_or(u64::MAX);
    let partitions = wide(partitions).saturating_mul(EACH_PARTITION);
    wide(connections_max).saturating_add(partitions).saturating_add(OTHERS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_required_open_files_match_the_documentation() {
        assert_eq!(needed(1_000, 0), 1_600);
        assert_eq!(needed(1_000, 10_000), 21_600);
        assert_eq!(needed(usize::MAX, usize::MAX), u64::MAX);
    }
}
