//! A gateway, the command or a broker is killed or paused at the start of each step of a cut-over. No record is lost or stored twice, and
//! applications notice only what `ledger/permitted.rs` lists for that fault.

use super::ledger::{self, Judge, KILL_CLUSTER, Verdict};
use super::{commits, round_trips};
use anyhow::{Context as _, ensure};
use rustix::process::Signal;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use verbatim_fakes::Random;
use verbatim_protocol::names::GATEWAYS_TOPIC;
use verbatim_tests::kafka::{Kafka, PROMPT_RETENTION};
use verbatim_tests::load::setting;
use verbatim_tests::migration::live::{EVERYTHING, Family, Fleet, Pace, Site};
use verbatim_tests::migration::{Ended, Migrating, PATIENCE};
use verbatim_tests::{announce, parts, responses, wait_for};

/// The actions of the command in their order. The last one follows the switch, while the groups arrive.
const STEPS: [&str; 9] =
    ["prepare-switch", "hold", "copy-rest", "stop", "seal", "announce", "promote", "switch", "complete"];
/// The source and the target stand for one of their brokers.
const FAULTS: [&str; 8] = [
    "kill-command",
    "kill-gateway",
    "kill-source",
    "pause-target",
    "pause-command",
    "pause-gateway",
    "pause-source",
    "kill-target",
];
/// The longest outages, which exceed a gateway's lease and a broker's session.
const GATEWAY_OUTAGE: Duration = Duration::from_secs(40);
const BROKER_OUTAGE: Duration = Duration::from_secs(12);

#[test]
fn no_record_suffers_from_a_fault_in_a_cut_over() -> anyhow::Result<()> {
    let Some(site) = Site::start(1, &[], &[])? else { return Ok(()) };
    let roles = [
        (Family::Java, "produce copy consumer"),
        (Family::Librdkafka, "produce cooperative"),
        (Family::FranzGo, "produce copy"),
    ];
    let cases = [
        ("kill-command", "switch"),
        ("pause-command", "seal"),
        ("kill-gateway", "promote"),
        ("pause-target", "stop"),
    ];
    site.run(|site| {
        let fleet = &mut Fleet::start(site, Pace { partitions: 2, interval_ms: 500 }, &roles)?;
        survive(site, fleet, &cases)?;
        fleet.stop(&fleet.instances(|_| true))?;
        commits::a_late_retry_does_not_undo_the_last_commit(site)?;
        a_missing_gateway_is_named(site)
    })
}

#[test]
#[ignore = "long: 72 faults between clusters of three brokers, or of one with VERBATIM_BROKERS=1"]
fn no_record_suffers_from_any_fault_in_any_step() -> anyhow::Result<()> {
    let brokers = setting("VERBATIM_BROKERS", 3)?;
    let settings = ["controllers=all", "broker.session.timeout.ms=9000", PROMPT_RETENTION];
    let Some(site) = Site::start(brokers.try_into()?, &settings, &settings)? else { return Ok(()) };
    // The lengths have no common divisor, so each pair occurs once.
    let cases = FAULTS.into_iter().cycle().zip(STEPS.into_iter().cycle()).take(FAULTS.len() * STEPS.len());
    let pace = Pace { partitions: 3, interval_ms: 1_000 };
    site.run(|site| {
        let fleet = &mut Fleet::start(site, pace, &round_trips::SOME)?;
        survive(site, fleet, &Vec::from_iter(cases))
    })
}

/// Pauses a gateway that has drained.
fn a_missing_gateway_is_named(site: &Site) -> anyhow::Result<()> {
    let [gateway, _] = &site.gateways;
    let command = site.migrate_until("copy-rest")?;
    gateway.signal(Signal::STOP)?;
    command.signal(Signal::CONT)?;
    command.end(1)?.says(&[&format!("{} has not switched", gateway.address().port())]).map(drop)
}

/// Makes a switch for each case that `VERBATIM_PARTS` selects, as in `kill-gateway`, `seal` or `kill-gateway@seal`, and judges each by itself.
fn survive(site: &mut Site, fleet: &mut Fleet, cases: &[(&str, &str)]) -> anyhow::Result<()> {
    let mut random = Random::announced("live");
    let mut judge = Judge::default();
    let mut failed = Vec::new();
    fleet.errors = Some(Vec::new());
    for &(fault, step) in cases {
        let name = format!("{fault}@{step}");
        let began = Instant::now();
        if ![fault, step, &name].into_iter().any(parts::is_selected) {
            announce(&format!("NOT RUN live: the part {name}, which is not in VERBATIM_PARTS"));
            continue;
        }
        let outcome = switch(site, fleet, (fault, step), &mut random).context(name.clone())?;
        let is_whole =
            matches!(fault, "kill-source" | "kill-target") && cluster(site, fault).addresses().len() == 1;
        let kind = if is_whole { KILL_CLUSTER } else { fault };
        let Verdict { excused, offences } =
            ledger::close_window(site, fleet, &mut judge, Some(kind)).context(name.clone())?;
        let result = if offences.is_empty() { "passed" } else { "failed" };
        announce(&format!("live: after {:.0?}, the part {name} {result}: {outcome}", began.elapsed()));
        let notices = BTreeSet::from_iter(fleet.notices.drain(..));
        for line in offences.iter().chain(&excused).chain(&notices) {
            announce(&format!("live: {name}: {line:.1000}"));
        }
        failed.extend(offences.iter().map(|offence| format!("{name}: {offence}")));
    }
    ensure!(failed.is_empty(), "{:.8000}", failed.join("\n"));
    fleet.errors = None;
    ledger::check_rest(site, fleet, judge)
}

/// Makes one switch despite a fault, and describes its course.
fn switch(
    site: &mut Site,
    fleet: &mut Fleet,
    (fault, step): (&str, &str),
    random: &mut Random,
) -> anyhow::Result<String> {
    let broker = choose_broker(cluster(site, fault), random)?;
    let mut command = site.migrate_until(step)?;
    let kills = fault.starts_with("kill");
    if fault.ends_with("command") {
        if kills {
            command.signal(Signal::KILL)?;
        }
        fleet.wait_for_progress().context("without the command")?;
        command.signal(Signal::CONT)?;
    } else if fault.ends_with("gateway") {
        let gateway = site.gateways.get_mut(random.index(2)).context("no gateway")?;
        if kills { gateway.kill() } else { gateway.signal(Signal::STOP) }?;
        resume(&mut command, if kills { Duration::from_secs(2) } else { GATEWAY_OUTAGE })?;
        if kills { gateway.start_again() } else { gateway.signal(Signal::CONT) }?;
    } else {
        let kafka = cluster(site, fault);
        if kills { kafka.kill(broker) } else { kafka.freeze(broker, true) }?;
        resume(&mut command, BROKER_OUTAGE)?;
        if kills { kafka.start_again(broker) } else { kafka.freeze(broker, false) }?;
        kafka.wait_until_known()?;
    }
    let mut ended = if fault == "kill-command" { command.output() } else { command.end_with_any(&[0, 1])? };
    if ["pause-source", "pause-target"].contains(&fault) {
        // The outage outlasts this hold, so the command can name the broker.
        ended.never_says(&["hold of 8s: the rest was still being copied"])?;
    }
    if ended.says(&["within the hold"]).is_ok() {
        ended.says(&["the steps of the hold took: draining", "or raise --hold-ms"])?;
    }
    // A group whose members were cut off has moved all the same.
    let has_moved =
        |ended: &Ended| ended.code == Some(0) || ended.says(&["may have read records twice"]).is_ok();
    let mut failure = None;
    if !has_moved(&ended) {
        failure = Some(ended.code.and(ended.stderr.lines().last()).unwrap_or("killed").to_owned());
        fleet.wait_for_progress().with_context(|| ended.to_string())?;
        // The fault is over, so the manual's remedy must work at once.
        ended = site.migrate(&format!("{EVERYTHING} --yes"))?.end_with_any(&[0, 1])?;
        ensure!(has_moved(&ended), "the command fails again after {failure:?}: {ended}");
    }
    site.count_switch(&ended)?;
    fleet.wait_for_progress()?;
    fleet.errors.get_or_insert_default().extend(dissolved_groups(&ended)?);
    Ok(format!("the failure of the command: {failure:?}; problems: {}", ended.last("migration")?["problems"]))
}

/// Returns the groups that the command could not hand over, in the form of their own errors.
fn dissolved_groups(ended: &Ended) -> anyhow::Result<Vec<String>> {
    let problems = ended.last("migration")?["problems"].as_array().context("no problems")?;
    let groups = problems.iter().filter_map(|problem| problem.as_str()?.strip_prefix("the group "));
    Ok(groups.map(str::to_owned).collect())
}

/// Lets the command run until it ends, for at most this time.
fn resume(command: &mut Migrating, outage: Duration) -> anyhow::Result<()> {
    let began = Instant::now();
    command.signal(Signal::CONT)?;
    wait_for("end of the outage", PATIENCE, || {
        Ok((!command.is_running() || began.elapsed() > outage).then_some(()))
    })
}

fn cluster<'a>(site: &'a mut Site, fault: &str) -> &'a mut Kafka {
    if fault.ends_with("source") == site.has_moved() {
        &mut site.clusters.new.kafka
    } else {
        &mut site.clusters.old.kafka
    }
}

/// Returns a broker, most often the one with the route.
fn choose_broker(kafka: &Kafka, random: &mut Random) -> anyhow::Result<usize> {
    let all = kafka.addresses();
    let leader =
        wait_for("leader of the route", PATIENCE, || Ok(responses::leader(&all, (GATEWAYS_TOPIC, 0)).ok()))?
            .0;
    let leading = all.iter().position(|broker| *broker == leader).filter(|_| random.one_in(2));
    Ok(1 + leading.unwrap_or_else(|| random.index(all.len())))
}
