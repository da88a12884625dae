//! The order of the applications in a plan.

use serde::Serialize;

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
        }
    }
}
