//! Direct copies in one stock broker with an authorizer are protected, verified and promoted. Hosts are their sources.

mod promotion;
mod verification;

use crate::inventory::{Running, check, last_json};
use anyhow::{Context, ensure};
use serde_json::Value;
use std::path::Path;
use std::thread;
use std::time::Duration;
use verbatim_net::client::Security;
use verbatim_tests::client::Client;
use verbatim_tests::host::{Home, Host};
use verbatim_tests::kafka::STEADY;
use verbatim_tests::kafka::target::{Target, User};
use verbatim_tests::run::{self, Output};
use verbatim_tests::script::Script;
use verbatim_tests::{exact, wait_for};

/// The time limit for each step.
const PATIENCE: Duration = Duration::from_secs(120);
/// The cleaner sleeps after its first look, so that fillers stay.
const TARGET: &[&str] = &["log.cleaner.backoff.ms=3600000", "group.initial.rebalance.delay.ms=0"];

type Part = fn(&Scene<'_>) -> anyhow::Result<()>;

#[test]
fn direct_copies_are_protected_verified_and_promoted() -> anyhow::Result<()> {
    let Some(target) = Target::start(1, &[STEADY, TARGET].concat(), None)? else { return Ok(()) };
    let parts: [(&str, Part); 8] = [
        ("differences", verification::each_difference_is_found),
        ("other topics", verification::any_topics_are_compared_by_records),
        ("fillers", verification::fillers_are_neither_equal_nor_promoted),
        ("super user", promotion::only_a_complete_copy_is_promoted),
        ("running mirror", promotion::a_running_mirror_stops_and_a_failed_promotion_continues),
        ("foreign record", promotion::a_foreign_record_must_be_accepted),
        ("copied ACLs", promotion::copied_acls_outlast_the_protection),
        ("many topics", promotion::many_topics_are_promoted_despite_kills),
    ];
    let failed: Vec<String> = thread::scope(|scope| {
        let target = &target;
        let running = parts.map(|(name, part)| (name, scope.spawn(move || part(&Scene::start(target)?))));
        let failure = |(name, part): (&str, thread::ScopedJoinHandle<'_, anyhow::Result<()>>)| {
            Some(format!(
                "{name}: {:#}",
                part.join().unwrap_or_else(|_| Err(anyhow::anyhow!("a panic"))).err()?
            ))
        };
        running.into_iter().filter_map(failure).collect()
    });
    ensure!(failed.is_empty(), "{}", failed.join("\n\n"));
    Ok(())
}

/// The target, and a source of its own.
struct Scene<'a> {
    target: &'a Target,
    source: Client,
    host: Host,
    _home: Home,
}

impl<'a> Scene<'a> {
    fn start(target: &'a Target) -> anyhow::Result<Self> {
        let home = Home::new()?.arguments(&["--authorizer", "--super-users", "User:ANONYMOUS"]);
        let host = home.start()?;
        Ok(Self { target, source: Client::connect(host.address())?, host, _home: home })
    }

    /// Creates a topic with one partition that begins at offset 1,000. It has a committed and an aborted transaction, and ends
    /// at 1,020.
    fn topic(&self, name: &str, settings: &[(&str, &str)]) -> anyhow::Result<Script> {
        let mut script =
            Script::create(&self.source, (name, 1), 1_000, settings)?.pop().context("no partition")?;
        script.add(5, 1, None)?;
        for commits in [true, false] {
            script.add(4, 1, Some(1))?;
            script.end(1, commits)?;
        }
        script.add(5, 1, None)?;
        script.send(&self.source)?;
        Ok(script)
    }

    /// Runs a command, and checks its exit code and that its output contains these parts.
    fn expect(&self, user: User, line: &str, code: i32, parts: &[&str]) -> anyhow::Result<Output> {
        let mut command = self.target.verbatim(user, &line.replace("SOURCE", &self.host.bootstrap()))?;
        check(run::run_within(&mut command, b"", PATIENCE)?, code, parts)
    }

    /// Runs a command, checks its exit code, and returns its JSON.
    fn json(&self, user: User, line: &str, code: i32) -> anyhow::Result<Value> {
        last_json(&self.expect(user, &format!("{line} --output json"), code, &[])?)
    }

    fn spawn(&self, user: User, line: &str) -> anyhow::Result<Running> {
        Running::start(self.target.verbatim(user, &line.replace("SOURCE", &self.host.bootstrap()))?)
    }

    fn mirror(&self, user: User, topics: &str) -> anyhow::Result<Output> {
        self.expect(user, &format!("mirror --direct --source SOURCE --once --topics {topics}"), 0, &[])
    }

    /// Verifies a topic, and checks the verdict of its first partition and a part of the reason.
    fn verify(&self, options: &str, (verdict, reason): (&str, &str)) -> anyhow::Result<Value> {
        let code = match verdict {
            "same-records" | "compacted-equal" => 0,
            "undecided" => 2,
            _ => 1,
        };
        let found = self.json(User::Admin, &format!("verify --source SOURCE --topics {options}"), code)?;
        let text = |key: &str| found.pointer(&format!("/partitions/0/{key}")).and_then(Value::as_str);
        ensure!(
            text("verdict") == Some(verdict) && text("reason").is_some_and(|text| text.contains(reason)),
            "{options} is not {verdict} with `{reason}`: {found}"
        );
        Ok(found)
    }

    /// Checks that a promotion is refused for exactly these reasons.
    fn is_refused(&self, options: &str, reasons: &[&str]) -> anyhow::Result<()> {
        let found = self.json(User::Admin, &format!("promote {options}"), 1)?;
        ensure!(
            found.pointer("/0/result") == Some(&"refused".into())
                && found.pointer("/0/reasons") == Some(&reasons.into()),
            "{options} is not refused as {reasons:?}: {found}"
        );
        Ok(())
    }

    fn client(&self, user: User) -> anyhow::Result<Client> {
        let command = self.target.verbatim(user, "")?;
        let security = Security::read(Path::new(command.get_args().last().context("no properties")?))?;
        Client::connect_with(self.target.kafka.listener(1, "USERS")?, security)
    }

    /// Writes a record to the target, and returns the error code.
    fn write(&self, user: User, topic: &str) -> anyhow::Result<i16> {
        Ok(self.client(user)?.produce((topic, 0), None, &exact::batch(0, -1, &["new"])?)?.error_code)
    }

    /// Returns the user of each ACL that names a topic.
    fn acls(&self, topic: &str) -> anyhow::Result<Vec<String>> {
        let all = self.target.run("acls")?;
        let all = all.trim_matches(['[', ']']).split(", ");
        Ok(all.filter_map(|acl| acl.strip_suffix(&format!(" TOPIC {topic}"))).map(str::to_owned).collect())
    }

    /// Waits until the first partition of a copy has this end.
    fn until_end(&self, topic: &str, end: i64) -> anyhow::Result<()> {
        let client = self.client(User::Admin)?;
        let has_end = || client.latest((topic, 0)).is_ok_and(|(found, _)| found == end);
        wait_for(&format!("end {end} of {topic}"), PATIENCE, || Ok(has_end().then_some(())))
    }
}
