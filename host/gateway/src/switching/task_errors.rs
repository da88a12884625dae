//! Shows the errors of the tasks that follow the route as problems, each with its remedy.

use std::time::Duration;

use verbatim_protocol::names::GATEWAYS_TOPIC;
use verbatim_switch::TaskErrors;

use super::SILENCE_MAX;
use crate::clusters::Clusters;
use crate::reports::Problems;

pub(super) fn report(clusters: &Clusters, problems: &Problems, is_serving: bool, without_lease: Duration) {
    let TaskErrors { failure, unregistered, unsettled, unsafe_topic, unserved_wave, placeholders } =
        clusters.switch.task_errors();
    // In each switch, a gateway is between two leases for a moment.
    let may_be_switching = clusters.target.is_some() && failure.is_none() && without_lease < SILENCE_MAX;
    let obstacle = clusters.switch.obstacle().filter(|_| is_serving && !may_be_switching);
    let remedy = format!(
        "Restore the gateway's access to the topic {GATEWAYS_TOPIC} and, during a cut-over, to the copies. After 30 seconds without it, all writes stop."
    );
    let if_lost =
        " If one of the two clusters is lost, run `verbatim gateway --fail-over-from` with its address.";
    let if_lost = if clusters.target.is_some() && !clusters.switch.has_released() { if_lost } else { "" };
    problems.set("route", failure.filter(|_| obstacle.is_none()).or(unsettled), &(remedy + if_lost));
    problems.set(
        "writes",
        obstacle.map(|why| clusters.stopped(&why)),
        &format!("Remove the cause. The gateway keeps trying.{if_lost}"),
    );
    problems.set(
        "waves",
        unserved_wave.map(|why| format!("the requests for moved topics and groups are not forwarded: {why}")),
        "Restore the gateway's access to the cluster that they use. The gateway keeps trying.",
    );
    problems.set(
        "placeholders",
        placeholders.map(|why| format!("groups in the other cluster may not be able to use {why}")),
        "Check that both clusters answer, and that the gateway's own user has Create and Alter on their topics. The gateway keeps trying.",
    );
    problems.set(
        "registration",
        unregistered.map(|why| format!("the gateway cannot write, so deployments and switches may fail: {why}")),
        "Clients do not need this. Restore the in-sync replicas of the topic, or raise the quota of the gateway's own user.",
    );
    problems.set(
        "cleanup.policy",
        unsafe_topic,
        "Correct it directly at the cluster, before records expire.",
    );
}
