//! The order of the applications in a plan.

use serde::Serialize;
use verbatim_switch::Movement;

/// Applications whose readers are all in this wave or in an earlier one.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct Wave {
    /// The applications.
    pub applications: Vec<Application>,
    /// The topics that they write. The last wave also has the selected topics without a known writer.
    pub topics: Vec<String>,
    /// Their groups.
    pub groups: Vec<String>,
    /// The reasons why some of its programs depend on each other.
    pub ties: Vec<String>,
    /// True if its applications use the new cluster.
    pub has_moved: bool,
    /// The predicted pause of its applications if it moves alone, unless it has moved or the clients cannot move.
    pub pause_ms: Option<u64>,
}

/// The applications that one migration moves while the others continue.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct ChosenWave {
    /// The number of the wave, or of the earliest one that returns.
    pub number: usize,
    /// True if they return to the old cluster.
    pub is_return: bool,
    /// True if they take along all applications that no gateway has seen, and so complete the migration.
    pub is_last: bool,
    /// True if they have moved: in a plan, by an earlier command, and in a report, by this or an earlier one.
    pub has_moved: bool,
    /// Their names.
    pub applications: Vec<String>,
    /// Always empty, because no application reads a copy.
    pub copies: Vec<String>,
}

/// The clients with one login, or with one client id if they do not log in.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct Application {
    /// The login, or the part of the client id that all instances share.
    pub name: String,
    /// The other applications that read what it writes.
    pub readers: Vec<String>,
}

impl Wave {
    pub(super) fn new(found: verbatim_switch::Wave) -> Self {
        let applications = found.applications.into_iter();
        Self {
            applications: applications
                .map(|one| Application { name: one.name, readers: Vec::from_iter(one.readers) })
                .collect(),
            topics: Vec::from_iter(found.topics),
            groups: Vec::from_iter(found.groups),
            ties: found.ties,
            has_moved: found.has_moved,
            pause_ms: found.pause.and_then(|pause| pause.as_millis().try_into().ok()),
        }
    }
}

impl ChosenWave {
    pub(super) fn new(movement: &Movement) -> Self {
        Self {
            number: movement.number,
            is_return: movement.is_return(),
            is_last: movement.is_last(),
            has_moved: movement.is_done,
            applications: movement.applications.iter().cloned().collect(),
            copies: Vec::new(),
        }
    }
}
