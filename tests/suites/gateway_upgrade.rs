//! Gateways of earlier releases are replaced one by one under load, before a switch and after one.

use crate::gateway_faults::load::Load;
use crate::gateway_faults::repeat_during;
use crate::gateway_faults::rules::{require_future_ids, require_ids};
use crate::gateway_faults::site::eventually;
use crate::gateway_outages::traffic::{self, Traffic, check_rule};
use anyhow::{Context as _, ensure};
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use verbatim_tests::gateway::{Gateway, free_ports};
use verbatim_tests::host::Home;
use verbatim_tests::kafka::{Kafka, STEADY};
use verbatim_tests::migration::Migrating;
use verbatim_tests::proxy::balancer::Balancer;
use verbatim_tests::{BesideLog as _, announce, programs, run, tools, workspace};

/// The first release with gateways, which cannot take part in today's switch, and the later ones.
const FIRST: &str = "verbatim-b0127c61";
const RELEASE_0_5_0: &str = "verbatim-4e9217dd";
const RELEASE_0_6_0: &str = "verbatim-7eb439ad";
const TOPIC: &str = "orders";
/// The topics that get a rule at the new and at the old gateway of a mixture.
const LATER: [&str; 2] = ["first", "second"];

struct Site {
    old: Kafka,
    new: Kafka,
    front: SocketAddr,
    addresses: [SocketAddr; 2],
}

#[test]
#[ignore = "long: needs a build of that release"]
fn gateways_are_replaced_before_a_switch() -> anyhow::Result<()> {
    replace(FIRST, false)
}

#[test]
#[ignore = "long: needs a build of that release"]
fn gateways_are_replaced_after_a_switch() -> anyhow::Result<()> {
    replace(FIRST, true)
}

#[test]
#[ignore = "long: needs a build of that release"]
fn gateways_of_0_5_0_are_replaced() -> anyhow::Result<()> {
    replace(RELEASE_0_5_0, false).and_then(|()| replace(RELEASE_0_5_0, true))
}

#[test]
#[ignore = "long: needs a build of that release"]
fn gateways_of_0_6_0_are_replaced() -> anyhow::Result<()> {
    replace(RELEASE_0_6_0, false).and_then(|()| replace(RELEASE_0_6_0, true))
}

#[test]
#[ignore = "long: needs a build of that release"]
fn no_earlier_gateway_or_host_ignores_a_pattern() -> anyhow::Result<()> {
    let Some(release) = tools::find(FIRST)? else { return Ok(()) };
    let Some(kafka) = Kafka::start_with(1, &["broker.session.timeout.ms=6000"])? else { return Ok(()) };
    let earlier = || {
        let mut command = Command::new(release.program());
        command.args(["gateway", "--bootstrap-server", &kafka.bootstrap(), "--listen", "127.0.0.1:0"]);
        Gateway::start_command(command)
    };
    let mut old = earlier()?;
    let new = Gateway::start(&kafka.bootstrap(), &[])?;
    is_refused(require_future_ids(&old, TOPIC), "runs an earlier release, which lacks an option")?;
    is_refused(require_future_ids(&new, TOPIC), &format!(":{}; upgrade them first", old.address().port()))?;
    old.kill()?;
    require_future_ids(&new, TOPIC)?;
    is_refused(earlier(), "needs a later release")?;
    new.module(&["remove", "has-id", "--topics", TOPIC])?.success()?;
    earlier()?.stop()?;

    let home = |node| anyhow::Ok(Home::new()?.arguments(&["--join", &kafka.bootstrap(), "--node-id", node]));
    let homes =
        [home("100")?.program(release.program()), home("101")?, home("102")?.program(release.program())];
    let [old, new, late] = homes;
    let running = old.start()?;
    let _new = new.start()?;
    let deploy = || {
        let mut command = Command::new(programs::verbatim()?);
        command.args(["module", "deploy"]).arg(workspace().join("tests/modules/kept/has-id.wasm"));
        run::run(command.args(["--topics", TOPIC, "--future-topics", "--data"]).arg(new.data()), b"")?
            .success()
    };
    eventually("refusal", || is_refused(deploy(), "the hosts [100] run an earlier release"))?;
    running.stop()?;
    let upgraded = old.program(programs::verbatim()?);
    let _running = upgraded.start()?;
    eventually("deployment", deploy)?;
    // Its port is open before it has joined.
    let _late = late.start();
    eventually("refusal", || {
        ensure!(late.log().contains("use a newer version"), late.log());
        Ok(())
    })
}

fn is_refused<T>(result: anyhow::Result<T>, expected: &str) -> anyhow::Result<()> {
    let error = format!("{:#}", result.err().context("it was not refused")?);
    ensure!(error.contains(expected), error);
    Ok(())
}

fn replace(program: &str, has_switched: bool) -> anyhow::Result<()> {
    let (Some(release), true) = (tools::find(program)?, Load::is_installed()?) else { return Ok(()) };
    let start = |own: &[&str]| Kafka::start_with(1, &[STEADY, own].concat());
    let Some((old, new)) = start(&[])?.zip(start(&["cluster.id=dGhlLW5ldy1jbHVzdGVyIQ"])?) else {
        return Ok(());
    };
    LATER.into_iter().chain([TOPIC]).try_for_each(|topic| traffic::create(&old, topic))?;
    let site = Site { old, new, front: free_ports()?, addresses: [free_ports()?, free_ports()?] };
    let today = programs::verbatim()?;
    let [first, second] = site.addresses.map(|address| site.gateway(release.program(), address));
    let mut gateways = [first?, second?];
    let _balancer = Balancer::start(site.front, site.addresses)?;
    require_ids(&gateways[0], &[TOPIC])?;
    let traffic = Traffic::start(&site.front.to_string(), TOPIC)?;
    let check = |gateways: &[Gateway; 2], topics: &[&str]| {
        traffic.wait_for_progress()?;
        gateways.iter().try_for_each(|gateway| topics.iter().try_for_each(|topic| check_rule(gateway, topic)))
    };
    let direction = if has_switched { "--back" } else { "" };
    let result = repeat_during(
        Duration::from_millis(50),
        || traffic.feed(),
        || {
            if has_switched {
                traffic.wait_for_progress()?;
                site.migrate(release.program(), "--yes")?.end(0)?;
            }
            check(&gateways, &[TOPIC])?;
            site.upgrade(&mut gateways[0])?;
            for (gateway, topic) in gateways.iter().zip(LATER) {
                require_ids(gateway, &[topic])?;
                check(&gateways, &[TOPIC, topic]).with_context(|| format!("a deployment for {topic}"))?;
            }
            if program == FIRST {
                let named = format!(":{} runs an earlier release", gateways[1].address().port());
                site.migrate(today, &format!("--yes {direction}"))?.end(1)?.says(&[&named])?;
            }
            site.upgrade(&mut gateways[1])?;
            check(&gateways, &[TOPIC, LATER[0], LATER[1]])?;
            eventually("plan", || site.migrate(today, &format!("--dry-run {direction}"))?.end(0))?;
            site.migrate(today, &format!("--yes {direction}"))?.end(0)?;
            check(&gateways, &[TOPIC, LATER[0], LATER[1]])
        },
    );
    let result = result.and_then(|()| traffic.check_records());
    gateways.iter().fold(result, |result, gateway| result.beside(&gateway.bootstrap(), || gateway.log()))
}

impl Site {
    fn gateway(&self, program: &Path, address: SocketAddr) -> anyhow::Result<Gateway> {
        let mut command = Command::new(program);
        command.args([
            "gateway",
            "--bootstrap-server",
            &self.old.bootstrap(),
            "--target",
            &self.new.bootstrap(),
        ]);
        command.args(["--listen", &address.to_string(), "--advertise", &self.front.to_string()]);
        Gateway::start_command(command)
    }

    fn upgrade(&self, gateway: &mut Gateway) -> anyhow::Result<()> {
        gateway.stop()?;
        *gateway = self.gateway(programs::verbatim()?, gateway.address())?;
        announce(&format!("gateway_upgrade: replaced {}", gateway.address()));
        Ok(())
    }

    fn migrate(&self, program: &Path, options: &str) -> anyhow::Result<Migrating> {
        let mut command = Command::new(program);
        command.args([
            "migrate",
            "--direct",
            "--live",
            "--source",
            &self.old.bootstrap(),
            "--target",
            &self.new.bootstrap(),
        ]);
        command.args(["--topics", "[a-z]+", "--hold-ms", "25000"]).args(options.split_whitespace());
        Migrating::start(command)
    }
}
