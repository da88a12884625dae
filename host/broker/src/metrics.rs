//! Metrics, health and status of a host, served as `/metrics`, `/healthz` and `/readyz`, and as a status page.
//!
//! [`FAMILIES`] lists all metrics. `collect` writes them on request, `health` reports the state of the host, and `status`
//! its sections of the status page. The host counts in `counters`, and [`verbatim_monitor`] serves the results.
//!
//! **Extensions.** A program that has other functions besides the host, such as a mirror, can add its own
//! metrics and a section of the status page by passing a [`MetricsSource`] to [`Broker::add_metrics`](crate::Broker::add_metrics). A
//! program without a host can start its own [`Endpoint`].
//!
//! **Limits.** The values of labels are known at compile time, except for topic names. At most
//! [`Limits::metrics_partitions_max`](crate::Limits) partitions are included, and one of the metrics reports
//! the number of omitted ones.

mod collect;
mod families;
mod health;
mod status;

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
pub use verbatim_monitor::{
    Endpoint, Family, Kind, Listed, MetricsSource, MetricsWriter, Problem, Section, Series, quoted,
};
use verbatim_monitor::{Health, Site, process};

pub use self::families::FAMILIES;

// The names of earlier releases.
#[doc(hidden)]
pub use self::{MetricsSource as More, MetricsWriter as Out, process::write as write_process};
use crate::host::Host;

/// A host with the additional metrics of other components.
pub(crate) struct Monitor {
    host: Arc<Host>,
    more: Mutex<Vec<Arc<dyn MetricsSource>>>,
}

impl Monitor {
    pub(crate) fn new(host: Arc<Host>) -> Self {
        Self { host, more: Mutex::default() }
    }

    /// Adds metrics of another component.
    pub(crate) fn add(&self, more: Arc<dyn MetricsSource>) {
        self.more.lock().push(more);
    }

    fn more(&self) -> Vec<Arc<dyn MetricsSource>> {
        self.more.lock().clone()
    }
}

impl Site for Monitor {
    fn write(&self, out: &mut MetricsWriter<'_>) -> fmt::Result {
        collect::write(self, out)
    }

    fn sections(&self) -> serde_json::Result<Vec<Section>> {
        status::sections(self)
    }

    fn alive(&self) -> Health {
        health::alive(&self.host)
    }

    fn ready(&self) -> Health {
        health::ready(&self.host)
    }
}
