//! What a gateway tells the command.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use verbatim_protocol::clock::now_ms;

use crate::site::Site;
use crate::store::decode;

pub(crate) const REPORTS: &str = "switch/gateway/";
/// The interval at which an unchanged report is repeated.
pub(crate) const REPEATED_MS: i64 = 20_000;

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
    pub(crate) at_ms: i64,
}

/// The result of a gateway's last look at the other cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Checked {
    /// The id of that cluster.
    pub(crate) target: Option<String>,
    /// The attempt for which it has also checked permissions.
    pub(crate) attempt: Option<String>,
    pub(crate) problems: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Client {
    pub principal: String,
    pub client_id: String,
    pub host: String,
}

impl Report {
    /// Guesses by the clocks of two machines whether the gateway runs. No switch relies on this.
    pub(crate) fn is_recent(&self) -> bool {
        now_ms().saturating_sub(self.at_ms) < 3 * REPEATED_MS
    }
}

impl Site {
    /// Returns the reports by their keys.
    pub(crate) fn reports(&self) -> anyhow::Result<BTreeMap<String, Report>> {
        self.store
            .under(REPORTS)
            .into_iter()
            .map(|(key, value)| decode(&key, &value).map(|report| (key, report)))
            .collect()
    }
}
