//! Keeps a gateway ready for a switch to its other cluster. The crate `verbatim-switch` makes the switch itself.

pub(crate) mod arrivals;
pub(crate) mod looking;
pub(crate) mod preconnecting;
pub(crate) mod presence;
mod task_errors;

use std::time::Duration;

const INTERVAL: Duration = Duration::from_millis(500);
/// The time after which a starting gateway goes on without a cluster that does not answer.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// The subjects of the problems that end with the migration.
const OTHER_CLUSTER: &str = "other cluster";
const LIVE_MIGRATION: &str = "live migration";
