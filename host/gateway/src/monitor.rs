//! The metrics, the health and the status page of a gateway.

mod clients;
mod metrics;
mod verdicts;
mod waves;

use std::fmt;

use serde_json::json;
use verbatim_monitor::{Health, Listed, MetricsSource as _, MetricsWriter, PROBLEMS, Section, Site};
use verbatim_protocol::clock::now_ms;
use verbatim_topics::patterns::Pattern;
use verbatim_topics::properties::{MODULE, rules};

use crate::clusters::Side;
use crate::shared::Shared;

const LISTED_MAX: usize = 200;

impl Site for Shared {
    fn write(&self, out: &mut MetricsWriter<'_>) -> fmt::Result {
        let sections = self.sections().map_err(|_| fmt::Error)?;
        out.one(&PROBLEMS, Some(sections.iter().map(|section| section.problems.len() as u64).sum()))?;
        metrics::write_traffic(self, out)?;
        metrics::write_logins(self, out)?;
        metrics::write_switches(self, out)?;
        metrics::write_waves(self, out)?;
        metrics::write_failures(self, out)?;
        verbatim_monitor::process::write(out, None)?;
        self.modules.write(out)
    }

    fn sections(&self) -> serde_json::Result<Vec<Section>> {
        let eras = self.clusters.switch.gate.eras();
        let era = &eras.rest;
        let route = era.link.route().unwrap_or_default();
        let table = self.clusters.active().table();
        let topics = table.topics().into_keys().map(|topic| {
            let properties = table.covered(&topic);
            let modules = Vec::from_iter(
                properties.get(MODULE).map(String::as_str).into_iter().chain(rules(&properties)),
            );
            json!({ "topic": topic, "modules": modules })
        });
        let (gateways, clients) = clients::shown(&self.clusters.switch, &self.clients);
        let content = json!({
            "address": self.brokers.bootstrap,
            "cluster": self.clusters.side(era).address(),
            "other_cluster": self.clusters.other_side(era).map(Side::address),
            "switches": eras.latest(),
            "stage": self.clusters.switch.gate.stage(),
            "last_switch": eras.last_switch(&route),
            "last_attempt": route.last_attempt(now_ms()),
            "order": self.clusters.target.is_some().then(|| waves::shown(era.link.waves())),
            "applications": self.clusters.switch.outlook().map(verdicts::shown),
            "gateways": Listed::new(gateways, LISTED_MAX),
            "clients": clients,
            "refused_clients": Listed::new(self.authentication.refused.all(), LISTED_MAX),
            "failing_applications": self.clusters.switch.failures().failures,
            "fragile_applications": self.clients.fragile_applications(),
            "requests": self.counters.requests.get(),
            "connections": self.counters.connections(),
            "accepted_batches": self.counters.accepted.get(),
            "changed_batches": self.counters.changed.get(),
            "refused_batches": self.counters.refused.get(),
            "brokers": Listed::new(self.brokers.status(self.clusters.active().role), LISTED_MAX),
            "topics": Listed::new(topics, LISTED_MAX),
            "patterns": Listed::new(table.modules.patterns.iter().map(Pattern::shown), LISTED_MAX),
        });
        let own = Section { name: "gateway", content, problems: self.problems.all() };
        Ok([own].into_iter().chain(self.modules.section()).collect())
    }

    fn ready(&self) -> Health {
        match (*self.is_serving.borrow(), self.clusters.switch.obstacle()) {
            (false, _) => Health::bad("the gateway is starting or stopping\n".to_owned()),
            (true, Some(why)) => Health::bad(format!("{}\n", self.clusters.stopped(&why))),
            (true, None) => Health::good("ok"),
        }
    }
}
