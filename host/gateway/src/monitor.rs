//! The metrics, the health and the status page of a gateway.

use std::fmt;

use serde_json::json;
use verbatim_broker::properties::{MODULE, rules};
use verbatim_monitor::{
    Family, Health, Kind, Listed, MetricsSource as _, MetricsWriter, PROBLEMS, Section, Site,
};

use crate::shared::Shared;
use crate::side::Side;

const LISTED_MAX: usize = 200;

const CONNECTIONS: Family = Family {
    name: "verbatim_gateway_connections",
    kind: Kind::Gauge,
    labels: &[],
    help: "Number of connected clients.",
};
const REFUSED: Family = Family {
    name: "verbatim_gateway_refused_connections_total",
    kind: Kind::Counter,
    labels: &[],
    help: "Connections that were refused because of a limit.",
};
const REQUESTS: Family = Family {
    name: "verbatim_gateway_requests_total",
    kind: Kind::Counter,
    labels: &[],
    help: "Requests that were forwarded to brokers.",
};
const BYTES: Family = Family {
    name: "verbatim_gateway_forwarded_bytes_total",
    kind: Kind::Counter,
    labels: &["direction"],
    help: "Bytes of forwarded requests and responses.",
};
const BATCHES: Family = Family {
    name: "verbatim_gateway_batches_total",
    kind: Kind::Counter,
    labels: &["verdict"],
    help: "Batches for topics with modules: accepted, changed or refused.",
};
const BROKERS: Family = Family {
    name: "verbatim_gateway_brokers",
    kind: Kind::Gauge,
    labels: &[],
    help: "Number of running brokers, when the cluster last named them.",
};
const LEASE: Family = Family {
    name: "verbatim_gateway_lease_seconds",
    kind: Kind::Gauge,
    labels: &[],
    help: "Time for which the gateway still forwards writes without reading the deployments again.",
};

impl Site for Shared {
    fn write(&self, out: &mut MetricsWriter<'_>) -> fmt::Result {
        let counters = &self.counters;
        out.one(&PROBLEMS, self.problems.all().len().try_into().ok())?;
        out.one(&CONNECTIONS, Some(counters.connections()))?;
        out.one(&REFUSED, Some(counters.refused_connections.get()))?;
        out.one(&REQUESTS, Some(counters.requests.get()))?;
        let bytes = [("request", &counters.request_bytes), ("response", &counters.response_bytes)];
        let batches = [
            ("accepted", &counters.accepted),
            ("changed", &counters.changed),
            ("refused", &counters.refused),
        ];
        for (family, all) in [(&BYTES, &bytes[..]), (&BATCHES, &batches[..])] {
            out.family(family, |series| {
                all.iter().try_for_each(|(label, counter)| series.number(&[label], counter.get()))
            })?;
        }
        out.one(
            &BROKERS,
            self.brokers
                .status(self.active().role)
                .iter()
                .filter(|broker| broker.is_running)
                .count()
                .try_into()
                .ok(),
        )?;
        out.one(&LEASE, Some(self.switch.gate.lease_left().as_secs()))?;
        self.modules.write(out)
    }

    fn sections(&self) -> serde_json::Result<Vec<Section>> {
        let era = self.switch.gate.era();
        let topics = self.active().table().topics().into_iter().map(|(topic, properties)| {
            let modules = Vec::from_iter(
                properties.get(MODULE).map(String::as_str).into_iter().chain(rules(&properties)),
            );
            json!({ "topic": topic, "modules": modules })
        });
        let content = json!({
            "address": self.brokers.bootstrap,
            "cluster": self.side(&era).address(),
            "other_cluster": self.other_side(&era).map(Side::address),
            "switches": era.number,
            "stage": self.switch.gate.stage(),
            "clients": Listed::new(self.clients.all(), LISTED_MAX),
            "connections": self.counters.connections(),
            "accepted_batches": self.counters.accepted.get(),
            "changed_batches": self.counters.changed.get(),
            "refused_batches": self.counters.refused.get(),
            "brokers": Listed::new(self.brokers.status(self.active().role), LISTED_MAX),
            "topics": Listed::new(topics, LISTED_MAX),
        });
        let own = Section { name: "gateway", content, problems: self.problems.all() };
        Ok([own].into_iter().chain(self.modules.section()).collect())
    }

    fn ready(&self) -> Health {
        match (*self.is_serving.borrow(), self.switch.obstacle()) {
            (false, _) => Health::bad("the gateway is starting or stopping\n".to_owned()),
            (true, Some(why)) => Health::bad(format!("{}\n", self.stopped(&why))),
            (true, None) => Health::good("ok"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reference_has_each_metric() {
        let page = include_str!("../../../docs/reference/metrics.md");
        for Family { name, help, .. } in [CONNECTIONS, REFUSED, REQUESTS, BYTES, BATCHES, BROKERS, LEASE] {
            assert!(page.lines().any(|row| row.contains(name) && row.contains(help)), "{name}");
        }
    }
}
