//! The metrics of a gateway.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use verbatim_monitor::{Family, Kind, MetricsWriter};
use verbatim_switch::Stage;

use crate::clusters::Role;
use crate::shared::Shared;

const CONNECTIONS: Family = Family {
    name: "verbatim_gateway_connections",
    kind: Kind::Gauge,
    labels: &[],
    help: "Number of connections from clients.",
};
const REFUSED: Family = Family {
    name: "verbatim_gateway_refused_connections_total",
    kind: Kind::Counter,
    labels: &[],
    help: "Connections that were refused because of a limit.",
};
const FAILED_HANDSHAKES: Family = Family {
    name: "verbatim_gateway_failed_handshakes_total",
    kind: Kind::Counter,
    labels: &[],
    help: "TLS handshakes with clients that have failed.",
};
const FAILED_LOGINS: Family = Family {
    name: "verbatim_gateway_failed_logins_total",
    kind: Kind::Counter,
    labels: &[],
    help: "Logins that the gateway or the cluster has refused.",
};
const MISSING_LOGINS: Family = Family {
    name: "verbatim_gateway_missing_logins_total",
    kind: Kind::Counter,
    labels: &[],
    help: "Refused logins whose user has no file for the cluster in use.",
};
const CERTIFICATE_END: Family = Family {
    name: "verbatim_gateway_certificate_end_timestamp_seconds",
    kind: Kind::Gauge,
    labels: &["option", "user"],
    help: "Time at which a certificate that the gateway presents expires, in seconds since 1970.",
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
const CLIENTS: Family = Family {
    name: "verbatim_gateway_clients",
    kind: Kind::Gauge,
    labels: &[],
    help: "Number of connected clients that differ in user, client id or host.",
};
const REFUSALS: Family = Family {
    name: "verbatim_gateway_refusals_total",
    kind: Kind::Counter,
    labels: &["module"],
    help: "Batches that a module has refused, or on which it has failed.",
};
const MISSING: Family = Family {
    name: "verbatim_gateway_missing_modules",
    kind: Kind::Gauge,
    labels: &[],
    help: "Number of enforced modules that cannot be loaded, so that the records of their topics are held back.",
};
const STAGE: Family = Family {
    name: "verbatim_gateway_stage",
    kind: Kind::Gauge,
    labels: &["stage"],
    help: "1 for the stage of the route that the gateway follows, otherwise 0.",
};
const SERVES: Family = Family {
    name: "verbatim_gateway_cluster",
    kind: Kind::Gauge,
    labels: &["option", "cluster"],
    help: "1 for the cluster that the clients use, and 0 for the other one.",
};
const SWITCHES: Family = Family {
    name: "verbatim_gateway_switches",
    kind: Kind::Gauge,
    labels: &[],
    help: "Number of switches that the clients have gone through, also before the start of this gateway.",
};
const HOLDS: Family = Family {
    name: "verbatim_gateway_holds_total",
    kind: Kind::Counter,
    labels: &["outcome"],
    help: "Holds that have ended: switched or fell-back.",
};
const HOLD: Family = Family {
    name: "verbatim_gateway_hold_seconds",
    kind: Kind::Gauge,
    labels: &[],
    help: "Time for which the present hold has delayed clients, or 0.",
};
const LAST_HOLD: Family = Family {
    name: "verbatim_gateway_last_hold_seconds",
    kind: Kind::Gauge,
    labels: &[],
    help: "Time for which the last hold has delayed clients.",
};
const WAVES: Family = Family {
    name: "verbatim_gateway_moved_waves",
    kind: Kind::Gauge,
    labels: &[],
    help: "Number of waves that use another cluster than the rest of the applications.",
};
const COPY_LAG: Family = Family {
    name: "verbatim_gateway_copy_lag_seconds",
    kind: Kind::Gauge,
    labels: &[],
    help: "Always 0, because no client reads a copy. It remains for existing alerts.",
};
const UNSUPPLIED: Family = Family {
    name: "verbatim_gateway_mirror_missing",
    kind: Kind::Gauge,
    labels: &[],
    help: "Always 0, because no client needs a mirror. It remains for existing alerts.",
};
const MISPLACED: Family = Family {
    name: "verbatim_gateway_misplaced_requests_total",
    kind: Kind::Counter,
    labels: &[],
    help: "Requests that were delayed because a transaction or a share group would span both clusters.",
};
const FAILING: Family = Family {
    name: "verbatim_gateway_failing_applications",
    kind: Kind::Gauge,
    labels: &["application", "error"],
    help: "1 for each error with which an application fails since its switch, and always 0 with empty labels.",
};

pub(super) fn write_traffic(shared: &Shared, out: &mut MetricsWriter<'_>) -> fmt::Result {
    let counters = &shared.counters;
    out.one(&CONNECTIONS, Some(counters.connections()))?;
    out.one(&REFUSED, Some(counters.refused_connections.get()))?;
    out.one(&REQUESTS, Some(counters.requests.get()))?;
    let bytes = [("request", &counters.request_bytes), ("response", &counters.response_bytes)];
    let batches =
        [("accepted", &counters.accepted), ("changed", &counters.changed), ("refused", &counters.refused)];
    for (family, all) in [(&BYTES, &bytes[..]), (&BATCHES, &batches[..])] {
        out.family(family, |series| {
            all.iter().try_for_each(|(label, counter)| series.number(&[label], counter.get()))
        })?;
    }
    out.one(
        &BROKERS,
        shared
            .brokers
            .status(shared.clusters.active().role)
            .iter()
            .filter(|broker| broker.is_running)
            .count()
            .try_into()
            .ok(),
    )?;
    out.one(&LEASE, Some(shared.clusters.switch.gate.lease_left().as_secs()))?;
    out.one(&CLIENTS, shared.clients.count().try_into().ok())?;
    // Without a series at 0, a rate would miss the first refusals.
    let rules = shared.rules.borrow().clone();
    out.one(&MISSING, Some(rules.unloadable.len() as u64))?;
    let mut refusals = BTreeMap::from_iter(rules.topics.modules().map(|name| (name.clone(), 0)));
    refusals.extend(counters.refusals().clone());
    out.family(&REFUSALS, |series| {
        refusals.iter().try_for_each(|(name, count)| series.number(&[name], *count))
    })
}

pub(super) fn write_logins(shared: &Shared, out: &mut MetricsWriter<'_>) -> fmt::Result {
    out.one(&FAILED_HANDSHAKES, Some(shared.counters.failed_handshakes.get()))?;
    out.one(&FAILED_LOGINS, Some(shared.counters.failed_logins.get()))?;
    out.one(&MISSING_LOGINS, Some(shared.counters.missing_logins.get()))?;
    out.family(&CERTIFICATE_END, |series| {
        shared.authentication.certificates().iter().try_for_each(|one| {
            series.number(&[&one.option, &one.user], one.validity.end.try_into().unwrap_or(0))
        })
    })
}

pub(super) fn write_switches(shared: &Shared, out: &mut MetricsWriter<'_>) -> fmt::Result {
    let gate = &shared.clusters.switch.gate;
    let holds = shared.clusters.switch.holds();
    let era = gate.era();
    let stage = gate.stage();
    out.family(&STAGE, |series| {
        Stage::ALL.into_iter().try_for_each(|one| series.number(&[one.name()], (one == stage).into()))
    })?;
    out.family(&SERVES, |series| {
        shared.clusters.sides().try_for_each(|side| {
            let option = if side.role == Role::Target { "target" } else { "bootstrap-server" };
            series.number(&[option, &side.address()], (side.role == shared.clusters.side(&era).role).into())
        })
    })?;
    out.one(&SWITCHES, Some(gate.eras().latest().into()))?;
    out.family(&HOLDS, |series| {
        series.number(&["switched"], holds.switched)?;
        series.number(&["fell-back"], holds.fell_back)
    })?;
    out.family(&HOLD, |series| series.time(&[], holds.present().unwrap_or_default()))?;
    out.family(&LAST_HOLD, |series| holds.last.map_or(Ok(()), |time| series.time(&[], time)))
}

pub(super) fn write_waves(shared: &Shared, out: &mut MetricsWriter<'_>) -> fmt::Result {
    out.one(&WAVES, shared.clusters.switch.gate.eras().waves_away().try_into().ok())?;
    out.family(&COPY_LAG, |series| series.time(&[], Duration::ZERO))?;
    out.one(&UNSUPPLIED, Some(0))?;
    out.one(&MISPLACED, Some(shared.counters.misplaced.get()))
}

pub(super) fn write_failures(shared: &Shared, out: &mut MetricsWriter<'_>) -> fmt::Result {
    let failures = shared.clusters.switch.failures().failures;
    let each =
        failures.iter().flat_map(|one| one.causes.iter().map(|cause| [&*one.application, &*cause.error]));
    out.family(&FAILING, |series| {
        series.number(&["", ""], 0)?;
        BTreeSet::from_iter(each).iter().try_for_each(|labels| series.number(labels, 1))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reference_has_each_metric() {
        let page = include_str!("../../../../docs/reference/metrics.md");
        let of_traffic = [CONNECTIONS, REFUSED, REQUESTS, BYTES, BATCHES, BROKERS, LEASE, CLIENTS, REFUSALS];
        for Family { name, help, .. } in of_traffic
            .into_iter()
            .chain([MISSING, STAGE, SERVES, SWITCHES, HOLDS, HOLD, LAST_HOLD])
            .chain([FAILED_HANDSHAKES, FAILED_LOGINS, MISSING_LOGINS, CERTIFICATE_END])
            .chain([WAVES, COPY_LAG, UNSUPPLIED, MISPLACED, FAILING])
        {
            assert!(page.lines().any(|row| row.contains(name) && row.contains(help)), "{name}");
        }
    }
}
