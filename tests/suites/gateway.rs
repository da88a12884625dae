//! A gateway in front of three stock brokers: what clients see of them, what rules do, and how it is operated.

mod addresses;
mod applications;
mod balancers;
mod connections;
mod deployments;
mod foreign;
mod masking;
mod operation;
mod refusals;
mod scene;
mod threads;
mod versions;
pub(crate) mod wire;

use scene::Scene;
use verbatim_tests::parts::{Part, in_lanes};
use verbatim_tests::{BesideLog as _, tools};

type Check = fn(&Scene) -> anyhow::Result<()>;

/// The parts that run before most modules are deployed, which each further gateway would have to compile.
const FIRST: &[(&str, Check)] = &[
    ("tools", applications::tools_manage_the_cluster),
    ("addresses", addresses::no_response_has_one_of_a_broker),
    ("bad-requests", connections::a_bad_request_closes_only_its_connection),
    ("slow-consumer", connections::stalled_consumers_delay_nobody),
    ("balancers", balancers::only_named_ones_tell_the_clients),
    ("options", operation::bad_options_are_explained),
    ("shutdown", operation::requests_in_flight_are_answered),
    ("logs", threads::a_stopped_log_collector_stops_no_client),
    ("blocked-output", threads::servers_start_and_end_with_blocked_output),
    ("threads", threads::the_lease_needs_no_thread_of_the_clients),
    ("monitoring", operation::a_configured_gateway_shows_its_work),
    ("deployments", deployments::all_gateways_follow_each_command),
    ("groups", applications::groups_of_each_kind_read_and_commit),
];
const THEN: &[(&str, Check)] = &[
    ("streams", applications::streams_count_exactly_once),
    ("foreign", foreign::some_tests_pass),
    ("masking", masking::records_are_stored_as_changed),
    ("dropping", refusals::no_record_is_dropped),
    ("failing", refusals::a_failing_rule_lets_nothing_pass),
    ("watching", refusals::a_watched_module_refuses_nothing),
];
/// The only part with a large module. Other deployments would wait for its compilation, and other clients would prolong it.
const LAST: &[(&str, Check)] = &[("schema", refusals::only_invalid_batches_fail)];

#[test]
fn clients_and_rules_work_through_a_gateway() -> anyhow::Result<()> {
    let mut missing = Vec::new();
    for (part, tool) in [("streams", "streams-count"), ("failing", "clang-22")] {
        let found = tools::for_part(&format!("the part {part}"), || tools::find(tool))?;
        missing.extend(found.is_none().then_some(part));
    }
    missing.extend((!tools::for_part("the part foreign", foreign::are_fetched)?).then_some("foreign"));
    let Some(mut scene) = Scene::start()? else { return Ok(()) };
    let [first, then, last] = [FIRST, THEN, LAST].map(|checks| {
        let scene = &scene;
        let checks = checks.iter().filter(|(name, _)| !missing.contains(name));
        let parts = checks.map(|&(name, check)| -> Part<'_> { (name, Box::new(move || check(scene))) });
        in_lanes("gateway", 3, parts.collect())
    });
    first.and(then).and(last).beside("the gateway", || scene.gateway.log())?;
    scene.gateway.stop()
}
