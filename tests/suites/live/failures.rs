//! Applications that fail after their switch are named with their cause, and the printed command returns them.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context as _, ensure};
use serde_json::Value;
use verbatim_tests::browser::{Browser, Look};
use verbatim_tests::gateway::{Gateway, Timings};
use verbatim_tests::kafka::operator::Operator;
use verbatim_tests::kafka::{Kafka, STEADY};
use verbatim_tests::migration::live::{EVERYTHING, Site};
use verbatim_tests::migration::{Migrating, Mode, PATIENCE};
use verbatim_tests::prometheus::Prometheus;
use verbatim_tests::run::{self, Killed, Output};
use verbatim_tests::tools::{self, Tool};
use verbatim_tests::{BesideLog as _, bench, wait_for};

use crate::gateway_faults::rules::require_ids;
use crate::runbooks::page::{Page, shell};

const RECORD: &str = r#"{"id":"1"}"#;
/// The default session of librdkafka is longer.
const SHORT_SESSIONS: &str = "group.max.session.timeout.ms=20000";

/// Runs kcat as the applications `shop`, which writes, and `lake`, which reads in a group.
struct Applications<'a> {
    site: &'a Site,
    kcat: &'a Tool,
}

#[test]
fn a_failing_application_is_named_and_returns() -> anyhow::Result<()> {
    let Some(kcat) = tools::find("kcat")? else { return Ok(()) };
    let Some(site) = Site::start_timed(Timings::Short, 1, &[], &[SHORT_SESSIONS])? else { return Ok(()) };
    site.run(|site| {
        for (side, name) in [("old", "shop"), ("new", "shop"), ("old", "lake"), ("new", "lake")] {
            let folder = site.clusters.folder().join(side);
            replace(&folder.join(name), &fs::read_to_string(folder.join("limited.properties"))?)?;
        }
        site.clusters.old.run("create limited-orders 1 1 max.message.bytes=2000")?;
        require_ids(&site.gateways[0], &["limited-orders"])?;
        let applications = Applications { site, kcat: &kcat };
        wait_for("logins", PATIENCE, || Ok(applications.write(RECORD)?.status.success().then_some(())))?;
        applications.read()?.success()?;
        applications.write_too_much()?;
        applications.migrate("--yes --quiet-ms 100")?.end(0)?.never_says(&["failing_applications"])?;
        applications.earlier_errors_and_rules_are_no_failure()?;
        applications.a_refused_session_is_shown_until_its_return()?;
        applications.a_refused_login_is_shown_until_it_succeeds()
    })
}

impl Applications<'_> {
    fn run(&self, user: &str, options: &str, input: &str) -> anyhow::Result<Output> {
        let login = "-X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN -X sasl.password=secret";
        let line = format!("-b {} {login} -X sasl.username={user} {options}", self.site.bootstrap);
        self.kcat.output(&Vec::from_iter(line.split(' ')), input.as_bytes())
    }

    fn write(&self, value: &str) -> anyhow::Result<Output> {
        self.run("shop", "-P -t limited-orders -X message.timeout.ms=5000", &format!("{value}\n"))
    }

    fn write_too_much(&self) -> anyhow::Result<()> {
        let output = self.write(&format!(r#"{{"id":"{}"}}"#, "x".repeat(3_000)))?;
        ensure!(output.stderr.contains("too large"), "{output}");
        Ok(())
    }

    fn read(&self) -> anyhow::Result<Output> {
        self.run("lake", "-X auto.offset.reset=earliest -c 1 -G limited-archive limited-orders", "")
    }

    fn migrate(&self, options: &str) -> anyhow::Result<Migrating> {
        let options = format!("{EVERYTHING} --live --wave application:lake,application:shop {options}");
        Migrating::start(self.site.timings.of(self.site.clusters.command(Mode::Direct, &options)?))
    }

    fn earlier_errors_and_rules_are_no_failure(&self) -> anyhow::Result<()> {
        self.write_too_much()?;
        ensure!(!self.write("no id")?.status.success());
        // The next part finds any failure of `shop`, because that of a batch remains for minutes.
        self.write(RECORD)?.success().map(drop)
    }

    fn a_refused_session_is_shown_until_its_return(&self) -> anyhow::Result<()> {
        const REASON: &str = "JoinGroup for the group limited-archive gets INVALID_SESSION_TIMEOUT";
        let gateways = &self.site.gateways;
        ensure!(!self.read()?.status.success());
        let (gateway, command) = only_failure(gateways, ["lake", "INVALID_SESSION_TIMEOUT", REASON])?;
        ensure!(command.contains(" --back --wave 'application:lake' --source "), command);
        wait_for("warning in the plan", PATIENCE, || {
            let plan = self.migrate("--dry-run")?.end(0)?;
            Ok(plan.says(&["warning: lake fails at", REASON, &command]).ok().map(drop))
        })?;
        the_page_has(gateway, &[REASON, &command])?;

        let printed = follow(&command)?;
        ensure!(
            printed.contains(&command) && printed.contains("Returned to") && printed.contains(": lake, with"),
            printed
        );
        ensure!(self.read()?.success()?.trim() == RECORD);
        no_failure(gateways)
    }

    fn a_refused_login_is_shown_until_it_succeeds(&self) -> anyhow::Result<()> {
        let gateways = &self.site.gateways;
        let file = self.site.clusters.folder().join("new/shop");
        let login = fs::read_to_string(self.site.new_login())?;
        replace(&file, &login.replace("another-secret", "wrong"))?;
        wait_for("refusal", PATIENCE, || Ok((!self.write(RECORD)?.status.success()).then_some(())))?;
        let (_, command) =
            only_failure(gateways, ["shop", "SASL_AUTHENTICATION_FAILED", "refuses its login"])?;
        ensure!(command.contains(" --back --wave 1 --source "), command);
        replace(&file, &login)?;
        // The balancer leads each write to either gateway.
        wait_for("end of the failure", PATIENCE, || {
            let has_written = self.write(RECORD)?.status.success();
            let have_ended = gateways.iter().all(|gateway| failures(gateway).is_ok_and(|all| all.is_empty()));
            Ok((has_written && have_ended).then_some(()))
        })?;
        no_failure(gateways)
    }
}

/// Changes a file of logins in one step.
fn replace(name: &Path, text: &str) -> anyhow::Result<()> {
    let next = name.with_extension("next");
    fs::write(&next, text)?;
    Ok(fs::rename(next, name.with_extension("properties"))?)
}

/// Runs a command as it is printed, and confirms it.
fn follow(command: &str) -> anyhow::Result<String> {
    run::run_within(&mut Timings::Short.of(shell(command)?), b"yes\n", PATIENCE)?.success()
}

fn failures(gateway: &Gateway) -> anyhow::Result<Vec<Value>> {
    let status: Value = serde_json::from_str(&gateway.get("/status.json")?.1)?;
    let listed = status.pointer("/gateway/failing_applications").and_then(Value::as_array);
    listed.cloned().with_context(|| format!("no list in {status}"))
}

/// Waits for a failure, checks all that its gateway shows of it, and returns its command.
fn only_failure<'a>(
    gateways: &'a [Gateway],
    [application, error, reason]: [&str; 3],
) -> anyhow::Result<(&'a Gateway, String)> {
    let gateway = wait_for("failure", PATIENCE, || {
        Ok(gateways.iter().find(|gateway| failures(gateway).is_ok_and(|all| !all.is_empty())))
    })?;
    let all = gateways.iter().map(failures).collect::<anyhow::Result<Vec<_>>>()?.concat();
    let is_meant =
        |one: &Value| one["application"] == application && one["causes"].to_string().contains(reason);
    ensure!(all.iter().all(is_meant), "{all:?}");
    let command = all.first().and_then(|one| one["command"].as_str()).context("no command")?;
    let series =
        format!(r#"verbatim_gateway_failing_applications{{application="{application}",error="{error}"}}"#);
    ensure!(gateway.metric(&series)? == 1);
    Prometheus::watch(&[gateway.metrics_address()?])?.fires("ApplicationFails")?;
    let log = gateway.logs(reason)?;
    let has_all = |line: &&str| {
        [&format!("{application} fails since its switch"), reason, command]
            .iter()
            .all(|text| line.contains(text))
    };
    ensure!(log.lines().filter(has_all).count() == 1, log);
    Ok((gateway, command.to_owned()))
}

fn no_failure(gateways: &[Gateway]) -> anyhow::Result<()> {
    for gateway in gateways {
        wait_for("end of the failure", PATIENCE, || Ok(failures(gateway)?.is_empty().then_some(())))?;
        ensure!(!gateway.get("/status.json")?.1.contains("fails since its switch"));
        ensure!(
            !gateway
                .get("/metrics")?
                .1
                .lines()
                .any(|line| line.contains("failing_app") && line.ends_with(" 1"))
        );
    }
    Ok(())
}

fn the_page_has(gateway: &Gateway, texts: &[&str]) -> anyhow::Result<()> {
    let status = gateway.get("/status.json")?.1;
    let problems =
        serde_json::from_str::<Value>(&status)?.get("problems").context("no problems")?.to_string();
    ensure!(texts.iter().all(|text| problems.contains(text)), problems);
    let Some(mut browser) = Browser::start()? else { return Ok(()) };
    let url = format!("http://{}/", gateway.metrics_address()?);
    let seen =
        browser.look(&Look { url: Some(url), until: Some("Remedy"), width: 1_200, ..Look::default() })?;
    ensure!(texts.iter().all(|text| seen.text.contains(text)) && seen.errors.is_empty(), "{seen:?}");
    Ok(())
}

/// Sarama 1.38 does not ask for versions, and commits in one that Kafka 4 has removed.
#[test]
#[ignore = "long: Kafka 3.7 and three commands"]
fn the_command_names_a_client_whose_commits_the_target_lacks() -> anyhow::Result<()> {
    let Some(sarama) = tools::find("matrix-sarama-1.38")? else { return Ok(()) };
    let [old, new] = std::thread::scope(|scope| {
        ["version=3.7.2", "cluster.id=dGhlLW5ldy1jbHVzdGVyIQ"]
            .map(|own| scope.spawn(move || Kafka::start_with(1, &[STEADY, &[own]].concat())))
            .map(|started| started.join().unwrap_or_else(|_| anyhow::bail!("a panic")))
    });
    let Some((old, new)) = old?.zip(new?) else { return Ok(()) };
    let gateway = Gateway::start_between(Timings::Short, &old.bootstrap(), &new.bootstrap())?;
    bench::create_topic(&bench::client(&old)?, "ledger", 1)?;
    let mut command = Command::new(sarama.program());
    command.args([&gateway.bootstrap(), "ledger"]).stdout(Stdio::null()).stderr(Stdio::null());
    let _ledger = Killed(command.spawn()?);
    move_and_return(&gateway, &old, &new).beside("the gateway", || gateway.log())
}

fn move_and_return(gateway: &Gateway, old: &Kafka, new: &Kafka) -> anyhow::Result<()> {
    const REASON: &str = "the cluster lacks version 1 of OffsetCommit";
    let mut operator = Operator::start(&old.bootstrap())?;
    let mut committed = || operator.number("offset ledger ledger 0").unwrap_or(-1);
    wait_for("commit", PATIENCE, || Ok((committed() > 0).then_some(())))?;
    let names = [
        ("old:9092", old.bootstrap()),
        ("new:9092", new.bootstrap()),
        ("127.0.0.1:9404", gateway.metrics_address()?.to_string()),
    ];
    let migrate = format!(
        "verbatim migrate --direct --live --source {} --target {} --topics '.*' --groups '.*'",
        old.bootstrap(),
        new.bootstrap()
    );
    let printed = follow(&migrate)?;
    let (_, command) =
        only_failure(std::slice::from_ref(gateway), ["ledger", "UNSUPPORTED_VERSION", REASON])?;
    let (_, report) = printed.split_once("Moved to").context("no report")?;
    ensure!(report.contains(REASON) && report.contains(&format!("\n  {command}\n")), printed);
    let strict = run::run(&mut Timings::Short.of(shell(&format!("{migrate} --strict"))?), b"")?;
    ensure!(strict.status.code() == Some(1) && strict.stdout.contains(&command), "{strict}");

    let runbook = Page::read("runbooks/failing-application", &names)?;
    runbook.section("1. Read the cause")?.follow()?;
    ensure!(runbook.blocks::<1>("sh")?.concat().trim() == command, command);
    follow(&command)?;
    let returned = committed();
    wait_for("further commit", PATIENCE, || Ok((committed() > returned).then_some(())))?;
    no_failure(std::slice::from_ref(gateway))
}
