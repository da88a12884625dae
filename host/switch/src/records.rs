//! The records in `__verbatim_gateway`, through which the command and the gateways cooperate. Their formats are stored data.
//!
//! Nothing here makes a request: `cluster::stored` reads and writes them.

pub(crate) mod accesses;
pub(crate) mod demands;
pub(crate) mod encoding;
pub(crate) mod failures;
pub(crate) mod handover;
pub(crate) mod last_report;
pub(crate) mod moving_set;
pub(crate) mod placement;
pub(crate) mod replies;
pub(crate) mod report;
pub(crate) mod route;
pub(crate) mod saved_commits;
pub(crate) mod usage;
