//! What a gateway tells the command.
//!
//! It also has the levels that a gateway needs for a switch and for a wave, and the age up to which a report counts as recent.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use verbatim_protocol::clock::now_ms;

use crate::applications::Client;
use crate::records::failures::FailureReport;
use crate::records::moving_set::MovingSet;
use crate::records::replies::Replies;
use crate::timings::timings;

pub(crate) const REPORTS: &str = "switch/gateway/";
/// The lowest `level` that a gateway must report for a switch of all applications, and for a wave.
pub(crate) const SWITCHING_LEVEL: u16 = 1;
pub(crate) const LEVEL: u16 = 3;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Report {
    /// Names the gateway in messages.
    pub(crate) address: String,
    /// Its addresses of this cluster.
    pub(crate) bootstrap: Vec<String>,
    /// The route that it follows.
    pub(crate) era: u16,
    pub(crate) step: u64,
    /// True if all changes that it has forwarded before this step are answered.
    pub(crate) is_drained: bool,
    pub(crate) checked: Option<Checked>,
    pub(crate) clients: Vec<Client>,
    /// The number of clients that do not fit into the record.
    #[serde(default)]
    pub(crate) omitted_clients: usize,
    /// The applications whose library needs a setting to survive the loss of a gateway.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) fragile_applications: BTreeSet<String>,
    #[serde(default)]
    pub(crate) level: u16,
    /// True if it stops using its other cluster when the migration is finished.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) can_release: bool,
    /// The number of placeholders whose renewal it lets groups wait for. Release 0.6.0 does not know renewals.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) renewals: Option<usize>,
    /// True if it cannot serve a wave of this step yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) lacks_wave: bool,
    /// True while it opens the connections that it will need after the hold.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_connecting: bool,
    #[serde(default)]
    pub(crate) aliases: Aliases,
    #[serde(default, skip_serializing_if = "FailureReport::is_empty")]
    pub(crate) failures: FailureReport,
    /// The following fields change too often to be a reason for another report.
    pub(crate) at_ms: i64,
    #[serde(default)]
    pub(crate) connections: u64,
    /// A topic whose usage record is below this offset has been idle for [`UNUSED`](crate::records::usage::UNUSED), by
    /// the gateway's own clock.
    #[serde(default)]
    pub(crate) unused_below: i64,
}

/// What a first wave would need, so that clients reach the brokers of both clusters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Aliases {
    pub addresses: Vec<String>,
    pub problems: Vec<String>,
}

/// Another gateway that runs, as far as it has reported.
#[derive(Debug)]
pub struct Peer {
    pub address: String,
    pub clients: Vec<Client>,
    pub omitted_clients: usize,
}

/// The result of a gateway's last look at the other cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Checked {
    /// The id of that cluster.
    pub(crate) target: Option<String>,
    /// The attempt for which it has also checked permissions.
    pub(crate) attempt: Option<String>,
    pub(crate) problems: Vec<String>,
    /// The problems that only some waves have, by login. Only gateways of release 0.5.0 report any.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) of_logins: BTreeMap<String, String>,
    /// What that cluster has replied to each application for which the gateway has a login. Release 0.6.0 does not ask.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) replies: Option<BTreeMap<String, Replies>>,
}

impl Report {
    /// Returns true if the report is recent enough for its gateway to be running. Clock skew can make this false for a
    /// running gateway.
    pub(crate) fn is_recent(&self) -> bool {
        self.was_recent(now_ms())
    }

    /// Leaves out the clients of other applications.
    pub(crate) fn restricted_to(mut self, moving_set: &MovingSet) -> Self {
        self.clients.retain(|client| moving_set.has(&client.application()));
        self.fragile_applications.retain(|name| moving_set.has(name));
        self
    }

    pub(crate) fn was_recent(&self, at_ms: i64) -> bool {
        Duration::from_millis(at_ms.abs_diff(self.at_ms)) < 3 * timings().report_interval
    }
}

/// Returns the id of the gateway whose report has this key.
pub(crate) fn gateway_of(key: &str) -> &str {
    key.strip_prefix(REPORTS).and_then(|rest| rest.split('/').next()).unwrap_or_default()
}
